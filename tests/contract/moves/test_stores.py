"""The contract of moves on SQLite, PostgreSQL and Cassandra, and with Redis as the cache."""

import pytest

from cqs.store.memory import MemoryStore
from cqs.store.scans import StoreScans
from tests.contract.cassandra.home import CassandraHome
from tests.contract.moves.site import open_site
from tests.contract.moves.suite import MovesContract, SwitchContract
from tests.contract.postgres.home import PostgresHome
from tests.contract.redis.world import cache_on
from tests.contract.sqlite.home import SqliteHome
from tests.support.needs import needs
from tests.support.redis_server import server_at

pytestmark = pytest.mark.slow


class TestOnSqlite(MovesContract, SwitchContract):
    @pytest.fixture
    async def site(self, tmp_path, clock):
        home = SqliteHome(tmp_path / "data", clock)
        try:
            async with open_site(await home.open(), clock) as site:
                yield site
        finally:
            await home.close()


@needs("pg_ctlcluster")
class TestOnPostgres(MovesContract, SwitchContract):
    @pytest.fixture
    async def site(self, postgres, clock):
        home = PostgresHome(postgres, clock)
        try:
            async with open_site(await home.open(), clock) as site:
                yield site
        finally:
            await home.close()


@needs("java", "mvn")
class TestOnCassandra(MovesContract, SwitchContract):
    @pytest.fixture
    async def site(self, keyspace, clock):
        home = CassandraHome(keyspace, clock)
        try:
            store = await home.open()
            scans = StoreScans(
                filter_confirmed=store.takeovers.certain, exhaustive_scan=store.scanner.scan_exhaustively
            )
            async with open_site(store, clock, scans=scans) as site:
                yield site
        finally:
            await home.close()


@needs("redis-server")
class TestWithRedis(MovesContract):
    @pytest.fixture
    async def site(self, redis_process, clock):
        store = MemoryStore(clock)
        await store.open()
        async with cache_on(server_at(redis_process), clock) as cache, open_site(store, clock, redis=cache) as site:
            yield site
