"""A server that checks keys encrypts the queues that ask for it, and tells the truth about the others."""

import json

import pytest

from tests.compat.asking_sample import FIFO, PUBLIC, check_asking, read_reported, write_asking, write_settings
from tests.compat.encrypted_sample import MARK, TRACES, arn, count, send, send_dead_letter
from tests.compat.server import ROOT, Rejected, Server, create_keyspace
from tests.integration.traces import find_traces, read_files, read_redis
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess

pytestmark = pytest.mark.slow
ASKS = {"SqsManagedSseEnabled": "true"}


def test_the_backup_log_and_journal_hold_only_the_text_of_the_queue_that_did_not_ask(tmp_path):
    settings = write_settings(tmp_path) | {"journal": "full"}
    with Server(tmp_path, settings) as server:
        server.call("CreateQueue", QueueName="early.fifo", Attributes=FIFO)
        first = server.call("SendMessage", "early.fifo", MessageBody=PUBLIC, MessageGroupId="g")
        write_asking(server)
        assert server.call("SendMessage", "early.fifo", MessageBody=PUBLIC, MessageGroupId="g") == first

        redrive = json.dumps({"deadLetterTargetArn": arn("dead"), "maxReceiveCount": 1})
        server.call("CreateQueue", QueueName="dead")
        server.call("CreateQueue", QueueName="failing", Attributes={"RedrivePolicy": redrive} | ASKS)
        send_dead_letter(server, f"{MARK} dead")

        topic = server.call_sns("CreateTopic", Name="events", Attributes={"KmsMasterKeyId": "k"})["TopicArn"]
        keeping = server.call_sns("Subscribe", TopicArn=topic, Protocol="sqs", Endpoint=arn("gone"))["SubscriptionArn"]
        server.call_sns("Publish", TopicArn=topic, Message=f"{MARK} published")
        assert len(server.call("PeekKeptCopies", SubscriptionArn=keeping)["Copies"]) == 1

        server.run("backup", str(tmp_path / "backup.db"))
        assert "degraded" not in server.request("GET", "/ready").text
    with Server(tmp_path, settings) as server:
        check_asking(server)
        assert [one["Body"] for one in server.receive("dead")] == [f"{MARK} dead"]
        assert "degraded" not in server.request("GET", "/ready").text

    assert PUBLIC.encode() in (tmp_path / "backup.db").read_bytes()
    assert find_traces(read_files(tmp_path)) == []


def test_a_repeated_create_agrees_with_what_is_reported_and_may_ask(tmp_path):
    with Server(tmp_path, write_settings(tmp_path)) as server:
        server.call("CreateQueue", QueueName="orders")
        server.call("CreateQueue", QueueName="orders", Attributes={"SqsManagedSseEnabled": "false"})
        assert read_reported(server, "orders") == "false"

        server.call("CreateQueue", QueueName="orders", Attributes=ASKS)
        send(server, "orders", MARK)
        assert read_reported(server, "orders") == "true"
        with pytest.raises(Rejected, match="QueueNameExists"):
            server.call("CreateQueue", QueueName="orders", Attributes={"SqsManagedSseEnabled": "false"})
        assert find_traces(read_files(tmp_path)) == []

        server.call("SetQueueAttributes", "orders", Attributes={"SqsManagedSseEnabled": "false"})
        send(server, "orders", MARK)
        assert (read_reported(server, "orders"), count(server, "orders")) == ("false", 2)
        assert find_traces(read_files(tmp_path)) == TRACES[:1]


@needs("redis-server")
def test_a_dead_letter_stays_encrypted_in_redis_although_its_new_queue_did_not_ask(tmp_path):
    with RedisProcess() as redis, Server(tmp_path, write_settings(tmp_path) | {"redis": redis.url}) as server:
        redrive = json.dumps({"deadLetterTargetArn": arn("dead"), "maxReceiveCount": 1})
        server.call("CreateQueue", QueueName="dead")
        server.call("CreateQueue", QueueName="failing", Attributes={"RedrivePolicy": redrive} | ASKS)
        send_dead_letter(server, f"{MARK} dead")
        assert find_traces(read_redis(redis.url)) == []

        assert [one["Body"] for one in server.receive("dead", WaitTimeSeconds=20)] == [f"{MARK} dead"]
        assert find_traces(read_redis(redis.url)) == []


@needs("redis-server")
def test_an_archived_message_stays_encrypted_through_archives_that_did_not_ask(tmp_path):
    with RedisProcess() as redis, Server(tmp_path, write_settings(tmp_path) | {"redis": redis.url}) as server:
        server.call("CreateQueue", QueueName="last")
        kept = server.call("CreateQueue", QueueName="kept", tags={"cqs:archive": "last"})["QueueUrl"]
        url = server.call("CreateQueue", QueueName="billing", Attributes=ASKS, tags={"cqs:archive": "kept"})["QueueUrl"]
        server.call("SendMessage", QueueUrl=url, MessageBody=MARK)
        for name, source in (("billing", url), ("kept", kept)):
            (message,) = server.receive(name, WaitTimeSeconds=20)
            server.call("DeleteMessage", QueueUrl=source, ReceiptHandle=message["ReceiptHandle"])

        assert [one["Body"] for one in server.receive("last", WaitTimeSeconds=20)] == [MARK]
        assert find_traces(read_redis(redis.url)) == []
        assert not any(MARK.encode() in path.read_bytes() for path in tmp_path.rglob("*.db*"))


@pytest.mark.extended
@needs("redis-server", "java", "mvn")
def test_a_cluster_encrypts_what_asks_in_redis_too(tmp_path, cassandra_ring):
    with RedisProcess() as redis:
        settings = write_settings(tmp_path) | create_keyspace(cassandra_ring, ROOT, tmp_path) | {"redis": redis.url}
        with Server(tmp_path / "a", settings) as one, Server(tmp_path / "b", settings) as other:
            write_asking(one)
            cached = read_redis(redis.url)
            check_asking(other)
    assert PUBLIC.encode() in cached and find_traces(cached) == []
