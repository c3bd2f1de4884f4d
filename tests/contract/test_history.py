"""A topic's history on every store: what it keeps through a restart, and what the upkeep counts and deletes."""

import random

import pytest
from msgspec.structs import replace

from cqs.model import ids
from cqs.model.history import DAY_MS
from cqs.model.message import SEALED_BODY
from cqs.model.topic import TopicName
from cqs.service import dormant_tags, queues
from cqs.service.export_messages import Cursor, Listing
from cqs.service.history import entries, importing, replays, upkeep
from cqs.service.history.rules import Span
from cqs.service.message_rules import MessageInput
from cqs.service.moves.runner import Mover
from cqs.service.topics import topics
from cqs.store.memory import MemoryStore
from tests.contract.cassandra.home import CassandraHome, ask
from tests.contract.histories import list_stored, serve
from tests.contract.postgres.home import PostgresHome
from tests.contract.sqlite.home import SqliteHome
from tests.support.engine import ACCOUNT
from tests.support.needs import needs
from tests.unit.service.history.replaying import create_with_history, finish_replays, take_step, write_policy
from tests.unit.service.topics.publishing import listen, publish, take_bodies

both_kinds = pytest.mark.parametrize("suffix", ["", ".fifo"])
SETTLED_MS = entries.SETTLED_MS + 1_000


def name_anew(suffix=""):
    """Several tests may share a store."""
    return f"t{random.getrandbits(48):x}{suffix}"


async def tend(site, topic, after_ms=0):
    """Runs a round after this time. Returns the stored bodies, and the gauge's count."""
    site.bench.clock.advance_ms(after_ms)
    assert await upkeep.run_round(site.bench.engine)
    messages, _ = site.bench.engine.metrics.history_sizes.get(topic.key, (None, None))
    return [one.body for one in await list_stored(site, topic)], messages


