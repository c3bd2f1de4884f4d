"""An export's listing on a real node."""

from dataclasses import replace

import pytest

from cqs.service.export_messages import Cursor, Listing
from cqs.store.cassandra.global_store import CassandraGlobalStore
from cqs.store.cassandra.late_arrivals import TRAIL_MS
from cqs.store.cassandra.messages import _insert
from cqs.store.scans import StoreScans
from tests.contract.cassandra.home import OnCassandra
from tests.contract.cassandra.scans import fill_with_tombstones
from tests.contract.store.home import held
from tests.support.engine import make_engine
from tests.support.needs import needs

pytestmark = [needs("java", "mvn"), pytest.mark.slow]


class TestListing(OnCassandra):
    async def test_it_finds_a_late_message_below_the_marks_and_one_behind_tombstones(self, store, queue, make, clock):
        late = make.message("late")
        await fill_with_tombstones(store, queue, make, clock)
        await store.append(queue, [last := make.message("last")])
        clock.advance_ms(2 * TRAIL_MS)
        await held(store, queue)
        await store.session.write([_insert(queue.storage_id, 0, late, clock.now_ms())])
        assert await held(store, queue) == [last.address]
        scans = StoreScans(exhaustive_scan=store.scanner.scan_exhaustively)
        engine = replace(await make_engine(clock=clock), store=store, scans=scans)

        for everywhere in (None, CassandraGlobalStore(store, clock)):
            object.__setattr__(engine.cluster, "global_store", everywhere)
            page = await Listing(engine, [queue]).read_page(Cursor())

            assert ([one.message for one in page.messages], page.cursor) == ([late, last], None)
