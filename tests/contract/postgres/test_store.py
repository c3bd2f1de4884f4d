"""The PostgreSQL store against the contract, and what it cleans up."""

import asyncio

from cqs.store.postgres import store as store_module
from tests.contract.postgres.suite import PostgresContract, until_rows
from tests.contract.store.home import WINDOW_MS, addresses_of, held, purged
from tests.support.needs import needs

pytestmark = needs("pg_ctlcluster")


class TestPostgresStore(PostgresContract):
    pass


async def test_the_rows_of_a_purged_and_of_a_deleted_queue_go(home, make):
    store = await home.open()
    queues = [await store.create(make.queue(name)) for name in ("purged", "deleted", "kept")]
    for queue, count in zip(queues, (6_000, 3, 2), strict=True):
        await store.append(queue, make.messages(count))

    await store.save(purged(queues[0]))
    await store.drop(queues[1], 1)

    await until_rows(home, "messages", 2)
    assert len(await held(store, queues[2])) == 2


async def test_the_next_term_finds_garbage_but_spares_an_unreadable_queue(home, make):
    store = await home.open()
    gone, damaged = await store.create(make.queue("gone")), await store.create(make.queue("damaged"))
    for queue in (gone, damaged):
        await store.append(queue, make.messages(2))
    ((definition,),) = home.ask("SELECT value FROM records WHERE key LIKE '%/damaged'")
    home.ask("DELETE FROM records WHERE key LIKE '%/gone'; UPDATE records SET value = '{' WHERE kind = 'queue'")

    store = await home.reopen(store)
    assert not await store.maintenance.step()
    assert home.ask("SELECT count(*) FROM messages") == [(4,)]

    home.ask("UPDATE records SET value = %s WHERE kind = 'queue'", definition)
    store = await home.reopen(store)
    await until_rows(home, "messages", 2)
    assert len(await held(store, damaged)) == 2


async def test_claims_are_loaded_in_pages_and_go_when_their_window_ends(home, make, clock, monkeypatch):
    monkeypatch.setattr(store_module, "PAGE", 2)
    store = await home.open()
    queue = await store.create(make.fifo())
    claims = await store.claim(queue, [make.wanted(str(number)) for number in range(25)], WINDOW_MS)
    await store.confirm(queue, [claim.address for claim in claims])

    store = await home.reopen(store)
    again = await store.claim(queue, [make.wanted(str(number)) for number in range(25)], WINDOW_MS)
    assert [(one.address, one.is_new) for one in again] == [(one.address, False) for one in claims]

    clock.advance_ms(WINDOW_MS)
    await until_rows(home, "claims", 0)


async def test_the_size_of_the_database_follows_the_tables_of_others(home, monkeypatch):
    monkeypatch.setattr(store_module, "PRUNE_S", 0.02)
    store = await home.open()
    ((before,),) = home.ask("SELECT pg_database_size(current_database())")

    home.ask("CREATE TABLE other AS SELECT repeat('x', 1000) FROM generate_series(1, 10000)")

    async with asyncio.timeout(60):
        while not store.database_bytes > before + 5_000_000:  # noqa: ASYNC110
            await asyncio.sleep(0.02)


async def test_a_damaged_message_is_left_out(home, make):
    store = await home.open()
    queue, messages = await store.create(make.queue()), make.messages(3)
    await store.append(queue, messages)

    home.ask("UPDATE messages SET body = 'other' WHERE body = 'body 1'")

    assert await store.read(queue, addresses_of(messages)) == [messages[0], messages[2]]
    assert store.damage.list_addresses() == {queue.storage_id: [messages[1].address]}


async def test_a_body_that_postgres_cannot_read_costs_no_other_and_can_be_deleted(home, make):
    store = await home.open()
    queue, messages = await store.create(make.queue()), [make.message(letter * 20_000) for letter in "abc"]
    await store.append(queue, messages)
    ((chunks,),) = home.ask("SELECT reltoastrelid::regclass::text FROM pg_class WHERE oid = 'messages'::regclass")
    home.ask("UPDATE pg_class SET relkind = 'r' WHERE oid = %s::regclass", chunks)
    home.ask(f"DELETE FROM {chunks} WHERE chunk_seq = 1 AND position('bbb' IN chunk_data) > 0")
    home.ask("UPDATE pg_class SET relkind = 't' WHERE oid = %s::regclass", chunks)

    assert await store.read(queue, addresses_of(messages)) == [messages[0], messages[2]]
    assert store.damage.list_addresses() == {queue.storage_id: [messages[1].address]}
    await store.delete(queue, addresses_of(messages))
    assert not await store.filter_stored(queue, addresses_of(messages))


async def test_a_null_character_is_stored_like_any_other(home, make):
    store = await home.open()
    queue, message = await store.create(make.queue()), make.message("a\0b", group="c\0d")

    await store.append(queue, [message])

    assert await store.read(queue, [message.address]) == [message]
    assert await store.replace_checkpoint("a\0", "", "one")
    assert [await store.read_checkpoint(name) for name in ("a\0", "a\\0")] == ["one", ""]


async def test_plans_made_for_an_empty_table_read_no_more_rows_than_they_need(home, make):
    store = await home.open()
    queue = await store.create(make.queue())
    home.ask("ALTER TABLE messages SET (autovacuum_enabled = off)")
    home.ask("VACUUM ANALYZE messages")

    async def use(messages):
        await store.append(queue, messages)
        await store.read(queue, addresses_of(messages[-1:]))
        await store.describe(queue, addresses_of(messages[-1:]))
        await store._read_page(queue, 0, 1, has_leases=False)
        await store.delete(queue, addresses_of(messages[-1:]))

    for _ in range(30):
        await use(make.messages(1))
    await use(make.messages(5_000))
    await home.close()

    count = "SELECT n_tup_ins, seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relid = 'messages'::regclass"
    busy = "SELECT 1 FROM pg_stat_activity WHERE query LIKE %s AND pid <> pg_backend_pid()"
    async with asyncio.timeout(60):
        while home.ask(busy, f"%{home.schema}%") or home.ask(count)[0][0] < 5_030:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    assert home.ask(count)[0][1] < 1_000
