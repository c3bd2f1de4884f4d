"""Reads of bodies are bounded in bytes, and large ones hold up no small ones."""

import asyncio

import pytest

from cqs.store.cassandra.body_reader import QUERY_BODIES_MAX, QUERY_BYTES_MAX, BodyReader
from cqs.store.cassandra.driver.congestion import WINDOW_MAX, WINDOW_MIN
from cqs.store.cassandra.driver.connect import PLAIN, REPLICAS
from cqs.store.cassandra.driver.scheduler import UNIT_BYTES, Line
from cqs.testing.clock import ManualClock
from tests.contract.store.home import Maker
from tests.support.waiting import yield_a_while, yield_until
from tests.unit.store.cassandra.scheduling import MB, SlowNode, measure_room, measure_share

QUERY_WEIGHT = QUERY_BYTES_MAX // UNIT_BYTES
QUERIES = measure_share(Line.READS, WINDOW_MAX, QUERY_WEIGHT)
"""How many full queries of one queue are in flight at once."""


def start(window_size=WINDOW_MAX):
    """Returns a node, and what starts to read this many messages of a queue from it."""
    node = SlowNode(window_size)
    reader = BodyReader(node, lambda: node.now_s)

    def read(queue, count, profile=PLAIN):
        make = Maker(ManualClock())
        return asyncio.create_task(reader.read(queue, [make.address() for _ in range(count)], profile))

    return node, read


async def test_a_flood_of_large_reads_is_bounded_and_holds_up_no_other_queue():
    node, read = start()
    flood = [read(1, 10) for _ in range(45)]

    assert len(await read(2, 1_000)) == 1_000
    assert node.requests < 100, "small messages are read many at a time"
    assert node.in_flight == QUERIES * MB
    node.gate.set()

    assert [len(found) for found in await asyncio.gather(*flood)] == [10] * 45
    assert node.peak <= (QUERIES + measure_share(Line.LARGE, WINDOW_MAX, QUERY_WEIGHT)) * MB


@pytest.mark.parametrize(("stored_sizes", "requests"), [([100], 1), ([MB], 3), ([100, MB], 3), ([MB, 100], 3)])
async def test_the_first_read_of_a_queue_is_sized_by_the_largest_that_this_node_has_stored(stored_sizes, requests):
    node, make = SlowNode(WINDOW_MAX), Maker(ManualClock())
    reader = BodyReader(node, lambda: node.now_s)
    for size in stored_sizes:
        reader.expect(2, size)

    assert len(await reader.read(2, [make.address() for _ in range(3)], PLAIN)) == 3
    assert node.requests == requests


async def test_large_reads_and_writes_share_a_line_and_small_ones_pass_it():
    node, read = start(WINDOW_MIN)
    node.gate.set()
    await asyncio.gather(read(1, 1), read(2, 1))
    node.gate.clear()
    flood = [one for row in range(10) for one in (read(1, 1), node.send(1, row, MB))]
    await yield_a_while()

    assert node.in_flight == measure_room(Line.LARGE, WINDOW_MIN, QUERY_WEIGHT) * MB
    await yield_until(asyncio.gather(read(2, 100), node.send(2, 0, 100)).done)
    node.gate.set()
    await asyncio.gather(*flood)


async def test_when_messages_grow_only_the_reads_already_in_flight_are_too_large():
    node, read = start()
    await read(2, 100)
    node.bodies[2], node.requests = bytes(MB), 0
    node.gate.set()

    await asyncio.gather(*[read(2, QUERY_BODIES_MAX) for _ in range(10)])

    assert node.peak <= QUERIES * QUERY_BODIES_MAX * MB
    assert node.requests == QUERIES + (10 - QUERIES) * QUERY_BODIES_MAX


async def test_a_congested_window_has_room_for_several_queries_of_small_messages():
    node, read = start(WINDOW_MIN)
    await read(2, 100)
    node.peak = 0

    await read(2, 10 * QUERY_BODIES_MAX)

    assert node.peak == QUERIES * QUERY_BODIES_MAX * len(node.bodies[2])


async def test_the_queries_of_a_cancelled_read_count_until_they_end_and_no_more_are_sent():
    node, read = start()
    for _ in range(3):
        gone = read(1, 100)
        await yield_a_while()
        gone.cancel()

    node.gate.set()
    await read(1, 1)

    assert node.requests == QUERIES + 1


async def test_reads_that_wait_for_all_replicas_hold_up_no_others():
    node, read = start(WINDOW_MIN)
    stuck = read(1, 100, REPLICAS)
    await yield_a_while()
    node.bodies[1] = b"small"

    assert len(await read(1, 10)) == 10

    node.gate.set()
    await stuck
