"""What becomes of a webhook's copies, under a manual clock."""

import asyncio
from collections import defaultdict
from itertools import pairwise
from unittest import mock
from urllib.parse import urlsplit

import pytest
from structlog.testing import capture_logs

from cqs.errors import ServiceUnavailable, StoreUnavailable
from cqs.model.identity import Mode
from cqs.model.limits import MESSAGE_SIZE_MAX
from cqs.model.sharding.shard import shard_of
from cqs.model.topic import CopyOutcome
from cqs.node.build import build_assignment
from cqs.service import revisibility
from cqs.service.topics import kept, subscriptions, topics
from cqs.service.webhooks import assignment, sender
from cqs.service.webhooks.assignment import Assignment
from cqs.util.aio import cancel_all
from cqs.util.failures import Failures
from tests.support.cluster import Town
from tests.support.engine import make_bench
from tests.support.waiting import eventually, yield_until
from tests.unit.service.topics.publishing import create_topic, publish, recover, take_bodies
from tests.unit.service.webhooks.posting import (
    TUNING,
    Calls,
    add_webhook,
    find_backlog,
    list_outcomes,
    pass_seconds,
    settle,
)


@pytest.fixture
async def bench():
    return await make_bench(tuning=TUNING)


async def prepare(bench, *messages, **options):
    topic = await create_topic(bench)
    webhook = await add_webhook(bench, topic, **options)
    await publish(bench, topic, *messages)
    return topic, webhook, find_backlog(bench, topic, webhook)


@pytest.mark.parametrize(("count", "orphan_room"), [(20, 5), pytest.param(10_500, 10_000, marks=pytest.mark.slow)])
async def test_every_copy_that_a_receiver_refuses_is_kept(bench, monkeypatch, count, orphan_room):
    monkeypatch.setattr(kept, "COUNT_MAX", orphan_room)
    topic, webhook, queue = await prepare(bench, *map(str, range(count)))

    async with Calls(bench, 404).sending(queue):
        await eventually(lambda: len(bench.listener.posts) == count)

    assert list_outcomes(bench) == ["kept"] * count
    assert (await recover(bench, topic, webhook).peek(None, 0)).total == count


async def test_retries_follow_the_policy_and_end_in_the_dead_letter_queue(bench):
    dead, calls = await bench.create("dead"), Calls(bench, 500)
    retries = {"minDelayTarget": 2, "maxDelayTarget": 8, "numRetries": 5, "backoffFunction": "exponential"}
    retries |= {"numNoDelayRetries": 1, "numMaxDelayRetries": 1}
    _, _, queue = await prepare(bench, "tea", dead_letters="dead", healthyRetryPolicy=retries)

    async with calls.sending(queue):
        await pass_seconds(bench, queue, 40)

    assert [after - before for (*_, before), (*_, after) in pairwise(calls)] == [0, 2_000, 4_000, 8_000, 8_000]
    assert list_outcomes(bench) == [CopyOutcome.RETRIED] * 5 + [CopyOutcome.DEAD_LETTERED]
    assert (await take_bodies(bench, dead), await bench.stored(queue)) == (["tea"], [])


async def test_the_rate_is_kept(bench):
    calls = Calls(bench)
    _, _, queue = await prepare(bench, *"abcdefghij", throttlePolicy={"maxReceivesPerSecond": 4})

    async with calls.sending(queue):
        await yield_until(lambda: len(calls) == 10)

    assert calls[-1][2] - calls[0][2] >= 2_000


async def test_a_copy_outlives_a_node_that_dies_in_its_last_call(bench):
    calls = Calls(bench, None)
    topic, webhook, queue = await prepare(bench, "tea", healthyRetryPolicy={"numRetries": 0})
    async with calls.sending(queue):
        await yield_until(lambda: calls)

    bench = await bench.restart()
    calls, queue = Calls(bench), find_backlog(bench, topic, webhook)
    async with calls.sending(queue):
        await pass_seconds(bench, queue, 31)

    assert ([body for _, body, _ in calls], await bench.stored(queue)) == (["tea"], [])


