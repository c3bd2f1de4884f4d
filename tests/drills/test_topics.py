"""Topics fan out while processes are killed with SIGKILL, and in two data centres (`tests.drills.topic_load`)."""

from __future__ import annotations

import asyncio
import random

import pytest

from tests.drills.checking import TIMEOUT_S
from tests.drills.datacenters import NAMES, TwoDatacenters
from tests.drills.faulting import Scale
from tests.drills.node_faults import node_killed
from tests.drills.place import Kind, Place
from tests.drills.redis_faults import redis_killed
from tests.drills.store_faults import cassandra_killed
from tests.drills.topic_load import TopicRun
from tests.needs import needs

pytestmark = [pytest.mark.extended, pytest.mark.timeout(TIMEOUT_S)]
ONCE = Scale(rounds=1, pause_s=0)


async def perform(place, rng, rounds):
    """`rounds`: the faults that strike together."""
    async with place:
        run = TopicRun(place.ports, rng)
        await run.create()
        for faults in rounds:
            await asyncio.gather(run.publish(), *[fault(place, run, ONCE, rng) for fault in faults])
            await run.check()
            print(run)
    assert run.count_repeats(), "no fault met a publish"


async def test_every_listener_gets_its_messages_though_the_embedded_server_is_killed(seed):
    rng = random.Random(seed)

    await perform(Place(Kind.EMBEDDED, rng), rng, [[node_killed]] * 3)


@needs("redis-server", "java", "mvn")
async def test_every_listener_gets_its_messages_though_a_node_and_redis_are_killed(seed, cassandra_ring):
    rng = random.Random(seed)
    place = Place(Kind.REDIS_CASSANDRA, rng, nodes=2, ring=cassandra_ring)

    await perform(place, rng, [[node_killed], [node_killed, redis_killed]])


@needs("redis-server", "java", "mvn")
async def test_every_listener_gets_its_messages_though_a_node_and_a_replica_are_killed(seed, rings):
    rng = random.Random(seed)
    place = Place(Kind.RING, rng, nodes=2, ring=rings.of(Kind.RING))

    await perform(place, rng, [[node_killed], [node_killed, cassandra_killed]])


@needs("redis-server", "java", "mvn")
async def test_subscriptions_of_one_data_centre_get_what_is_published_in_the_other(seed, rings):
    rng = random.Random(seed)
    async with TwoDatacenters(rng, rings.of(Kind.TWO_DATACENTERS), ()) as place:
        run = TopicRun(place.ports, rng)
        await run.create()
        for name in NAMES:
            place.turn_to(name)
            await run.publish()
            await run.check()
