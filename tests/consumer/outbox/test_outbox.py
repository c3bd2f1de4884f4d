"""The outbox through SQLAlchemy, on both databases."""

import asyncio
import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from cqs.client import CallFailed
from cqs.consumer import PreparedJob
from cqs.consumer.outbox import relay as relaying
from cqs.consumer.outbox.tables import read_clock_ms
from cqs.consumer.sqlalchemy import define_tables
from cqs.errors import ConfigError
from tests.consumer.helpers import count_messages, receive
from tests.consumer.outbox.shop import Shop
from tests.consumer.outbox.shop import shop as shop
from tests.support.waiting import until
from tests.unit.sources import ROOT

pytestmark = pytest.mark.slow
DAY_MS = 86_400_000


@pytest.mark.parametrize("connect", [Session, sa.Engine.connect])
async def test_what_commits_is_sent_without_a_worker(shop, engine, sql, connect):
    with connect(engine) as transaction:
        note = shop.note.with_options(transaction=transaction)
        note.enqueue_sync("rolled back")
        transaction.rollback()
        note.enqueue_sync("first")
        with transaction.begin_nested() as savepoint:
            note.enqueue_sync("rolled back")
            savepoint.rollback()
        with transaction.begin_nested():
            await note.enqueue("\0 é :x %s")
        transaction.commit()

    shop.outbox._databases.finish(60)
    assert sql("SELECT id FROM cqs_outbox") == []
    await shop.app.run_until_idle(concurrency=1)
    assert sorted(shop.seen) == ["\0 é :x %s", "first"]


async def test_async_sessions_enqueue_and_complete(shop, engine, sql):
    url = engine.url.set(drivername="sqlite+aiosqlite") if engine.name == "sqlite" else engine.url
    shop = Shop(create_async_engine(url))

    @shop.app.task(inline_retries=1)
    async def pay():
        async with shop.engine.begin() as connection:
            shop.seen.append(await shop.outbox.complete_async(connection))
        assert len(shop.seen) == 2, "fails once, after its commit"

    async with AsyncSession(shop.engine) as session:
        async with session.begin_nested():
            await pay.with_options(transaction=session).enqueue()
        await session.rollback()
        job_id = await pay.with_options(transaction=session).enqueue()
        with pytest.raises(TypeError, match="async ones go with `enqueue`"):
            pay.with_options(transaction=session).enqueue_sync()
        await session.commit()
    outcomes = await shop.app.run_until_idle()
    await asyncio.to_thread(shop.outbox._databases.finish, 60)
    await shop.engine.dispose()

    assert (outcomes, shop.seen, sql("SELECT id FROM cqs_completed")) == ({"completed": 1}, [True, False], [job_id])


async def test_commits_go_on_while_the_server_is_frozen_or_absent(shop, engine, sql, cqs_server):
    shop = Shop(engine, name="shop")

    def commit(text):
        with engine.begin() as connection:
            shop.note.with_options(transaction=connection).enqueue_sync(text)

    with socket.create_server(("127.0.0.1", 0)) as frozen:
        shop.app.use_endpoint(f"http://127.0.0.1:{frozen.getsockname()[1]}")
        commit("first")
        with frozen.accept()[0]:
            commit("frozen")
            assert sql("SELECT error FROM cqs_outbox") == ["", ""]  # the send is still under way
    await until(lambda: any(sql("SELECT error FROM cqs_outbox")))
    commit("absent")
    shop.outbox._databases.finish(60)
    assert len(sql("UPDATE cqs_outbox SET next_ms = 0 RETURNING id")) == 3

    worker = Shop(engine, name="shop")
    await worker.app.run_until_idle()
    assert sorted(worker.seen) == ["absent", "first", "frozen"]


def test_relays_share_the_rows(shop, engine, client):
    ids, sent, shops = shop.leave(*range(250)), [], [Shop(engine) for _ in range(3)]
    for one in shops:
        one.app.send_sync = lambda jobs, timeout: sent.extend(jobs) or shop.app.send_sync(jobs, timeout)

    with ThreadPoolExecutor() as threads:
        list(threads.map(Shop.drain, shops))

    assert sorted(job.id for job in sent) == sorted(ids)
    assert count_messages(client) == (250, 0, 0)


