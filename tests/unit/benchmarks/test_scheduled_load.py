"""The open-loop load: its ledger, its retries, its schedule, and the search for the highest sustained rate."""

import asyncio
import random
import re
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from botocore.retries import standard

from benchmarks import retrying_client
from benchmarks.retrying_client import Error, GaveUp, RetryingClient, choose_pause_s
from benchmarks.scheduled_load import Ledger, Outcome, ScheduledLoad, Workload
from benchmarks.sustained_rate import PROBES_MAX, RESOLUTION, Search
from cqs.testing import Server


@asynccontextmanager
async def answering(*statuses):
    """Yields an endpoint and the heads of its requests. It closes the connection for a status of 0, and after the last
    status answers no more."""
    heads, left, writers = [], list(statuses), []

    async def answer(reader, writer):
        writers.append(writer)
        heads.append((await reader.readuntil(b"\r\n\r\n")).decode())
        if not left:
            return
        if status := left.pop(0):
            body = '{"QueueUrl": "q"}' if status == 200 else '{"__type": "com.amazonaws.sqs#Code"}'
            writer.write(
                f"HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
            )
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", heads
        for writer in writers:
            writer.close()


@pytest.fixture(autouse=True)
def _skip_backoff(monkeypatch):
    monkeypatch.setattr(retrying_client, "choose_pause_s", lambda *_: 0)


@pytest.mark.parametrize("asked_ms", [None, 1_200, 60_000])
@pytest.mark.parametrize(("status", "code"), [(503, "ServiceUnavailable"), (429, "RequestThrottled")])
def test_the_pauses_are_those_of_botocore(status, code, asked_ms):
    detector = standard.ThrottlingErrorDetector(standard.RetryEventAdapter())
    backoff = standard.ExponentialBackoff(random=lambda: 0.5, throttling_detector=detector)
    response = SimpleNamespace(status_code=status, headers={"x-amz-retry-after": asked_ms})
    operation = SimpleNamespace(error_shapes=[])

    for attempt in (1, 2):
        expected_s = backoff.delay_amount(
            standard.RetryContext(attempt, operation, {"Error": {"Code": code}}, response)
        )
        assert choose_pause_s(Error("Publish", status, code), attempt, (asked_ms or 0) / 1_000, 0.5) == expected_s


async def test_the_attempts_of_a_call_are_numbered_and_share_an_id():
    seen = []
    async with answering(429, 0, 200) as (endpoint, heads):
        assert await RetryingClient([endpoint], random.Random(1), seen.append).call("SendMessage") == {"QueueUrl": "q"}

    assert seen == [Error("SendMessage", 429, "Code"), Error("SendMessage", 0, "ConnectionResetError"), None]
    assert re.findall(r"attempt=(\d); max=3", "".join(heads)) == ["1", "2", "3"]
    assert len(set(re.findall(r"amz-sdk-invocation-id: (.+)", "".join(heads)))) == 1


@pytest.mark.parametrize(("status", "attempts"), [(503, 3), (400, 1)])
async def test_a_call_is_given_up_after_three_attempts_or_a_refusal(status, attempts):
    async with answering(*[status] * 4) as (endpoint, heads):
        with pytest.raises(GaveUp, match=f"SendMessage {status} Code"):
            await RetryingClient([endpoint], random.Random(1), lambda _: None).call("SendMessage")

    assert len(heads) == attempts


async def test_sends_stay_due_while_nobody_answers_and_are_skipped_beyond_the_connections():
    async with (
        answering(200) as (endpoint, _),
        ScheduledLoad([endpoint], Workload(queues=1, consumers=0, connections=5)) as load,
    ):
        span = await load.run(0.2, rate=1_000)

    assert span.offered - span.skipped == 5
    assert span.skipped and not span.sent


def test_a_message_is_missing_from_its_acknowledgement_until_its_delivery():
    ledger = Ledger()

    firsts = [ledger.deliver(1, 0, None), ledger.deliver(1, 0, None)]
    ledger.acknowledge(1, 1)
    ledger.acknowledge(2, 1)

    assert firsts == [True, False]
    assert ledger.outcome == Outcome(acknowledged=2, missing=1, duplicates=1, out_of_order=0)
    ledger.deliver(1, 0, None, "another id")
    assert (ledger.outcome.duplicates, ledger.outcome.stored_twice) == (2, 1)


@pytest.mark.parametrize(("second_start_s", "second_group", "count"), [(3, 0, 1), (1, 0, 0), (3, 1, 0)])
def test_order_is_judged_within_a_group_between_sends_that_did_not_overlap(second_start_s, second_group, count):
    ledger = Ledger()
    ledger.acknowledge(1, at_s=2)

    ledger.deliver(2, second_start_s, second_group)
    ledger.deliver(1, 0, 0)

    assert ledger.outcome.out_of_order == count


@pytest.mark.slow
@pytest.mark.parametrize("groups", [0, 4])
@pytest.mark.parametrize("has_topic", [False, True])
async def test_a_backlog_and_all_that_is_sent_are_delivered_once(groups, has_topic):
    with Server() as server:
        async with ScheduledLoad([server.url], Workload(3, groups=groups, has_topic=has_topic, backlog=62)) as load:
            start_s = (await load.run(0.5, rate=300)).start_s
            outcome = await load.drain(30)
    whole = load.summarize(start_s, start_s + 60)

    assert whole.offered == whole.sent == whole.delivered - 62 > 0
    assert whole.delivered == sum(step.delivered for step in load.split(whole, 0.1))
    assert not whole.errors
    assert outcome == Outcome(acknowledged=whole.delivered, missing=0, duplicates=0, out_of_order=0)


@pytest.mark.parametrize("capacity", [40, 300, 1_000, 9_000])
def test_the_search_ends_just_below_the_capacity(capacity):
    search = Search()

    for _ in range(PROBES_MAX):
        if not search.is_done:
            search.note(search.choose_rate(), search.choose_rate() <= capacity)

    assert capacity / RESOLUTION <= search.sustained <= capacity
