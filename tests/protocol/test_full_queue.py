"""What a client gets from a full queue."""

import json

import pytest

from cqs.service import tags
from tests.protocol.world import FIFO, HOST, JSON, STANDARD, make_world


async def post(door, action, **members):
    body = json.dumps(members).encode()
    head = f"POST / HTTP/1.1\r\nHost: {HOST}\r\nX-Amz-Target: AmazonSQS.{action}\r\nx-amzn-query-mode: true\r\n"
    return await door.exchange(
        f"{head}Content-Type: {JSON.decode()}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body
    )


@pytest.mark.parametrize("url", [STANDARD, FIFO])
async def test_a_full_queue_answers_over_limit(url):
    world = await make_world()
    await tags.tag(world.bench.engine, world.fifo if url == FIFO else world.standard, {"cqs:max-messages": "2"})

    def build(body):
        return {"MessageBody": body} | ({"MessageGroupId": "g", "MessageDeduplicationId": body} if url == FIFO else {})

    async with world.listening() as door:
        first = await post(door, "SendMessage", QueueUrl=url, **build("a"))
        batch = await post(door, "SendMessageBatch", QueueUrl=url, Entries=[{"Id": n, **build(n)} for n in "bc"])
        last = await post(door, "SendMessage", QueueUrl=url, **build("d"))

    (failed,), (successful,) = (json.loads(batch.body)[part] for part in ("Failed", "Successful"))
    assert (first.status, successful["Id"], last.status, last.code) == (200, "b", 403, "OverLimit")
    assert (failed["Id"], failed["Code"], failed["SenderFault"]) == ("c", "OverLimit", True)
    assert "cqs:max-messages is 2" in failed["Message"] and failed["Message"].encode() in last.body