class HistoryContract:
    @pytest.fixture
    async def site(self, home, clock):
        async with serve(await home.open(), clock) as site:
            yield site

    @both_kinds
    async def test_entries_are_counted_and_then_expire(self, site, suffix):
        bench, topic = site.bench, await create_with_history(site.bench, name_anew(suffix))
        await publish(bench, topic, "a", "b")
        size = await upkeep.read_size(bench.engine, topic)
        assert size.messages == 2 and size.bytes > 2
        assert await tend(site, topic, DAY_MS // 2) == (["a", "b"], 2)
        assert bench.engine.metrics.history_sizes[topic.key] == size

        await publish(bench, topic, "c")
        assert (await upkeep.read_size(bench.engine, topic)).messages == 3
        assert await tend(site, topic, DAY_MS // 2) == (["a", "b", "c"], 3)
        assert await tend(site, topic, SETTLED_MS) == (["c"], 1)
        assert await tend(site, topic, DAY_MS) == ([], 0)

    @both_kinds
    async def test_imported_entries_that_share_a_millisecond_and_counter_are_replayed_once(self, site, suffix):
        bench, fifo = site.bench, {"group": "g", "dedup_id": "d"} if suffix else {}
        topic, now_ms = await create_with_history(bench, name_anew(suffix), days=365), bench.clock.now_ms()
        await publish(bench, topic, "new")
        assert await tend(site, topic, DAY_MS) == (["new"], 1)
        firsts = [ids.text_of(ids.first_at(now_ms - 300 * DAY_MS) + (node << 45)) for node in (1, 2, 3)]
        imports = [
            importing.check(topic, MessageInput(one, **fifo), one, number if suffix else 0, "", now_ms)
            for number, one in enumerate(firsts, 1)
        ]

        for part in (imports[:1], imports, imports):
            await importing.store(bench.engine, topic, part)

        assert await tend(site, topic) == ([*firsts, "new"], 4)
        exported = await Listing(bench.engine, [topic.as_history()]).read_page(Cursor())
        assert [one.message.message_id for one in exported.messages[:-1]] == firsts
        queue = await listen(bench, topic, name_anew(suffix), ReplayPolicy=write_policy())
        await finish_replays(bench)
        assert await take_bodies(bench, queue) == [*firsts, "new"]

    async def test_a_history_that_is_switched_off_is_deleted_but_not_the_next_one(self, site):
        bench, topic = site.bench, await create_with_history(site.bench, name_anew())
        await publish(bench, topic, "first")
        assert await tend(site, topic, SETTLED_MS) == (["first"], 1)
        await topics.untag(bench.engine, topic, ["cqs:history"])
        await topics.tag(bench.engine, topic, {"cqs:history": "1d"})
        await publish(bench, topic, "second")
        assert await tend(site, topic, SETTLED_MS) == (["second"], 1)

        await topics.untag(bench.engine, topic, ["cqs:history"])
        assert await tend(site, topic) == ([], None)

    async def test_a_replay_keeps_the_expired_entries_that_it_has_yet_to_reach(self, site):
        bench, topic = site.bench, await create_with_history(site.bench, name_anew())
        await publish(bench, topic, "a", "b")
        bench.clock.advance_ms(DAY_MS - 1_000)
        queue = await listen(bench, topic, name_anew())
        topic = await topics.find(bench.engine, topic.key)
        handle = await replays.start(bench.engine, topic, topic.subscriptions[0], Span(0, None, 1))
        mover = Mover(bench.engine, handle)
        while not bench.engine.moves.get(handle).replay.start_id:
            await take_step(bench, mover)
        await queues.delete(bench.engine, await bench.create(name_anew()))  # This also deletes stray move tasks.

        assert await tend(site, topic, 2 * SETTLED_MS) == (["a", "b"], 0)
        await finish_replays(bench)
        assert sorted(await take_bodies(bench, queue)) == ["a", "b"]
        assert await tend(site, topic) == ([], 0)

    @pytest.mark.parametrize("has_node_died", [False, True])
    async def test_nothing_is_left_of_a_deleted_topic(self, site, has_node_died):
        bench, topic = site.bench, await create_with_history(site.bench, name_anew())
        await publish(bench, topic, "a")
        await tend(site, topic, SETTLED_MS)
        await topics.untag(bench.engine, topic, ["cqs:history"])
        if has_node_died:
            await bench.engine.topics.edit(topic.key, lambda _: None)
            await create_with_history(bench, topic.name)
            await upkeep.run_round(bench.engine)
        else:
            await topics.delete(bench.engine, topic)

        assert await site.raw.find(topic.as_history().key) is None
        assert not await site.raw.read_checkpoint(f"history {topic.uid:x}")

    async def test_the_history_of_an_encrypted_topic_is_ciphertext(self, site):
        bench, key = site.bench, TopicName(ACCOUNT, name_anew())
        topic = await topics.create(bench.engine, key, {"KmsMasterKeyId": "alias/aws/sns"}, {"cqs:history": "1d"})
        await publish(bench, topic, "a secret")
        queue = await listen(bench, topic, name_anew(), ReplayPolicy=write_policy())
        await finish_replays(bench)

        (stored,) = await list_stored(site, topic)
        assert stored.body == SEALED_BODY and "a secret" not in repr(stored)
        assert await take_bodies(bench, queue) == ["a secret"]


class RestartContract:
    @both_kinds
    async def test_a_history_is_replayed_after_a_restart_and_300_days(self, home, clock, suffix):
        async with serve(await home.open(), clock) as site:
            topic = await create_with_history(site.bench, name_anew(suffix), days=365)
            await publish(site.bench, topic, "a", "b")
        clock.advance_ms(300 * DAY_MS)

        async with serve(await home.reopen(site.raw), clock) as site:
            bench = site.bench
            assert not await dormant_tags.settle(bench.engine, {}, is_open=True)
            assert await tend(site, topic) == (["a", "b"], 2)
            queue = await listen(bench, topic, name_anew(suffix), ReplayPolicy=write_policy())
            await finish_replays(bench)

            assert await take_bodies(bench, queue) == ["a", "b"]
            assert bench.engine.registry.get(topic.as_history().key) is None


class SequenceContract:
    async def test_sequence_numbers_rise_after_a_restart_with_the_clock_set_back(self, home, clock):
        async with serve(await home.open(), clock) as site:
            topic = await create_with_history(site.bench, name_anew(".fifo"))
            (first,) = await publish(site.bench, topic, "a")
        await home.close()
        clock.advance_ms(-3_600_000)

        async with serve(await home.open(), clock) as site:
            (second,) = await publish(site.bench, topic, "b")

        assert second.sequence > first.sequence


class TestInMemory(HistoryContract):
    @pytest.fixture
    async def site(self, clock):
        store = MemoryStore(clock)
        await store.open()
        async with serve(store, clock) as site:
            yield site

    async def test_a_round_starts_the_replay_of_a_node_that_died(self, site, monkeypatch):
        bench, topic = site.bench, await create_with_history(site.bench)
        await publish(bench, topic, "a")
        with monkeypatch.context() as patch:
            patch.setattr(replays, "start_missing", lambda *_: bench.clock.sleep(0))
            queue = await listen(bench, topic, "a.fifo", ReplayPolicy=write_policy())
        assert not bench.engine.moves.active()

        await upkeep.run_round(bench.engine)
        await finish_replays(bench)

        assert await take_bodies(bench, queue) == ["a"]

    async def test_the_gauges_show_the_size(self, site):
        topic = await create_with_history(site.bench, "news")
        await publish(site.bench, topic, "a", "x" * 1_000)
        await tend(site, topic, SETTLED_MS)
        await site.shell.node.sample()

        found = await site.shell.node.scrape()

        assert found['cqs_topic_history_messages{topic="news"}'] == 2
        assert 1_001 < found['cqs_topic_history_bytes{topic="news"}'] < 1_200

    async def test_a_clock_that_jumps_ahead_deletes_nothing(self, site):
        topic = await create_with_history(site.bench)
        await publish(site.bench, topic, "a")
        await site.bench.engine.coherence.clock_guard.start()
        site.bench.clock.set_ms(site.bench.clock.now_ms() + 2 * DAY_MS)

        assert (await tend(site, topic))[0] == ["a"]

    async def test_a_round_spares_old_entries_if_the_beginning_is_moved_back_meanwhile(self, site, monkeypatch):
        bench, topic = site.bench, await create_with_history(site.bench, "news")
        await publish(bench, topic, "a")
        await tend(site, topic, SETTLED_MS)
        await topics.untag(bench.engine, topic, ["cqs:history"])
        ended, count = await topics.find(bench.engine, topic.key), upkeep._count

        async def count_during_an_import(*arguments):
            await bench.engine.topics.edit(topic.key, lambda _: replace(ended, history=topic.history))
            return await count(*arguments)

        monkeypatch.setattr(upkeep, "_count", count_during_an_import)

        assert not await upkeep.run_round(bench.engine)
        assert len(await list_stored(site, topic)) == 1

    async def test_rounds_that_run_out_of_time_add_up(self, site, monkeypatch):
        bench, topic = site.bench, await create_with_history(site.bench, "news")
        for age_ms in (DAY_MS // 2, SETTLED_MS):
            for _ in range(3):
                await publish(bench, topic, *"0123456789")
            await tend(site, topic, age_ms)
        monkeypatch.setattr(upkeep, "TURN_S", 0)
        monkeypatch.setattr(upkeep, "DELETED_AT_ONCE", 7)
        bench.clock.advance_ms(DAY_MS // 2)

        assert [await upkeep.run_round(bench.engine) for _ in range(6)] == [False] * 5 + [True]
        assert await tend(site, topic) == (list("0123456789" * 3), 30)


@pytest.mark.slow
class TestOnSqlite(HistoryContract, RestartContract, SequenceContract):
    @pytest.fixture
    async def home(self, tmp_path, clock):
        yield (home := SqliteHome(tmp_path / "data", clock))
        await home.close()


@pytest.mark.slow
@needs("pg_ctlcluster")
class TestOnPostgres(HistoryContract, RestartContract, SequenceContract):
    @pytest.fixture
    async def home(self, postgres, clock):
        yield (home := PostgresHome(postgres, clock))
        await home.close()


@pytest.mark.slow
@needs("java", "mvn")
class TestOnCassandra(HistoryContract, RestartContract):
    @pytest.fixture
    async def home(self, keyspace, clock):
        yield (home := CassandraHome(keyspace, clock))
        await home.close()

    @both_kinds
    async def test_a_row_outlives_the_longest_retention_also_if_it_is_stored_again(self, home, site, suffix):
        topic = await create_with_history(site.bench, name_anew(suffix))
        await publish(site.bench, topic, "a")
        site.bench.clock.advance_ms(DAY_MS)
        await site.raw.append(topic.as_history(), await list_stored(site, topic))

        select = "SELECT TTL(body) FROM messages WHERE queue_id = %s AND row = %s"
        (stored,) = await list_stored(site, topic)
        ((ttl_s,),) = await ask(home.options, select, values=(topic.storage_id, ids.partition_of(stored.address)))
        assert ttl_s > 365 * 86_400
