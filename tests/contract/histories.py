"""Serves topics with a history from any store, and looks at their entries."""

from contextlib import asynccontextmanager

from cqs.model import ids
from cqs.service.history import entries
from cqs.store.cassandra.store import CassandraStore
from cqs.store.scans import StoreScans
from tests.contract.moves.site import open_site


@asynccontextmanager
async def serve(store, clock):
    scans = StoreScans()
    if isinstance(store, CassandraStore):
        scans = StoreScans(filter_confirmed=store.takeovers.certain, exhaustive_scan=store.scanner.scan_exhaustively)
    async with open_site(store, clock, scans=scans) as site:
        yield site


async def list_stored(site, topic):
    """Returns the entries as the store has them, expired or not."""
    places = [one async for page in entries.scan(site.bench.engine, topic, 0, ids.END) for one in page]
    return await site.raw.read(topic.as_history(), [one.address for one in places])
