"""An error has AWS's text, and its hint travels beside it."""

import json
from urllib.parse import unquote

import pytest
from structlog.testing import capture_logs

from cqs.api.error_replies import HINT_BYTES_MAX, LINES_PER_SECOND
from tests.protocol.world import STANDARD, headers_of, make_world, text_of

CASES = [
    ("PurgeQueue", {}, "Only one PurgeQueue operation on orders is allowed every 60 seconds.", "purge_wait"),
    ("CreateQueue", {"Attributes": {"Colour": "green"}}, "Unknown Attribute Colour.", "lenient_attributes"),
    (
        "SetQueueAttributes",
        {"Attributes": {"MaximumMessageSize": "1"}},
        "Invalid value for the parameter MaximumMessageSize.",
        "between 1024",
    ),
    ("SetQueueAttributes", {"Attributes": {"Policy": "["}}, "Invalid value for the parameter Policy.", "column 2"),
    ("TagQueue", {"Tags": dict.fromkeys(map(str, range(51)), "")}, "Too many tags added for queue orders.", "most 50"),
]


@pytest.mark.parametrize(("action", "members", "text", "hint"), CASES)
async def test_the_hint_is_in_a_header_and_the_log_but_not_in_the_text(action, members, text, hint):
    world = await make_world()
    await world.json("PurgeQueue", QueueUrl=STANDARD)

    with capture_logs() as lines:
        reply = await world.json(action, QueueUrl=STANDARD, QueueName="teas", **members)

    (line,) = lines
    assert text_of(reply.body) == line["text"] == text
    assert hint in line["hint"] == unquote(headers_of(reply)["x-cqs-hint"])


async def test_sns_has_hints_too():
    world = await make_world()

    reply = await world.query("CreateTopic", Version="2010-03-31", Name="a b")

    assert text_of(reply.body) == "Invalid parameter: Topic Name"
    assert "1 to 256 letters" in headers_of(reply)["x-cqs-hint"]


async def test_a_hint_that_quotes_the_request_is_a_short_and_valid_header_and_does_not_flood_the_log():
    world = await make_world()
    policy = json.dumps({"\r\né" * 200: 1})

    with capture_logs() as lines:
        for _ in range(2 * LINES_PER_SECOND):
            reply = await world.json("SetQueueAttributes", QueueUrl=STANDARD, Attributes={"Policy": policy})

    hint = headers_of(reply)["x-cqs-hint"]
    assert "é" in unquote(hint) and hint.isascii() and hint.isprintable() and len(hint) <= 3 * HINT_BYTES_MAX
    assert len(lines) == LINES_PER_SECOND
