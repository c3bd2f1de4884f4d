"""What must hold through a takeover, and what shows beforehand that one would fail."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import psycopg
import pytest

from cqs.client import Client
from cqs.client.signer import Keys
from deploy.pair.postgres import ReplicatedPostgres
from tests.drills.node_faults import FAKETIME
from tests.integration.forwarding import read_metric, start_both
from tests.integration.pair import OTHER_KEY, postgres, run, settings, start, until_active  # noqa: F401
from tests.integration.process import serving
from tests.support.needs import absent, needs
from tests.support.waiting import wait_until

# ruff: noqa: F811
pytestmark = [needs("pg_ctlcluster"), pytest.mark.extended]
COUNTS = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
GATED_SCANS = """ALTER FUNCTION cqs.scan_messages RENAME TO scan_now;
    CREATE FUNCTION cqs.scan_messages(bigint, bigint, bigint, integer) RETURNS SETOF cqs.description LANGUAGE sql AS
    'SELECT pg_advisory_xact_lock_shared(1) WHERE $2 > {0}; SELECT * FROM cqs.scan_now($1, $2, $3, $4)'"""


def shift_clock(by):
    if not FAKETIME.exists():
        absent("needs libfaketime", "apt-get install libfaketime")
    return {"LD_PRELOAD": str(FAKETIME), "FAKETIME": by, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


def send(server, url, count, group=None, body="job"):
    entry = {"MessageBody": body} | ({"MessageGroupId": group} if group else {})
    for first in range(0, count, 10):
        entries = [entry | {"Id": str(number)} for number in range(min(10, count - first))]
        assert not server.call("SendMessageBatch", QueueUrl=url, Entries=entries).get("Failed")


def receive(server, url, **members):
    wanted = {"MaxNumberOfMessages": 10, "VisibilityTimeout": 600, "AttributeNames": ["All"]} | members
    return server.call("ReceiveMessage", QueueUrl=url, **wanted).get("Messages", [])


def count(server, url):
    found = server.call("GetQueueAttributes", QueueUrl=url, AttributeNames=COUNTS)["Attributes"]
    return [int(found[name]) for name in COUNTS]


@pytest.mark.parametrize("by", ["+50m", "-50m"])
def test_the_clock_of_a_standby_changes_nothing(start, settings, by):
    first = start("first")
    url = first.call("CreateQueue", QueueName="jobs", Attributes={"MessageRetentionPeriod": "1800"})["QueueUrl"]
    fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
    ordered = first.call("CreateQueue", QueueName="jobs.fifo", Attributes=fifo)["QueueUrl"]
    send(first, url, 100), send(first, ordered, 1, "g")
    assert receive(first, ordered)
    assert run(settings, "user", "add", "ann", "--role", "operator")[0] == 0
    key = json.loads(run(settings, "key", "add", "ann", "--output", "json")[1])
    with serving("--auth", "signed", **settings | shift_clock(by)) as second:
        wait_until(lambda: "3000 s off the database's" in first.get("/ready")[1])
        first.stop()
        until_active(second)

        with Client(second.endpoint, keys=Keys(key["key_id"], key["secret"])) as client:
            assert client.receive_message(ordered, wait_time_seconds=1) == []
            assert len(client.receive_message(url, max_number_of_messages=10)) == 10
            assert client.get_queue_attributes(url)[COUNTS[0]] == "90"


def test_a_database_whose_clock_is_ahead_deletes_no_fresh_message(tmp_path):
    with (
        ReplicatedPostgres() as database,
        serving(CQS_POSTGRES=database.url, CQS_DATA_DIR=str(tmp_path)) as server,
    ):
        url = server.call("CreateQueue", QueueName="jobs", Attributes={"MessageRetentionPeriod": "1800"})["QueueUrl"]
        send(server, url, 100)
        primary, environment = database.primary, database.primary._options["env"]
        for shifted in (environment | shift_clock("+50m"), environment):
            primary.stop()
            primary._options["env"] = shifted
            primary.start()
            if shifted is not environment:
                wait_until(
                    lambda: not receive(server, url) and "Messages that expired by it" in server.get("/ready")[1]
                )
                assert primary.ask("SELECT count(*) FROM cqs.messages", "cqs") == "100"

        assert count(server, url) == [100, 0]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=lambda one: one.name)
def test_a_pool_keeps_its_limits_and_delivers_while_it_is_loaded(start, settings, number):
    """The job in flight is the newest, and the loading stands still before it."""
    first, second = start_both(start, "--pair-lease", "2s")
    url = first.call("CreateQueue", QueueName="pool", tags={"cqs:pool": "true", "cqs:tenant-concurrency": "1"})[
        "QueueUrl"
    ]
    for tenant in ("busy", "free"):
        first.call("SetTenant", QueueUrl=url, Tenant=tenant, Paused=True)
        send(first, url, 20, f"{tenant}/old")
    for _ in range(10):
        send(first, url, 500, "busy/old")
    with psycopg.connect(settings["CQS_POSTGRES"]) as database:
        ((gate,),) = database.execute("SELECT id FROM cqs.messages ORDER BY id OFFSET 3500 LIMIT 1")
        urgent = {"cqs.priority": {"DataType": "Number", "StringValue": "0"}}
        first.call(
            "SendMessage", QueueUrl=url, MessageBody="urgent", MessageGroupId="busy/old", MessageAttributes=urgent
        )
        database.execute(GATED_SCANS.format(gate))
        database.execute("SELECT pg_advisory_lock(1)")
        database.commit()
        first.call("SetTenant", QueueUrl=url, Tenant="busy", Paused=False)
        (running,) = receive(first, url)
        first.process.send_signal(number)
        until_active(second)
        second.call("SetTenant", QueueUrl=url, Tenant="free", Paused=False)

        with ThreadPoolExecutor(12) as threads:
            keyed = {"MessageAttributes": {"cqs.key": {"DataType": "String", "StringValue": "k"}}}
            waiting = threads.submit(second.call, "SendMessage", QueueUrl=url, MessageBody="keyed", **keyed)
            counting = threads.submit(count, second, url)
            found = [one for some in threads.map(lambda _: receive(second, url), range(10)) for one in some]
            assert (running["Body"], [one["Attributes"]["MessageGroupId"] for one in found]) == ("urgent", ["free/old"])
            second.call("DeleteMessage", QueueUrl=url, ReceiptHandle=running["ReceiptHandle"])
            assert [one["Attributes"]["MessageGroupId"] for one in receive(second, url)] == ["busy/old"]
            assert not (waiting.done() or counting.done())
            database.execute("SELECT pg_advisory_unlock(1)")
            assert waiting.result() and counting.result()

    assert count(second, url) == [5_039, 2]


def test_a_key_that_the_servers_could_not_decrypt_is_refused_and_stops_no_takeover(start, settings):
    first, second = start_both(start, "--auth", "signed")
    assert run(settings, "user", "add", "ann", "--role", "operator")[0] == 0
    for master_key in ("", OTHER_KEY):
        code, told = run(settings | {"CQS_MASTER_KEY": master_key}, "key", "add", "ann")
        assert (code, "not that of the running server first" in told) == (2, True)
    assert run(settings, "key", "add", "ann")[0] == 0

    with psycopg.connect(settings["CQS_POSTGRES"]) as database:  # As version 0.4.0 would have left it.
        spoiled = """regexp_replace(value, '"sealed":"....', '"sealed":"AQAA')"""
        database.execute(f"UPDATE cqs.records SET value = {spoiled} WHERE kind = 'key'")
        database.execute("UPDATE cqs.records SET value = value::integer + 1 WHERE kind = 'identities'")
    wait_until(lambda: "does not decrypt access key" in first.get("/ready")[1])
    assert first.stop()[0] == 0

    until_active(second)
    assert "does not decrypt access key" in second.get("/ready")[1]
    second.stop()
    assert "does not decrypt" in run(settings | {"CQS_MASTER_KEY": OTHER_KEY}, "key", "add", "ann")[1]


def test_a_standby_whose_takeover_would_fail_does_not_count_until_it_is_mended(start, settings, tmp_path):
    first, journal = start("first"), tmp_path / "elsewhere/journal"
    second = start("second", "--journal", "full", "--journal-dir", str(journal))
    wait_until(lambda: read_metric(first, "cqs_standby_servers"))

    journal.parent.rename(tmp_path / "away")
    journal.parent.touch()
    wait_until(lambda: not read_metric(first, "cqs_standby_servers"))
    wait_until(lambda: "Server second: The journal in" in first.get("/ready")[1])
    assert "not fit to take over" in second.get("/ADMIN/nodes")[1]
    assert run(settings, "doctor", "--port", "0")[0] == run({}, "drain", "--endpoint", first.endpoint)[0] == 1

    journal.parent.unlink()
    wait_until(lambda: read_metric(first, "cqs_standby_servers"))


def test_an_active_server_whose_password_has_stopped_working_steps_down_and_no_call_fails(tmp_path):
    with ReplicatedPostgres() as database, ExitStack() as stack:
        servers = []
        for name in ("first", "second"):
            (file := tmp_path / name).write_text(database.password)
            address = database.url.replace(f":{database.password}", "") + f"?application_name={name}"
            given = {"CQS_POSTGRES": address, "CQS_POSTGRES_PASSWORD_FILE": str(file), "CQS_DATA_DIR": str(tmp_path)}
            servers.append(stack.enter_context(serving(**given)))
        first, second = servers
        url = first.call("CreateQueue", QueueName="jobs")["QueueUrl"]
        wait_until(lambda: read_metric(first, "cqs_standby_servers"))

        file.write_text("another")
        database.primary.ask("ALTER ROLE cqs PASSWORD 'another'")
        of_work = "application_name = 'first' AND query NOT LIKE '%heartbeat%'"
        database.primary.ask(f"SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE {of_work}")
        first.call("SendMessage", QueueUrl=url, MessageBody="a")

        assert second.get("/ready")[0] == 200
        wait_until(lambda: "Correct the user or the password" in first.get("/ready")[1])
        assert count(first, url) == [1, 0]


SLOW_COMMITS = """
    CREATE TABLE public.slow_commits (id bigint PRIMARY KEY);
    CREATE FUNCTION public.wait() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(2.2); RETURN NULL; END';
    CREATE CONSTRAINT TRIGGER wait AFTER INSERT ON public.slow_commits INITIALLY DEFERRED
        FOR EACH ROW EXECUTE FUNCTION public.wait();
    CREATE OR REPLACE FUNCTION cqs.require_durability() RETURNS void LANGUAGE sql
        AS 'INSERT INTO public.slow_commits VALUES (txid_current()) ON CONFLICT DO NOTHING';
