"""Upkeep outlives what the machine refuses it: threads, and space."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from cqs.store.sqlite import maintenance
from cqs.store.sqlite.jobs import Checkpoint
from cqs.store.sqlite.maintenance import Maintenance
from cqs.store.sqlite.writer import Writer
from tests.contract.sqlite_home import SqliteHome
from tests.contract.store_home import Maker, addresses_of

MIB = 1 << 20


async def test_without_a_thread_for_a_while_the_log_is_written_back_later(
    home: SqliteHome, make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It ended at the first refusal: the log grew until the disk was full, and the store could not be closed."""
    monkeypatch.setattr(maintenance, "RETRY_S", 0.01)
    monkeypatch.setattr(maintenance, "WAL_PAGES_MAX", 100)
    monkeypatch.setattr(maintenance, "ThreadPoolExecutor", _threads_after(3))
    store = await home.open()
    queue = await store.create(make.queue())

    await store.append(queue, [make.message("x" * 1_000_000)])
    await store.swept()

    assert store.hands.writer.wal_pages < 100
    await home.close()


async def test_space_goes_back_to_the_disk_while_it_is_full_though_nothing_more_is_written(
    home: SqliteHome, make: Maker, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The messages themselves filled the disk, and have been deleted: sends are refused until there is space."""
    monkeypatch.setattr(maintenance, "FREE_PAGES_MIN", 32)
    monkeypatch.setattr(maintenance, "RETRY_S", 0.01)
    store = await home.open()
    writer = store.hands.writer
    assert isinstance(writer, Writer)
    await store.swept()
    queue = await store.create(make.queue())
    messages = [make.message("x" * 20_000) for _ in range(100)]
    await store.append(queue, messages)
    await store.hands.commits.submit(Checkpoint())
    full = home.file.stat().st_size
    await store.delete(queue, addresses_of(messages))
    monkeypatch.setattr(writer.ballast, "make", lambda: None)

    writer.ballast.give_up()

    assert full > MIB
    async with asyncio.timeout(5):
        while home.file.stat().st_size > MIB:  # noqa: ASYNC110 nobody is told
            await asyncio.sleep(0)
    await home.close()


@pytest.mark.parametrize("steps", range(8))
async def test_a_stop_just_after_new_work_ends(home: SqliteHome, make: Maker, steps: int) -> None:
    """On Python 3.11 upkeep missed being cancelled in one of these steps, and the store was never closed."""
    store = await home.open()
    upkeep = Maintenance(store.hands)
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
