"""Maintenance of the SQLite store: sweeps, checkpoints, freeing disk space and old records, even without threads or
space."""

import asyncio
import sqlite3
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from cqs.model import ids
from cqs.model.message import Attribute
from cqs.model.queue import Queue
from cqs.store import dedup
from cqs.store.damage import Damaged
from cqs.store.interface import Expired, Move
from cqs.store.sqlite import maintenance, scans
from cqs.store.sqlite.dedup import forget
from cqs.store.sqlite.jobs import Checkpoint
from cqs.store.sqlite.maintenance import Maintenance
from cqs.store.sqlite.store import SqliteStore
from cqs.store.sqlite.writer import Writer
from cqs.testing.clock import ManualClock
from cqs.util import failures, loops
from tests.contract.sqlite.home import BrokenConnection, SqliteHome, next_commit
from tests.contract.store.dedup_suite import send
from tests.contract.store.home import WINDOW_MS, Maker, addresses_of, held, lease_of, purged, scanned, stored_of
from tests.support.waiting import until

MIB = 1 << 20


def rows(home: SqliteHome, table: str) -> object:
    return home.ask(f"SELECT count(*) FROM {table}")[0][0]


async def test_what_a_purge_left_is_swept_without_touching_others(
    home: SqliteHome, store: SqliteStore, queue: Queue, make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(maintenance, "GARBAGE_BATCH", 7)
    other = await store.create(make.queue("other"))
    emptied = purged(queue)
    old, kept, new = make.messages(40), make.messages(3), make.messages(2)
    await store.append(queue, old)
    await store.append(other, kept)
    await store.lease(queue, [lease_of(message) for message in old])

    await store.save(emptied)
    await store.append(emptied, new)
    await store.swept()

    assert rows(home, "messages") == 5
    assert rows(home, "leases") == 0
    assert await held(store, other) == addresses_of(kept)
    assert await held(store, emptied) == addresses_of(new)


async def test_what_a_dropped_queue_left_is_swept_also_after_a_crash(
    home: SqliteHome, store: SqliteStore, make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    fifo = await store.create(make.fifo())
    for number in range(20):
        await send(store, fifo, make, str(number))
    monkeypatch.setattr(store._maintenance, "sweep", lambda storage_ids: None)
    await store.drop(fifo, 1)

    crashed = await home.crash(store)
    await crashed.swept()

    assert [rows(home, table) for table in ("messages", "claims", "sequences")] == [0, 0, 0]


async def test_leases_without_a_message_are_swept_at_the_next_start(
    home: SqliteHome, store: SqliteStore, queue: Queue, make: Maker
) -> None:
    there = make.message()
    await store.append(queue, [there])
    await store.lease(queue, [lease_of(there), *map(lease_of, make.messages(10))])

    reopened = await home.reopen(store)
    await reopened.swept()

    assert rows(home, "leases") == 1


async def test_a_message_deleted_soon_after_its_receive_costs_no_write_for_the_lease(
    store: SqliteStore, queue: Queue, make: Maker
) -> None:
    messages = make.messages(3)
    target = await store.create(make.queue("target"))
    await store.append(queue, messages)
    watched = BrokenConnection(store, "nothing", 0)

    store.lease_soon(queue, [lease_of(message) for message in messages[:2]])
    await store.delete(queue, addresses_of(messages[:2]))
    store.lease_soon(queue, [lease_of(messages[2])])
    await store.move(queue, target, [Move(messages[2].address, make.message())])
    await store.close()

    assert not [sql for sql in watched.statements if sql.startswith("INSERT INTO leases")]


async def test_leases_of_a_moment_are_one_job(store: SqliteStore, queue: Queue, make: Maker) -> None:
    messages = make.messages(20)
    await store.append(queue, messages)
    await store.swept()
    committed = next_commit(store)

    for message in messages:
        store.lease_soon(queue, [lease_of(message)])
    jobs = await committed

    assert jobs == 1
    assert await scanned(store, queue) == [stored_of(message, lease_of(message)) for message in messages]


async def test_ended_windows_are_forgotten_and_the_last_sequence_is_not(
    home: SqliteHome, store: SqliteStore, make: Maker, clock: ManualClock
) -> None:
    fifo = await store.create(make.fifo())
    for number in range(10):
        last, message = await send(store, fifo, make, str(number))
        await store.delete(fifo, [message.address])
    clock.advance_ms(WINDOW_MS)
    await store.claim(fifo, [make.wanted("")], WINDOW_MS)
    clock.advance_ms(-24 * 3_600_000)

    reopened = await home.reopen(store)
    (claim,) = await reopened.claim(fifo, [make.wanted("")], WINDOW_MS)

    assert rows(home, "claims") == 0
    assert claim.sequence > last.sequence


async def test_windows_that_end_after_their_queue_was_deleted_leave_nothing(
    home: SqliteHome, store: SqliteStore, make: Maker, clock: ManualClock
) -> None:
    gone, there = await store.create(make.fifo()), await store.create(make.queue("there.fifo"))
    await send(store, gone, make, "a")
    await store.drop(gone, clock.now_ms())
    clock.advance_ms(WINDOW_MS)
    await store.claim(there, [make.wanted("")], WINDOW_MS)
    await store.swept()
    await store.create(make.queue("later"))
    left = rows(home, "claims"), rows(home, "sequences")

    assert left == (0, 0)


async def test_sequences_that_an_earlier_version_left_of_deleted_queues_are_deleted(
    home: SqliteHome, store: SqliteStore, make: Maker
) -> None:
    fifo = await store.create(make.fifo())
    for uid in (1, fifo.uid):
        await store.executors.write(partial(forget, Expired([], {uid: 7})))

    reopened = await home.reopen(store)
    await reopened.swept()

    assert home.ask("SELECT queue_uid FROM sequences") == [(fifo.uid,)]


async def test_an_id_that_is_used_anew_leaves_nothing_of_its_ended_window(
    home: SqliteHome, store: SqliteStore, make: Maker, clock: ManualClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dedup, "EXPIRED_BATCH_MAX", 1)
    fifo = await store.create(make.fifo())
    for dedup_id in ("a", "b"):
        await send(store, fifo, make, dedup_id)
    clock.advance_ms(WINDOW_MS)
    await send(store, fifo, make, "b")
    clock.advance_ms(WINDOW_MS)

    for _ in range(3):
        await store.claim(fifo, [make.wanted("")], WINDOW_MS)
    await home.reopen(store)

    assert rows(home, "claims") == 0


async def test_the_log_stays_bounded_and_space_comes_back(
    home: SqliteHome, store: SqliteStore, queue: Queue, make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(maintenance, "WAL_PAGES_MAX", 100)
    monkeypatch.setattr(maintenance, "FREE_PAGES_MIN", 32)
    store = await home.reopen(store)
    wal = home.file.with_name(home.file.name + "-wal")
    largest_wal = largest_file = 0
    keeper = make.message("kept")
    await store.append(queue, [keeper])

    for _ in range(4):
        messages = [make.message("x" * 20_000) for _ in range(200)]
        for start in range(0, 200, 10):
            await store.append(queue, messages[start : start + 10])
        for start in range(0, 200, 10):
            await store.delete(queue, addresses_of(messages[start : start + 10]))
        largest_wal = max(largest_wal, wal.stat().st_size)
        largest_file = max(largest_file, home.file.stat().st_size)
        await store.swept()
    for _ in range(30):
        await store.append(queue, [keeper])
    await store.swept()
    there = await held(store, queue)
    await store.close()

    assert largest_wal < 12 * MIB
    assert largest_file < 16 * MIB
    assert home.file.stat().st_size < MIB
    assert there == [keeper.address]


@pytest.mark.parametrize("is_in_attributes", [False, True])
async def test_the_log_stays_bounded_whatever_the_messages_consist_of_and_when_they_move(
    home: SqliteHome,
    store: SqliteStore,
    queue: Queue,
    make: Maker,
    monkeypatch: pytest.MonkeyPatch,
    is_in_attributes: bool,
) -> None:
    monkeypatch.setattr(maintenance, "WAL_PAGES_MAX", 100)
    store = await home.reopen(store)
    wal = home.file.with_name(home.file.name + "-wal")
    target = await store.create(make.queue("target"))
    text = "x" * 100_000
    content = (Attribute("a", "Binary", text.encode()),) if is_in_attributes else ()
    sizes: list[int] = []

    for _ in range(30):
        sent, moved = ([make.message("" if content else text, attributes=content) for _ in range(10)] for _ in "ab")
        await store.append(queue, sent)
        await store.swept()
        sizes.append(wal.stat().st_size)
        await store.move(queue, target, [Move(one.address, new) for one, new in zip(sent, moved, strict=True)])
        await store.swept()
        sizes.append(wal.stat().st_size)

    assert max(sizes) < 12 * MIB


@pytest.fixture
def quick_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(maintenance, "RETRY_S", 0.01)
    monkeypatch.setattr(loops, "RESTART_S", 0.01)
    monkeypatch.setattr(failures, "LASTING_S", 0)


@pytest.mark.usefixtures("quick_retries")
async def test_what_upkeep_could_not_do_is_done_later(home: SqliteHome, make: Maker) -> None:
    store = await home.open()
    queue = await store.create(make.queue())
    await store.append(queue, make.messages(5))
    await store.swept()
    BrokenConnection(store, "DELETE FROM messages", 10, times=3)

    await store.save(purged(queue))
    await store.swept()

    assert rows(home, "messages") == 0
    await home.close()


@pytest.mark.usefixtures("quick_retries")
@pytest.mark.parametrize("error", [sqlite3.OperationalError("made up"), OSError("made up")])
async def test_upkeep_that_keeps_failing_is_a_trouble_of_the_store_until_it_works(
    home: SqliteHome, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    with monkeypatch.context() as patch, failures.Failures().collect() as found:
        patch.setattr(Maintenance, "_copy_wal", Mock(side_effect=error))
        store = await home.open()
        (trouble,) = await until(found.list_troubles)

    assert (trouble.cause, trouble.reason) == (failures.STORE, f"{home.file} failed: made up.")
    await store.swept()
    assert not found.list_troubles()
    await home.close()


@pytest.mark.usefixtures("quick_retries")
async def test_damage_in_one_queue_does_not_keep_the_garbage_of_others(
    home: SqliteHome, make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    def find_garbage(storage_ids: Sequence[int], *others: Any) -> list[int]:
        if queues[0].storage_id in storage_ids:
            raise Damaged("made up")
        return scans.find_garbage(storage_ids, *others)

    monkeypatch.setattr(maintenance, "find_garbage", find_garbage)
    with failures.Failures().collect() as found:
        store = await home.open()
    queues = [await store.create(make.queue(name)) for name in "ab"]
    for queue, count in zip(queues, (1, 2), strict=True):
        await store.append(queue, make.messages(count))
        await store.save(purged(queue))

    await until(lambda: rows(home, "messages") == 1 and found.list_troubles())
    await home.close()


@pytest.mark.usefixtures("quick_retries")
async def test_without_a_thread_for_a_while_the_log_is_written_back_later(
    home: SqliteHome, make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It ended at the first refusal: the log grew until the disk was full, and the store could not be closed."""
    monkeypatch.setattr(maintenance, "WAL_PAGES_MAX", 100)
    monkeypatch.setattr(maintenance, "ThreadPoolExecutor", _threads_after(3))
    store = await home.open()
    queue = await store.create(make.queue())

    await store.append(queue, [make.message("x" * 1_000_000)])
    await store.swept()

    assert store.executors.writer.wal_pages < 100
    await home.close()


async def test_space_goes_back_to_the_disk_while_it_is_full_though_nothing_more_is_written(
    home: SqliteHome, make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The messages themselves filled the disk, and have been deleted: sends are refused until there is space."""
    monkeypatch.setattr(maintenance, "FREE_PAGES_MIN", 32)
    monkeypatch.setattr(maintenance, "RETRY_S", 0.01)
    store = await home.open()
    writer = store.executors.writer
    assert isinstance(writer, Writer)
    await store.swept()
    queue = await store.create(make.queue())
    messages = [make.message("x" * 20_000) for _ in range(100)]
    await store.append(queue, messages)
    await store.executors.commits.submit(Checkpoint())
    full = home.file.stat().st_size
    await store.delete(queue, addresses_of(messages))
    monkeypatch.setattr(writer.reserve, "make", lambda: None)

    writer.reserve.give_up()

    assert full > MIB
    async with asyncio.timeout(5):
        while home.file.stat().st_size > MIB:  # noqa: ASYNC110 nobody is told
            await asyncio.sleep(0)
    await home.close()


async def pass_period(store: SqliteStore, clock: ManualClock) -> None:
    """Runs the step that follows a pause of the maintenance."""
    await store.swept()
    clock.advance_ms(int(maintenance.RETRY_S * 1_000))
    store._maintenance.sweep([0])
    await store.swept()


def measure(home: SqliteHome) -> int:
    return sum(path.stat().st_size for path in home.folder.glob("messages.db*"))


@pytest.mark.parametrize("end", ["drain", "purge", "drop"])
async def test_a_quiet_store_gives_its_space_back_and_a_busy_one_keeps_it(
    home: SqliteHome, store: SqliteStore, queue: Queue, make: Maker, clock: ManualClock, end: str
) -> None:
    other, keeper = await store.create(make.queue("other")), make.message("kept")
    messages = [make.message("x" * 100_000) for _ in range(60)]
    for start in range(0, 60, 5):
        await store.append(queue, messages[start : start + 5])
    await store.append(other, [keeper])
    match end:
        case "drain":
            await store.delete(queue, addresses_of(messages))
        case "purge":
            await store.save(purged(queue))
        case "drop":
            await store.drop(queue, clock.now_ms())

    await pass_period(store, clock)
    assert measure(home) > 5 * MIB
    await pass_period(store, clock)
    assert measure(home) < 2 * MIB
    assert home.file.with_name("messages.db-wal").stat().st_size > 0
    assert await held(await home.crash(store), other) == [keeper.address]


async def test_a_reader_puts_off_the_return_of_space_and_holds_up_no_send(
    home: SqliteHome, store: SqliteStore, queue: Queue, make: Maker, clock: ManualClock
) -> None:
    messages = [make.message("x" * 100_000) for _ in range(60)]
    await store.append(queue, messages)
    with closing(sqlite3.connect(home.file, isolation_level=None)) as reader:
        reader.execute("BEGIN")
        assert reader.execute("SELECT count(*) FROM messages").fetchone() == (60,)
        await store.delete(queue, addresses_of(messages))
        watched = BrokenConnection(store, "nothing", 0)
        for _ in range(2):
            await pass_period(store, clock)
        await store.append(queue, [make.message()])
        assert measure(home) > 5 * MIB
        assert {sql for sql in watched.statements if "checkpoint" in sql} == {"PRAGMA wal_checkpoint(PASSIVE)"}

    for _ in range(2):
        await pass_period(store, clock)
    assert measure(home) < 2 * MIB


@pytest.mark.parametrize("steps", range(8))
async def test_a_stop_just_after_new_work_ends(home: SqliteHome, make: Maker, steps: int) -> None:
    """If upkeep missed being cancelled in one of these steps, the store would never be closed."""
    store = await home.open()
    await store._maintenance.rest()
    upkeep = Maintenance(store.executors, store.recent_sends, store._clock)
    upkeep.start([], [])
    await upkeep.rest()

    upkeep.sweep([1])
    for _ in range(steps):
        await asyncio.sleep(0)
    stopped, _ = await asyncio.wait((asyncio.create_task(upkeep.stop()),), timeout=120)
    await home.close()

    assert stopped


def _threads_after(refusals: int) -> Callable[..., ThreadPoolExecutor]:
    class Pool(ThreadPoolExecutor):
        left = refusals

        def _adjust_thread_count(self) -> None:
            if self.left:
                self.left -= 1
                raise RuntimeError("can't start new thread")
            super()._adjust_thread_count()

    return Pool


async def test_the_writer_forgets_the_leases_that_a_sweep_deletes(
    home: SqliteHome, store: SqliteStore, queue: Queue, make: Maker
) -> None:
    other = await store.create(make.queue("other"))
    old, kept, orphan = make.messages(5), make.message(), make.message()
    await store.append(queue, old)
    await store.append(other, [kept])
    await store.lease(queue, [*map(lease_of, old), lease_of(orphan)])
    await store.lease(other, [lease_of(kept)])
    store = await home.reopen(store)

    await store.save(purged(queue))
    await store.swept()

    writer = store.executors.writer
    assert isinstance(writer, Writer)
    keys = [ids.key_of(message.address) for message in (*old, orphan, kept)]
    assert writer._leased.among(keys) == keys[-1:]


@pytest.mark.parametrize("is_copied", [True, False], ids=["copied before", "copied meanwhile"])
async def test_the_checkpoint_thread_never_copies_from_a_wal_that_started_over(
    home: SqliteHome, store: SqliteStore, queue: Queue, make: Maker, monkeypatch: pytest.MonkeyPatch, is_copied: bool
) -> None:
    """What SQLite's WAL-reset bug needs, though not the moment within the checkpoint, which Python can't reach."""
    await store.swept()
    await store.append(queue, make.messages(50))
    if is_copied:
        assert await store.executors.commits.submit(Checkpoint())
    loop, copying, seen = asyncio.get_running_loop(), store.executors.copying, []

    def salt() -> bytes:
        return home.file.with_name(f"{home.file.name}-wal").read_bytes()[16:24]

    async def interfere() -> None:
        await store.executors.commits.submit(Checkpoint())
        await store.append(queue, [make.message()])

    def execute(sql: str) -> object:
        if "wal_checkpoint" not in sql:
            return copying.execute(sql)
        before = salt()
        asyncio.run_coroutine_threadsafe(interfere(), loop).result()
        _, _, copied = copying.execute(sql).fetchone()
        seen.append((salt() != before, copied > 0))
        return copying.execute(sql)

    monkeypatch.setattr(store.executors, "copying", SimpleNamespace(execute=execute))
    assert store._maintenance is not None

    await store._maintenance._checkpoint()

    assert seen == [(is_copied, not is_copied)], "either it starts over, or the thread copies"
