"""How a server that checks signatures answers bad addresses, receipt handles, JSON and origins."""

import json

import pytest

from cqs.model.identity import Mode
from tests.protocol.world import headers_of
from tests.unit.api.signed_world import DEAD_ARN, URL, make_signed_world, members, said
from tests.unit.auth.auth_node import OURS

JSON = {"Content-Type": "application/x-amz-json-1.0"}
LIST = {"X-Amz-Target": "AmazonSQS.ListQueues"} | JSON
PAGE = "https://shop.example"


@pytest.mark.parametrize(
    ("url", "address"),
    [
        ("https://user:secret@queues.example/dev/orders", "https://queues.example/"),
        ("/dev/orders", "http://localhost:9324/"),
        (DEAD_ARN, DEAD_ARN),
    ],
)
async def test_an_arn_or_a_word_for_the_account_is_no_address(url, address):
    world = await make_signed_world()

    reply = await world.call("alice", "SendMessage", QueueUrl=url, MessageBody="x")

    assert said(reply) == (404, "InvalidAddress", f"The address {address} is not valid for this endpoint.")


@pytest.mark.parametrize("url", [f"{OURS}/orders", f"/{OURS}/orders", "/queue/orders", "orders"])
async def test_a_path_names_its_queue(url):
    world = await make_signed_world()

    assert (await world.call("alice", "SendMessage", QueueUrl=url, MessageBody="x")).status == 200


@pytest.mark.parametrize(
    ("action", "more"), [("DeleteMessage", {}), ("ChangeMessageVisibility", {"VisibilityTimeout": 0})]
)
async def test_an_empty_or_orphaned_handle_has_an_error_of_its_own_outside_a_batch(action, more):
    world = await make_signed_world()
    await world.call("alice", "SendMessage", QueueUrl=URL, MessageBody="x")
    handle = members(await world.call("alice", "ReceiveMessage", QueueUrl=URL))["Messages"][0]["ReceiptHandle"]
    await world.call("alice", "DeleteQueue", QueueUrl=URL)

    for given, kind in {"": "MissingRequiredParameterException", handle: "QueueDoesNotExist"}.items():
        entry = {"ReceiptHandle": given} | more
        alone = await world.call("alice", action, QueueUrl="dead", **entry)
        batch = await world.call("alice", f"{action}Batch", QueueUrl="dead", Entries=[{"Id": "a"} | entry])
        assert (said(alone)[1], members(batch)["Failed"][0]["Code"]) == (kind, "ReceiptHandleIsInvalid")


@pytest.mark.parametrize(
    ("given", "text"),
    [
        ({"MaxNumberOfMessages": "2"}, "STRING_VALUE cannot be converted to Integer"),
        ({"AttributeNames": [7]}, "NUMBER_VALUE cannot be converted to String"),
        ({"AttributeNames": [{}]}, "Start of structure or map found where not expected"),
        ({"AttributeNames": 7}, "Unexpected field type"),
    ],
)
async def test_a_member_of_the_wrong_type_is_refused(given, text):
    world = await make_signed_world()

    reply = await world.call("alice", "ReceiveMessage", QueueUrl=URL, **given)

    assert json.loads(reply.body) == {"__type": "com.amazon.coral.service#SerializationException", "Message": text}
    assert (await world.call("alice", "ReceiveMessage", QueueUrl=URL, MaxNumberOfMessages=2.0)).status == 200


@pytest.mark.parametrize(
    ("headers", "status", "body"),
    [
        (JSON, 400, b'{"__type":"com.amazon.coral.service#UnknownOperationException"}'),
        (LIST | {"Content-Type": "application/json"}, 404, b"<UnknownOperationException/>\n"),
    ],
)
async def test_json_needs_its_target_and_its_content_type(headers, status, body):
    world = await make_signed_world()

    reply = await world.send(world.sign("alice", headers=headers, body=b"{}"))

    assert (reply.status, reply.body) == (status, body)


@pytest.mark.parametrize(
    ("mode", "secret", "status"),
    [(Mode.SIGNED, "alice", 200), (Mode.ENFORCED, "alice", 200), (Mode.SIGNED, "bob", 403), (Mode.OPEN, "alice", 403)],
)
async def test_an_unlisted_origin_is_served_only_under_a_checked_signature(mode, secret, status):
    world = await make_signed_world(mode)

    raw = world.sign("alice", headers=LIST | {"Origin": PAGE}, body=b"{}", secret=f"secret of {secret}")
    reply = await world.send(raw)

    assert reply.status == status
    assert "access-control-allow-origin" not in headers_of(reply)


async def test_an_unlisted_origin_is_refused_in_a_preflight_and_outside_the_signature():
    world = await make_signed_world()
    uncovered = world.sign("alice", headers=LIST, body=b"{}")
    uncovered = uncovered._replace(headers=[*uncovered.headers, (b"Origin", PAGE.encode())])
    preflight = world.sign("alice", headers=LIST | {"Origin": PAGE}, body=b"{}")._replace(method=b"OPTIONS")

    for raw in (uncovered, preflight):
        reply = await world.send(raw)
        assert (reply.status, b"Requests from web pages" in reply.body) == (403, True)


@pytest.mark.parametrize(
    ("arn", "status"),
    [
        (f"arn:aws:sqs::{OURS}:dead", 200),
        (f"arn:aws:sqs:us-east-1:{OURS}:", 404),
        (DEAD_ARN.replace("sqs", "sns"), 400),
    ],
)
async def test_the_source_of_a_move_may_lack_its_region(arn, status):
    world = await make_signed_world()

    reply = await world.call("alice", "ListMessageMoveTasks", SourceArn=arn)

    assert (reply.status, reply.body == b"{}") == (status, status == 200)


@pytest.mark.parametrize(("timeout_s", "status"), [(0, 200), (5, 400)])
async def test_a_purged_message_can_be_released_but_not_hidden(timeout_s, status):
    world = await make_signed_world()
    await world.call("alice", "SendMessage", QueueUrl=URL, MessageBody="x")
    handle = members(await world.call("alice", "ReceiveMessage", QueueUrl=URL))["Messages"][0]["ReceiptHandle"]
    world.bench.clock.advance_ms(1)
    await world.call("alice", "PurgeQueue", QueueUrl=URL)

    change = {"QueueUrl": URL, "ReceiptHandle": handle, "VisibilityTimeout": timeout_s}

    assert (await world.call("alice", "ChangeMessageVisibility", **change)).status == status
    assert members(await world.call("alice", "ReceiveMessage", QueueUrl=URL)) == {}


async def test_a_queue_that_is_its_own_dead_letter_queue_names_itself_as_the_source():
    world = await make_signed_world()
    redrive = json.dumps({"deadLetterTargetArn": DEAD_ARN, "maxReceiveCount": 1})
    members(await world.call("alice", "SetQueueAttributes", QueueUrl="dead", Attributes={"RedrivePolicy": redrive}))
    await world.call("alice", "SendMessage", QueueUrl="dead", MessageBody="x")

    for source in (None, DEAD_ARN):
        reply = await world.call(
            "alice", "ReceiveMessage", QueueUrl="dead", VisibilityTimeout=0, AttributeNames=["All"]
        )
        assert members(reply)["Messages"][0]["Attributes"].get("DeadLetterQueueSourceArn") == source
