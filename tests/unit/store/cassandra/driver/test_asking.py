"""The statements of the schema and of a start outlast one timeout of a write."""

from unittest import mock

import pytest
from cassandra import WriteTimeout, WriteType

from cqs.errors import StoreUnavailable
from cqs.store.cassandra import Options
from cqs.store.cassandra.driver.connect import ClusterConnection

LATE = WriteTimeout("timed out", WriteType.CAS, required_responses=1, received_responses=0)


async def ask(*answers):
    link = ClusterConnection(Options())
    link._opened, link._list_pools = mock.Mock(), lambda: ["the only host"]
    link._opened().execute.side_effect = answers
    return await link.ask("INSERT ... IF NOT EXISTS")


async def test_a_write_that_times_out_is_repeated():
    assert await ask(LATE, [(True,)]) == [(True,)]


async def test_a_second_timeout_is_reported():
    with pytest.raises(StoreUnavailable, match="answered in time"):
        await ask(LATE, LATE, [(True,)])