async def test_a_copy_stays_until_its_dead_letter_is_stored(bench):
    dead, calls = await bench.create("dead"), Calls(bench, 404)
    _, _, queue = await prepare(bench, "tea", dead_letters="dead")
    bench.store.fail("append", StoreUnavailable("disk full"))

    async with calls.sending(queue):
        await settle()
        assert (len(calls), len(await bench.stored(queue))) == (1, 1)
        await pass_seconds(bench, queue, 31)

    assert (await take_bodies(bench, dead), await bench.stored(queue)) == (["tea"], [])


async def test_a_copy_is_set_aside_before_it_expires(bench):
    calls = Calls(bench)
    topic, webhook, queue = await prepare(bench, "tea")
    bench.clock.advance_ms(sender.AGE_DAYS_MAX * 86_400_000 + 1)

    async with calls.sending(queue):
        await yield_until(lambda: bench.listener.posts)

    ((copy, reason),) = (await recover(bench, topic, webhook).peek(None, 10)).copies
    assert (calls, copy.body, reason) == (
        [],
        "tea",
        "The message waited for more than 13 days without being delivered to the receiver.",
    )


async def test_signed_mode_calls_no_webhook_of_another_account(bench):
    calls = Calls(bench)
    calls.context.mode = Mode.SIGNED
    _, _, queue = await prepare(bench, "tea", owner="111122223333")

    async with calls.sending(queue):
        await yield_until(lambda: bench.listener.posts)

    assert (calls, list_outcomes(bench)) == ([], [CopyOutcome.KEPT])


class Receivers:
    """A `Post` whose calls are answered only by `answer`."""

    def __init__(self, bench):
        self._bench, self.open = bench, defaultdict(list)
        self.calls = Calls(bench)
        self.calls.context.post = self._post

    async def _post(self, url, headers, body):
        self.open[urlsplit(url).hostname.removesuffix(".test")].append((answer := asyncio.Future(), len(body)))
        return await answer

    async def answer(self, *names, status=200):
        """Answers the calls that are under way, and returns their number."""
        await settle()
        answers = [answer for name in names for answer, _ in self.open.pop(name, [])]
        for answer in answers:
            answer.set_result(status)
        await settle()
        return len(answers)

    async def add(self, names, count, size):
        """Returns the backlogs of new webhooks, each with this many copies."""
        queues, body = [], "x" * size
        for name in names:
            topic = await create_topic(self._bench, name, MaximumMessageSize=str(MESSAGE_SIZE_MAX))
            webhook = await add_webhook(self._bench, topic, name)
            for _ in range(count):
                await publish(self._bench, topic, body)
            queues.append(find_backlog(self._bench, topic, webhook))
        return queues

    async def check_full_rate(self, size):
        """A new webhook reaches CALLS_MAX calls at once, while the calls of all webhooks stay within the budgets."""
        async with self.calls.sending(*await self.add(["works"], 5 * sender.CALLS_MAX, size)):
            rounds = [await self.answer("works") for _ in range(7)]
            sizes = [max(size, sender.CALL_BYTES_MIN) for calls in self.open.values() for _, size in calls]
        self.open.pop("works", None)
        assert sender.CALLS_MAX in rounds, rounds
        assert sum(sizes) <= sender.PROMPT_BYTES + sender.SLOW_BYTES + sender.FAILING_BYTES


@pytest.mark.parametrize(("count", "copies", "size"), [(9, 40, 10), (100, 10, 10), (100, 3, 1_000_000)])
async def test_receivers_that_begin_to_be_slow_leave_another_all_its_calls(bench, count, copies, size):
    receivers, names = Receivers(bench), [f"slow{number}" for number in range(count)]

    async with receivers.calls.sending(*await receivers.add(names, copies, size)):
        await yield_until(lambda: len(receivers.open) == count)
        await receivers.check_full_rate(size)


@pytest.mark.parametrize("status", [200, 500])
async def test_receivers_known_to_be_slow_or_to_fail_take_turns_and_leave_another_all_its_calls(
    bench, monkeypatch, status
):
    """One call to each of them would fill any budget."""
    for name, size in {"PROMPT_BYTES": 28 << 20, "SLOW_BYTES": 4 << 20, "FAILING_BYTES": 4 << 20}.items():
        monkeypatch.setattr(sender, name, size)
    receivers, names = Receivers(bench), [f"slow{number}" for number in range(120)]

    async def list_called():
        await settle()
        called = set(receivers.open)
        bench.clock.advance_ms(12_000)
        await receivers.answer(*names, status=status)
        return called

    async with receivers.calls.sending(*await receivers.add(names, 12, 10)):
        assert await list_called() | await list_called() == set(names)
        await receivers.check_full_rate(10)
        assert set().union(*[await list_called() for _ in range(11)]) >= set(names[1:])  # The first is done.


