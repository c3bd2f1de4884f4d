"""Two servers on one schema: who may write, who may serve, and what a lost answer does."""

import asyncio
import random
from unittest.mock import Mock

import pytest

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.features import SHARED_VERSIONS
from cqs.store.election import StandbyHealth, count_standbys
from cqs.store.postgres import connection, election
from cqs.store.postgres.checks import check_postgres
from cqs.store.postgres.errors import DiskFull, Fenced
from cqs.store.postgres.store import PostgresStore
from cqs.util import failures
from cqs.util.clock import SystemClock
from tests.contract.postgres.suite import rehearse
from tests.contract.store.home import WINDOW_MS, addresses_of, held, lease_of, moved, purged
from tests.support.needs import needs
from tests.support.proxy import End, Proxy
from tests.support.waiting import until

pytestmark = needs("pg_ctlcluster")
LEASE_MS, TAKEOVER_MS = int(election.LEASE_S * 1_000), int((election.LEASE_S + election.MARGIN_S) * 1_000)


@pytest.fixture
async def link(home):
    link = Proxy(End(host="127.0.0.1"), End(path=f"{home.host}/.s.PGSQL.5432"), random.Random(1))
    await link.start()
    link.url = f"postgresql://postgres@127.0.0.1:{link.near.port}/postgres"
    yield link
    await link.stop()


@pytest.fixture
async def hold(monkeypatch):
    monkeypatch.setattr(election, "RENEW_S", 0.01)
    monkeypatch.setattr(election, "POLL_S", 0.01)
    tasks = []
    yield lambda one: tasks.append(asyncio.create_task(one.hold()))
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def test_of_servers_that_start_at_once_on_an_empty_database_one_is_active(home):
    servers = await asyncio.gather(*(home.join() for _ in range(4)))

    won = await asyncio.gather(*(one.try_win() for one in servers))

    assert sum(won) == 1
    assert [not one.refusal for one in servers] == won


async def test_a_server_that_has_missed_a_raised_version_neither_resumes_nor_begins_a_term(home, hold):
    first, second = await home.join(), await home.join()
    assert await first.try_win()
    assert not await second.try_win()
    home.ask("UPDATE schema_version SET version = %s", SHARED_VERSIONS[-1] + 1)
    home.election_clock.advance_ms(TAKEOVER_MS)

    assert not await second.try_win()
    hold(first)
    await until(lambda: first.term.reason)

    assert "use the version" in first.term.reason and "use the version" in second.refusal


async def test_a_standby_takes_over_only_after_the_lease_has_lapsed(home):
    first, second = await home.join(), await home.join()
    assert await first.try_win()
    assert not await second.try_win()
    assert second.refusal == "This server stands by. The active server is server 1."

    home.election_clock.advance_ms(LEASE_MS)
    assert "could not renew" in first.refusal
    assert not await second.try_win()

    home.election_clock.advance_ms(TAKEOVER_MS - LEASE_MS)
    assert await second.try_win()
    assert (second.refusal, second.takeovers) == ("", 2)


async def test_a_crash_in_a_renewal_ends_the_term_and_a_series_of_them_is_a_trouble(home, monkeypatch):
    monkeypatch.setattr(election, "RENEW_S", 0)
    monkeypatch.setattr(failures, "LASTING_S", 0)
    first = await home.join()
    monkeypatch.setattr(first, "_renew", Mock(side_effect=ValueError))

    with failures.Failures().collect() as found:
        for _ in range(failures.FAILURES_MIN):
            await first.win()
            await first.hold()
            assert first.term.reason == "It could not renew its term: unexpected ValueError."

    assert [one.describe_effects() for one in found.list_troubles()] == ["This server does not stay active."]


async def test_a_standby_that_crashes_after_taking_a_term_gives_it_up(home, monkeypatch):
    async def take_and_crash():
        await take()
        raise ValueError

    first, second = await home.join(), await home.join()
    take = first._take
    monkeypatch.setattr(first, "_take", take_and_crash)
    winning = asyncio.create_task(first.win())

    await until(lambda: home.ask("SELECT takeovers, server FROM owner") == [(1, 0)])

    assert "can't take over. Its election met an unexpected error." in first.refusal
    winning.cancel()
    await asyncio.wait([winning])
    assert await second.try_win()


async def test_a_suspended_machine_has_no_lease(home):
    first = await home.join()
    assert await first.try_win()

    home.election_clock.set_ms(home.election_clock.now_ms() + LEASE_MS)

    assert first.refusal


