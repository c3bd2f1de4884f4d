"""The index by queue: what concerns one queue costs only that queue's size, also in a file of an older version."""

from itertools import pairwise

import pytest
from structlog.testing import capture_logs

from cqs.errors import StoreUnavailable
from cqs.store.sqlite import maintenance
from tests.contract.sqlite.home import SqliteHome, count_bytes_read, fill, hide_messages_from_index, small_disk
from tests.contract.store.home import addresses_of, find_oldest, held, purged


async def measure_small_queues(home, make, backlog, *, is_older):
    """The bytes that each kind of work on small queues reads, beside a backlog of this many messages of 1 kB."""
    store = await home.open()
    deep, small, empty, dropped = [await store.create(make.queue(name)) for name in "abcd"]
    await store.append(deep, [make.message("x" * 1_000) for _ in range(backlog)])
    await store.append(small, messages := make.messages(3))
    await store.append(dropped, make.messages(3))
    await store.close()
    if is_older:
        home.ask("DROP INDEX messages_by_queue")
    store, costs = await home.open(), {}
    await store.swept()

    async def measure(name, work):
        await store.executors.read(lambda db: db.execute("PRAGMA shrink_memory"))
        before = count_bytes_read()
        result = await work
        await store.swept()
        costs[name] = count_bytes_read() - before
        return result

    assert await measure("empty", held(store, empty)) == []
    assert await measure("scan", held(store, small)) == addresses_of(messages)
    assert await measure("oldest", find_oldest(store, (empty, 0), (small, 0))) == {small.uid: messages[0].address}
    await measure("purge", store.save(purged(small)))
    await measure("drop", store.drop(dropped, 1))
    assert home.ask("SELECT count(*) FROM messages") == [(backlog,)]
    await home.close()
    return costs


@pytest.mark.parametrize("is_older", [False, True])
async def test_work_on_a_small_queue_reads_no_more_beside_ten_times_the_backlog(tmp_path, clock, make, is_older):
    less, more = [
        await measure_small_queues(SqliteHome(tmp_path / str(size), clock), make, size, is_older=is_older)
        for size in (800, 8_000)
    ]

    assert {name: cost for name, cost in more.items() if cost > less[name] + 100_000} == {}


async def test_the_log_is_copied_while_deleted_queues_keep_coming(store, queue, make, monkeypatch):
    monkeypatch.setattr(maintenance, "WAL_PAGES_MAX", 50)
    monkeypatch.setattr(maintenance, "GARBAGE_QUEUES_MAX", 1)
    pages = []
    for _ in range(60):
        store._sweep([make.queue().storage_id for _ in range(200)])
        await store.append(queue, [make.message("x" * 80_000)])
        pages.append(store.executors.writer.wal_pages)

    assert store._maintenance._garbage, "it was never at rest"
    assert any(now < before for before, now in pairwise(pages))


async def test_an_older_file_on_a_full_disk_is_served_without_the_index(clock, make):
    with small_disk() as disk:
        home = SqliteHome(disk / "data", clock)
        store = await home.open()
        queue = await store.create(make.queue())
        await store.append(queue, messages := make.messages(2_000))
        await store.close()
        home.ask("DROP INDEX messages_by_queue")
        home.ask("VACUUM")
        fill(disk / "filler")

        with capture_logs() as logs:
            store = await home.open()
        assert await held(store, queue) == addresses_of(messages)
        await home.close()

    assert any("not indexed" in log.get("reason", "") for log in logs)


async def test_a_message_that_the_index_lacks_is_damage(home, store, queue, make):
    await store.append(queue, make.messages(3))
    await store.close()
    hide_messages_from_index(home)

    with pytest.raises(StoreUnavailable, match="messages and their index differ"):
        await home.open()
