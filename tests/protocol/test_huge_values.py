"""The refusal of a huge value is short, and still gives its reason."""

import json
from unittest import mock

import pytest

from cqs.errors import TEXT_MAX, SqsError
from cqs.model.options import redrive
from tests.protocol.world import STANDARD, make_world, text_of

HUGE = "x" * 100_000
CALLS = {
    "a policy": ("SetQueueAttributes", {"Attributes": {"RedrivePolicy": HUGE}}),
    "a name": ("SetQueueAttributes", {"Attributes": {HUGE: "1"}}),
    "a handle": ("DeleteMessage", {"ReceiptHandle": HUGE}),
    "a handle in a batch": ("DeleteMessageBatch", {"Entries": [{"Id": "a", "ReceiptHandle": HUGE}]}),
    "a group": ("SendMessage", {"MessageBody": "a", "MessageGroupId": HUGE}),
}


@pytest.mark.parametrize(("action", "members"), CALLS.values(), ids=CALLS)
async def test_a_refusal_quotes_only_a_part(action, members):
    reply = await (await make_world()).json(action, QueueUrl=STANDARD, **members)

    assert reply.status >= 400 or json.loads(reply.body)["Failed"]
    assert len(reply.body) < TEXT_MAX + 200


@pytest.mark.parametrize("name", ["RedrivePolicy", "RedriveAllowPolicy"])
async def test_a_redrive_policy_of_six_megabytes_is_refused_unparsed(name):
    world, policy = await make_world(), json.dumps({"deadLetterTargetArn": [0] * 2_000_000})

    with mock.patch.object(redrive, "msgspec") as parser:
        reply = await world.json("SetQueueAttributes", QueueUrl=STANDARD, Attributes={name: policy})

    assert not parser.mock_calls
    assert text_of(reply.body).endswith(f"parameter {name} is invalid. Reason: Must have at most 8192 characters.")


def test_the_console_and_the_commands_get_a_short_text_and_hint():
    assert len(str(SqsError(HUGE).hinted(HUGE))) <= 2 * TEXT_MAX + 2
