"""A run that ends when its queue is idle does not take a lost Redis for an empty queue."""

from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from cqs.client import CallFailed
from cqs.consumer.transport import source
from cqs.trigger import Mapping, run_until_idle
from tests.integration.process import serving
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess

pytestmark = needs("redis-server")


def test_a_fifo_queue_fails_the_run_while_redis_is_down_and_is_drained_once_it_is_back(tmp_path, monkeypatch):
    with RedisProcess() as redis, serving("--data-dir", str(tmp_path), "--redis", redis.url) as server:
        url = server.call("CreateQueue", QueueName="q.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
        for body in "abc":
            server.call("SendMessage", QueueUrl=url, MessageBody=body, MessageGroupId="g", MessageDeduplicationId=body)
        mapping = Mapping("q.fifo", lambda *_: None)
        redis.stop()
        with monkeypatch.context() as patch, pytest.raises(CallFailed, match="an unavailable cache holds them back"):
            patch.setattr(source, "UNCACHED_S_MAX", 1)
            run_until_idle(mapping, endpoint=server.endpoint)

        with ThreadPoolExecutor() as threads:
            run = threads.submit(run_until_idle, mapping, endpoint=server.endpoint)
            assert not wait([run], timeout=1).done
            redis.start()
            assert run.result() == {"completed": 3}
