"""What a topic's history costs the start of SQLite, and what it does on a full disk."""

import pytest

from cqs.errors import StoreUnavailable
from cqs.model.history import DAY_MS
from cqs.service.history import upkeep
from cqs.store.sqlite.maintenance import Maintenance
from tests.contract.histories import list_stored, serve
from tests.contract.sqlite.home import SqliteHome, count_bytes_read, fill, hide_messages_from_index, small_disk
from tests.support.waiting import until
from tests.unit.service.history.replaying import create_with_history
from tests.unit.service.topics.publishing import publish


async def store_history(home, clock, make, count):
    async with serve(await home.open(), clock) as site:
        topic = await create_with_history(site.bench, "news")
        await publish(site.bench, topic, "a")
        clock.advance_ms(1_000)
        await site.raw.append(topic.as_history(), [make.message("x" * 1_000) for _ in range(count)])
    await home.close()


async def test_a_start_does_not_read_a_history(home, clock, make, monkeypatch):
    await store_history(home, clock, make, 5_000)
    monkeypatch.setattr(Maintenance, "start_check", lambda _: None)

    before = count_bytes_read()
    await home.open()

    assert count_bytes_read() - before < 500_000


async def test_damage_is_then_found_in_the_background(home, clock, make):
    await store_history(home, clock, make, 1_500)
    hide_messages_from_index(home)

    store = await home.open()

    await until(lambda: "messages and their index differ" in store.damage.of_file)


async def test_a_topic_with_a_history_raises_the_version_of_the_file(home, clock):
    async with serve(await home.open(), clock) as site:
        await create_with_history(site.bench)

    assert home.ask("SELECT value FROM meta WHERE name = 'schema_version'") == [(8,)]


async def test_a_full_disk_refuses_a_publish_and_the_history_still_expires(clock):
    with small_disk() as disk:
        home = SqliteHome(disk / "data", clock)
        async with serve(await home.open(), clock) as site:
            topic = await create_with_history(site.bench, "news")
            await publish(site.bench, topic, "a")
            fill(disk / "filler")
            count = 1
            with pytest.raises(StoreUnavailable, match="is full"):
                while count < 100:
                    await publish(site.bench, topic, "x" * 60_000)
                    count += 1
            assert len(await list_stored(site, topic)) == count

            clock.advance_ms(DAY_MS // 2)
            await upkeep.run_round(site.bench.engine)
            clock.advance_ms(DAY_MS)
            await upkeep.run_round(site.bench.engine)
            assert not await list_stored(site, topic)
        await home.close()
