"""The sweep: messages that only the store has, or that a ready queue misses, become available again; no others do."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Sequence

import msgspec
import pytest
from structlog.testing import capture_logs

from cqs.cache.interface import ShardSummary
from cqs.cluster.membership import NODE_TTL_MS
from cqs.coherence.recovery.sweep import (
    BACKLOG_MIN,
    BACKLOG_TRUSTED_S,
    MISSING_MS,
    PAGE_S_MAX,
    PASS_MS,
    POLL_MS,
    QUEUE_PAUSE_MS,
)
from cqs.errors import CacheUnavailable
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard, shard_of
from cqs.store.coordination import PERIOD_MS
from cqs.store.interface import Stored
from cqs.util.failures import Failures
from tests.support.cluster import Town
from tests.support.engine import Bench, no_pause, run_loop, sleeping


async def one_that_was_never_put() -> tuple[Town, Bench, Queue]:
    """A queue with a message that only the store has, as after a crash between append and put."""
    town = Town()
    a = await town.node("a")
    await town.beat()
    queue = await a.create("orders")
    await a.send(queue, "there")
    put = town.cache.put

    async def crashed(*_: object) -> object:
        return (await town.cache.state(shard_of(queue))).residency

    town.cache.put = crashed  # type: ignore[method-assign, assignment]
    await a.send(queue, "lost")
    town.cache.put = put  # type: ignore[method-assign]
    return town, a, queue


async def run_for(town: Town, bench: Bench, work: Awaitable[None], span_ms: int) -> None:
    """Runs a loop of the sweep for this long, while all nodes beat and finish their background work."""
    end_ms = town.clock.now_ms() + span_ms

    async def pause(ms: int) -> None:
        for left_ms in range(ms, 0, -POLL_MS):
            town.clock.advance_ms(min(left_ms, POLL_MS))
            if town.clock.now_ms() > end_ms:
                running.cancel()
                await asyncio.Event().wait()
            await town.beat()
        await bench.engine.background.drain()

    running = asyncio.ensure_future(sleeping(bench.engine, pause, work))
    with contextlib.suppress(asyncio.CancelledError):
        await running


async def test_what_only_the_store_has_is_put_back_when_it_is_still_missing_later() -> None:
    town, a, queue = await one_that_was_never_put()
    sweep = a.engine.coherence.sweep

    await run_for(town, a, sweep.run_pass(), MISSING_MS - 1)
    assert (sweep.found, (await a.counts(queue)).ready) == (0, 1)
    await run_for(town, a, sweep.run_pass(), PASS_MS)

    assert (sweep.found, (await a.counts(queue)).ready) == (1, 2)
    assert sorted(await a.bodies(queue)) == ["lost", "there"]
    await run_for(town, a, sweep.run_pass(), PASS_MS)
    assert sweep.found == 1


async def test_what_a_dead_leader_never_put_is_found_within_30_s_among_10_000_idle_queues() -> None:
    town, a, queue = await one_that_was_never_put()
    for number in range(10_000):
        await town.store.create(msgspec.structs.replace(queue, name=f"idle-{number}", uid=number + 1))
    b = await town.node("b")
    await town.beat()
    scan, scanned = b.engine.scans.deep_scan, []

    def slow(one: Queue, **_) -> AsyncIterator[list[Stored]]:
        scanned.append(one.name)
        town.clock.advance_ms(50)
        return scan(one)

    object.__setattr__(b.engine.scans, "deep_scan", slow)
    assert a.engine.cluster.maintenance.is_held
    del town.nodes["a"]
    await run_for(town, b, run_loop(b.engine, "sweep"), 30_000)

    assert (len(b.engine.registry), scanned) == (10_001, ["orders"])
    assert sorted(await b.bodies(queue)) == ["lost", "there"]


async def test_a_pass_makes_way_when_a_node_is_gone() -> None:
    town, a, _ = await one_that_was_never_put()
    for number in range(2 * NODE_TTL_MS // QUEUE_PAUSE_MS):
        await a.send(await a.create(f"busy-{number}"), "one")
    await town.node("b")
    await town.beat()
    del town.nodes["b"]
    began_ms, sweep = town.clock.now_ms(), a.engine.coherence.sweep
    object.__setattr__(
        a.engine.scans, "deep_scan", lambda queue, **_: town.store.scan(msgspec.structs.replace(queue, uid=1))
    )

    await run_for(town, a, sweep.run_pass(), PASS_MS)

    assert sweep.is_urgent
    assert town.clock.now_ms() - began_ms <= NODE_TTL_MS + QUEUE_PAUSE_MS


async def let_marks_end(town: Town, bench: Bench) -> None:
    town.clock.advance_ms(2 * PERIOD_MS)
    await town.beat()
    await run_for(town, bench, bench.engine.coherence.sweep.run_pass(), PASS_MS)


async def test_a_full_pass_does_not_read_the_queues_of_the_last_ordinary_one() -> None:
    town, a, queue, read = await one_with_a_backlog()
    await a.receive(queue)

    await run_for(town, a, run_loop(a.engine, "full sweep"), 2 * PASS_MS)
    assert read.count(read[0]) == 1
    await let_marks_end(town, a)
    await run_for(town, a, run_loop(a.engine, "full sweep"), 2 * PASS_MS)

    assert read.count(read[0]) > 1


async def test_what_no_mark_tells_of_is_found_by_a_full_pass() -> None:
    town, a, queue = await one_that_was_never_put()
    town.clock.advance_ms(2 * PERIOD_MS)
    await town.beat()
    sweep = a.engine.coherence.sweep

    await run_for(town, a, sweep.run_pass(), PASS_MS)
    assert sweep.found == 0
    await run_for(town, a, run_loop(a.engine, "full sweep"), 2 * PASS_MS)

    assert sorted(await a.bodies(queue)) == ["lost", "there"]


async def test_what_the_fill_of_an_absent_shard_misses_is_found_by_the_next_pass(monkeypatch) -> None:
    town, a, queue = await one_that_was_never_put()
    town.clock.advance_ms(2 * PERIOD_MS)
    await town.cache.drop(shard_of(queue))
    scan, sweep = town.store.scan, a.engine.coherence.sweep
    monkeypatch.setattr(town.store, "scan", lambda one, *_: scan(msgspec.structs.replace(one, uid=1)))

    await run_for(town, a, run_loop(a.engine, "full sweep"), PASS_MS + MISSING_MS)
    await run_for(town, a, sweep.run_pass(), PASS_MS)

    assert sorted(await a.bodies(queue)) == ["lost", "there"]


async def test_the_cold_pass_fills_backlogs_and_ends_old_messages_even_if_the_cache_is_late() -> None:
    town = Town()
    a = await town.node("a")
    queues = [await a.create("backlog"), await a.create("old", retention_ms=60_000), await a.create("empty")]
    for queue in queues[:2]:
        await a.send(queue, "one")
    await town.kill("a")
    town.clock.advance_ms(3 * PERIOD_MS)
    for queue in queues:
        await town.cache.drop(shard_of(queue))
    b = await town.node("b")
    town.cache.fail("survey", CacheUnavailable("not up yet"), times=4)

    await run_for(town, b, run_loop(b.engine, "cold sweep"), PASS_MS)

    found = await town.cache.survey([shard_of(queue) for queue in queues])
    assert [(one.state.residency, one.counts.ready) for one in found] == [("ready", 1), ("absent", 0), ("absent", 0)]
    assert [len(await b.stored(queue)) for queue in queues] == [1, 0, 0]
    assert not b.engine.coherence.sweep.unseen


async def test_what_is_put_or_deleted_before_it_is_looked_at_again_is_no_find() -> None:
    town, a, queue = await one_that_was_never_put()
    deleted = [stored.address async for page in town.store.scan(queue) for stored in page]
    sweep = a.engine.coherence.sweep
    sweep.is_urgent = True

    async def pause(ms: int) -> None:
        if ms == MISSING_MS:
            await town.store.delete(queue, deleted)

    await sleeping(a.engine, pause, sweep.run_pass())

    assert (sweep.found, (await a.counts(queue)).ready) == (0, 1)


async def test_a_node_that_is_back_before_its_life_ran_out_has_died_all_the_same() -> None:
    town, a, _ = await one_that_was_never_put()
    await town.node("b")
    await town.beat()
    sweep = a.engine.coherence.sweep
    sweep.check_members()
    assert not sweep.is_urgent

    town.clock.advance_ms(1)
    await town.node("b")
    await town.beat()
    sweep.check_members()

    assert sweep.is_urgent


async def test_passes_begin_once_a_minute_or_at_once_when_a_node_is_gone() -> None:
    town, a, _ = await one_that_was_never_put()
    await town.node("b")
    await town.beat()
    began_ms, scan, swept = town.clock.now_ms(), a.engine.scans.deep_scan, []

    def noted(queue: Queue, **_) -> AsyncIterator[list[Stored]]:
        swept.append((town.clock.now_ms() - began_ms) // 1_000)
        if len(swept) == 2:
            del town.nodes["b"]
        return scan(queue)

    object.__setattr__(a.engine.scans, "deep_scan", noted)
    await run_for(town, a, run_loop(a.engine, "sweep"), 2 * PASS_MS)

    assert swept == [0, PASS_MS // 1_000, (PASS_MS + NODE_TTL_MS) // 1_000]


async def test_passes_that_fail_are_told_once_an_outage() -> None:
    town, a, _ = await one_that_was_never_put()
    lookup = town.cache.lookup
    passes: list[bool] = []

    async def sometimes(*arguments: object) -> object:
        passes.append(len(passes) not in (3, 4))
        if passes[-1]:
            raise CacheUnavailable("nodes with another list of Redis servers use it")
        return await lookup(*arguments)  # type: ignore[arg-type]

    town.cache.lookup = sometimes  # type: ignore[method-assign, assignment]
    with capture_logs() as logs:
        await run_for(town, a, run_loop(a.engine, "sweep"), 8 * PASS_MS)

    given_up = [line["log_level"] for line in logs if line["event"] == "sweep_given_up"]
    assert passes.index(False) == 3 and passes[-1]
    assert given_up == ["warning", "warning"]


async def test_a_pass_over_many_queues_is_slow_and_does_not_hang() -> None:
    town = Town()
    a = await town.node("a")
    a.engine.coherence.record_cold_start([await a.create(f"q{number}") for number in range(10)])
    failures, troubles = Failures(town.clock.monotonic_s), []

    async def pause(_: int) -> None:
        town.clock.advance_ms(round(PAGE_S_MAX * 500))
        troubles.append(failures.list_troubles())

    with failures.collect():
        await sleeping(a.engine, pause, run_loop(a.engine, "cold sweep"))

    assert troubles == [[]] * 11


async def test_what_is_deleted_while_its_page_is_looked_at_does_not_come_back() -> None:
    town, a, queue = await one_that_was_never_put()
    sweep = a.engine.coherence.sweep
    scan = a.engine.scans.deep_scan

    async def scan_then_deleted(queue: Queue, **_) -> AsyncIterator[list[Stored]]:
        async for page in scan(queue):
            await town.store.delete(queue, [stored.address for stored in page])
            yield page

    object.__setattr__(a.engine.scans, "deep_scan", scan_then_deleted)
    await sleeping(a.engine, no_pause, sweep.run_pass())

    assert await a.stored(queue) == [], "the pass has looked at the page"
    assert await a.bodies(queue) == ["there"]


async def test_a_node_that_does_not_lead_sweeps_nothing() -> None:
    town, a, queue = await one_that_was_never_put()
    b = await town.node("b")
    sweep = b.engine.coherence.sweep
    for _ in range(2):
        await sleeping(b.engine, no_pause, b.engine.coherence.sweep.run_pass())
        town.clock.advance_ms(MISSING_MS)
        await town.beat("a", "b")

    assert sweep.found == 0
    assert (await a.counts(queue)).ready == 1


async def test_messages_in_flight_and_delayed_are_no_finds() -> None:
    town = Town()
    a = await town.node("a")
    await town.beat()
    queue = await a.create("orders")
    delayed = await a.create("later", delay_ms=900_000)
    await a.send(queue, "one")
    await a.send(delayed, "two")
    await a.receive(queue, visibility_ms=10_000_000)
    sweep = a.engine.coherence.sweep
    for _ in range(3):
        await sleeping(a.engine, no_pause, sweep.run_pass())
        town.clock.advance_ms(MISSING_MS)
        await town.beat()

    assert sweep.found == 0


async def test_queues_of_a_cache_server_that_is_away_keep_no_others_from_being_swept() -> None:
    town, a, queue = await one_that_was_never_put()
    away = await a.create("a-away")
    await a.send(away, "one")
    survey = town.cache.survey

    async def survey_some(shards: Sequence[Shard]) -> list[ShardSummary | None]:
        if shard_of(away) in shards:
            raise CacheUnavailable("by the test")
        return await survey(shards)

    town.cache.survey = survey_some  # type: ignore[method-assign]
    sweep = a.engine.coherence.sweep
    sweep.activity.list_marked = lambda: [away, queue]

    await sleeping(a.engine, no_pause, sweep.run_pass())

    assert sweep.found == 1


async def test_a_shard_whose_line_misses_messages_is_filled_anew() -> None:
    town = Town()
    a = await town.node("a")
    await town.beat()
    queue = await a.create("orders")
    await a.send(queue, "one")
    epoch = (await town.cache.state(shard_of(queue))).epoch
    survey = town.cache.survey

    async def stranded(shards: Sequence[Shard]) -> list[ShardSummary | None]:
        return [msgspec.structs.replace(summary, stranded=1) for summary in await survey(shards) if summary is not None]

    town.cache.survey = stranded  # type: ignore[method-assign]
    with capture_logs() as logs:
        await sleeping(a.engine, no_pause, a.engine.coherence.sweep.run_pass())
    await a.engine.background.drain()

    reasons = [log["reason"] for log in logs if log["event"] == "shard_dropped_to_be_filled"]
    assert reasons == ["missing from its ready queue: 1"]
    assert (await town.cache.state(shard_of(queue))).epoch != epoch
    assert await a.bodies(queue) == ["one"]


async def one_with_a_backlog() -> tuple[Town, Bench, Queue, list[int]]:
    """A swept backlog in a store that has an incremental scan, and all the addresses that scans have read."""
    town, read = Town(), list[int]()
    a = await town.node("a")
    await town.node("b")
    await town.beat()
    queue = await a.create("orders")
    for _ in range(BACKLOG_MIN + 1):
        await a.send(queue, "waits")

    async def scan(one: Queue, start: int = 0, **_: int) -> AsyncIterator[list[Stored]]:
        async for page in town.store.scan(one, start):
            read.extend(stored.address for stored in page)
            yield page

    object.__setattr__(a.engine.scans, "deep_scan", scan)
    object.__setattr__(a.engine.scans, "incremental_scan", lambda one, **_: scan(one, max(read) + 1))
    await sleeping(a.engine, no_pause, a.engine.coherence.sweep.run_pass())
    return town, a, queue, read


async def test_a_backlog_that_rests_or_grows_is_read_once() -> None:
    _, a, queue, read = await one_with_a_backlog()

    for number in range(8):
        if number % 2:
            await a.send(queue, "more")
        await sleeping(a.engine, no_pause, a.engine.coherence.sweep.run_pass())

    assert len(read) == (await a.counts(queue)).ready


@pytest.mark.parametrize("event", ["loss", "refill", "receive", "restart", "time"])
async def test_a_backlog_is_read_again_when_the_cache_may_have_lost_some_of_it(event: str) -> None:
    town, a, queue, read = await one_with_a_backlog()
    sweep = a.engine.coherence.sweep
    if event == "loss":
        await sweep.repair.remove_gone(shard_of(queue), [read[50]])
    elif event == "refill":
        await town.cache.drop(shard_of(queue))
        sweep.filler.start(queue)
    elif event == "receive":
        await a.receive(queue)
    elif event == "restart":
        town.clock.advance_ms(1)
        await town.node("b")
    else:
        await let_marks_end(town, a)
        await run_for(town, a, run_loop(a.engine, "full sweep"), int(BACKLOG_TRUSTED_S * 1_000) + 2 * PASS_MS)
    await town.beat()
    await a.engine.background.drain()
    sweep.check_members()

    await sleeping(a.engine, no_pause, sweep.run_pass())

    assert read.count(read[0]) == 2


async def test_a_message_behind_a_backlog_is_found_again_if_it_could_not_be_put_back() -> None:
    town, a, queue, _ = await one_with_a_backlog()
    sweep = a.engine.coherence.sweep
    await town.store.append(queue, [Message(address=a.engine.addresses.next(), body="x", sent_ms=town.clock.now_ms())])

    async def pause(ms: int) -> None:
        if ms == MISSING_MS:
            town.cache.fail("survey", CacheUnavailable("by the test"), times=1)

    await sleeping(a.engine, pause, sweep.run_pass())
    assert sweep.found == 0
    await sleeping(a.engine, no_pause, sweep.run_pass())

    assert sweep.found == 1
