"""The audit follows the copies that a replay sends, and leaves a topic's history alone."""

import json

import pytest

from spark_jobs.audit import Rules, audit
from spark_jobs.checks.verdict import State
from spark_jobs.replay.recording import Selection, read_recording, read_source
from tests.compat.server import ACCOUNT, Server, wait_until

COUNT = 12
POLICY = json.dumps({"PointType": "Timestamp", "StartingPoint": "2020-01-01T00:00:00Z"})


def publish(server, topic, numbers):
    for number in map(str, numbers):
        members = {"MessageGroupId": "g", "MessageDeduplicationId": number} if topic.endswith(".fifo") else {}
        server.call_sns("Publish", TopicArn=topic, Message=number, **members)


def subscribe(server, topic, queue, **attributes):
    server.call("CreateQueue", QueueName=queue, Attributes={"FifoQueue": "true"} if queue.endswith(".fifo") else {})
    arn = f"arn:aws:sqs:us-east-1:{ACCOUNT}:{queue}"
    return server.call_sns("Subscribe", TopicArn=topic, Protocol="sqs", Endpoint=arn, Attributes=attributes)


def consume(server, queue, count):
    while count:
        for one in wait_until(lambda: server.receive(queue)):
            server.call("DeleteMessage", queue, ReceiptHandle=one["ReceiptHandle"])
            count -= 1


@pytest.mark.slow
def test_a_replay_is_neither_a_duplicate_nor_a_loss(spark, store, tmp_path):
    """Each topic replays to a queue that has had the messages before, and to a new one that nobody reads."""
    settings, read = store
    with Server(tmp_path, settings | {"auth": "open", "journal": "full"}) as server:
        archive = {"FifoTopic": "true", "ArchivePolicy": '{"MessageRetentionPeriod": 1}'}
        tag = {"Tags.member.1.Key": "cqs:history", "Tags.member.1.Value": "1d"}
        for suffix, members in ((".fifo", {"Attributes": archive}), ("", tag)):
            topic = server.call_sns("CreateTopic", Name=f"events{suffix}", **members)["TopicArn"]
            old = subscribe(server, topic, f"old{suffix}")
            publish(server, topic, range(COUNT))
            consume(server, f"old{suffix}", COUNT)
            server.call_sns("SetSubscriptionAttributes", **old, AttributeName="ReplayPolicy", AttributeValue=POLICY)
            for one in (old, subscribe(server, topic, f"new{suffix}", ReplayPolicy=POLICY)):
                wait_until(lambda one=one: "Completed" in server.call_sns("GetSubscriptionAttributes", **one).values())
            publish(server, topic, [COUNT])
            consume(server, f"old{suffix}", COUNT + 1)
    folders = [str(tmp_path / "data/journal")]

    found = audit(spark, folders, str(tmp_path / "audit"), Rules(has_all_nodes=True), read())

    assert (found.store.stored, found.store.lost, found.store.orphans) == (2 * (COUNT + 1), 0, 0)
    assert found.verdict.state is State.PROVEN
    assert {one["kind"] for one in found.tables["findings"] if one["status"] != "open"} == set()
    assert (found.publishes.acknowledged, found.publishes.not_sent) == (2 * (COUNT + 1), [])

    journal = read_source(spark, folders, Selection(), str(tmp_path / "source"))
    recording = read_recording(journal, Selection(), str(tmp_path / "recording"), "the journal")

    calls = [json.loads(one["call"]) for one in recording.calls.collect()]
    sizes = [(bool(one["topic"]), len(one["entries"])) for one in calls if one["type"] == "Call"]
    assert sorted(sizes) == [(False, 1)] * 4 * COUNT + [(True, 1)] * 2 * (COUNT + 1), "a replayed copy is no publish"
