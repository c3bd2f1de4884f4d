"""Retried sends on SQLite."""

import sqlite3
from contextlib import closing

import pytest

from cqs.errors import OutcomeUnknown
from cqs.store.sqlite import sends
from cqs.store.sqlite.schema import PAGE_BYTES
from tests.contract.sqlite.damage import zero
from tests.contract.sqlite.home import BrokenConnection, SqliteHome
from tests.contract.store.retries_suite import DurableRetryContract, attempt, serve


class TestRetries(DurableRetryContract):
    @pytest.mark.parametrize("is_committed", [True, False])
    async def test_after_an_unknown_outcome_the_file_decides(self, bench, is_committed):
        queue = await bench.create("q")
        await bench.send(queue, "earlier")
        await bench.store.swept()
        BrokenConnection(bench.store, "COMMIT", sqlite3.SQLITE_IOERR_FSYNC, is_done_first=is_committed)
        with pytest.raises(OutcomeUnknown):
            await attempt(bench, queue, 1)

        await attempt(bench, queue, 2)

        await bench.repair()
        assert sorted(await bench.drain(queue)) == ["a", "earlier"]


async def test_the_writer_process_stores_the_keys(tmp_path, clock):
    home = SqliteHome(tmp_path / "data", clock, has_writer_process=True)
    bench = await serve(await home.open(), clock)
    await attempt(bench, await bench.create("q"), 1)
    await home.close()

    assert home.ask("SELECT length(records) FROM sends") == [(44,)]


class CutAtZero(bytearray):
    """Stands for `group_concat` in a SQLite that takes its result for a C string."""

    def step(self, value, _separator):
        self.extend(value)

    def finalize(self):
        return bytes(self).partition(b"\0")[0]


def test_rows_are_read_as_one_and_whole_even_if_sqlite_cannot_join_them():
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.execute("CREATE TABLE sends (position INTEGER PRIMARY KEY, records)")
        connection.executemany(
            "INSERT INTO sends VALUES (?, ?)", enumerate([b"x", b"a\0\xff", "damaged", b"\0b", b"y"])
        )

        assert sends.read(0, 3, connection) == [b"a\0\xff\0b"] or sqlite3.sqlite_version_info < (3, 40)
        assert sends.read(4, 9, connection) == []
        connection.create_aggregate("group_concat", 2, CutAtZero)
        assert b"".join(sends.read(0, 3, connection)) == b"a\0\xff\0b"


async def test_a_damaged_page_of_the_recent_sends_stops_no_send(home, clock):
    bench = await serve(await home.open(), clock)
    queue = await bench.create("q")
    await attempt(bench, queue, 1)
    await bench.store.close()
    ((page,),) = home.ask("SELECT rootpage FROM sqlite_master WHERE name = 'sends'")
    zero(home.file, (page - 1) * PAGE_BYTES)

    bench = await serve(await home.open(), clock, seed=2)
    try:
        assert await attempt(bench, queue, 1, "b") == await attempt(bench, queue, 2, "b")
        assert sorted(await bench.drain(queue)) == ["a", "b"]
    finally:
        await home.close()
