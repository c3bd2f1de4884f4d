"""GetCallerIdentity, as botocore signs and reads it."""

import botocore.session
import pytest
from botocore.parsers import QueryParser
from msgspec.structs import replace
from structlog.testing import capture_logs

from cqs.api import families, operations
from cqs.model.identity import Mode
from cqs.telemetry.metrics.calls import ACTIONS_MAX, UNREADABLE
from tests.unit.api.signed_world import make_signed_world
from tests.unit.auth.auth_node import OURS, THEIRS

OUTPUT = botocore.session.get_session().get_service_model("sts").operation_model("GetCallerIdentity").output_shape
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
CHECKED = [Mode.SIGNED, Mode.ENFORCED]


def parse(reply):
    assert b' xmlns="https://sts.amazonaws.com/doc/2011-06-15/">' in reply.body
    return QueryParser().parse({"status_code": reply.status, "headers": {}, "body": reply.body}, OUTPUT)


async def call(world, user, form="Action=GetCallerIdentity", service="sts", **key):
    body = f"{form}&Version=2011-06-15".encode()
    return parse(await world.send(world.sign(user, headers=FORM, body=body, service=service, **key)))


@pytest.mark.parametrize("mode", CHECKED)
async def test_each_user_gets_itself_whatever_its_role(mode):
    world = await make_signed_world(mode)

    for user, account in (("alice", OURS), ("probe", OURS), ("bob", THEIRS)):
        found = await call(world, user)
        assert (found["Account"], found["Arn"]) == (account, f"arn:aws:iam::{account}:user/{user}")
        assert found["UserId"].startswith("AIDA")


@pytest.mark.parametrize("mode", CHECKED)
async def test_signature_is_checked_for_the_service_sts(mode):
    world = await make_signed_world(mode)

    async def refuse(**key):
        return (await call(world, "alice", **key))["Error"]["Code"]

    assert await refuse(secret="wrong") == await refuse(service="sqs") == "SignatureDoesNotMatch"
    assert await refuse(key_id="AKIANOBODY") == "InvalidClientTokenId"
    for_sqs = world.sign("alice", headers=FORM, body=b"Action=ListQueues", service="sts")
    assert b"SignatureDoesNotMatch" in (await world.send(for_sqs)).body


async def test_presigned_url_without_a_version_is_answered():
    world = await make_signed_world()
    raw = world.sign("bob", "GET", "http://localhost/?Action=GetCallerIdentity", body=b"", service="sts", expires_s=60)

    assert parse(await world.send(raw))["Account"] == THEIRS


@pytest.mark.parametrize("action", ["AssumeRole", "CreateQueue"])
async def test_other_action_is_told_what_there_is(action):
    world = await make_signed_world()

    with capture_logs() as lines:
        error = (await call(world, "alice", f"Action={action}&QueueName=new"))["Error"]

    assert (error["Type"], error["Code"]) == ("Sender", "InvalidAction")
    assert action in error["Message"] and "only GetCallerIdentity" in lines[0]["hint"]


def test_metrics_have_room_for_the_actions_of_all_services():
    served = [*operations.EXTENDED.values(), *operations.SNS, *operations.STS]

    assert len({UNREADABLE, *(one.name for one in served)}) <= ACTIONS_MAX


@pytest.mark.parametrize("mode", CHECKED)
async def test_record_is_all_that_a_new_family_needs_to_be_signed_for(mode, monkeypatch):
    monkeypatch.setattr(families, "FAMILIES", (replace(families.STS, signing_name="iam"), *families.FAMILIES))
    world = await make_signed_world(mode)

    assert (await call(world, "probe", service="iam"))["Account"] == OURS
    assert (await call(world, "probe", service="sts"))["Error"]["Code"] == "SignatureDoesNotMatch"
