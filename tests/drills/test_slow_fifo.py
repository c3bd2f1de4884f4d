"""Drills of FIFO queues and a FIFO topic while Redis or Cassandra is slow. Clients send on schedule.

    pytest tests/drills/test_slow_fifo.py -s

The drills share two API nodes, two Redis servers and one Cassandra node. A throttle is a share of the CPU that a server
has just taken for the same load.
"""

from collections.abc import Iterator, Sequence

import pytest
import uvloop

from benchmarks.proc import read_cpu_s
from benchmarks.scheduled_load import ScheduledLoad, Workload
from benchmarks.throttle import throttled, throttled_tree
from deploy.cluster.cluster import Cluster, Share
from tests.drills.delivery import (
    MEASURE_S,
    SETTLE_S,
    STEP_S,
    Deployment,
    check_safety,
    drain,
    measure_usual,
    on_uvloop,
    show,
)
from tests.support.needs import needs

pytestmark = [pytest.mark.extended, needs("redis-server", "java", "mvn")]

RATE, COPIES_RATE = 300, 200
TOPIC = Workload(queues=20, consumers=1, groups=50, has_topic=True)
WARM_UP_S, SLOW_REDIS_S, SLOW_STORE_S, RECOVERY_S = 40, 20, 60, 10
FULL, DELIVERED_SHARE_MIN, OFFERED_SHARE_MIN = 0.9, 0.7, 0.1
PUBLISH_STEP_S = 30
"""Publishes to a slow store end in waves. A period of this length must include a wave."""


async def warm_up(endpoints: Sequence[str]) -> None:
    """Lets Cassandra's JVM compile its busy code, which would otherwise use up the throttled CPU."""
    async with ScheduledLoad(endpoints, TOPIC) as load:
        await load.run(STEP_S, COPIES_RATE / 3)
        await load.run(WARM_UP_S - STEP_S, COPIES_RATE)
        await drain(load)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster({"dc1": Share(cassandra=1, redis=2, api=2)}) as cluster:
        uvloop.run(warm_up([node.endpoint for node in cluster.apis]))
        yield cluster


@on_uvloop
async def test_consumers_go_first_when_every_redis_is_slow(cluster, seed):
    endpoints, pids = [node.endpoint for node in cluster.apis], [redis.pid for redis in cluster.redises]
    async with ScheduledLoad(endpoints, Workload(groups=50), seed) as load:
        await load.run(SETTLE_S, RATE)
        before_s = sum(map(read_cpu_s, pids))
        usual = show("before", load, await load.run(MEASURE_S))
        cores = (sum(map(read_cpu_s, pids)) - before_s) / usual.seconds / len(pids)
        with throttled(pids, cores / 5):
            span = show(f"throttled to {cores / 5:.3f} cores each", load, await load.run(SLOW_REDIS_S))
        await load.run(STEP_S)
        after, outcome = show("afterwards", load, await load.run(STEP_S)), await drain(load)

    check_safety(cluster.apis, outcome)
    assert span.delivered >= max(DELIVERED_SHARE_MIN * span.sent, OFFERED_SHARE_MIN * span.offered), str(span)
    refusals = sum(count for error, count in span.errors.items() if error.is_throttling)
    assert refusals > FULL * sum(span.errors.values()), str(span)
    assert after.sent >= FULL * after.offered and not after.failed, str(after)


@on_uvloop
async def test_a_topic_with_twenty_queues_goes_on_publishing_with_a_tenth_of_the_cpu(cluster, seed):
    deployment = Deployment(cluster.apis, [node.endpoint for node in cluster.apis], cluster.ring.nodes[0].pid)
    async with ScheduledLoad(deployment.endpoints, TOPIC, seed) as load:
        _, cores = await measure_usual(deployment, load, COPIES_RATE)
        with throttled_tree(deployment.store_pid, cores / 10):
            span = show(f"throttled to {cores / 10:.3f} cores", load, await load.run(SLOW_STORE_S))
        show("recovering", load, await load.run(RECOVERY_S))
        after, outcome = show("afterwards", load, await load.run(STEP_S)), await drain(load)

    check_safety(cluster.apis, outcome)
    steps = load.split(span, PUBLISH_STEP_S)
    assert all(step.sent and step.delivered for step in steps), list(map(str, steps))
    assert after.sent >= FULL * after.offered and not after.failed, str(after)
