"""A refusal that will pass tells the SDK how long to wait."""

import asyncio
import time

import boto3
import pytest

from cqs.api.dispatch import RateLimiter
from cqs.errors import OutcomeUnknown, Overloaded, ServiceUnavailable, StoreUnavailable
from tests.protocol.world import STANDARD, headers_of, make_world


@pytest.mark.parametrize(
    "error", [ServiceUnavailable(), StoreUnavailable("down"), OutcomeUnknown("lost"), Overloaded()]
)
async def test_a_passing_refusal_asks_for_a_second_or_a_little_more(error):
    world, waits_ms = await make_world(), set()
    for call in (world.json, world.query) * 3:
        world.bench.store.fail("append", error)
        headers = headers_of(await call("SendMessage", QueueUrl=STANDARD, MessageBody="tea"))
        assert headers["retry-after"] == "1"
        waits_ms.add(int(headers["x-amz-retry-after"]))

    assert 1_000 <= min(waits_ms) < max(waits_ms) < 1_500


async def test_a_mistake_of_the_client_asks_for_no_retry():
    assert "x-amz-retry-after" not in headers_of(await (await make_world()).json("SendMessage", QueueUrl=STANDARD))


class Outage(RateLimiter):
    """Refuses every call for a second from the first."""

    def __init__(self, error):
        self._error, self._until_s = error, None

    def check(self, caller):
        self._until_s = self._until_s or time.monotonic() + 1
        if time.monotonic() < self._until_s:
            raise self._error


@pytest.mark.slow
@pytest.mark.parametrize("error", [ServiceUnavailable, Overloaded])
@pytest.mark.parametrize(("service", "action"), [("sqs", "list_queues"), ("sns", "list_topics")])
async def test_boto3_with_its_defaults_gets_through_an_outage_of_a_second_with_one_retry(service, action, error):
    world = await make_world()
    world.dispatcher.rate_limiter = Outage(error)
    async with world.listening() as door:
        session = boto3.Session("a", "b", region_name="us-east-1")
        client = session.client(service, endpoint_url=f"http://127.0.0.1:{door.port}")
        answer = await asyncio.to_thread(getattr(client, action))
        client.close()

    assert answer["ResponseMetadata"]["RetryAttempts"] == 1