async def test_a_lapsed_lease_is_renewed_while_nobody_has_taken_over(home, hold):
    first, second = await home.join(), await home.join()
    assert await first.try_win()
    assert not await second.try_win()
    home.election_clock.advance_ms(TAKEOVER_MS)

    hold(first)
    await until(lambda: not first.refusal)

    assert not await second.try_win()
    assert first.takeovers == 1


async def test_a_renewal_after_the_last_look_prevents_the_takeover(home):
    first, second = await home.join(), await home.join()
    assert await first.try_win()
    assert not await second.try_win()

    home.ask("UPDATE servers SET beat = beat + 1")

    assert not await second._take()


async def test_a_replaced_server_learns_of_it_and_can_win_again(home, hold):
    first, second = await home.join(), await home.join()
    assert await first.try_win()
    await home.take_over(second)

    hold(first)
    await until(lambda: first.term.reason)
    assert first.term.reason == "Another server has taken over."

    await second.resign()
    assert await first.try_win()


WRITES = {
    "append": lambda store, queue, message, make: store.append(queue, make.messages(1)),
    "delete": lambda store, queue, message, make: store.delete(queue, [message.address]),
    "lease": lambda store, queue, message, make: store.lease(queue, [lease_of(message)]),
    "move": lambda store, queue, message, make: store.move(queue, queue, [moved(make, message)]),
    "create": lambda store, queue, message, make: store.create(make.queue("other")),
    "purge": lambda store, queue, message, make: store.save(purged(queue)),
    "drop": lambda store, queue, message, make: store.drop(queue, 1),
}


@pytest.mark.parametrize("write", WRITES.values(), ids=WRITES)
async def test_a_replaced_server_writes_nothing(home, make, write):
    old = await home.open()
    queue, message = await old.create(make.queue()), make.message()
    await old.append(queue, [message])
    new = await home.open()
    before = home.ask("TABLE messages"), home.ask("TABLE records")

    with pytest.raises(Fenced):
        await write(old, queue, message, make)

    assert (home.ask("TABLE messages"), home.ask("TABLE records")) == before
    with pytest.raises(StoreUnavailable, match="no longer active"):
        await old.read(queue, [message.address])
    assert await new.read(queue, [message.address]) == [message]


async def test_every_write_that_races_a_takeover_is_seen_by_the_successor_or_refused(home, make):
    old = await home.open()
    queue, acknowledged = await old.create(make.queue()), []

    async def send():
        with pytest.raises(StoreUnavailable):
            while True:
                await old.append(queue, messages := make.messages(3))
                acknowledged.extend(addresses_of(messages))

    senders = [asyncio.create_task(send()) for _ in range(5)]
    await until(lambda: acknowledged)
    seen = await held(await home.open(), queue)
    await asyncio.gather(*senders)

    assert seen == sorted(acknowledged)


@pytest.mark.extended
async def test_a_transaction_that_a_dead_machine_left_open_is_ended(home):
    first, second = await home.join(), await home.join()
    assert await first.try_win()
    assert not await second.try_win()
    home.election_clock.advance_ms(TAKEOVER_MS)
    abandoned = home.connect()
    abandoned.execute("SELECT fence(%s)", [first.term.token])

    assert not await second.try_win()
    assert "Another transaction holds a lock" in second.refusal
    async with asyncio.timeout(60):
        await second.win()
    abandoned.close()


async def test_a_commit_without_an_answer_ends_the_term_and_the_next_one_knows_its_outcome(home, make, link):
    store = await home.open(link.url)
    queue, wanted = await store.create(make.fifo()), make.wanted("once")
    (claim,) = await store.claim(queue, [wanted], WINDOW_MS)
    with home.connect() as blocker:
        blocker.execute("LOCK claims IN SHARE MODE")
        sending = asyncio.create_task(
            store.append(queue, [make.message(address=claim.address, sequence=claim.sequence)])
        )
        await until(lambda: home.ask("SELECT 1 FROM pg_locks WHERE NOT granted AND relation = 'claims'::regclass"))
        link.drop_share = 1

    with pytest.raises(OutcomeUnknown):
        await sending
    link.drop_share = 0
    with pytest.raises(StoreUnavailable, match="outcome of a commit is unknown"):
        await store.filter_stored(queue, [claim.address])
    assert await home.elections[0].try_win()

    (again,) = await (await home.open()).claim(queue, [make.wanted("once")], WINDOW_MS)
    assert (again.address, again.is_new) == (claim.address, False)


