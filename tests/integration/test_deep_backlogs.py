"""Real nodes on Cassandra lose Redis under deep backlogs."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import redis

from cqs.client import Client
from cqs.model.limits import IMPORT_ENTRIES_MAX
from tests.compat.server import LAST_RELEASE, ROOT, Rejected, Server, create_keyspace, export, wait_until
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess

pytestmark = [pytest.mark.extended, needs("java", "mvn", "redis-server")]

GROUPS = 8


def build_backlog(client, name, count):
    """Creates a queue with `count` messages. Each body is a number; on a FIFO queue the numbers
    rise within each group."""
    is_fifo = name.endswith(".fifo")
    attributes = {"VisibilityTimeout": "600"} | ({"FifoQueue": "true"} if is_fifo else {})
    url = client.call("CreateQueue", QueueName=name, Attributes=attributes)["QueueUrl"]

    def send(group):
        numbers, fifo = range(group, count, GROUPS), {"MessageGroupId": str(group)} if is_fifo else {}
        for start in range(0, len(numbers), IMPORT_ENTRIES_MAX):
            entries = [{"MessageBody": f"{one:0100}", **fifo} for one in numbers[start : start + IMPORT_ENTRIES_MAX]]
            client.call("ImportMessages", QueueUrl=url, Entries=entries)

    with ThreadPoolExecutor(GROUPS) as threads:
        list(threads.map(send, range(GROUPS)))


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def start_node(cassandra_ring, tmp_path, stack):
    settings = create_keyspace(cassandra_ring, ROOT, tmp_path)

    def start(name, *caches, source=ROOT, **more):
        urls = ",".join(cache.url for cache in caches)
        return stack.enter_context(Server(tmp_path / name, settings | {"redis": urls} | more, source))

    return start


def build(node, name, count):
    with Client(node.endpoint) as client:
        build_backlog(client, name, count)


def count(node, name):
    """The first count that is given at all."""
    found = wait_until(lambda: node.call("GetQueueAttributes", name, AttributeNames=["All"]))["Attributes"]
    return int(found["ApproximateNumberOfMessages"]) + int(found["ApproximateNumberOfMessagesNotVisible"])


def receive_and_delete(node, name, on_body):
    messages = node.receive(name, WaitTimeSeconds=1)
    for one in messages:
        on_body(one["Body"])
    entries = [{"Id": str(n), "ReceiptHandle": one["ReceiptHandle"]} for n, one in enumerate(messages)]
    return messages and wait_until(lambda: not node.call("DeleteMessageBatch", name, Entries=entries).get("Failed"))


def check_drains_in_order(nodes, name, total):
    numbers = []

    def consume(node):
        while len(numbers) < total:
            wait_until(lambda: len(numbers) >= total or receive_and_delete(node, name, numbers.append))

    with ThreadPoolExecutor(GROUPS) as threads:
        list(threads.map(consume, nodes * (GROUPS // len(nodes))))
    by_group = sorted(map(int, numbers), key=lambda number: number % GROUPS)
    assert by_group == [number for group in range(GROUPS) for number in range(group, total, GROUPS)]


def flush(cache):
    with redis.Redis(unix_socket_path=cache.path) as admin:
        admin.flushall()


def test_one_small_redis_takes_over_the_fifo_backlog_of_another(start_node, stack):
    caches = [stack.enter_context(RedisProcess("--maxmemory", "24mb")) for _ in range(2)]
    a, b = nodes = [start_node(name, *caches) for name in "ab"]
    by_server = {}
    for name in (f"q{number}.fifo" for number in range(30)):
        build(a, name, 0)
        by_server[a.call("DescribeShards", name)["Shards"][0]["Server"]] = name
    assert len(by_server) == 2
    for name in by_server.values():
        build(a, name, 34_000)

    caches[0].stop()

    assert all(count(b, name) for name in by_server.values())  # A count may be too low at first, but never 0.
    wait_until(lambda: [count(b, name) for name in by_server.values()] == [34_000] * 2)
    build(b, "neighbour.fifo", 200)
    check_drains_in_order(nodes, "neighbour.fifo", 200)
    for name in by_server.values():
        check_drains_in_order(nodes, name, 34_000)
    wait_until(lambda: not any(count(b, name) for name in by_server.values()))
    with redis.Redis(unix_socket_path=caches[1].path) as admin:
        assert "errorstat_OOM" not in admin.info("errorstats")


@pytest.mark.parametrize("window", [100, 120_000])
def test_an_export_and_a_count_during_a_refill_are_whole(start_node, stack, window):
    node = start_node("a", cache := stack.enter_context(RedisProcess()), cache_window=window)
    build(node, "orders", 500)

    with ThreadPoolExecutor(1) as threads:
        exporting = threads.submit(node.run, "export")
        while not exporting.done():
            flush(cache)
            assert count(node, "orders") == 500

    lines = map(json.loads, exporting.result().splitlines())
    assert sorted(int(line["Message"]["Body"]) for line in lines if line["Type"] == "Message") == list(range(500))


def test_a_partial_queue_of_either_version_is_counted_and_drained_by_both(start_node, stack, tmp_path_factory):
    cache, source = stack.enter_context(RedisProcess()), export(LAST_RELEASE, tmp_path_factory.mktemp("source"))
    nodes = [start_node("old", cache, source=source, cache_window=50), start_node("new", cache, cache_window=50)]

    for node, name in zip(nodes, ["old.fifo", "new.fifo"], strict=True):
        build(node, name, 1_000)
        with redis.Redis(unix_socket_path=cache.path) as admin:
            assert max(map(admin.hlen, admin.keys("*:meta"))) < 1_000
        assert [count(one, name) for one in nodes] == [1_000] * 2
        check_drains_in_order(nodes, name, 1_000)


def test_ready_jobs_are_delivered_from_behind_scheduled_ones_while_redis_is_down(start_node, stack):
    node = start_node("a", cache := stack.enter_context(RedisProcess()))
    node.call("CreateQueue", QueueName="jobs", tags={"cqs:pool": "true"})
    later = {"MessageBody": "later", "VisibleAt": int(time.time() + 3_600) * 1_000}
    for entries in [*[[later] * 100] * 470, [{"MessageBody": "now"}] * 20]:
        assert len(node.call("ImportMessages", "jobs", Entries=entries)["MessageIds"]) == len(entries)

    cache.stop()

    bodies = []
    wait_until(lambda: receive_and_delete(node, "jobs", bodies.append) and len(bodies) >= 20)
    assert bodies == ["now"] * 20


def test_a_pool_that_does_not_fit_is_exported_with_the_limits_of_its_tenants(stack, tmp_path):
    cache = stack.enter_context(RedisProcess("--maxmemory", "4mb"))
    node = stack.enter_context(Server(tmp_path, {"redis": cache.url}))
    node.call("CreateQueue", QueueName="jobs", tags={"cqs:pool": "true"})
    node.call("SetTenant", "jobs", Tenant="acme", Weight=7)
    for _ in range(100):
        node.call("ImportMessages", "jobs", Entries=[{"MessageBody": "job", "MessageGroupId": "acme"}] * 100)
    with pytest.raises(Rejected, match="does not fit"):
        node.call("ListTenants", "jobs")

    lines = list(map(json.loads, node.run("export").splitlines()))

    assert lines[1]["Tenants"] == {"acme": {"Weight": 7}}
    assert sum(line["Type"] == "Message" for line in lines) == 10_000
