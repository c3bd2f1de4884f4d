"""Each stored form of topics opens whole (`tests.compat.topic_sample`), and a keyspace from before them gains them."""

import json

import pytest

from tests.compat.cancelled_sample import check_cancelled
from tests.compat.kept_sample import check_kept, write_kept
from tests.compat.server import LAST_RELEASE, Rejected, Server, copy_sample, create_keyspace, export, wait_until
from tests.compat.topic_sample import (
    TOPICS,
    check_topics,
    create_topic,
    publish,
    receive_bodies,
    subscribe,
    write_topics,
)
from tests.compat.webhook_sample import HOST, PORT, RETRY_S, check_webhooks
from tests.support.needs import needs
from tests.support.receiver import Receiver
from tests.support.redis_server import RedisProcess

BEFORE_TOPICS = "cc1f58de"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["format-1", "b89615e", "f086ad4", "a26f77d3", "e94bc4af", "824d1d6e", "714d6e9b"])
def test_topics_have_their_subscriptions_filters_deduplication_and_signing_key(name, tmp_path):
    expected = copy_sample(TOPICS / name, tmp_path)

    with Server(tmp_path, {}, now_ms=expected["stopped_ms"] + 1_000) as server:
        check_topics(server, expected)


@pytest.mark.extended
def test_release_without_topics_serves_the_queues_of_a_data_directory_and_keeps_its_topics(tmp_path_factory, tmp_path):
    expected = copy_sample(TOPICS / "format-1", tmp_path)
    now_ms, source = expected["stopped_ms"] + 1_000, export(BEFORE_TOPICS, tmp_path_factory.mktemp("source"))

    with Server(tmp_path, {}, source, now_ms) as old:
        assert [message["Body"] for message in old.peek("ordered.fifo", "ready")] == ["first"]

    with Server(tmp_path, {}, now_ms=now_ms) as new:
        new.call_sns("Publish", TopicArn=expected["ordered"], Message="second", MessageGroupId="group")
        assert receive_bodies(new, "ordered.fifo") == ["first", "second"]


@pytest.mark.extended
@needs("java", "mvn", "redis-server")
def test_keyspace_without_the_table_serves_queues_and_gains_topics_without_a_restart(tmp_path, cassandra_ring):
    settings = create_keyspace(cassandra_ring, export(BEFORE_TOPICS, tmp_path), tmp_path)
    with RedisProcess() as redis:
        first, second = (Server(tmp_path / name, settings | {"redis": redis.url}) for name in ("first", "second"))
        with first, second:
            first.call("CreateQueue", QueueName="plain")
            first.call("SendMessage", "plain", MessageBody="served")
            assert receive_bodies(second, "plain") == ["served"]
            for action, members in [("CreateTopic", {"Name": "events"}), ("ListTopics", {})]:
                with pytest.raises(Rejected, match=r"^InvalidState: .* run `cqs schema apply`"):
                    first.call_sns(action, **members)
            assert "has no table for topics: queues are served" in first.run("doctor", "--port", "0")

            first.run("schema", "apply")

            check_topics(second, write_topics(first))


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", ["kept-1", "kept-f086ad4", "kept-a26f77d3", "kept-e94bc4af", "kept-824d1d6e", "kept-714d6e9b"]
)
def test_stored_kept_copies_are_sent_again(name, tmp_path):
    expected = copy_sample(TOPICS / name, tmp_path)

    with Server(tmp_path, {}, now_ms=expected["stopped_ms"] + 1_000) as server:
        check_kept(server, server, expected)


@pytest.mark.extended
@needs("java", "mvn", "redis-server")
def test_copies_are_kept_without_redis_and_beside_the_last_release(tmp_path, cassandra_ring):
    source, large = export(LAST_RELEASE, tmp_path), "\x01" * 262_144
    with RedisProcess() as redis:
        settings = create_keyspace(cassandra_ring, source, tmp_path) | {"redis": redis.url}
        old, new = Server(tmp_path / "old", settings, source), Server(tmp_path / "new", settings)
        new.run("schema", "apply")
        with old, new:
            expected, topic = write_kept(new), create_topic(old, "large")
            subscribe(old, topic, "gone")
            redis.stop()
            publish(new, topic, large)
        redis.start()
        with old, new:
            assert [node.call("ListQueues").get("QueueUrls", []) for node in (old, new)] == [[], []]
            assert ":late.fifo does not exist" in new.run("doctor", "--port", "0")
            arn = old.call_sns("ListSubscriptionsByTopic", TopicArn=topic)["SubscriptionArn"]
            (copy,) = wait_until(lambda: new.call("PeekKeptCopies", SubscriptionArn=arn)["Copies"])
            assert json.loads(copy["Body"])["Message"] == large
            old.call("CreateQueue", QueueName="gone")
            with pytest.raises(Rejected, match="need a newer version of CQS"):
                new.call("RedriveSubscription", SubscriptionArn=arn)
            old.stop()  # A node that is killed counts as running until its heartbeat expires.
        with new:
            check_kept(new, new, expected)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    [
        "webhooks-1",
        "webhooks-f086ad4",
        "webhooks-a26f77d3",
        "webhooks-e94bc4af",
        "webhooks-824d1d6e",
        "webhooks-714d6e9b",
    ],
)
def test_stored_webhooks_get_the_copies_that_waited(name, tmp_path):
    expected = copy_sample(TOPICS / name, tmp_path)
    now_ms = expected["stopped_ms"] + (RETRY_S + 1) * 1_000

    with Receiver(host=HOST, port=PORT) as receiver, Server(tmp_path, {}, now_ms=now_ms) as server:
        check_webhooks(server, receiver, expected)


@pytest.mark.extended
@pytest.mark.parametrize(
    "name", ["cancelled-1", "cancelled-a26f77d3", "cancelled-e94bc4af", "cancelled-824d1d6e", "cancelled-714d6e9b"]
)
def test_stored_cancelled_webhook_gets_nothing_until_its_token_restores_it(name, tmp_path):
    expected = copy_sample(TOPICS / name, tmp_path)
    now_ms = expected["stopped_ms"] + 1_000

    with Receiver(host=expected["host"], port=PORT) as receiver, Server(tmp_path, {}, now_ms=now_ms) as server:
        check_cancelled(server, receiver, expected)
