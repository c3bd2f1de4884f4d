"""An embedded server whose clock jumps ahead keeps its messages for a time, on a real file."""

import sqlite3
from contextlib import closing

import pytest
from structlog.testing import capture_logs

from cqs.service import revisibility
from cqs.store.sqlite.store import SqliteStore
from cqs.testing.clock import ManualClock
from tests.engine import make_bench

HOUR_MS = 3_600_000
HOLD_MS, YEAR_MS = 6 * HOUR_MS, 8_760 * HOUR_MS


class Server:
    def __init__(self, path):
        self.path, self.clock = path, ManualClock()

    async def start(self):
        self.bench = await make_bench(store=SqliteStore(self.path, self.clock), clock=self.clock)
        self.expiry = self.bench.engine.coherence.expiry
        self.queue = await self.bench.create("orders")

    async def jump(self, by_ms, is_stopped):
        if is_stopped:
            await self.bench.store.close()
        self.clock.set_ms(self.clock.now_ms() + by_ms)
        if is_stopped:
            await self.start()
        await self.run_for(0)

    async def run_for(self, ms):
        self.clock.advance_ms(ms)
        await revisibility.step(self.bench.engine)
        await self.bench.engine.background.drain()
        await self.expiry.check()
        await self.bench.engine.background.drain()

    async def list_stored(self):
        return [one.body for one in await self.bench.stored(self.queue)]


@pytest.fixture
async def server(tmp_path):
    server = Server(tmp_path)
    await server.start()
    await server.bench.send(server.queue, "one")
    yield server
    await server.bench.store.close()


@pytest.mark.parametrize("is_stopped", [False, True], ids=["jumps in a run", "jumps between runs"])
@pytest.mark.parametrize("is_stopped_again", [False, True], ids=["returns in a run", "returns between runs"])
async def test_messages_come_back_with_the_clock(server, is_stopped, is_stopped_again):
    with capture_logs() as logs:
        await server.jump(YEAR_MS, is_stopped)
    assert await server.list_stored() == ["one"]
    assert [one["by_s"] for one in logs if one["event"] == "clock_jumped"] == [YEAR_MS // 1_000]
    assert "kept for another 360 min" in server.expiry.list_troubles()[0]
    for _ in range(3):
        await server.bench.engine.coherence.idle.evict()

    await server.jump(-YEAR_MS, is_stopped_again)

    assert (await server.bench.bodies(server.queue), server.expiry.list_troubles()) == (["one"], [])


@pytest.mark.parametrize("is_stopped", [False, True])
async def test_a_clock_that_stays_ahead_is_believed_after_six_hours(server, is_stopped):
    await server.jump(YEAR_MS, is_stopped)

    await server.run_for(HOLD_MS - 1_000)
    assert await server.list_stored() == ["one"]
    await server.run_for(1_000)
    assert (await server.list_stored(), server.expiry.list_troubles()) == ([], [])


async def test_a_send_and_a_restart_do_not_make_a_wrong_clock_credible(server):
    await server.jump(YEAR_MS, False)
    await server.bench.send(server.queue, "two")
    await server.run_for(HOUR_MS)

    await server.jump(0, True)

    assert await server.list_stored() == ["one", "two"]


async def test_a_short_stop_after_days_without_a_send_holds_nothing_back(server):
    await server.run_for(server.queue.settings.retention_ms - 1_000)

    await server.jump(HOUR_MS // 2, True)

    assert await server.list_stored() == []


async def test_a_file_of_an_older_version_is_dated_by_its_newest_message(server):
    await server.bench.store.close()
    with closing(sqlite3.connect(server.path / "messages.db")) as db, db:
        assert db.execute("SELECT value FROM meta WHERE name = 'time_ms'").fetchall() == [(server.clock.now_ms(),)]
        db.execute("DELETE FROM meta WHERE name = 'time_ms'")

    await server.jump(YEAR_MS, True)

    assert await server.list_stored() == ["one"]
