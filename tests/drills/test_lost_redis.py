"""Drills of a cluster that loses Redis while its queues are many, old or deep. Clients do not slow down.

    DRILL_DELETES=200000 pytest tests/drills/test_lost_redis.py -s -k history
    DRILL_QUEUES=600 pytest tests/drills/test_lost_redis.py -s -k thousands

Two API nodes use two Redis servers and one Cassandra node. `-s` shows the rates for every five seconds.
"""

import asyncio
import os
import random
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager

import pytest

from benchmarks.scheduled_load import ScheduledLoad, Workload
from cqs.model import ids
from cqs.model.queue import Queue
from cqs.store.cassandra import CassandraStore, Options
from cqs.util.clock import SystemClock
from deploy.cluster.cluster import Cluster, Share
from tests.drills.delivery import (
    DELAY_S_MAX,
    DRAIN_S_MAX,
    DUPLICATE_SHARE_MAX,
    STEP_S,
    WARM_UP_S,
    check_full_rate,
    check_safety,
    check_steps,
    drain,
    find_queues,
    list_refused_receives,
    measure_delay_s,
    on_uvloop,
    show,
)
from tests.drills.node_reports import count_from_store
from tests.support.needs import needs

pytestmark = [pytest.mark.extended, needs("redis-server", "java", "mvn")]

MOVE_S = 15
"""Within this time, the queues of a lost server deliver again, as the guide says."""
QUEUES = int(os.environ.get("DRILL_QUEUES", 2_000))
THIN_RATE_MAX, LATE_S = 100, 2
ROUND_S = 10
"""The part of MOVE_S that follows the failover. If the healthy cluster needs longer to deliver one message from each
queue, the refill gets as much more time, and so do the messages of the other server."""
THIN_LOAD = 1 / 4
"""The load on thousands of queues, as a share of what the healthy cluster can deliver. A message whose queue must be
filled first costs several times as much as another."""
DELETES = int(os.environ.get("DRILL_DELETES", 2_000_000))
DELETED_AT_ONCE, RATE, OUTAGE_S, GAPS_S_MAX = 50, 500, 25, 120
BACKLOG, BACKLOG_SHARE_MIN, BACKLOG_RATE_MAX, SPRINT = 80_000, 0.9, 2_000, 5_000
BACKLOG_LOAD = 1 / 3
"""The pace of a backlog's consumers, as a share of what the healthy cluster can deliver. A message whose body must be
read from the store costs about twice as much as another, and the refill needs the rest."""
TAIL, TAIL_S_MAX = 1_000, 5


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster({"dc1": Share(cassandra=1, redis=2, api=2)}) as cluster:
        yield cluster


def list_endpoints(cluster: Cluster) -> list[str]:
    return [node.endpoint for node in cluster.apis]


@asynccontextmanager
async def open_store(cluster: Cluster) -> AsyncIterator[tuple[CassandraStore, Queue]]:
    """Yields the store as one more node would open it, and its only queue."""
    store = CassandraStore(Options(hosts=tuple(cluster.ring.contact_points), port=cluster.ring.port), SystemClock())
    await store.open()
    try:
        (queue,) = await store.queues()
        yield store, queue
    finally:
        await store.close()


async def write_history(cluster: Cluster) -> int:
    """Leaves the tombstones of DELETES messages in the queue, and returns the last address. The messages themselves are
    never stored, which would take ten minutes."""
    addresses, began_s = ids.Addresses(SystemClock(), random.Random()), time.monotonic()
    async with open_store(cluster) as (store, queue):
        for _ in range(0, DELETES, DELETED_AT_ONCE * store.partition_count):
            batch = [
                address | partition << ids.INCARNATION_BITS
                for partition in range(store.partition_count)
                for address in addresses.take(DELETED_AT_ONCE)
            ]
            await store.delete(queue, batch)
    print(f"\n{DELETES:,} deletes took {time.monotonic() - began_s:.0f} s")
    return batch[-1]


async def run_until_past(cluster: Cluster, load: ScheduledLoad, address: int) -> None:
    """Runs the load until the nodes have stored gaps up to this address. Gaps trail the clock by half a minute or more,
    and that much of the written history is a million tombstones, which no real queue leaves so quickly."""
    async with open_store(cluster) as (store, queue), asyncio.timeout(GAPS_S_MAX):
        while not (await store.scanner.known.load(queue)).covers(ids.partition_of(address), ids.key_of(address)):
            await load.run(STEP_S)


async def measure_thin_capacity(load: ScheduledLoad) -> float:
    """Returns how many messages a second the cluster delivers at most, if each queue gets one."""
    began_s = time.monotonic()
    await load.send_at_once(QUEUES)
    await drain(load)
    capacity = QUEUES / (time.monotonic() - began_s)
    print(f"with both servers, at most {capacity:.0f} delivered a second")
    return capacity


async def measure_backlog_capacity(load: ScheduledLoad) -> float:
    """Returns how many messages a second the cluster delivers at most, from the next SPRINT of a backlog."""
    load.work_s, began_s = 0, time.monotonic()
    while (span := load.summarize(began_s, time.monotonic())).delivered < SPRINT:
        await load.run(0.1)
    return show("with both servers, at most", load, span).delivered / span.seconds


