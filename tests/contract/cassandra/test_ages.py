"""The oldest message's age, read from a real keyspace."""

import random

import pytest

from cqs.store.cassandra import CassandraStore
from tests.contract.cassandra.home import OnCassandra
from tests.support.engine import make_bench
from tests.support.needs import needs
from tests.unit.node.watching import HOUR_MS, MINUTE_MS, send_many, watch

pytestmark = [needs("java", "mvn"), pytest.mark.slow, pytest.mark.extended]


class TestAges(OnCassandra):
    @pytest.fixture
    async def bench(self, home, clock):
        bench = await make_bench(store=CassandraStore(home.options, clock), clock=clock, seed=random.getrandbits(62))
        yield bench
        await bench.store.close()
        await home.close()

    async def test_held_message_behind_delayed_ones_with_and_without_the_cache(self, bench):
        queue = await bench.create("orders")
        read_age = watch(bench, queue)
        await send_many(bench, queue, 100, delay_ms=15 * MINUTE_MS)
        bench.clock.advance_ms(MINUTE_MS)
        await bench.send(queue, "hangs")
        assert await bench.receive(queue, 1, HOUR_MS)
        bench.clock.advance_ms(5 * MINUTE_MS)
        assert await read_age() == 5

        bench.cache.cut()
        bench.clock.advance_ms(10 * MINUTE_MS)
        assert await read_age() == 16
