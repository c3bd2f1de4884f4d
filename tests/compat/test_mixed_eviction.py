"""A release that uses no Redis with a `volatile-*` policy runs beside today's code, while the policy comes and goes."""

import pytest

from tests.compat.node_calls import create_queue, delete, read_metric, receive_one, send
from tests.compat.server import Rejected, Server, create_keyspace, export, wait_until
from tests.contract.redis.misconfigured import flood
from tests.contract.redis.world import admin_of
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess

pytestmark = [pytest.mark.extended, needs("java", "mvn", "redis-server")]


@pytest.mark.parametrize("release", ["7e5a629c", "4d96ef32"])
def test_what_either_version_sends_is_delivered_once_and_in_order(release, tmp_path, tmp_path_factory, cassandra_ring):
    source = export(release, tmp_path_factory.mktemp("source"))
    with RedisProcess("--maxmemory", "16mb") as cache, admin_of(cache) as admin:
        settings = create_keyspace(cassandra_ring, source, tmp_path) | {"redis": cache.url}
        old, new = Server(tmp_path / "old", settings, source), Server(tmp_path / "new", settings)
        new.run("schema", "apply")

        def set_policy(policy, troubled):
            admin.config_set("maxmemory-policy", policy)
            wait_until(lambda: read_metric(old, "cqs_cache_servers_in_trouble") == troubled)

        def consume(node, queue):
            message = receive_one(node, queue)
            delete(node, queue, message)
            return message["Body"]

        with old, new:
            standard, fifo = create_queue(old, new), create_queue(old, new, ".fifo")
            for node, body in ((old, "1"), (new, "2")):
                send(node, fifo, body)
            assert consume(new, fifo) == "1"

            set_policy("volatile-lru", troubled=1)
            wait_until(lambda: admin.exists("cqs:expiries"))
            flood(admin)
            send(old, standard, "stored")
            try:
                send(old, fifo, "3")
            except Rejected as error:  # Once it knows that the other node uses the server.
                assert "through another node" in str(error)
            for body in "3456":
                send(new, fifo, body)
            assert consume(new, standard) == "stored"
            assert [consume(new, fifo) for _ in range(3)] == ["2", "3", "4"]

            admin.delete(*admin.keys("page:*"))
            set_policy("noeviction", troubled=0)
            assert [consume(old, fifo), consume(new, fifo)] == ["5", "6"]
            assert old.receive(fifo) == new.receive(standard) == []
