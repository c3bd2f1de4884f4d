"""Nodes on a real Cassandra that could lose acknowledged messages, or whose keyspace is replaced or badly restored."""

import asyncio
import secrets
import time
from dataclasses import replace

import pytest

from cqs.store.cassandra import schema, sentinels
from cqs.store.cassandra.keyspace_watch import CHECK_S
from deploy.cluster import jars
from tests.contract.cassandra.home import ask
from tests.integration.doctor_case import doctor
from tests.integration.pair import run
from tests.integration.process import refused, serving
from tests.integration.safety import read_troubles, try_send
from tests.support.cassandra_server import Ring, Tuning, options_of, to_flags
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [needs("java", "mvn", "redis-server"), pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(400)]


@pytest.fixture
def options(cassandra_ring):
    options = options_of(cassandra_ring, f"test_{secrets.token_hex(4)}")
    asyncio.run(schema.apply(options, {}))
    return options


@pytest.fixture
def flags(options, tmp_path):
    return ["--data-dir", str(tmp_path), *to_flags(options)]


def execute(options, *statements):
    return asyncio.run(ask(options, *statements))


def list_errors(*flags):
    return [text for level, _, text, _ in doctor(*flags).findings if level == "error"]


def test_a_node_acknowledges_nothing_in_a_keyspace_that_was_created_anew(options, flags):
    with serving(*flags, "--redis", "spawn") as server:
        url = server.call("CreateQueue", QueueName="jobs")["QueueUrl"]
        assert try_send(server, url) == 200

        execute(options, f"DROP KEYSPACE {options.keyspace}")
        wait_until(lambda: f"{options.keyspace} at {options.place} is missing" in server.get("/ready")[1])
        asyncio.run(schema.apply(options, {}))

        assert {try_send(server, url) for _ in range(30)} == {503}
        wait_until(lambda: "emptied or created anew" in server.get("/ready")[1])
        assert server.get("/ready")[0] == 503
        assert execute(options, "SELECT at FROM messages") == execute(options, "SELECT node FROM nodes") == []
        assert "store_replaced" in server.stop()[1]


def test_a_node_notices_another_secret_within_a_heartbeat_and_never_trusts_the_keyspace_again(options, flags):
    ((secret,),) = execute(options, "SELECT value FROM meta WHERE name = 'secret'")
    with serving(*flags) as server:
        url = server.call("CreateQueue", QueueName="jobs")["QueueUrl"]

        execute(options, "UPDATE meta SET value = 'ff' WHERE name = 'secret' IF EXISTS")
        changed_s = time.monotonic()
        wait_until(lambda: try_send(server, url) == 503)
        assert time.monotonic() - changed_s < CHECK_S + 1

        execute(options, f"UPDATE meta SET value = '{secret}' WHERE name = 'secret' IF EXISTS")
        until_s = time.monotonic() + 2 * CHECK_S
        while time.monotonic() < until_s:
            assert try_send(server, url) == 503


@pytest.mark.parametrize(
    ("loss", "words"),
    [
        ("TRUNCATE messages", "has lost its rows"),
        (f"DELETE FROM messages WHERE queue_id = {sentinels.STORAGE_ID} AND row = 7", "has lost some of its rows"),
    ],
    ids=["all", "a token range"],
)
def test_a_table_of_messages_that_was_not_restored_is_refused(options, flags, loss, words, tmp_path):
    with serving(*flags) as server:
        server.stop()
    assert execute(options, "SELECT TTL(body) FROM messages") == [(None,)] * len(sentinels.PARTITIONS)
    execute(options, loss)
    asyncio.run(schema.apply(options, {}))
    settings = {"CQS_CASSANDRA": options.hosts[0], "CQS_CASSANDRA_PORT": str(options.port)}
    settings |= {"CQS_CASSANDRA_KEYSPACE": options.keyspace, "CQS_DATA_DIR": str(tmp_path)}
    settings |= {"CQS_CASSANDRA_USER": options.user, "CQS_CASSANDRA_PASSWORD": options.password}

    code, line = refused("--port", "0", *flags)
    command_code, told = run(settings, "user", "list")

    (error,) = list_errors(*flags)
    assert (code, command_code) == (1, 1)
    assert words in error and error in line and error in told

    execute(options, line.rpartition(" run ")[2].rstrip(".\n"))
    with serving(*flags) as server:
        server.stop()
    assert list_errors(*flags) == []


def test_a_keyspace_that_skips_the_commit_log_degrades_a_node_and_is_refused(options, flags):
    with serving(*flags) as server:
        url = server.call("CreateQueue", QueueName="jobs")["QueueUrl"]
        execute(options, f"ALTER KEYSPACE {options.keyspace} WITH durable_writes = false")

        wait_until(lambda: "durable_writes = false" in read_troubles(server))
        assert try_send(server, url) == 200
        server.stop()

    (error,) = list_errors(*flags)
    assert "durable_writes = false" in error and error in refused("--port", "0", *flags)[1]


def test_direct_io_is_refused_on_an_early_cassandra_5(tmp_path, monkeypatch):
    monkeypatch.setattr(jars, "VERSION", "5.0.4")
    with Ring(tuning=Tuning(is_brief=True, settings=("commitlog_disk_access_mode: auto",))) as ring:
        code, told = run({}, "schema", "apply", "--cassandra", f"{ring.nodes[0].address}:{ring.port}")

    assert (code, "commitlog_disk_access_mode: auto" in told, "5.0.5" in told) == (1, True, True)


def test_one_periodic_node_of_three_is_refused_and_the_keyspace_gets_three_copies(tmp_path):
    tuning = Tuning(is_brief=True)
    ring = Ring(["dc1"] * 3, tuning)
    _, grouped, periodic = ring.nodes
    for node, sync in (
        (grouped, "group\ncommitlog_sync_group_window: 2ms"),
        (periodic, "periodic\ncommitlog_sync_period: 10s"),
    ):
        file = node.folder / "conf" / "cassandra.yaml"
        file.write_text(file.read_text().replace("commitlog_sync: batch", f"commitlog_sync: {sync}"))
    problem = f"Cassandra at {periodic.address} has commitlog_sync: periodic"
    with ring:
        options = replace(options_of(ring), hosts=(ring.nodes[0].address,))
        flags = ["--data-dir", str(tmp_path), *to_flags(options)]
        apply = "schema", "apply", "--cassandra", f"{options.hosts[0]}:{ring.port}"

        code, told = run({}, *apply)
        assert (code, problem in told, "accept_data_loss" in told) == (1, True, True)
        assert asyncio.run(schema.read_version(options)) is None
        assert "copies dc1=3, data format 1, schema created" in run({"CQS_ACCEPT_DATA_LOSS": "true"}, *apply)[1]

        code, line = refused("--port", "0", *flags)
        (error,) = list_errors(*flags)
        assert (code, line, problem in error, error in line) == (1, told, True, True)
        assert list_errors(*flags, "--accept-data-loss") == []
        with serving(*flags, "--accept-data-loss") as server:
            assert "commitlog_sync" not in read_troubles(server)
            server.stop()

        periodic.stop()
        with serving(*flags) as server:
            url = server.call("CreateQueue", QueueName="jobs")["QueueUrl"]
            periodic.launch(tuning)
            periodic.wait()
            wait_until(lambda: problem in read_troubles(server))
            assert try_send(server, url) == 200
