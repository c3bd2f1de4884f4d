"""Messages that keep failing are found within 15 minutes, and those that wait or run by the rules are not."""

from functools import partial

import pytest

from cqs.errors import CacheUnavailable, StoreUnavailable
from cqs.model.queue import Redrive
from cqs.node import statistics
from cqs.service import queues, revisibility, visibility
from cqs.service.delete import delete
from cqs.service.pause import pause
from cqs.service.pools import leases
from cqs.telemetry.metrics import redeliveries
from cqs.telemetry.metrics.node import NodeMetrics
from tests.protocol.measured import measured_bench
from tests.support.cluster import Town
from tests.unit.node.failing_rounds import check, run
from tests.unit.node.watching import HOUR_MS, MINUTE_MS, send_many

LIMIT = 14
"""In minutes. One is left for a scrape and the evaluation of the rules."""


def measure(bench):
    """Returns the bench with its receives and deletes counted in its metrics."""
    listener = bench.engine.metrics.listener
    bench.listener.received, bench.listener.deleted = listener.received, listener.deleted
    return bench


async def break_consumer(name="orders", **settings):
    """Returns a bench and its queue, whose only message has been found failing."""
    bench = await measured_bench()
    queue = await bench.create(name, **settings)
    await bench.send(queue, "job")
    assert (await run(bench, LIMIT, lambda: bench.receive(queue)))[-1] == {name: 1}
    return bench, queue


