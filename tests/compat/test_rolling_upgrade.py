"""A rolling upgrade from the first release under the load of the drills, with two Redis servers."""

from __future__ import annotations

import asyncio
from contextlib import ExitStack

import pytest

from cqs.sharding.server_list import ServerState
from tests.cassandra_server import options_of
from tests.compat.server import Rejected, Server, create_keyspace, export
from tests.drills.failover_faults import OUTAGE_S, paused
from tests.drills.faulting import fault
from tests.drills.load import Load, Run
from tests.drills.verdict import Cause, judge
from tests.drills.witnesses import witnessed
from tests.needs import needs
from tests.redis_server import RedisProcess

pytestmark = [pytest.mark.extended, needs("java", "mvn", "redis-server"), pytest.mark.timeout(480)]
ENDLESS = Load(messages=1_000_000, rate=100, tries=16, shards=(), has_pops=False)
SETTLE_S = 5.0


@pytest.fixture
def cluster(tmp_path, cassandra_ring):
    """Two Redis servers by name, two old nodes that serve, two new ones that have not started, and their keyspace."""
    source = export("fdeccc1", tmp_path)
    with ExitStack() as stack:
        caches = {cache.path: cache for cache in (stack.enter_context(RedisProcess()) for _ in range(2))}
        settings = create_keyspace(cassandra_ring, source, tmp_path)
        settings["redis"] = ",".join(cache.url for cache in caches.values())
        old = [stack.enter_context(Server(tmp_path / f"old{number}", settings, source)) for number in range(2)]
        new = [Server(tmp_path / f"new{number}", settings) for number in range(2)]
        for node in new:
            stack.callback(node.kill)
        yield caches, old, new, options_of(cassandra_ring, settings["cassandra_keyspace"])


async def test_upgrade_loses_nothing_and_failover_begins_with_the_last_node(cluster, seed):
    caches, old, new, keyspace = cluster
    serving = list(old)

    def rotate_ports():
        serving.append(serving.pop(0))
        return [node.port for node in serving]

    async def start(node):
        await asyncio.to_thread(node.start)
        serving.append(node)

    async def upgrade(number):
        async with fault(run, "upgrade"):
            serving.remove(old[number])
            await asyncio.to_thread(old[number].stop)
            await start(new[number])

    run = Run(ENDLESS, rotate_ports, seed)
    await run.create()
    async with asyncio.TaskGroup() as tasks:
        writing, _ = tasks.create_task(run.write()), tasks.create_task(run.read())
        await asyncio.to_thread(new[0].run, "schema", "apply")
        await upgrade(0)
        async with witnessed(run, keyspace) as witnesses:
            _, name = await witnesses.locate(run.urls["last.fifo"])
            before = await witnesses.read_list()
            with pytest.raises(Rejected, match=r"^UnsupportedOperation"):
                await asyncio.to_thread(new[0].call, "RemoveRedisServer", Address=name)

            async with fault(run, "Redis stopped"):
                with paused(caches[name]):
                    await asyncio.sleep(OUTAGE_S)
                    await witnesses.expect_unmoved(before, "while an old node lives")
                    await upgrade(1)
                    await witnesses.wait_until(name, ServerState.OUT)
                    await witnesses.probe(witnesses.all)

            # Its configuration leads it to the server that is out, which answers again and has deleted messages.
            async with fault(run, "old node started"):
                await start(old[0])
                await asyncio.sleep(OUTAGE_S)
                for witness in witnesses.all:
                    assert await asyncio.to_thread(old[0].receive, witness.url.rpartition("/")[2]) == []
                await witnesses.probe([one for one in witnesses.all if not one.shard.is_fifo])
                serving.remove(old[0])
                await asyncio.to_thread(old[0].stop)
        run.stop_writing()
        await writing
        await run.finish()

    verdict = judge(run.history, SETTLE_S)
    print(verdict)
    assert verdict.acknowledged
    assert (verdict.problems, run.history.unmet) == ([], [])
    assert verdict.causes[Cause.UNEXPLAINED] == 0
