"""The faults of a send, in SQS's words: which fail one entry of a batch, and which the whole call."""

import json
from typing import Any

import pytest

from tests.protocol.world import FIFO, STANDARD, ApiHarness, make_world
from tests.sdk.digests import digest

INVALID = "InvalidParameterValue"
TEXT = {"DataType": "String", "StringValue": "v"}
ID_RULE = "MessageGroupId can only include alphanumeric and punctuation characters. 1 to 128 in length"


def own(name: str = "a", **value: Any) -> dict[str, Any]:
    return {"MessageAttributes": {name: value or TEXT}}


def traced(**value: Any) -> dict[str, Any]:
    return {"MessageSystemAttributes": {"AWSTraceHeader": value}}


async def call(world: ApiHarness, action: str, url: str = STANDARD, **members: Any) -> Any:
    return json.loads((await world.json(action, QueueUrl=url, **members)).body)


async def send_second(world: ApiHarness, url: str, members: dict[str, Any]) -> Any:
    """Sends a batch of a valid entry and one with these members."""
    ids = {"MessageGroupId": "g", "MessageDeduplicationId": "d"} if url == FIFO else {}
    good = {"Id": "good", "MessageBody": "x"} | ids
    return await call(world, "SendMessageBatch", url, Entries=[good, good | {"Id": "bad"} | members])


async def receive(world: ApiHarness) -> Any:
    answer = await call(world, "ReceiveMessage", AttributeNames=["All"], MessageAttributeNames=["All"])
    return answer["Messages"][0]


@pytest.mark.parametrize(
    ("members", "code", "ending"),
    [
        ({"MessageBody": ""}, "EmptyValue", "No Value Found for SendMessageBatchRequestEntry.2.MessageBody."),
        ({"MessageBody": "\x1b"}, "InvalidMessageContents", "[#xE000-#xFFFD] | [#x10000-#x10FFFF]."),
        ({"MessageGroupId": "a b"}, INVALID, ID_RULE),
        (own(""), INVALID, "The request must contain non-empty message (user) attribute names."),
        (own("Amazon.a"), INVALID, "These strings are reserved for internal use."),
        (own("a" * 257), INVALID, "name must be shorter than 256 bytes."),
        (own("a/b"), INVALID, "underscores (_), or periods (.)."),
        (own(".a"), INVALID, "name must not begin with character '.'."),
        (own("a."), INVALID, "name must not end with character '.'."),
        (own("a..b"), INVALID, "name must not have successive '.' characters."),
        (own(StringValue="v"), INVALID, "'a' must contain a non-empty attribute type."),
        (own(DataType="String.".ljust(257, "x")), INVALID, "type must be shorter than 256 bytes."),
        (own(DataType="Bytes", BinaryValue="YQ=="), INVALID, "type prefixes: Binary, Number, String."),
        (own(DataType="Binary.gif"), INVALID, "must contain a non-empty value of type 'Binary.gif'."),
        (own(DataType="Binary.gif", StringValue="v"), INVALID, "'a' with type 'Binary' must use field 'Binary'."),
        (own(**TEXT, BinaryValue="YQ=="), INVALID, "Message (user) attribute 'a' must have a single value."),
        (own(DataType="Number", StringValue="2e126"), INVALID, "[2e126] must be between 10^-128 and 10^126."),
        (traced(DataType="Number", StringValue="v"), INVALID, "system attribute 'AWSTraceHeader' to a number."),
        ({"MessageSystemAttributes": {"a": TEXT}}, INVALID, "Message system attribute name 'a' is invalid."),
    ],
)
async def test_a_bad_entry_fails_alone_except_in_a_fifo_queue(members: dict[str, Any], code: str, ending: str) -> None:
    world = await make_world()
    before = world.state()

    whole = await send_second(world, FIFO, members)
    assert whole["__type"].endswith("#InvalidParameterValueException")
    assert world.state() == before

    answer = await send_second(world, STANDARD, members)
    (failed,) = answer["Failed"]
    assert [one["Id"] for one in answer["Successful"]] == ["good"]
    assert failed == {"Id": "bad", "Code": code, "SenderFault": True, "Message": whole["message"]}
    assert failed["Message"].endswith(ending)


@pytest.mark.parametrize(
    ("members", "text"),
    [
        ({"MessageDeduplicationId": "d"}, "The request include parameter that is not valid for this queue type"),
        ({"MessageGroupId": "g" * 129}, ID_RULE),
    ],
)
async def test_an_entry_is_told_only_the_reason_against_an_id(members: dict[str, Any], text: str) -> None:
    world = await make_world()
    assert (await send_second(world, STANDARD, members))["Failed"][0]["Message"] == text
    assert (await call(world, "SendMessage", MessageBody="x", **members))["message"].endswith(f"Reason: {text}.")


async def test_an_empty_group_is_missing_in_a_fifo_queue() -> None:
    world = await make_world()
    single = await call(world, "SendMessage", FIFO, MessageBody="x", MessageGroupId="")
    batch = await send_second(world, FIFO, {"MessageGroupId": ""})
    assert single["message"] == batch["message"] == "The request must contain the parameter MessageGroupId."


@pytest.mark.parametrize("members", [own(**TEXT, StringListValues=["v"]), traced(BinaryListValues=["YQ=="])])
async def test_a_list_of_values_fails_the_whole_call(members: dict[str, Any]) -> None:
    world = await make_world()
    before = world.state()
    single = await call(world, "SendMessage", MessageBody="x", **members)
    for action, answer in [("SendMessage", single), ("SendMessageBatch", await send_second(world, STANDARD, members))]:
        assert answer == {
            "__type": "com.amazonaws.sqs#UnsupportedOperation",
            "message": f"Message attribute list values in {action} operation are not supported.",
        }
    assert world.state() == before


async def test_a_message_of_twice_the_limit_gets_status_413() -> None:
    world = await make_world()
    assert (await world.json("SendMessage", QueueUrl=STANDARD, MessageBody="x" * (2 << 20))).status == 413


@pytest.mark.parametrize(
    ("data_type", "text", "is_kept"),
    [
        ("String", "Self=1;Root=1", True),
        ("String", "other", False),
        ("String.x", "Root=1", False),
        ("Number", "1.0", False),
    ],
)
async def test_a_trace_header_is_digested_even_if_it_is_dropped(data_type: str, text: str, is_kept: bool) -> None:
    world = await make_world()
    members = traced(DataType=data_type, StringValue=text)
    sent = await call(world, "SendMessage", MessageBody="x", **members)
    assert sent["MD5OfMessageSystemAttributes"] == digest(members["MessageSystemAttributes"])
    assert (await receive(world))["Attributes"].get("AWSTraceHeader") == (text if is_kept else None)


@pytest.mark.parametrize(("number", "size"), [("01.50", 1), ("1e126", 1), ("1" + "0" * 125, (1 << 20) - 12)])
async def test_a_stored_number_is_imported_and_resent_unchanged(number: str, size: int) -> None:
    """The last case is what a send of the largest size with 1e125 has stored."""
    world = await make_world()
    members = own(DataType="Number", StringValue=number)
    assert "Failed" not in await call(world, "ImportMessages", Entries=[{"MessageBody": "x" * size} | members])
    original = await receive(world)
    await call(world, "ResendMessage", MessageId=original["MessageId"], DeleteOriginal=True)
    assert original["MessageAttributes"] == (await receive(world))["MessageAttributes"] == members["MessageAttributes"]
