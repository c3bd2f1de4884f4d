"""The store's whole contract for PostgreSQL, and steps that its tests share."""

from cqs.store.postgres.store import PostgresStore
from cqs.store.postgres.term import Term
from tests.contract.store.catalog_suite import CatalogContract
from tests.contract.store.census_suite import CensusContract
from tests.contract.store.dedup_suite import LocalClaimContract
from tests.contract.store.leases_suite import LeaseContract, MoveContract
from tests.contract.store.shards_suite import ShardContract
from tests.contract.store.suite import StoreContract
from tests.contract.store.topics_suite import TopicContract
from tests.support.waiting import until


async def rehearse(home, address=None):
    store = PostgresStore(home.locate(address), Term(0), home.clock)
    try:
        await store.rehearse()
    finally:
        await store.close()


class PostgresContract(
    StoreContract,
    LeaseContract,
    MoveContract,
    LocalClaimContract,
    CatalogContract,
    ShardContract,
    CensusContract,
    TopicContract,
):
    pass


async def until_rows(home, table, count):
    await until(lambda: home.ask(f"SELECT count(*) FROM {table}") == [(count,)], pause_s=0.02)
