"""A server on real Cassandra nodes whose guardrails, clocks or data centres are not what it needs."""

import asyncio
import json
import time
from dataclasses import replace

import pytest
import redis

from cqs.store.cassandra import CassandraStore, schema
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.driver.scheduler import Line
from cqs.util.clock import SystemClock
from tests.drills.node_faults import FAKETIME
from tests.integration.process import serving
from tests.support.cassandra_server import Ring, Tuning, options_of, to_flags
from tests.support.needs import absent, needs
from tests.support.redis_server import RedisProcess
from tests.support.waiting import wait_until

pytestmark = [needs("java", "mvn", "redis-server"), pytest.mark.slow, pytest.mark.extended]
BRIEF = Tuning(is_brief=True, is_started_once=True)
GUARDED = replace(BRIEF, is_guarded=True)


@pytest.fixture
def cache():
    with RedisProcess() as process:
        yield process


def read_troubles(server):
    status, text = server.get("/ready")
    assert status == 200, text
    return "\n".join(json.loads(text).get("troubles", ()))


def pass_messages(server, prefix):
    """No call is retried. There are several queues, so that each host is the first choice for some."""
    for number in range(6):
        url = server.call("CreateQueue", QueueName=f"{prefix}{number}.fifo", Attributes={"FifoQueue": "true"})[
            "QueueUrl"
        ]
        for body in "ab":
            server.call("SendMessage", QueueUrl=url, MessageBody=body, MessageGroupId="g", MessageDeduplicationId=body)
        server.consume(url, 2)


async def test_the_largest_batches_cause_no_warning(cassandra_ring, keyspace):
    before, store = len(cassandra_ring.read_warnings()), CassandraStore(keyspace, SystemClock())
    await store.open()
    try:
        for size, count in ((8_000, 300), (1 << 20, 4)):
            writes = []
            for at in range(count):
                place, stamp = (size, 0, at, 1), time.time_ns() // 1_000
                writes.append(
                    cql.Write(cql.INSERT_MESSAGE, (*place, 1, 1, "g", 1, 1, b"", bytes(size), stamp, 60), size)
                )
                writes.append(cql.Write(cql.INSERT_CONFIRMATION, (*place, stamp, 60)))
            await store.partitions.write(Line.SENDS, (size, 0), writes)
    finally:
        await store.close()

    assert store.partitions.statements == 608 > 20 * store.partitions.batches
    assert cassandra_ring.read_warnings()[before:] == []


def test_a_fill_that_a_guardrail_refuses_is_reported_until_the_guardrail_is_lifted(cache, tmp_path):
    with Ring(tuning=replace(GUARDED, has_jmx=True)) as ring:
        options, guardrail = options_of(ring), ("setguardrailsconfig", "partition_keys_in_select_threshold")
        asyncio.run(schema.apply(options, {}))
        with serving(*to_flags(options), "--redis", cache.url, "--data-dir", str(tmp_path)) as server:
            url = server.call("CreateQueue", QueueName="jobs")["QueueUrl"]
            server.call("SendMessage", QueueUrl=url, MessageBody="a")
            assert not read_troubles(server)

            ring.nodes[0].run_nodetool(*guardrail, "5", "5")
            with redis.Redis.from_url(cache.url) as client:
                client.flushall()
            effect = "Some queues are not loaded into the cache, and may deliver nothing."
            wait_until(lambda: effect in read_troubles(server), explain=lambda: read_troubles(server))
            refusal = "127.0.0.1: it refuses SELECT on the table messages: Guardrail partition_keys_in_select violated"
            assert refusal in read_troubles(server)
            wait_until(lambda: f'cqs_trouble{{reason="Cassandra at {refusal}' in server.get("/metrics")[1])

            ring.nodes[0].run_nodetool(*guardrail, "20", "20")
            wait_until(lambda: not read_troubles(server))
            server.consume(url, 1)


def test_a_host_with_a_wrong_clock_or_a_stricter_guardrail_is_named_and_costs_no_call(cache, tmp_path):
    if not FAKETIME.exists():
        absent("needs libfaketime", "apt-get install libfaketime")
    ring, offset = Ring(["dc1"] * 3, GUARDED), tmp_path / "offset"
    odd, launch = ring.nodes[1], ring.nodes[1].launch
    settings = odd.folder / "conf" / "cassandra.yaml"
    settings.write_text(settings.read_text().replace("levels_disallowed: [", "levels_disallowed: [LOCAL_QUORUM, "))

    def launch_with_own_clock(tuning):
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("LD_PRELOAD", str(FAKETIME))
            patch.setenv("FAKETIME_TIMESTAMP_FILE", str(offset))
            patch.setenv("FAKETIME_CACHE_DURATION", "1")
            patch.setenv("FAKETIME_DONT_FAKE_MONOTONIC", "1")
            patch.setenv("FAKETIME_FORCE_MONOTONIC_FIX", "0")
            launch(tuning)

    offset.write_text("+0")
    odd.launch = launch_with_own_clock
    with ring:
        options = options_of(ring)
        asyncio.run(schema.apply(options, {"dc1": 3}))
        offset.write_text("+10")
        with serving(*to_flags(options), "--redis", cache.url, "--data-dir", str(tmp_path / "data")) as server:
            wait_until(lambda: f"Cassandra at {odd.address}: its clock is" in read_troubles(server))
            pass_messages(server, "clock")
            offset.write_text("+0")
            wait_until(lambda: "clock" not in read_troubles(server))

            pass_messages(server, "strict")
            wait_until(lambda: read_troubles(server))
            (trouble,) = read_troubles(server).splitlines()
            assert trouble.startswith("Cassandra at 127.0.0.2: it refuses") and "write_consistency_levels" in trouble
            assert "This node's clock" not in server.stop()[1]


def test_a_contact_point_in_a_wrong_data_centre_is_named_and_costs_no_call(cache, tmp_path):
    with Ring(["dc1", "DC1"], BRIEF) as ring:
        options = options_of(ring)
        asyncio.run(schema.apply(replace(options, datacenter="dc1"), {"dc1": 1}))
        flags = to_flags(replace(options, hosts=("127.0.0.2",)))
        with serving(*flags, "--redis", cache.url, "--data-dir", str(tmp_path)) as server:
            pass_messages(server, "jobs")
            assert "Cassandra at 127.0.0.2: it is in the data centre DC1" in read_troubles(server)