async def test_a_server_that_is_cut_off_stands_by_and_its_callers_stop_waiting(home, make, link, hold, monkeypatch):
    joined = await home.join(link.url)
    assert await joined.try_win()
    monkeypatch.setattr(joined, "_commit_s_max", 0.05)
    link.cut()
    home.election_clock.advance_ms(LEASE_MS)

    hold(joined)
    await until(lambda: joined.term.reason)

    assert "no answer in time" in joined.refusal
    assert not joined.is_store_reached
    link.mend()
    monkeypatch.undo()
    assert await joined.try_win()


async def test_a_caller_that_leaves_does_not_cancel_its_statement(home):
    await home.join()
    one = connection.Connection(home.locate())
    with home.connect() as blocker:
        blocker.execute("LOCK records")
        call = asyncio.create_task(one.call("write_records", None, False, None, ["k"], ["k"], [""], ["v"]))
        await until(lambda: home.ask("SELECT 1 FROM pg_locks WHERE NOT granted AND relation = 'records'::regclass"))
        call.cancel()

    assert [row[3] for row in await one.call("read_records", ["k"], "k")] == ["v"]
    await one.close()


async def test_with_a_full_disk_sends_fail_and_deletes_work(home, make):
    store = await home.open()
    queue, message = await store.create(make.queue()), make.message()
    await store.append(queue, [message])
    home.ask(
        "CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS "
        "$$ BEGIN RAISE 'could not extend file' USING ERRCODE = 'disk_full'; END $$;"
        "CREATE TRIGGER is_full BEFORE INSERT ON messages FOR EACH ROW EXECUTE FUNCTION fill()"
    )

    sent, deleted = await asyncio.gather(
        store.append(queue, make.messages(1)), store.delete(queue, [message.address]), return_exceptions=True
    )

    assert (type(sent), deleted, await held(store, queue)) == (DiskFull, None, [])
    assert "disk is full" in store.writer.failing
    home.ask("DROP TRIGGER is_full ON messages")
    await store.append(queue, make.messages(1))
    assert not store.writer.failing


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ("UPDATE schema_version SET version = 2", f"has version 2, and this cqs-server reads {SHARED_VERSIONS[-1]}:"),
        ("DROP TABLE schema_version", "of another program: choose another postgres_schema"),
    ],
)
async def test_tables_of_another_version_or_program_are_refused(home, change, text):
    await home.join()
    home.ask(change)

    with pytest.raises(StoreUnavailable, match=text):
        await home.join()


async def test_a_user_needs_only_a_schema_and_may_default_to_serializable(home, make):
    user = f"u{home.schema}"
    home.ask(f"CREATE ROLE {user} LOGIN; ALTER ROLE {user} SET default_transaction_isolation = serializable")
    address = f"postgresql://{user}@/postgres?host={home.host}"
    with pytest.raises(StoreUnavailable, match="must own the schema, or have CREATE"):
        await home.join(address)

    home.ask(f"CREATE SCHEMA {home.schema} AUTHORIZATION {user}")
    joined = await home.join(address)

    assert await joined.try_win()
    assert (await joined._connection.query("SHOW transaction_isolation"))[0][0] == "read committed"


async def test_hosts_that_are_down_or_read_only_are_passed_over_and_named(home, link):
    user = f"u{home.schema}"
    home.ask(f"CREATE ROLE {user} LOGIN; ALTER ROLE {user} SET default_transaction_read_only = on")
    hosts = f"%2Fnowhere,127.0.0.1:{link.near.port}"

    assert await (await home.join(f"postgresql://postgres@{hosts}/postgres")).try_win()
    with pytest.raises(StoreUnavailable, match=r"at /nowhere:5432: .* at 127\.0\.0\.1:\d+ is read-only"):
        await home.join(f"postgresql://{user}@{hosts}/postgres")


async def test_a_restored_dump_ends_the_term(home, make):
    store = await home.open()
    queue = await store.create(make.queue())

    home.ask("CREATE TABLE restored (LIKE owner INCLUDING ALL); INSERT INTO restored TABLE owner")
    home.ask("DROP TABLE owner; ALTER TABLE restored RENAME TO owner")

    with pytest.raises(Fenced):
        await store.append(queue, make.messages(1))
    assert await home.elections[0].try_win()


