"""Today's server refuses to start beside one of a release before the last, and starts once that one has gone."""

import pytest

from tests.compat.node_calls import create_queue, receive_one, send
from tests.compat.other_code import run
from tests.compat.postgres_sample import create_settings
from tests.compat.server import ROOT, Server, create_keyspace, export, wait_until
from tests.support.needs import needs
from tests.support.postgres_server import run_postgres
from tests.support.redis_server import RedisProcess

pytestmark = pytest.mark.extended
REFUSAL = "can't run beside servers older than CQS 0.10.0: old. Upgrade those to 0.10.0 first, or stop them."


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return export("0a6593e3", tmp_path_factory.mktemp("release"))


def check_start(old, new, directory, settings):
    try:
        old.start()
        queue = create_queue(old, old)
        told = run(ROOT, directory / "new", settings, "-m", "cqs", "serve")
        assert REFUSAL in told and "Traceback" not in told
        send(old, queue, "kept")
    finally:
        old.kill()  # Its heartbeat outlives it.
    with new:
        assert receive_one(new, queue)["Body"] == "kept"


@needs("pg_ctlcluster")
def test_a_server_of_a_pair_refuses_to_start(release, tmp_path):
    with run_postgres() as host:
        settings = create_settings(host)
        old = Server(tmp_path / "old", settings | {"node_name": "old"}, release)
        check_start(old, Server(tmp_path / "new", settings), tmp_path, settings)


@needs("java", "mvn", "redis-server")
def test_a_node_refuses_to_start_and_stands_by_if_the_other_starts_later(release, tmp_path, cassandra_ring):
    with RedisProcess() as cache:
        settings = create_keyspace(cassandra_ring, release, tmp_path) | {"redis": cache.url}
        old = Server(tmp_path / "old", settings | {"node_name": "old"}, release)
        new = Server(tmp_path / "new", settings)
        new.run("schema", "apply")
        check_start(old, new, tmp_path, settings)

        with new:
            queue = create_queue(new, new, ".fifo")
            with old:
                wait_until(lambda: new.request("GET", "/ready").status == 503)
                assert REFUSAL in new.request("GET", "/ready").text
                send(old, queue, "meanwhile")
            new.wait()
            assert receive_one(new, queue)["Body"] == "meanwhile"
