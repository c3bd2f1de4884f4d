"""The data keys, as all data centres together know them."""

import pytest

from cqs.auth.encryption import Cipher
from cqs.auth.key_ring import KeyRing
from cqs.store.cassandra.global_store import CassandraGlobalStore
from cqs.store.cassandra.identity import CassandraIdentities
from tests.contract.cassandra.home import OnCassandra
from tests.support.needs import needs

pytestmark = [needs("java", "mvn"), pytest.mark.slow]


class TestDataKeys(OnCassandra):
    async def test_those_of_every_master_key_are_listed(self, store, clock):
        everywhere = CassandraGlobalStore(store, clock)
        before = await everywhere.list_data_key_ids()
        for master_key in (b"o" * 32, b"n" * 32):
            keys = KeyRing(CassandraIdentities(store.session), Cipher([master_key]))
            await keys.begin_encrypting(0)

        listed = await everywhere.list_data_key_ids()

        assert (listed, len(listed - before)) == (await keys.load(), 2)