@pytest.mark.extended
async def test_a_locked_table_fails_writes_and_is_named_but_ends_no_term(home, make):
    store = await home.open()
    queue = await store.create(make.queue())

    with home.connect() as migration:
        migration.execute("LOCK messages IN SHARE MODE")
        with pytest.raises(StoreUnavailable, match="holds a lock"):
            await store.append(queue, make.messages(1))
        (found,) = await check_postgres(home.locate(), SystemClock())
        assert (found.level, f"process {migration.info.backend_pid} holds" in found.text) == ("error", True)

    await store.append(queue, make.messages(1))


def add_user(home):
    """Returns its name and its URL."""
    user = f"u{home.schema}"
    home.ask(f"CREATE ROLE {user} LOGIN; GRANT ALL ON SCHEMA {home.schema} TO {user}")
    home.ask(f"GRANT ALL ON ALL TABLES IN SCHEMA {home.schema} TO {user}")
    return user, f"postgresql://{user}@/postgres?host={home.host}"


HARMS = {
    "login": ("ALTER ROLE {0} NOLOGIN", "ALTER ROLE {0} LOGIN", "not permitted to log in"),
    "connections": ("ALTER ROLE {0} CONNECTION LIMIT 3", "ALTER ROLE {0} CONNECTION LIMIT -1", "too many connections"),
    "insert": ("REVOKE INSERT ON messages FROM {0}", "GRANT INSERT ON messages TO {0}", "denied for table messages"),
    "claims": ("REVOKE DELETE ON claims FROM {0}", "GRANT DELETE ON claims TO {0}", "denied for table claims"),
    "publication": (
        "CREATE PUBLICATION {0} FOR TABLE owner; ALTER TABLE owner REPLICA IDENTITY NOTHING",
        "DROP PUBLICATION {0}",
        "replica identity",
    ),
}


@pytest.mark.parametrize(("harm", "mend", "text"), HARMS.values(), ids=HARMS)
async def test_a_rehearsal_fails_as_a_takeover_would_and_changes_nothing(home, make, harm, mend, text):
    store = await home.open()
    await store.append(await store.create(make.queue()), make.messages(3))
    user, address = add_user(home)
    before = [home.ask(f"TABLE {name}") for name in ("owner", "messages", "claims", "records")]

    home.ask(harm.format(user))
    with pytest.raises(StoreUnavailable, match=text):
        await rehearse(home, address)
    home.ask(mend.format(user))
    await rehearse(home, address)

    assert [home.ask(f"TABLE {name}") for name in ("owner", "messages", "claims", "records")] == before
    assert not home.elections[0].refusal


async def test_only_a_server_that_has_rehearsed_counts_as_a_standby_and_one_that_failed_does_not_take_over(home):
    active, standby = await home.join(), await home.join()
    assert await active.try_win()

    async def count_after(health):
        standby.health = health
        assert not await standby.try_win()
        await active._send_heartbeat(active.term.token)
        return count_standbys(active.servers)

    assert [
        await count_after(one) for one in (StandbyHealth(), StandbyHealth(True), StandbyHealth(failure="It is so."))
    ] == [0, 1, 0]
    assert "It is so." in standby.refusal and "It is so." in active.trouble
    found = await check_postgres(home.locate(), SystemClock())
    assert any("can't take over. It is so." in one.text for one in found if one.level == "error")
    await active.resign()
    assert not await standby.try_win()
    standby.health = StandbyHealth(trouble="It is slow.")
    assert await standby.try_win()


async def test_a_publication_of_all_tables_stops_nothing(home, make):
    await home.join()
    home.ask(f"CREATE PUBLICATION {home.schema} FOR ALL TABLES")
    try:
        store = await home.open()
        await rehearse(home)
        await store.append(await store.create(make.queue()), make.messages(1))
        await home.reopen(store)
    finally:
        home.ask(f"DROP PUBLICATION {home.schema}")


@pytest.mark.parametrize("name", ["login", "insert"])
async def test_an_active_server_that_cannot_work_refuses_and_steps_down_for_a_fit_standby(home, hold, name):
    standby, (harm, mend, text) = await home.join(), HARMS[name]
    user, address = add_user(home)
    active = await home.join(address)
    assert await active.try_win()
    home.stores.append(store := PostgresStore(home.locate(address), active.term, home.clock))
    await store.open()
    hold(active)

    async def break_it():
        home.ask(harm.format(user))
        store._connections[0]._driver.terminate()
        await until(lambda: text in active.refusal)

    await break_it()
    home.ask(mend.format(user))
    await until(lambda: not active.refusal)
    assert active.takeovers == 1, "alone, it keeps its term"

    await break_it()
    await until(lambda: active.term.failed_ms)
    standby.health = StandbyHealth(is_proved=True, began_ms=active.term.failed_ms - 1)
    assert not await standby.try_win()
    await until(lambda: count_standbys(active.servers))
    assert not active.term.reason, "an older proof does not count"
    standby.health = StandbyHealth(is_proved=True, began_ms=active.term.failed_ms)
    assert not await standby.try_win()
    await until(lambda: "It steps down" in active.term.reason)
    await active.resign()
    assert not await active.try_win()
    assert await standby.try_win()