"""
"""Each transaction waits once, at its commit, as for a slow replica. A wait in each call of the function would be paid
many times by a rehearsal, while it holds its locks."""


def test_one_server_stays_active_while_commits_take_over_two_seconds(start, settings):
    first, second = start_both(start)
    url = first.call("CreateQueue", QueueName="jobs")["QueueUrl"]
    with psycopg.connect(settings["CQS_POSTGRES"]) as database:
        database.execute(SLOW_COMMITS)

    for _ in range(8):
        second.call("SendMessage", QueueUrl=url, MessageBody="slow")

    assert (read_metric(first, "cqs_active"), read_metric(first, "cqs_takeovers_total")) == (1, 1)
    with psycopg.connect(settings["CQS_POSTGRES"]) as database:
        assert database.execute("SELECT count(*) FROM public.slow_commits").fetchone()[0] >= 8


def test_the_change_log_has_commands_and_older_files_and_no_reports_of_workers(start, settings, tmp_path):
    (folder := Path(settings["CQS_DATA_DIR"], "console")).mkdir()
    (folder / "actions.jsonl").write_text('{"who":"ann","at_ms":1,"action":"PurgeQueue"}\n')
    first = start("first")
    assert (
        run(settings | {"CQS_DATA_DIR": str(tmp_path / "elsewhere")}, "user", "add", "bob", "--role", "operator")[0]
        == 0
    )
    for name in ("cqs-workers", "other"):
        url = first.call("CreateQueue", QueueName=name)["QueueUrl"]
        sent = first.call("SendMessage", QueueUrl=url, MessageBody="report", DelaySeconds=20)
        assert first.call("ChangeMessages", QueueUrl=url, Change="delete", MessageIds=[sent["MessageId"]])["Changed"]

    wait_until(lambda: "PurgeQueue" in first.get("/ADMIN/changes.jsonl")[1])
    found = [json.loads(line)["action"] for line in first.get("/ADMIN/changes.jsonl")[1].splitlines()]
    assert found == ["PurgeQueue", "AddUser", "CreateQueue", "CreateQueue", "ChangeMessages"]
