"""The SQLite store, tested against the contract."""

from __future__ import annotations

from pathlib import Path

import pytest

from cqs.store.sqlite import oldest, reader
from cqs.testing.clock import ManualClock
from tests.contract.sqlite.home import SqliteHome
from tests.contract.store.catalog_suite import CatalogContract
from tests.contract.store.dedup_suite import ClaimContract
from tests.contract.store.home import WINDOW_MS, find_oldest
from tests.contract.store.leases_suite import LeaseContract, MoveContract
from tests.contract.store.shards_suite import ShardContract
from tests.contract.store.suite import StoreContract
from tests.contract.store.topics_suite import TopicContract, publish


class TestSqliteStore(
    StoreContract, LeaseContract, MoveContract, ClaimContract, CatalogContract, ShardContract, TopicContract
):
    @pytest.fixture
    def home(self, tmp_path: Path, clock: ManualClock) -> SqliteHome:
        return SqliteHome(tmp_path / "data", clock)

    async def test_the_search_for_the_oldest_messages_reads_only_where_it_must(self, store, make, monkeypatch):
        deep, early, late, empty = [await store.create(make.queue(name)) for name in "abcd"]
        messages, steps = make.messages(100), []
        for index, message in enumerate(messages):
            await store.append({25: early, 85: late}.get(index, deep), [message])
        at = [message.address for message in messages]
        monkeypatch.setattr(reader, "STEP_ROWS", 10)
        monkeypatch.setattr(
            oldest, "end_of_step", lambda db, after: steps.append(after) or reader.end_of_step(db, after)
        )

        found = await find_oldest(store, (empty, at[95]), (late, at[80]), (deep, at[0]), (early, at[10]))

        assert found == {deep.uid: at[0], early.uid: at[25], late.uid: at[85]}
        assert len(steps) == 5

    async def test_cleanup_keeps_the_claims_and_the_sequence_of_a_topic_until_it_is_deleted(
        self, home, store, topic, make, clock
    ):
        async def restart(store):
            store = await home.reopen(store)
            await store.swept()
            return await home.reopen(store)

        await publish(store, topic, make, "expired")
        clock.advance_ms(WINDOW_MS)
        last = await publish(store, topic, make, "kept")
        clock.advance_ms(-3_600_000)

        store = await restart(store)
        assert home.ask("SELECT queue_uid FROM sequences") == [(topic.uid,)]
        assert (await publish(store, topic, make, "kept")).address == last.address
        assert (await publish(store, topic, make, "new")).sequence > last.sequence

        await store.replace_topic(topic, None)
        await restart(store)
        assert home.ask("SELECT * FROM sequences") == home.ask("SELECT * FROM claims") == []


@pytest.mark.slow
class TestSqliteStoreWithWriterProcess(
    StoreContract, LeaseContract, MoveContract, ClaimContract, CatalogContract, ShardContract
):
    @pytest.fixture
    def home(self, tmp_path: Path, clock: ManualClock) -> SqliteHome:
        return SqliteHome(tmp_path / "data", clock, has_writer_process=True)
