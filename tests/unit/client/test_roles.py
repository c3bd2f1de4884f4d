"""Both twins with the temporary credentials of a role."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from email.utils import format_datetime
from urllib.parse import parse_qs

import pytest

from cqs.cli.commands.endpoint import read_target_environ
from cqs.cli.commands.transfer.source_client import build_source_client
from cqs.client import AsyncClient, CallFailed, Client, sts
from cqs.errors import ConfigError
from tests.support.waiting import eventually
from tests.unit.client.scripted import Held, ScriptedServer, hang_up, refuse, stand_by, succeed
from tests.unit.client.twins import URL, connect, finish, pauses  # noqa: F401 (fixtures)

# ruff: noqa: F811
ARN = "arn:aws:iam::000000000000:role/billing"
UNSIGNED, EXPIRED = refuse(403, "MissingAuthenticationToken"), refuse(400, "ExpiredToken")
HOUR_S = 3600


def grant(key_id, ahead=timedelta()):
    now = datetime.now(UTC) + ahead
    body = f"""<R xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><Result><Credentials>
        <AccessKeyId>{key_id}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>
        <Expiration>{now + timedelta(seconds=HOUR_S):%FT%TZ}</Expiration></Credentials></Result></R>"""
    return lambda request: (200, "", body.encode(), ("Date", format_datetime(now, usegmt=True)))


def deny(code="AccessDenied", status=403):
    return lambda request: (status, "", f"<E><Error><Code>{code}</Code><Message>No.</Message></Error></E>".encode())


def list_signers(server):
    """The key id of each call of SQS, "" if it was unsigned, or the token of a call of STS."""
    return [
        parse_qs(call.decode())["WebIdentityToken"][0]
        if isinstance(call, bytes)
        else headers.get("Authorization", "").partition("=")[2].partition("/")[0]
        for call, headers in zip(server.calls, server.headers, strict=False)
    ]


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    now_s = [0.0]
    monkeypatch.setattr(sts, "monotonic", lambda: now_s[0])
    return now_s


@pytest.fixture
def server():
    with ScriptedServer(UNSIGNED, grant("A")) as server:
        yield server


@pytest.fixture
def token(tmp_path):
    (path := tmp_path / "token").write_text("one\n")
    return path


@pytest.fixture
def environ(server, token):
    return {"AWS_ROLE_ARN": ARN, "AWS_WEB_IDENTITY_TOKEN_FILE": str(token), "AWS_ENDPOINT_URL_STS": server.url}


@pytest.fixture
def call(connect, server, environ):
    client = connect(server.url, environ=environ | {"AWS_ROLE_SESSION_NAME": "pod-1"})
    call = lambda: finish(client.call("SendMessage", QueueUrl=URL))  # noqa: E731
    call.role = client._settings.role
    return call


async def test_a_renewal_reads_the_token_again_and_holds_up_no_call(call, server, token, clock):
    await call()
    assert parse_qs(server.calls[1].decode())["RoleSessionName"] == ["pod-1"]
    assert "Authorization" not in server.headers[1]
    token.write_text("two")
    held, clock[0] = Held(), HOUR_S / 2
    server.steps += [lambda request: grant("B")(held({})) if isinstance(request, bytes) else succeed({})] * 4

    for _ in range(3):
        await call()
    await eventually(held.reached.is_set)
    held.released.set()
    await eventually(lambda: call.role.keys.key_id == "B")
    await call()

    assert sorted(list_signers(server)) == ["", "A", "A", "A", "A", "B", "one", "two"]


async def test_credentials_are_kept_while_renewals_fail_and_until_they_end(call, server, token, clock):
    await call()
    token.unlink()
    clock[0] = HOUR_S - 60
    await call()
    await eventually(lambda: call.role.failure)
    await call()

    clock[0] = HOUR_S
    with pytest.raises(CallFailed, match=f"{ARN} can't be assumed: AWS_WEB_IDENTITY_TOKEN_FILE: .* No such file"):
        await call()
    token.write_text("two")
    server.steps.append(grant("B"))
    await call()
    assert list_signers(server) == ["", "one", "A", "A", "A", "two", "B"]


async def test_expired_credentials_are_renewed_once(call, server):
    server.steps += [EXPIRED, grant("B"), succeed, EXPIRED, grant("C"), EXPIRED]
    await call()
    with pytest.raises(CallFailed) as raised:
        await call()
    assert (raised.value.code, list_signers(server)[2:]) == ("ExpiredToken", ["A", "one", "B", "B", "one", "C"])


@pytest.mark.parametrize("step", [hang_up, deny("IDPCommunicationError", 400), deny("InternalFailure", 500)])
async def test_a_lost_renewal_leaves_no_send_in_doubt(call, server, step):
    server.steps.insert(1, step)
    await call()
    assert list_signers(server) == ["", "one", "one", "A"]


@pytest.mark.parametrize(
    ("step", "text"), [(deny(), "assumed: No: the server's log"), (succeed, "gave no credentials")]
)
async def test_a_refusal_names_the_role(call, server, step, text):
    server.steps[1] = lambda request: step({})
    with pytest.raises(CallFailed, match=text) as raised:
        await call()
    assert (ARN in str(raised.value), raised.value.is_in_doubt, len(server.calls)) == (True, False, 2)


@pytest.mark.parametrize("content", ["\n", "x" * 20_001], ids=["empty", "long"])
async def test_a_file_without_a_token_is_not_sent(call, server, token, content):
    token.write_text(content)
    with pytest.raises(CallFailed, match="empty, or too long"):
        await call()
    assert list_signers(server) == [""]


@pytest.mark.parametrize("days", [-2, 2])
async def test_the_servers_clock_counts(call, server, days):
    server.steps[1] = grant("A", timedelta(days=days))
    await call(), await call()
    signed = datetime.fromisoformat(server.headers[-1]["X-Amz-Date"])
    assert abs(signed - datetime.now(UTC) - timedelta(days=days)) < timedelta(minutes=1)
    assert (call.role.renew_s, list_signers(server)) == (HOUR_S / 2, ["", "one", "A", "A"])


async def test_an_open_server_gets_no_token_until_it_asks_for_signatures(call, server):
    server.steps = [succeed, succeed, succeed, UNSIGNED, grant("A")]
    await call(), await call(), await call()
    assert list_signers(server) == ["", "", "", "", "one", "A"]


@pytest.mark.parametrize("elsewhere", ["", "http://127.0.0.1:1"])
async def test_a_token_for_another_sts_is_withheld(connect, server, environ, elsewhere):
    client = connect(server.url, environ=environ | {"AWS_ENDPOINT_URL_STS": elsewhere})
    with pytest.raises(CallFailed, match=f"or set AWS_ENDPOINT_URL_STS to {server.url} "):
        await finish(client.list_queues())
    assert list_signers(server) == [""]


async def test_the_active_server_of_a_pair_is_asked(connect, server, environ):
    with ScriptedServer() as standby:
        standby.ready = stand_by
        client = connect([standby.url, server.url], environ=environ | {"AWS_ENDPOINT_URL_STS": standby.url})
        await finish(client.call("ListQueues"))
    assert (standby.calls, list_signers(server)) == ([], ["", "one", "A"])


async def test_tasks_share_one_renewal(server, environ):
    async with AsyncClient(server.url, environ=environ) as client:
        await asyncio.gather(*(client.call("ListQueues") for _ in range(8)))
    assert list_signers(server) == ["", "one", *"A" * 8]


def test_threads_share_one_renewal(server, environ):
    with Client(server.url, environ=environ) as client, ThreadPoolExecutor(8) as pool:
        list(pool.map(client.call, ["ListQueues"] * 8))
    assert list_signers(server) == ["", "one", *"A" * 8]


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_child_does_not_wait_for_its_parents_renewal(server, environ):
    with Client(server.url, environ=environ) as client:
        assert client._settings.role.claim()
        if not (child := os.fork()):
            try:
                client.call("ListQueues")
            finally:
                os._exit(0)
        os.waitpid(child, 0)
    assert list_signers(server) == ["", "one", "A"]


def test_keys_come_first_and_a_token_needs_a_role(server, environ):
    keys = {"AWS_ACCESS_KEY_ID": "K", "AWS_SECRET_ACCESS_KEY": "s"}
    assert Client(server.url, environ=environ | keys)._settings.role is None
    with pytest.raises(ConfigError, match="AWS_ROLE_ARN: is not set"):
        Client(server.url, environ=environ | {"AWS_ROLE_ARN": ""})


def test_either_server_of_a_migration_may_have_the_role(server, environ, monkeypatch):
    keys = {"AWS_ACCESS_KEY_ID": "K", "AWS_SECRET_ACCESS_KEY": "s"}
    monkeypatch.setattr(os, "environ", keys | {f"TO_{name}": value for name, value in environ.items()})
    assert Client(server.url, environ=read_target_environ())._settings.role.arn == ARN
    assert build_source_client(server.url, None, None)._settings.keys.key_id == "K"

    monkeypatch.setattr(os, "environ", environ)
    assert build_source_client(server.url, None, None)._settings.role.arn == ARN