def test_bad_rows_stay_with_their_reason_and_block_no_other(shop, sql, client):
    client.create_queue("a-plain-queue")
    shop.leave(*range(110))
    sql("UPDATE cqs_outbox SET job = 'torn', since_ms = since_ms - 500000")
    shop.leave("misdirected", pool="a-plain-queue")
    shop.leave("good")

    assert shop.drain() >= 500
    assert count_messages(client) == (1, 0, 0)
    errors = sql("SELECT error FROM cqs_outbox ORDER BY pool")
    assert len(errors) == 111 and all(errors) and "is no pool" in errors[0]


@pytest.mark.parametrize("engine", ["sqlite"], indirect=True)
def test_invalid_utf8_blocks_no_other_row(shop, sql, client):
    for column, row_id in zip(("job", "pool", "id"), shop.leave("torn", "torn", "torn", "good"), strict=False):
        damaged = "replace(job, 'torn', x'ff')" if column == "job" else f"{column} || x'ff'"
        sql(f"UPDATE cqs_outbox SET {column} = {damaged} WHERE id = '{row_id}'")

    shop.drain()

    assert (count_messages(client), sql("SELECT count(*) FROM cqs_outbox")) == ((1, 0, 0), [3])
    (error,) = sql("SELECT error FROM cqs_outbox WHERE error <> ''")
    assert "utf-8" in error


def test_an_sqlite_database_may_be_in_utf16(tmp_path, client):
    engine = sa.create_engine(f"sqlite:///{tmp_path}/db")
    sa.event.listen(engine, "connect", lambda connection, _: connection.execute("PRAGMA encoding = 'UTF-16'"))
    shop = Shop(engine)
    shop.metadata.create_all(engine)
    shop.leave("thé")

    shop.drain()
    engine.dispose()

    assert json.loads(receive(client)[0]["Body"])["args"] == {"text": "thé"}


def test_a_time_beyond_any_date_is_a_bad_row(shop, sql):
    shop.leave("late", "torn")
    sql(f"""UPDATE cqs_outbox SET job = replace(job, '"task"', '"at_ms":{10**21},"task"')""")
    sql("UPDATE cqs_outbox SET job = 'torn' WHERE id = (SELECT max(id) FROM cqs_outbox)")

    shop.drain()

    late, torn = sql("SELECT error FROM cqs_outbox ORDER BY id")
    assert "at or delay" in late and "malformed" in torn


@pytest.mark.parametrize("engine", ["sqlite"], indirect=True)
def test_options_that_no_server_accepts_are_refused_at_the_enqueue(shop):
    earliest = datetime.min.replace(tzinfo=UTC)
    for name, value in [("priority", True), ("zone", 7), ("at", earliest), ("delay", 1e18), ("delay", 1e308)]:
        with pytest.raises(ValueError, match=rf"\b{name} .*; expected"):
            shop.leave("never", **{name: value})


@pytest.mark.parametrize("engine", ["sqlite"], indirect=True)
@pytest.mark.parametrize("has_own_begin", [False, True])
def test_a_rollback_undoes_an_opening_savepoint(shop, engine, client, has_own_begin):
    if has_own_begin:
        engine.dispose()
        sa.event.listen(engine, "connect", lambda driver, _: setattr(driver, "isolation_level", None))
        sa.event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN"))

    with Session(engine) as session:
        with session.begin_nested():
            shop.note.with_options(transaction=session).enqueue_sync("rolled back")
        session.rollback()
    shop.leave("committed")

    assert (shop.drain(), count_messages(client)) == (0, (1, 0, 0))


def test_large_jobs_are_claimed_a_few_at_a_time(shop, sql):
    shop.leave(*["x" * 1_048_000] * 6)

    assert len(shop.relay._database.open().claim(sql("SELECT DISTINCT pool FROM cqs_outbox"), read_clock_ms(), 0)) == 5


def test_a_row_that_is_sent_twice_is_one_job(shop, sql, client):
    (job_id,) = shop.leave("once", zone="acme")
    sql("CREATE TABLE kept AS SELECT * FROM cqs_outbox")
    shop.drain()
    sql("INSERT INTO cqs_outbox SELECT * FROM kept")

    assert (shop.drain(), count_messages(client)) == (0, (1, 0, 0))
    assert client.cancel_message(client.queue_url("jobs"), key=job_id, message_group_id="acme") == "cancelled"