async def test_a_term_goes_on_with_one_reader_and_says_so(home, make):
    await home.join()
    user, address = add_user(home)
    store = await home.open(address)
    queue = await store.create(make.queue())
    await until(store._has_claims.is_set)

    home.ask(f"ALTER ROLE {user} NOLOGIN")
    for one in store._connections[2:]:
        one._driver.terminate()
    await until(lambda: "not permitted to log in" in store.trouble)

    assert await asyncio.gather(*(store.find(queue.key) for _ in range(9))) == [queue] * 9
    assert not home.elections[-1].refusal


async def test_calls_of_an_ended_term_deliver_nothing_in_the_next_one(home):
    joined = await home.join()
    assert await joined.try_win()
    lapse = joined.watch_term()
    assert not lapse()

    await joined.resign()
    assert await joined.try_win()

    assert lapse() and not joined.watch_term()()


async def test_a_standby_waits_for_the_lease_of_the_active_server_and_so_does_one_of_0_4(home):
    first, second = await home.join(lease_s=30), await home.join()
    assert await first.try_win()
    assert not await second.try_win()

    home.election_clock.advance_ms(29_999)
    assert not (first.refusal or await second.try_win())
    assert home.ask("SELECT take(1, 1, token, beat) FROM owner JOIN servers ON id = server") == [(False,)]

    home.election_clock.advance_ms(1_001)
    assert first.refusal
    assert await second.try_win()


async def test_a_lease_outlasts_slow_commits(home, monkeypatch):
    """Each takes 2.2 s, by the manual clock."""
    first, second = await home.join(), await home.join()
    assert await first.try_win()
    call, refusals = first._connection.call, []

    async def call_slowly(*values, **options):
        home.election_clock.advance_ms(2_200)
        refusals.append(first.refusal)
        assert not await second.try_win()
        return await call(*values, **options)

    monkeypatch.setattr(first._connection, "call", call_slowly)
    for _ in range(10):
        await first._renew(first.term, first._started)

    assert refusals[2:] == [""] * 8


async def test_a_slow_scan_neither_fails_nor_holds_up_other_calls(home, make, monkeypatch):
    """As in a table with millions of rows that are not vacuumed."""
    store = await home.open()
    queue = await store.create(make.queue())
    await store.append(queue, [message := make.message()])
    home.ask(
        "ALTER FUNCTION scan_messages RENAME TO scan_now;"
        "CREATE FUNCTION scan_messages(bigint, bigint, bigint, integer) RETURNS SETOF description LANGUAGE sql "
        "SET search_path FROM CURRENT AS 'SELECT pg_advisory_xact_lock_shared(68); SELECT * FROM scan_now($1,$2,$3,$4)'"
    )
    deadlines, loop = [], asyncio.get_running_loop()
    run = connection.Connection._run
    monkeypatch.setattr(connection.Connection, "_run", lambda *given: deadlines.append(given[-1]) or run(*given))
    with home.connect() as blocker:
        blocker.execute("SELECT pg_advisory_xact_lock(68)")
        scans = [loop.create_task(held(store, queue)) for _ in range(5)]
        await until(lambda: len(home.ask("SELECT 1 FROM pg_locks WHERE objid = 68 AND NOT granted")) == 2)
        assert max(deadlines) == connection.SCAN_S
        assert await store.read(queue, [message.address]) == [message]

    assert await asyncio.gather(*scans) == [[message.address]] * 5


async def test_a_takeover_that_failed_is_the_reason_until_another_server_is_active(home):
    first, second = await home.join(), await home.join()
    assert await first.try_win()

    await first.resign("Too many connections.")
    assert first.refusal == "This server stands by, and can't take over. Too many connections."

    assert await second.try_win()
    assert not await first.try_win()
    assert first.refusal == "This server stands by. The active server is server 2."