@pytest.mark.parametrize("count_max", [1, 10])
@on_uvloop
async def test_thousands_of_queues_deliver_again_within_15_s_of_the_kill_of_one_redis(cluster, seed, count_max):
    """Each queue has one long poll. The queues get their messages in turn, and the other server's are not delayed."""
    workload = Workload(queues=QUEUES, consumers=1, count_max=count_max, wait_s=20)
    async with ScheduledLoad(list_endpoints(cluster), workload, seed) as load:
        unaffected = await find_queues(load, QUEUES, cluster.redises[1].port)
        capacity = await measure_thin_capacity(load)
        rate, slowness = min(THIN_RATE_MAX, THIN_LOAD * capacity), max(1, QUEUES / capacity / ROUND_S)
        show("with both servers", load, await load.run(2 * STEP_S, rate))
        cluster.redises[0].kill()
        moving = show("after the kill", load, await load.run(slowness * MOVE_S))
        overdue, from_store = load.count_overdue(LATE_S), await asyncio.to_thread(count_from_store, cluster.apis)
        print(f"{overdue} messages have waited for over {LATE_S} s; {from_store} came from the store")
        after = show("afterwards", load, await load.run(QUEUES / rate))
        overdue += load.count_overdue(LATE_S)
        outcome = await drain(load)

    check_safety(cluster.apis, outcome)
    moved, span = set(range(QUEUES)) - unaffected, load.summarize(moving.start_s, after.end_s)
    measure_delay_s("moved queues, during the failover", load, moving, moved)
    moved_s = measure_delay_s("moved queues, afterwards", load, after, moved)
    assert measure_delay_s("healthy server", load, span, unaffected) <= slowness * DELAY_S_MAX
    assert moved_s <= STEP_S and not list_refused_receives([span])
    assert not overdue and not moving.failed and not moving.skipped, str(moving)
    check_full_rate(after)
    assert count_from_store(cluster.apis) == from_store, "a queue was not refilled in time"


@on_uvloop
async def test_a_queue_with_a_long_history_behind_a_delayed_message_outlasts_the_loss_of_every_redis(cluster, seed):
    async with ScheduledLoad(list_endpoints(cluster), Workload(queues=1, consumers=16), seed) as load:
        await load.call("SendMessage", 0, MessageBody="delayed", DelaySeconds=900)
        load.rate = RATE / 10
        last = await write_history(cluster)
        show("with Redis", load, await load.run(WARM_UP_S + STEP_S, RATE))
        await run_until_past(cluster, load, last)
        for redis in cluster.redises:
            redis.kill()
        lost = show("without Redis", load, await load.run(OUTAGE_S))
        for redis in cluster.redises:
            await asyncio.to_thread(redis.start)
        show("with Redis again", load, await load.run(MOVE_S))
        from_store = await asyncio.to_thread(count_from_store, cluster.apis)
        after = show("afterwards", load, await load.run(STEP_S))
        outcome = await drain(load)
        counts = await load.call("GetQueueAttributes", 0, AttributeNames=["ApproximateNumberOfMessagesDelayed"])

    check_safety(cluster.apis, outcome)
    span = load.summarize(lost.start_s, after.end_s)
    check_steps(load, span, RATE / 2)
    assert not span.failed and not span.skipped, str(span)
    assert outcome.duplicates <= DUPLICATE_SHARE_MAX * outcome.acknowledged, outcome
    assert count_from_store(cluster.apis) == from_store > 0, "the queue was not refilled in time"
    assert counts["Attributes"] == {"ApproximateNumberOfMessagesDelayed": "1"}


@on_uvloop
async def test_a_backlog_keeps_its_rate_after_the_kill_of_one_redis(cluster, seed):
    """The first step is not measured, since Cassandra compiles its code for deletes in it. The backlog is the same on
    every machine, so one that is too slow for the full rate gets as much more time for the refill."""
    workload = Workload(size=100, backlog=BACKLOG)
    in_flight = workload.queues * workload.consumers * workload.count_max
    async with ScheduledLoad(list_endpoints(cluster), workload, seed) as load:
        load.work_s = in_flight / BACKLOG_RATE_MAX
        await load.run(STEP_S)
        slowness = max(1, BACKLOG_RATE_MAX / (BACKLOG_LOAD * await measure_backlog_capacity(load)))
        load.work_s = slowness * in_flight / BACKLOG_RATE_MAX
        usual = show("with both servers", load, await load.run(STEP_S))
        cluster.redises[0].kill()
        moving = show("after the kill", load, await load.run(slowness * MOVE_S))
        from_store = await asyncio.to_thread(count_from_store, cluster.apis)
        after = show("afterwards", load, await load.run(2 * STEP_S))
        load.work_s = 0
        left, outcome = load.count_overdue(0), await drain(load)

    check_safety(cluster.apis, outcome)
    assert left, "the backlog ran out: raise BACKLOG"
    assert not moving.failed and not after.failed
    check_steps(load, after, BACKLOG_SHARE_MIN * usual.delivered / usual.seconds)
    assert count_from_store(cluster.apis) == from_store, "a queue was not refilled in time"


@on_uvloop
async def test_two_nodes_without_redis_deliver_the_end_of_a_backlog_without_a_pause(cluster, seed):
    for redis in cluster.redises:
        redis.kill()
    workload = Workload(queues=1, consumers=16, backlog=10 * TAIL)
    async with ScheduledLoad(list_endpoints(cluster), workload, seed) as load, asyncio.timeout(DRAIN_S_MAX):
        while load.count_overdue(0) > TAIL:
            await load.run(0.1)
        began_s, outcome = time.monotonic(), await drain(load)
        took_s = time.monotonic() - began_s

    check_safety(cluster.apis, outcome)
    assert took_s <= TAIL_S_MAX and outcome.duplicates <= DUPLICATE_SHARE_MAX * outcome.acknowledged, outcome