def test_a_job_beyond_the_retention_waits_in_the_table(shop, sql, client, cqs_server, monkeypatch):
    shop.leave("later", delay=timedelta(days=20))
    assert (shop.drain(), count_messages(client), sql("SELECT error FROM cqs_outbox")) == (0, (0, 0, 0), [""])

    cqs_server.advance(timedelta(days=11))
    monkeypatch.setattr(relaying, "read_clock_ms", lambda: read_clock_ms() + 11 * DAY_MS)
    assert (shop.drain(), count_messages(client)) == (0, (0, 0, 1))


async def test_of_concurrent_repeats_one_takes_effect_even_if_the_first_rolls_back(shop, engine, sql):
    sql("CREATE TABLE effects (n INTEGER)")
    together = threading.Barrier(4, timeout=60)

    @shop.app.task(retries=0)
    def pay():
        with Session(engine) as session:
            together.wait()
            if shop.outbox.complete(session):
                shop.seen.append(None)
                session.execute(sa.text(f"INSERT INTO effects VALUES ({len(shop.seen)})"))
                if len(shop.seen) > 1:
                    session.commit()

    await shop.app.send([PreparedJob(pool="jobs", task="pay", id="same", zone=zone) for zone in "abcd"])

    assert await shop.app.run_until_idle() == {"completed": 4}
    assert sql("SELECT n FROM effects") == [2]


def test_pruning_keeps_the_records_that_a_repeat_can_still_meet(shop, sql):
    (unsent,) = shop.leave("claimed by another relay")
    sql(f"UPDATE cqs_outbox SET next_ms = next_ms + {DAY_MS}")
    days = dict.fromkeys([unsent, *range(1_100)], 46) | {"young": 43}
    values = (f"('{job_id}', {read_clock_ms() - age * DAY_MS})" for job_id, age in days.items())
    sql(f"INSERT INTO cqs_completed VALUES {', '.join(values)}")

    shop.drain()

    assert set(sql("SELECT id FROM cqs_completed")) == {unsent, "young"}


async def test_mistakes_are_named(shop, engine, sql):
    with (
        engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection,
        pytest.raises(ValueError, match="needs a transaction"),
    ):
        shop.outbox.complete(connection)
    with pytest.raises(ConfigError, match="keep SQLite in a file"):
        Shop(sa.create_engine("sqlite://"))
    sql("DROP TABLE cqs_completed")
    with pytest.raises(ConfigError, match=r"cqs_completed is missing.*Alembic"):
        await shop.app.run_until_idle()


def test_stored_rows_are_sent_whole_unless_their_job_has_completed(engine, sql, client):
    for statement in (ROOT / "tests/compat/outbox/1.sql").read_text().split(";")[:-1]:
        sql(statement)
    shop = Shop(engine)
    for table in define_tables(shop.metadata):
        stored = sa.Table(table.name, sa.MetaData(), autoload_with=engine)
        assert [(one.name, str(one.type)) for one in stored.c] == [(one.name, str(one.type)) for one in table.c]
        assert sorted(one.name for one in stored.indexes) == sorted(one.name for one in table.indexes)

    assert shop.drain() == 0

    (message,) = receive(client)
    assert message["Attributes"]["MessageGroupId"] == "acme/17"
    assert json.loads(message["Body"]) == {
        "task": "note",
        "args": {"text": "thé"},
        "cqs.id": "018bcfe5-6800-7000-8000-000000000001",
        "cqs.headers": {"user": "ada"},
        "cqs.expires": 4_000_000_000_000,
    }
    assert {name: one["StringValue"] for name, one in message["MessageAttributes"].items()} == {
        "cqs.key": "note:k",
        "cqs.key-until": "received",
        "cqs.priority": "2",
        "cqs.deliver-at": "1700000001000",
        "tracestate": "a=b",
    }


@pytest.mark.parametrize("engine", ["sqlite"], indirect=True)
def test_jobs_stay_in_the_outbox_while_their_pool_is_full(shop, client, sql):
    shop.note.enqueue_sync("first")
    client.tag_queue(client.queue_url("jobs"), {"cqs:max-messages": "2"})
    shop.leave("second", "third")
    sql("UPDATE cqs_outbox SET attempts = 20")

    shop.drain()

    with pytest.raises(CallFailed, match="is full"):
        shop.note.enqueue_sync("refused")
    (reason,), (due_ms,) = sql("SELECT error FROM cqs_outbox"), sql("SELECT next_ms FROM cqs_outbox")
    assert "is full" in reason and due_ms <= read_clock_ms() + 1_000 * relaying.RETRY_S_MAX
    assert count_messages(client) == (2, 0, 0)