async def test_a_slow_receiver_gets_all_its_calls_beside_those_that_fail(bench):
    receivers, names = Receivers(bench), [f"dead{number}" for number in range(20)]

    async with receivers.calls.sending(*await receivers.add(names, 60, 10)):
        await receivers.answer(*names, status=500)
        async with receivers.calls.sending(*await receivers.add(["slow"], 80, 10)):
            for _ in range(2):
                await settle()
                bench.clock.advance_ms(12_000)
                assert await receivers.answer("slow") == sender.CALLS_MAX


@pytest.mark.parametrize("is_topic_deleted", [False, True])
async def test_a_backlog_ends_with_its_subscription(bench, is_topic_deleted):
    topic, webhook, _ = await prepare(bench, "tea")
    topic = await topics.find(bench.engine, topic.key)

    await (
        topics.delete(bench.engine, topic)
        if is_topic_deleted
        else subscriptions.unsubscribe(bench.engine, topic, webhook.id)
    )
    await yield_until(lambda: not bench.engine.background.is_busy)

    assert find_backlog(bench, topic, webhook) is None


async def test_a_backlog_whose_subscription_is_not_found_is_neither_posted_nor_deleted(bench):
    calls = Calls(bench)
    topic, _, queue = await prepare(bench, "tea")
    await bench.engine.topics.edit(topic.key, lambda _: None)

    async with calls.sending(queue):
        began_s = bench.clock.monotonic_s()
        await yield_until(lambda: bench.clock.monotonic_s() > began_s + 2 * sender.CLEAN_UP_S)

    assert (calls, len(await bench.stored(queue))) == ([], 1)


async def test_each_backlog_has_one_node_in_all_data_centres_and_another_when_that_dies(bench):
    town = Town()
    nodes = {name: await town.node(name, name[:3]) for name in ("dc1-a", "dc1-b", "dc2-a")}
    assignments = {name: Assignment(node.engine.cluster) for name, node in nodes.items()}
    queues = [await bench.create(f"backlog{number}") for number in range(30)]

    async def check():
        await town.beat()
        await town.beat()
        shares = [await one.choose(queues) for one in assignments.values()]
        assert all(shares) and sorted(uid for share in shares for uid in share) == sorted(one.uid for one in queues)

    await check()
    await town.kill("dc1-b")
    del assignments["dc1-b"]
    await check()


@pytest.mark.parametrize(
    ("error", "level"), [(ServiceUnavailable("No."), "warning"), (ZeroDivisionError(), "critical")]
)
async def test_a_sender_that_fails_at_every_step_is_a_trouble_until_it_posts_again(bench, monkeypatch, error, level):
    calls, failures = Calls(bench), Failures(bench.clock.monotonic_s)
    await prepare(bench, "tea")
    monkeypatch.setattr(sender.receive, "receive", mock.AsyncMock(side_effect=error))

    with failures.collect(), capture_logs() as logs:
        task = assignment.build_loop(calls.context, build_assignment(calls.context.engine.cluster)).start()
        await yield_until(failures.list_troubles)
        assert [one.describe_effects() for one in failures.list_troubles()] == ["Webhooks are not posted."]
        assert [(line["log_level"], line["work"]) for line in logs] == [(level, "webhook sender")]
        monkeypatch.undo()
        await yield_until(lambda: calls and not failures.list_troubles())
        await cancel_all([task])

    assert not failures.runs


@pytest.mark.parametrize(("status", "troubles"), [(500, 0), (lambda _: 1 / 0, 1)])
async def test_calls_that_meet_a_bug_are_a_trouble_but_a_receiver_that_is_down_is_none(bench, status, troubles):
    calls, failures = Calls(bench, status), Failures(bench.clock.monotonic_s)
    _, _, queue = await prepare(bench, "tea")

    with failures.collect(), capture_logs():
        async with calls.sending(queue):
            for _ in range(3):
                await settle()
                bench.clock.advance_ms(30_000)
                await revisibility.reveal(bench.engine, shard_of(queue))
            await settle()
            assert (len(calls), len(failures.list_troubles())) == (4, troubles)
