"""Processes on one Cassandra keyspace that share no cache."""

import signal
from concurrent.futures import ThreadPoolExecutor
from urllib.error import HTTPError

import pytest

from tests.integration.process import refused, serving, until_waiting
from tests.support.cassandra_server import to_flags
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess
from tests.support.waiting import wait_until

pytestmark = [needs("java", "mvn", "redis-server"), pytest.mark.extended, pytest.mark.timeout(480)]


def send(server, url, body):
    server.call("SendMessage", QueueUrl=url, MessageBody=body, MessageGroupId="g", MessageDeduplicationId=body)


def take(server, url):
    messages = server.call("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)["Messages"]
    for message in messages:
        server.call("DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
    return [message["Body"] for message in messages]


def is_ready(server):
    return server.get("/ready")[0] == 200


@pytest.mark.parametrize("own", [[], ["--redis", "spawn"]], ids=["memory", "spawn"])
def test_a_paused_node_leaves_the_keyspace_to_its_successor(keyspace, tmp_path, own):
    flags = ["--data-dir", str(tmp_path), *to_flags(keyspace), "--journal", "off"]
    with RedisProcess() as redis, serving(*flags, *own) as first, ThreadPoolExecutor() as threads:
        url = first.call("CreateQueue", QueueName=f"q{len(own)}.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
        empty = first.call("CreateQueue", QueueName="empty")["QueueUrl"]
        send(first, url, "deleted")
        code, errors = refused("--port", "0", *flags, "--redis", redis.url)
        assert (code, "the two share no cache" in errors, is_ready(first)) == (1, True, True)
        poll = threads.submit(first.call, "ReceiveMessage", 120, QueueUrl=empty, WaitTimeSeconds=20)
        until_waiting(first.endpoint)

        first.process.send_signal(signal.SIGSTOP)
        with serving(*flags, "--redis", redis.url) as second:
            assert take(second, url) == ["deleted"]
            send(second, url, "new")
            queued = threads.submit(first.call, "ReceiveMessage", QueueUrl=url)
            first.process.send_signal(signal.SIGCONT)

            for call in (poll, queued):
                with pytest.raises(HTTPError, match="503") as raised:
                    call.result()
                raised.value.close()
            # A heartbeat that was on its way when the node was paused may make both stand by, and either go on.
            wait_until(lambda: sum("serves the same keyspace" in one.get("/ready")[1] for one in (first, second)) == 1)
            assert not (is_ready(first) and is_ready(second))
            assert second.stop()[0] == 0

        wait_until(lambda: is_ready(first))
        assert take(first, url) == ["new"]
        assert first.stop()[0] == 0


def test_two_servers_with_workers_do_not_share_their_private_redis_servers(keyspace, tmp_path):
    flags = ["--data-dir", str(tmp_path), *to_flags(keyspace), "--redis", "spawn", "--workers", "2"]
    with serving(*flags) as first:
        code, errors = refused("--port", "0", *flags)

        assert (code, "the two share no cache" in errors, is_ready(first)) == (1, True, True)
        assert first.stop()[0] == 0
