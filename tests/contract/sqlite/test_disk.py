"""The SQLite store on a completely full disk, and with a data file that is not a SQLite file."""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from cqs.errors import StoreUnavailable
from cqs.store.sqlite import disk_reserve, health, maintenance
from cqs.store.sqlite.errors import DiskFull
from cqs.store.sqlite.store import SqliteStore
from cqs.testing.clock import ManualClock
from tests.contract.sqlite.home import SqliteHome, fill, kill, small_disk
from tests.contract.store.home import Maker, addresses_of, held
from tests.support.waiting import until

LARGE = "x" * 60_000


@pytest.fixture
def disk() -> Iterator[Path]:
    with small_disk() as place:
        yield place


def trouble_of(store: SqliteStore, folder: Path) -> tuple[str, bool]:
    return health.trouble(folder / "messages.db", store.executors)


async def test_every_message_can_be_deleted_on_a_full_disk_and_sends_come_back_by_themselves(
    clock: ManualClock, make: Maker, disk: Path
) -> None:
    home = SqliteHome(disk / "data", clock)
    store = await home.open()
    queue = await store.create(make.queue())
    messages = make.messages(2_000)
    await store.append(queue, messages)
    filler = disk / "filler"
    fill(filler)
    with pytest.raises(StoreUnavailable, match="is full"):
        for _ in range(100):
            await store.append(queue, [make.message(LARGE)])
            messages.append(make.message(""))
    fill(disk / "rest")

    for address in await held(store, queue):
        await store.delete(queue, [address])
    refused = trouble_of(store, disk / "data")
    is_refused = False
    try:
        await store.append(queue, [make.message(LARGE)])
    except StoreUnavailable:
        is_refused = True
    filler.unlink()
    (disk / "rest").unlink()
    late = make.message(LARGE)
    await store.append(queue, [late])

    assert refused[0].endswith("is full, or a quota used up: free space there. Sends are refused, deletes still work.")
    assert refused[1] is False
    assert is_refused
    assert await held(store, queue) == [late.address]
    assert trouble_of(store, disk / "data") == ("", False)
    assert (disk / "data" / disk_reserve.FILE_NAME).exists()
    await home.close()


async def test_a_store_opens_on_a_full_disk(clock: ManualClock, make: Maker, disk: Path) -> None:
    home = SqliteHome(disk / "data", clock)
    store = await home.open()
    queue = await store.create(make.queue())
    messages = make.messages(100)
    await store.append(queue, messages)
    await home.close()
    fill(disk / "filler")

    again = SqliteHome(disk / "data", clock)
    store = await again.open()
    await store.delete(queue, addresses_of(messages[:99]))

    assert await held(store, queue) == addresses_of(messages[99:])
    await again.close()


@pytest.mark.parametrize("has_writer_process", [False, True])
async def test_what_is_told_of_a_full_disk_is_true_in_each_state(
    clock: ManualClock, make: Maker, disk: Path, monkeypatch: pytest.MonkeyPatch, has_writer_process: bool
) -> None:
    monkeypatch.setattr(maintenance, "RETRY_S", 0.01)
    home = SqliteHome(disk / "data", clock, has_writer_process=has_writer_process)
    store = await home.open()
    queue = await store.create(make.queue())
    messages = [make.message("x" * 1_000) for _ in range(400)]
    await store.swept()

    def tell() -> str:
        return trouble_of(store, home.folder)[0]

    # A reader keeps the WAL from starting over, so that every commit needs new space.
    with closing(sqlite3.connect(home.file, isolation_level=None)) as reader:
        reader.execute("BEGIN")
        reader.execute("SELECT count(*) FROM messages").fetchone()
        await store.append(queue, messages)
        fill(disk / "filler-1")
        assert tell().endswith("Sends work only while the database's files have room within them.")

        with pytest.raises(DiskFull):
            await store.append(queue, [make.message(LARGE)])
        assert tell().startswith("A write has failed. The disk of")

        await store.delete(queue, addresses_of(messages[::4]))
        assert tell().endswith("Sends are refused, deletes still work.")

        fill(disk / "filler-2")
        with pytest.raises(DiskFull):
            await store.delete(queue, addresses_of(messages[1::4]))
        assert tell().endswith("Sends and deletes are refused.")

        await store.close()
        fill(disk / "filler-3")
        store = await home.open()
        assert tell().endswith("Sends and deletes are refused.")

        for number in (1, 2, 3):
            (disk / f"filler-{number}").unlink()
        await until(lambda: not tell())
    await store.append(queue, [make.message(LARGE)])
    await home.close()


async def test_a_refused_send_is_no_longer_told_once_there_is_space_though_no_other_comes(
    clock: ManualClock, make: Maker, disk: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(maintenance, "RETRY_S", 0.01)
    home = SqliteHome(disk / "data", clock)
    store = await home.open()
    queue = await store.create(make.queue())
    fill(disk / "filler")
    with pytest.raises(DiskFull):
        await store.append(queue, [make.message(LARGE * 16)])
    assert "is full" in trouble_of(store, home.folder)[0]

    (disk / "filler").unlink()

    await until(lambda: not trouble_of(store, home.folder)[0])
    await home.close()


async def test_an_empty_data_file_is_refused(tmp_path: Path, clock: ManualClock) -> None:
    (tmp_path / "messages.db").write_bytes(b"")

    with pytest.raises(StoreUnavailable, match=r"messages\.db is empty, which a data file never is: restore a copy"):
        await SqliteHome(tmp_path, clock).open()


async def test_a_start_that_was_cut_off_leaves_nothing_in_the_way(tmp_path: Path, clock: ManualClock) -> None:
    for name in ("messages.db.new", "messages.db.new-wal", "messages.db.new-shm"):
        (tmp_path / name).write_bytes(b"half")
    home = SqliteHome(tmp_path, clock)
    await home.open()
    await home.close()

    assert sorted(os.listdir(tmp_path)) == ["ballast", "lock", "messages.db", "served"]


async def test_a_vanished_data_file_is_told(tmp_path: Path, clock: ManualClock) -> None:
    home = SqliteHome(tmp_path, clock)
    store = await home.open()
    (tmp_path / "messages.db").rename(tmp_path / "elsewhere")
    told = trouble_of(store, tmp_path)
    (tmp_path / "elsewhere").rename(tmp_path / "messages.db")

    assert told[0].startswith(f"{tmp_path / 'messages.db'} was deleted or replaced")
    assert told[1] is True
    assert trouble_of(store, tmp_path) == ("", False)
    await home.close()


async def test_a_writer_that_dies_on_a_full_disk_is_replaced_and_deletes_go_on(
    clock: ManualClock, make: Maker, disk: Path
) -> None:
    home = SqliteHome(disk / "data", clock, has_writer_process=True)
    store = await home.open()
    queue = await store.create(make.queue())
    await store.swept()
    messages = [make.message(LARGE) for _ in range(8)]
    await store.append(queue, messages)
    fill(disk / "filler")
    await kill(store)

    await store.delete(queue, addresses_of(messages[:2]))

    assert await held(store, queue) == addresses_of(messages[2:])
    await home.close()


async def test_a_start_for_which_there_is_no_space_at_all_says_so(clock: ManualClock, disk: Path) -> None:
    home = SqliteHome(disk / "data", clock)
    await home.open()
    await home.close()
    (home.folder / disk_reserve.FILE_NAME).unlink()
    fill(disk / "filler")

    with pytest.raises(StoreUnavailable, match="is full, or a quota used up: free space there"):
        await home.open()
