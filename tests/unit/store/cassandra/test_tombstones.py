"""What the estimate of a queue's tombstones costs."""

import asyncio
from unittest import mock

from cqs.store.cassandra.addresses import END_AT
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.tombstones import Tombstones
from cqs.testing.clock import ManualClock


async def test_the_cursors_of_a_scan_share_one_read_of_the_samples():
    async def read_nothing(*_):
        await asyncio.sleep(0)
        return []

    session = mock.Mock(read=mock.AsyncMock(side_effect=read_nothing))
    tombstones = Tombstones(session, ManualClock(), Options())

    assert await asyncio.gather(*(tombstones.find_end(1, at) for at in range(8))) == [END_AT] * 8
    assert session.read.call_count == 1
