"""Version 0.2.0 accepts and keeps the tag `cqs:expired`, and today's nodes act on it, with a real Redis and
Cassandra."""

import json
import time

import pytest

from tests.compat.server import ACCOUNT, Server, create_keyspace, export, wait_until
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess

pytestmark = [pytest.mark.extended, needs("java", "mvn", "redis-server")]
TAG = {"cqs:expired": "dead-letter"}
BODIES = [*map(str, range(20)), "x" * 2**20]


def create_queues(node, name, tags):
    fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true"} if name.endswith(".fifo") else {}
    node.call("CreateQueue", QueueName=f"dead-{name}", Attributes=fifo)
    policy = {"deadLetterTargetArn": f"arn:aws:sqs:us-east-1:{ACCOUNT}:dead-{name}", "maxReceiveCount": 5}
    attributes = fifo | {"MessageRetentionPeriod": "60", "RedrivePolicy": json.dumps(policy)}
    node.call("CreateQueue", QueueName=name, Attributes=attributes, tags=TAG | tags)


def pop_all(node, name):
    bodies = []
    while len(bodies) < len(BODIES):
        popped = wait_until(lambda: node.call("PopMessages", name, MaxNumberOfMessages=10).get("Messages"))
        bodies += [one["Body"] for one in popped]
    return bodies + node.receive(name)


def test_what_an_old_node_stored_is_dead_lettered_once_after_the_upgrade(tmp_path_factory, tmp_path, cassandra_ring):
    source = export("b89615e", tmp_path_factory.mktemp("source"))
    with RedisProcess() as cache:
        settings = create_keyspace(cassandra_ring, source, tmp_path) | {"redis": cache.url}
        new = Server(tmp_path / "new", settings)
        new.run("schema", "apply")
        with new:
            with Server(tmp_path / "old", settings, source) as old:
                create_queues(old, "jobs", {"cqs:pool": "true"})
                create_queues(new, "ledger.fifo", {})
                old.call("SetTenant", "jobs", Tenant="paused", Paused=True)
                for name in ("jobs", "ledger.fifo"):
                    old.call("TagQueue", name, Tags={"saved-by": "old"})
                    for body in BODIES:
                        old.call("SendMessage", name, MessageBody=body, MessageGroupId="paused")
            with Server(tmp_path / "other", settings):
                time.sleep(45)  # Cassandra's clock must agree, and can't be moved.

                assert sorted(pop_all(new, "dead-jobs")) == sorted(BODIES)
                assert sorted(pop_all(new, "dead-ledger.fifo")) == sorted(BODIES)