class TestFound:
    @pytest.mark.parametrize(("name", "count"), [("orders", 3), ("orders.fifo", 1)])
    @pytest.mark.parametrize("timeout_s", [30, 170, 230, 300, 360])
    async def test_consumer_that_fails_every_message(self, name, count, timeout_s) -> None:
        bench = await measured_bench()
        queue = await bench.create(name, visibility_ms=1_000 * timeout_s)
        await bench.send(queue, *"abc")

        seen = await run(bench, 30, lambda: bench.receive(queue))

        assert not any(seen[: 8 * 4])
        assert all(one == {name: count} for one in seen[LIMIT * 4 - 1 :])

    @pytest.mark.parametrize("for_ms", [0, MINUTE_MS])
    async def test_consumer_that_hands_messages_back(self, for_ms) -> None:
        bench = await measured_bench()
        queue = await bench.create("orders")
        await bench.send(queue, "job")

        async def refuse():
            for one in await bench.receive(queue):
                await visibility.change(bench.engine, queue, one.handle, for_ms)

        assert (await run(bench, LIMIT, refuse))[-1] == {"orders": 1}

    @pytest.mark.parametrize("tags", [{}, {"cqs:shards": "2"}], ids=["plain", "sharded"])
    @pytest.mark.parametrize("timeout_ms", [0, 30_000, 5 * MINUTE_MS])
    async def test_backlog_that_the_consumer_never_gets_through(self, tags, timeout_ms) -> None:
        bench = await measured_bench()
        queue = await bench.create("orders", tags)
        await send_many(bench, queue, 500)

        async def fail():
            for one in await bench.receive(queue, 2):
                await visibility.change(bench.engine, queue, one.handle, timeout_ms)

        seen = await run(bench, 20, fail)

        assert not any(seen[: 8 * 4]) and all(seen[LIMIT * 4 - 1 :])
        await queues.purge(bench.engine, queue)
        assert await check(bench) == {}

    @pytest.mark.parametrize("timeout_ms", [30_000, 5 * MINUTE_MS])
    async def test_more_groups_than_the_consumer_gets_through(self, timeout_ms) -> None:
        bench = await measured_bench()
        queue = await bench.create("orders.fifo", visibility_ms=timeout_ms)
        for group in range(100):
            await bench.send(queue, "job", group=str(group))

        seen = await run(bench, 20, lambda: bench.receive(queue, 1))

        assert not any(seen[: 8 * 4]) and all(seen[LIMIT * 4 - 1 :])

    @pytest.mark.parametrize("timeout_ms", [30_000, 5 * MINUTE_MS])
    async def test_one_poison_message_among_many_that_fail_once(self, timeout_ms) -> None:
        bench = await measured_bench()
        queue = await bench.create("orders", visibility_ms=timeout_ms)
        await bench.send(queue, "poison")

        async def work():
            await bench.send_batch(queue, *"abc")
            for one in await bench.receive(queue):
                if one.message.body != "poison" and one.received.receive_count > 1:
                    await delete(bench.engine, queue, one.handle)

        assert (await run(bench, LIMIT, work))[-1] == {"orders": 1}

    async def test_again_after_a_restart(self) -> None:
        bench, queue = await break_consumer(visibility_ms=5 * MINUTE_MS)
        await bench.engine.background.drain()
        bench = measure(await bench.restart())

        assert (await run(bench, LIMIT, lambda: bench.receive(queue)))[-1] == {"orders": 1}

    async def test_by_every_node_whichever_the_consumer_calls(self) -> None:
        town = Town()
        a, b, idle = nodes = [measure(await town.node(name)) for name in "abc"]
        queue = await a.create("orders.fifo", known_to=[b, idle], visibility_ms=5 * MINUTE_MS)
        await a.send(queue, "poison", "waits")

        for minute in range(LIMIT):
            await (b if minute // 5 == 1 else a).receive(queue)
            await town.pass_ms(MINUTE_MS, is_working=False)
            await revisibility.step(a.engine)
            for node in nodes:
                await statistics.survey(node.engine, [queue])
            seen = [await check(node) for node in nodes]
        assert seen == [{"orders.fifo": 1}] * 3

        await town.pass_ms(5 * MINUTE_MS, is_working=False)
        await revisibility.step(a.engine)
        assert await a.drain(queue) == ["poison", "waits"]
        assert [await check(node) for node in nodes] == [{}] * 3

    async def test_within_the_limits_on_series_and_memory(self, monkeypatch) -> None:
        monkeypatch.setattr(statistics, "FAILING_SERIES_MAX", 1)
        monkeypatch.setattr(redeliveries, "TOTAL_MAX", 2)
        bench = await measured_bench(NodeMetrics(places=1))
        made = [await bench.create(name) for name in "abcd"]
        for queue in made:
            await bench.send(queue, *"123")

        async def fail():
            for queue in made:
                await bench.receive(queue)

        seen = (await run(bench, LIMIT, fail))[-1]

        assert (len(seen), seen["a"], seen["_other"], bench.engine.metrics.redeliveries.count) == (3, 2, 2, 5)


class TestNotFound:
    async def test_looks_and_then_a_long_job(self) -> None:
        bench = await measured_bench()
        queue = await bench.create("orders.fifo")
        await bench.send(queue, "job")

        assert not any(await run(bench, 20, lambda: bench.receive(queue, 1, 0)))
        assert (await bench.receive(queue, 1, HOUR_MS))[0].received.receive_count > 50
        assert not any(await run(bench, 20))

    async def test_long_jobs_from_a_backlog_that_somebody_looks_at(self) -> None:
        bench = await measured_bench()
        queue = await bench.create("orders")
        await send_many(bench, queue, 200)

        async def look_and_start():
            await bench.receive(queue, 1, 0)
            await revisibility.step(bench.engine)
            await bench.receive(queue, 1, HOUR_MS)

        assert not any(await run(bench, 30, look_and_start))

    async def test_backlog_whose_messages_succeed_at_the_third_attempt(self) -> None:
        bench = await measured_bench()
        queue = await bench.create("orders")
        await send_many(bench, queue, 500)

        async def work():
            for one in await bench.receive(queue):
                if one.received.receive_count == 3:
                    await delete(bench.engine, queue, one.handle)

        assert not any(await run(bench, 20, work))

    @pytest.mark.parametrize("failures", [0, 2])
    async def test_job_whose_timeout_is_extended(self, failures) -> None:
        bench = await measured_bench()
        queue = await bench.create("orders", visibility_ms=5 * MINUTE_MS)
        await bench.send(queue, "job")
        await run(bench, 5 * failures, lambda: bench.receive(queue))
        await revisibility.step(bench.engine)
        (held,) = await bench.receive(queue)

        assert not any(await run(bench, 30, lambda: visibility.change(bench.engine, queue, held.handle, 5 * MINUTE_MS)))

    async def test_long_jobs_whose_consumer_is_restarted(self) -> None:
        bench = await measured_bench()
        queue = await bench.create("orders.fifo")
        for group in "abcdefgh":
            await bench.send(queue, "job", group=group)
            await bench.receive(queue, 1, 10 * MINUTE_MS)

        assert not any(await run(bench, 30, lambda: bench.receive(queue, 1, HOUR_MS)))

    async def test_retries_of_a_pool(self) -> None:
        bench = await measured_bench()
        queue = await bench.create("jobs", {"cqs:pool": "true"})
        await bench.send(queue, "job", group="a")
        counts = []

        async def retry():
            for one in await bench.receive(queue):
                counts.append(one.received.receive_count)
                receipt = bench.engine.receipts.read(one.handle, queue.uid)
                change = leases.Change(receipt=receipt, kind=leases.Kind.REQUEUE, for_ms=MINUTE_MS)
                await leases.change(bench.engine, queue, [change])

        assert not any(await run(bench, 20, retry))
        assert counts[-1] > 10

    async def test_message_that_a_dead_letter_queue_takes(self) -> None:
        bench = await measured_bench()
        dead = await bench.create("dead")
        queue = await bench.create("orders", redrive=Redrive(dead.arn, 10))
        await bench.send(queue, "job")

        assert not any(await run(bench, 20, lambda: bench.receive(queue)))
        assert await bench.bodies(dead) == ["job"]


class TestEnd:
    @pytest.mark.parametrize("end", ["drain", "pause", "purge", "delete"])
    async def test_at_the_next_check(self, end) -> None:
        bench, queue = await break_consumer()
        await run(bench, 1)
        actions = {"pause": partial(pause, seconds=None), "purge": queues.purge, "delete": queues.delete}
        await (bench.drain(queue) if end == "drain" else actions[end](bench.engine, queue))

        assert await check(bench) == {}
        assert not bench.engine.metrics.redeliveries.by_uid

    async def test_once_no_consumer_is_left(self) -> None:
        bench, _ = await break_consumer()

        assert (await run(bench, 11))[-1] == {}

    async def test_not_in_an_outage(self) -> None:
        bench, _ = await break_consumer()
        await bench.engine.background.drain()
        bench.cache.fail("lookup", CacheUnavailable("down"), times=1_000)
        assert await check(bench) == {"orders": 1}
        bench.store.fail("describe", StoreUnavailable("down"), times=1_000)

        assert (await run(bench, 20))[-1] == {"orders": 1}
