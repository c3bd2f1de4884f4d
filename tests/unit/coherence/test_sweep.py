"""The sweep: messages that only the store has, or that a ready queue misses, become available again; no others do."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence

import msgspec
import pytest
from structlog.testing import capture_logs

from cqs.cache.interface import ShardState, Sight
from cqs.cluster.membership import NODE_TTL_MS
from cqs.coherence.registry import Registry
from cqs.coherence.sweep import MISSING_MS, PASS_MS, POLL_MS, SOON_MS
from cqs.errors import CacheUnavailable
from cqs.queue import Queue
from cqs.sharding.shard import Shard, shard_of
from cqs.store.interface import Stored
from tests.cluster import Town
from tests.engine import Bench, no_pause, sleeping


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


async def test_what_only_the_store_has_is_put_back_at_the_second_sighting() -> None:
    town, a, queue = await one_that_was_never_put()
    sweep = a.engine.coherence.sweep

    await sleeping(a.engine, no_pause, sweep.run_pass())
    town.clock.advance_ms(MISSING_MS - 1)
    await town.beat()
    await sleeping(a.engine, no_pause, sweep.run_pass())
    assert (sweep.found, (await a.counts(queue)).ready) == (0, 1)
    town.clock.advance_ms(1)
    await sleeping(a.engine, no_pause, sweep.run_pass())

    assert (sweep.found, (await a.counts(queue)).ready) == (1, 2)
    assert sorted(await a.bodies(queue)) == ["lost", "there"]
    await sleeping(a.engine, no_pause, sweep.run_pass())
    assert sweep.found == 1


async def test_it_is_put_back_by_the_second_pass_though_that_comes_to_its_queue_sooner_than_the_first_did() -> None:
    town, a, _ = await one_that_was_never_put()
    sweep, scan, scans_take_ms = a.engine.coherence.sweep, a.engine.cluster.deep_scan, [SOON_MS, 0]

    def slow(queue: Queue) -> AsyncIterator[list[Stored]]:
        town.clock.advance_ms(scans_take_ms.pop(0))
        return scan(queue)

    object.__setattr__(a.engine.cluster, "deep_scan", slow)
    await sleeping(a.engine, no_pause, sweep.run_pass())
    town.clock.advance_ms(PASS_MS - SOON_MS)
    await town.beat()
    await sleeping(a.engine, no_pause, sweep.run_pass())

    assert sweep.found == 1


async def test_what_a_node_that_died_never_put_is_put_back_by_one_pass() -> None:
    town, a, queue = await one_that_was_never_put()
    await town.node("b")
    await town.beat()
    sweep = a.engine.coherence.sweep
    sweep.check_members()
    await town.kill("b")
    paused: list[int] = []

    async def pause(ms: int) -> None:
        paused.append(ms)

    sweep.check_members()
    await sleeping(a.engine, pause, sweep.run_pass())

    assert sorted(await a.bodies(queue)) == ["lost", "there"]
    assert (sweep.found, sweep.is_urgent, paused[-1]) == (1, False, SOON_MS)


async def test_what_is_put_or_deleted_before_it_is_looked_at_again_is_no_find() -> None:
    town, a, queue = await one_that_was_never_put()
    deleted = [stored.address async for page in town.store.scan(queue) for stored in page]
    sweep = a.engine.coherence.sweep
    sweep.is_urgent = True

    async def pause(ms: int) -> None:
        if ms == SOON_MS:
            await town.store.delete(queue, deleted)

    await sleeping(a.engine, pause, sweep.run_pass())

    assert (sweep.found, (await a.counts(queue)).ready) == (0, 1)


async def test_a_pass_that_fails_leaves_the_hurry_to_the_next_one() -> None:
    town, a, queue = await one_that_was_never_put()
    sweep = a.engine.coherence.sweep
    sweep.is_urgent = True
    lookup = town.cache.lookup

    async def unavailable(*_: object) -> object:
        raise CacheUnavailable("away")

    town.cache.lookup = unavailable  # type: ignore[method-assign, assignment]
    await sleeping(a.engine, no_pause, sweep.run_pass())
    town.cache.lookup = lookup  # type: ignore[method-assign]
    assert sweep.is_urgent
    await sleeping(a.engine, no_pause, sweep.run_pass())

    assert (sweep.found, (await a.counts(queue)).ready) == (1, 2)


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


async def test_a_loop_of_sweeps_looks_around_and_sweeps_once_a_minute_or_at_once_when_a_node_is_gone() -> None:
    town, a, _ = await one_that_was_never_put()
    await town.node("b")
    await town.beat()
    swept: list[int] = []
    began_ms = town.clock.now_ms()
    scan = a.engine.cluster.deep_scan

    def noted(queue: Queue) -> AsyncIterator[list[Stored]]:
        swept.append((town.clock.now_ms() - began_ms) // SOON_MS)
        return scan(queue)

    async def pause(ms: int) -> None:
        if ms < POLL_MS:
            return
        town.clock.advance_ms(ms)
        if town.clock.now_ms() - began_ms > PASS_MS + 5 * SOON_MS:
            raise asyncio.CancelledError
        if "b" in town.nodes and town.clock.now_ms() - began_ms > PASS_MS // 2:
            del town.nodes["b"]
        await town.beat()

    object.__setattr__(a.engine.cluster, "deep_scan", noted)
    with pytest.raises(asyncio.CancelledError):
        await sleeping(a.engine, pause, a.engine.coherence.sweep.run())

    assert len(swept) == 2
    assert swept[0] == 0
    assert PASS_MS // 2 < swept[1] * SOON_MS <= PASS_MS // 2 + NODE_TTL_MS + 2 * SOON_MS


async def test_passes_that_fail_are_told_once_an_outage() -> None:
    town, a, _ = await one_that_was_never_put()
    lookup = town.cache.lookup
    passes: list[bool] = []

    async def sometimes(*arguments: object) -> object:
        passes.append(len(passes) not in (3, 4))
        if passes[-1]:
            raise CacheUnavailable("nodes with another list of Redis servers use it")
        return await lookup(*arguments)  # type: ignore[arg-type]

    async def pause(ms: int) -> None:
        town.clock.advance_ms(ms)
        await town.beat()
        if len(passes) > 8:
            raise asyncio.CancelledError

    town.cache.lookup = sometimes  # type: ignore[method-assign, assignment]
    with capture_logs() as logs, pytest.raises(asyncio.CancelledError):
        await sleeping(a.engine, pause, a.engine.coherence.sweep.run())

    given_up = [line["log_level"] for line in logs if line["event"] == "sweep_given_up"]
    assert passes.index(False) == 3 and passes[-1]
    assert given_up == ["warning", "warning"]


async def test_what_is_deleted_while_its_page_is_looked_at_does_not_come_back() -> None:
    town, a, queue = await one_that_was_never_put()
    sweep = a.engine.coherence.sweep
    await sleeping(a.engine, no_pause, sweep.run_pass())
    town.clock.advance_ms(MISSING_MS)
    await town.beat()
    scan = a.engine.cluster.deep_scan

    async def scan_then_deleted(queue: Queue) -> AsyncIterator[list[Stored]]:
        async for page in scan(queue):
            await town.store.delete(queue, [stored.address for stored in page])
            yield page

    object.__setattr__(a.engine.cluster, "deep_scan", scan_then_deleted)
    await sleeping(a.engine, no_pause, sweep.run_pass())

    assert "lost" not in await a.bodies(queue)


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
    state = town.cache.state

    async def state_of(shard: Shard) -> ShardState:
        if shard == shard_of(away):
            raise CacheUnavailable("by the test")
        return await state(shard)

    town.cache.state = state_of  # type: ignore[method-assign]
    registry = Registry()
    for one in (away, queue):
        registry.put(one)
    object.__setattr__(a.engine, "registry", registry)
    sweep = a.engine.coherence.sweep
    sweep.is_urgent = True

    await sleeping(a.engine, no_pause, a.engine.coherence.sweep.run_pass())

    assert sweep.found == 1


async def test_a_shard_whose_line_misses_messages_is_filled_anew() -> None:
    town = Town()
    a = await town.node("a")
    await town.beat()
    queue = await a.create("orders")
    await a.send(queue, "one")
    epoch = (await town.cache.state(shard_of(queue))).epoch
    survey = town.cache.survey

    async def stranded(shards: Sequence[Shard]) -> list[Sight | None]:
        return [msgspec.structs.replace(sight, stranded=1) for sight in await survey(shards) if sight is not None]

    town.cache.survey = stranded  # type: ignore[method-assign]
    with capture_logs() as logs:
        await sleeping(a.engine, no_pause, a.engine.coherence.sweep.run_pass())
    await a.engine.background.drain()

    reasons = [log["reason"] for log in logs if log["event"] == "shard_dropped_to_be_filled"]
    assert reasons == ["missing from its ready queue: 1"]
    assert (await town.cache.state(shard_of(queue))).epoch != epoch
    assert await a.bodies(queue) == ["one"]
