"""Paths of the console's pages, and short ways to read them."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from cqs.admin.console import About
from cqs.node.statistics import Sampler
from tests.console.desk import Desk, make_desk
from tests.support.engine import ACCOUNT, Bench

JOBS = f"/q/{ACCOUNT}/jobs"


def concrete(path: str, message_id: str) -> str:
    """Returns a path of the table with real names filled in."""
    values = {
        "{account}": ACCOUNT,
        "{queue}": "orders",
        "{topic}": "events",
        "{message}": message_id,
        "{user}": "alice",
        "{number}": "1",
        "{name:.+}": "audit.html",
    }
    for name, value in values.items():
        path = path.replace(name, value)
    return path


async def words(desk: Desk) -> str:
    await Sampler(desk.bench.engine).sample()
    return (await desk.get("/")).words


@asynccontextmanager
async def desk_of(bench: Bench) -> AsyncIterator[Desk]:
    """Returns the console of that node."""
    desk = await make_desk(about=About(nodes=bench.engine.cluster.nodes), bench=bench)
    try:
        yield desk
    finally:
        await desk.client.close()
