"""Every feature goes on when the standby of a pair takes over, and data moves between a pair and SQLite."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import psycopg
import pytest

from tests.compat import record
from tests.compat.kept_sample import check_kept, write_kept
from tests.compat.pool_sample import check_pool, write_pool
from tests.compat.server import ACCOUNT, KEY, Rejected, Server, wait_until
from tests.compat.shard_sample import check_shards, receive_all, write_shards
from tests.compat.topic_sample import RAW, check_topics, create_topic, publish, write_topics
from tests.integration.browser import PASSWORD, Browser
from tests.support.needs import needs
from tests.support.postgres_server import create_database, run_postgres
from tests.support.receiver import Receiver

pytestmark = [needs("pg_ctlcluster"), pytest.mark.extended]
ARN = f"arn:aws:sqs:us-east-1:{ACCOUNT}:"
COUNTS = [f"ApproximateNumberOfMessages{state}" for state in ("", "NotVisible", "Delayed")]
KEPT_BY_IMPORT = "Body", "MessageAttributes", "MessageGroupId", "MessageDeduplicationId", "ApproximateReceiveCount"
SLOW_SCANS = """
ALTER FUNCTION cqs.scan_messages RENAME TO scan_now;
CREATE FUNCTION cqs.scan_messages(bigint, bigint, bigint, integer) RETURNS SETOF cqs.description LANGUAGE sql
AS 'SELECT pg_sleep(0.15); SELECT * FROM cqs.scan_now($1, $2, $3, $4)'"""


@pytest.fixture(scope="module")
def postgres():
    with run_postgres() as host:
        yield host


@pytest.fixture
def settings(postgres):
    url = f"postgresql://postgres@/{create_database(postgres)}?host={postgres}"
    return {"postgres": url, "master_key": "A" * 43 + "=", "webhook_hosts": "127.0.0.1"}


@pytest.fixture
def start_pair(settings, tmp_path):
    """Returns the active server, and a function that stops it and returns the other once that is active."""

    def start(**more):
        first, second = (Server(tmp_path / name, settings | more | {"node_name": name}) for name in ("first", "second"))
        first.run("user", "add", "alice", "--role", "administrator", "--password-stdin", stdin=PASSWORD)
        first.run("key", "add", "alice", "--id", KEY[0], "--secret-stdin", stdin=KEY[1])
        stack.callback(second.kill)
        stack.enter_context(first)
        taking_over = threads.submit(second.start)

        def list_servers():
            return [(one["Name"], one["Active"]) for one in first.call("GetNodeStatistics")["Store"]["Servers"]]

        def hand_over():
            wait_until(lambda: list_servers() == [("first", True), ("second", False)])
            first.stop()
            taking_over.result()
            return second

        return first, hand_over

    with ThreadPoolExecutor(1) as threads, ExitStack() as stack:
        yield start


def send(server, queue, bodies, **members):
    for start in range(0, len(bodies), 10):
        entries = [{"Id": body, "MessageBody": body} | members for body in bodies[start : start + 10]]
        assert not server.call("SendMessageBatch", queue, Entries=entries).get("Failed")


def list_bodies(messages):
    return [one["Body"] for one in messages]


def count(server, queue):
    found = server.call("GetQueueAttributes", queue, AttributeNames=COUNTS)["Attributes"]
    return [int(found[name]) for name in COUNTS]


def test_pools_shards_topics_move_tasks_and_users_go_on(start_pair):
    first, hand_over = start_pair(auth="signed")
    pool, shards, topics, kept = write_pool(first, "pool"), write_shards(first), write_topics(first), write_kept(first)
    bodies = [str(number) for number in range(10)]
    first.call("CreateQueue", QueueName="failed")
    redrive = json.dumps({"deadLetterTargetArn": ARN + "failed", "maxReceiveCount": 10})
    first.call("CreateQueue", QueueName="jobs", Attributes={"RedrivePolicy": redrive})
    send(first, "failed", bodies)
    browser = Browser(first)
    browser.log_in("alice")
    with Receiver() as receiver:
        receiver.answer, hooks = lambda path: 503, create_topic(first, "hooks")
        policy = json.dumps({"healthyRetryPolicy": {"numRetries": 100, "minDelayTarget": 1, "maxDelayTarget": 1}})
        wanted = {
            "Protocol": "http",
            "Endpoint": f"{receiver.url}/hook",
            "Attributes": RAW | {"DeliveryPolicy": policy},
        }
        first.call_sns("Subscribe", TopicArn=hooks, **wanted)
        wait_until(lambda: receiver.confirmed)
        publish(first, hooks, "refused at first")
        receiver.wait_for("/hook")
        moving = {"SourceArn": ARN + "failed", "DestinationArn": ARN + "jobs", "MaxNumberOfMessagesPerSecond": 3}
        first.call("StartMessageMoveTask", **moving)

        second = hand_over()

        receiver.answer = lambda path: 200
        assert wait_until(lambda: [one.text for one in receiver.calls if one.status == 200]) == ["refused at first"]
    check_pool(second, "pool", pool)
    check_shards(second, shards)
    check_topics(second, topics)
    check_kept(second, second, kept)
    wait_until(
        lambda: second.call("ListMessageMoveTasks", SourceArn=ARN + "failed")["Results"][0]["Status"] != "RUNNING"
    )
    assert (sorted(list_bodies(receive_all(second, "jobs"))), count(second, "failed")) == (bodies, [0, 0, 0])
    assert Browser(second, browser.cookie).is_in()
    Browser(second).log_in("alice")
    with pytest.raises(Rejected, match=r"^SignatureDoesNotMatch"):
        second.call("ListQueues", key=(KEY[0], "another secret"))


def test_first_calls_after_a_takeover_are_right_while_the_cache_is_still_being_filled(start_pair, settings):
    """Each check has a queue of its own, and they all begin at once."""
    first, hand_over = start_pair()
    bodies, handles = [f"{number:02}" for number in range(25)], {}
    for queue in ("counted", "peeked", "exported", "purged", "received", "deleted", "moved"):
        first.call("CreateQueue", QueueName=queue, Attributes={"VisibilityTimeout": "3600"})
        send(first, queue, ["held"])
        handles[queue] = first.receive(queue)[0]["ReceiptHandle"]
        send(first, queue, ["late"], DelaySeconds=900)
        send(first, queue, bodies)
    redrive = json.dumps({"deadLetterTargetArn": ARN + "moved", "maxReceiveCount": 10})
    first.call("CreateQueue", QueueName="target", Attributes={"RedrivePolicy": redrive})
    fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true", "VisibilityTimeout": "3600"}
    first.call("CreateQueue", QueueName="ordered.fifo", Attributes=fifo)
    send(first, "ordered.fifo", ["held", "blocked"], MessageGroupId="blocked")
    first.receive("ordered.fifo", 1)
    send(first, "ordered.fifo", bodies, MessageGroupId="free")
    first.call("CreateQueue", QueueName="pool", tags={"cqs:pool": "true"})
    first.call("SetTenant", "pool", Tenant="paused", Paused=True)
    for tenant in ("paused", "free"):
        send(first, "pool", [tenant], MessageGroupId=tenant)
    first.call("CreateQueue", QueueName="expired")
    send(first, "expired", ["old", "new"])
    first.call("CreateQueue", QueueName="due")
    with psycopg.connect(settings["postgres"]) as connection:
        connection.execute("UPDATE cqs.messages SET sent_ms = 1 WHERE body = 'old'")
        connection.execute(SLOW_SCANS)
    due_s = time.monotonic() + 4
    send(first, "due", ["due"], DelaySeconds=4)

    second = hand_over()

    def drain(queue, wanted):
        """Returns the bodies in the order of their delivery."""
        found = []
        while messages := second.receive(queue, WaitTimeSeconds=20 if len(found) < wanted else 1):
            found += list_bodies(messages)
            for one in messages:
                second.call("DeleteMessage", queue, ReceiptHandle=one["ReceiptHandle"])
        return found

    def purge():
        second.call("PurgeQueue", "purged")
        send(second, "purged", ["after"])
        return drain("purged", 1), count(second, "purged")

    def delete():
        second.call("DeleteMessage", "deleted", ReceiptHandle=handles["deleted"])
        return count(second, "deleted")

    def keep_order():
        send(second, "ordered.fifo", [bodies[0], "last"], MessageGroupId="free")
        return drain("ordered.fifo", 26)

    def move():
        """It gets 503 until its queue is filled."""
        wait_until(lambda: second.call("StartMessageMoveTask", SourceArn=ARN + "moved", DestinationArn=ARN + "target"))
        return sorted(drain("target", 25))

    checks = [
        (lambda: count(second, "counted"), [25, 1, 1]),
        (lambda: [list_bodies(second.peek("peeked", one)) for one in record.STATES], [bodies, ["held"], ["late"]]),
        (lambda: list_bodies(second.call("ExportMessages", "exported")["Messages"]), ["held", "late", *bodies]),
        (purge, (["after"], [0, 0, 0])),
        (lambda: sorted(drain("received", 25)), bodies),
        (delete, [25, 0, 1]),
        (keep_order, [*bodies, "last"]),
        (move, bodies),
        (lambda: drain("pool", 1), ["free"]),
        (lambda: (drain("expired", 1), count(second, "expired")), (["new"], [0, 0, 0])),
        (lambda: (list_bodies(second.receive("due", WaitTimeSeconds=20)), time.monotonic() >= due_s), (["due"], True)),
    ]
    with ThreadPoolExecutor(len(checks)) as threads:
        assert list(threads.map(lambda one: one[0](), checks)) == [wanted for _, wanted in checks]


def test_a_server_that_has_only_stood_by_has_a_complete_journal(start_pair, tmp_path):
    """It tells an audit that nothing is missing since the server's start."""
    start_pair(journal="full")

    wait_until(lambda: list((tmp_path / "second/data/journal").glob("*.jsonl.gz")))


def summarize(exported):
    """The lines of an export, without what an import renews."""
    found = []
    for line in map(json.loads, exported.splitlines()):
        if message := line.pop("Message", None):
            members = message | message["Attributes"]
            line |= {name: members.get(name) for name in KEPT_BY_IMPORT}
        found.append(json.dumps(line | {"Digest": None, "Checksum": None}, sort_keys=True))
    return sorted(found)


def test_export_and_import_move_a_server_to_postgres_and_back(settings, tmp_path):
    with Server(tmp_path / "before", {}) as server:
        for write in (partial(write_pool, pool="pool"), write_shards, write_topics, write_kept):
            write(server)
        exported = server.run("export")
    before = summarize(exported)
    assert {json.loads(line)["Type"] for line in before} == {"Export", "Queue", "Topic", "Message", "Copy", "End"}

    for name, store in (("pair", settings), ("after", {})):
        with Server(tmp_path / name, store) as server:
            server.run("import", stdin=exported)
        with server:
            exported = server.run("export")
        assert summarize(exported) == before
