"""Pools on real processes, with a stock client: fairness, and what survives the loss of a process or of Redis."""

import os
import subprocess
import sys

import pytest
import redis

from tests.compat.pool_sample import check_pool, connect, read_pool, write_pool
from tests.compat.server import ACCOUNT, KEY, ROOT, Server, create_keyspace, wait_until
from tests.protocol.measured import samples_of
from tests.support import launcher
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess

pytestmark = pytest.mark.slow
POOL = {"cqs:pool": "true"}


def fill(sqs, url, tenant, count):
    """Sends the bodies 0 to count - 1 to a hundred zones of the tenant."""
    for start in range(0, count, 10):
        numbers = range(start, start + 10)
        entries = [{"Id": f"{n}", "MessageBody": f"{n}", "MessageGroupId": f"{tenant}/{n % 100}"} for n in numbers]
        assert len(sqs.send_message_batch(QueueUrl=url, Entries=entries)["Successful"]) == 10


def test_small_tenant_overtakes_3000_messages_and_a_pool_survives_kill_9(tmp_path):
    with Server(tmp_path, {}) as server:
        sqs = connect(server)
        url = sqs.create_queue(QueueName="mail", Attributes={"VisibilityTimeout": "3600"}, tags=POOL)["QueueUrl"]
        fill(sqs, url, "big", 3_000)
        for body in ("before", "after"):
            sqs.send_message(QueueUrl=url, MessageBody=body, MessageGroupId="small")

        def receive_two():
            return [sqs.receive_message(QueueUrl=url)["Messages"][0] for _ in range(2)]

        (first,) = (one for one in receive_two() if one["Body"] == "before")
        sqs.delete_message(QueueUrl=url, ReceiptHandle=first["ReceiptHandle"])
        expected = write_pool(server, "jobs")

        server.kill()
        server.start()

        check_pool(server, "jobs", expected)
        wait_until(lambda: server.peek("mail", "ready"))
        assert "after" in [one["Body"] for one in receive_two()]


def test_move_between_servers_with_other_keys_is_killed_and_run_again(tmp_path):
    other = ("AKIATARGET", "the-secret-of-the-target-in-tests")
    users, key = tmp_path / "users.toml", f'{{ id = "{other[0]}", secret = "{other[1]}" }}'
    users.write_text(f'[[user]]\nname = "b"\nrole = "administrator"\nkeys = [{key}]\n')
    users.chmod(0o600)
    with Server(tmp_path / "a", {}) as a, Server(tmp_path / "b", {"auth": "enforced", "users_file": users}) as b:
        sqs = connect(a)
        url = sqs.create_queue(QueueName="jobs", tags=POOL)["QueueUrl"]
        b.call("CreateQueue", key=other, QueueName="jobs", tags=POOL)
        a.call("SetTenant", "jobs", Tenant="acme", Weight=4)
        sqs.send_message(QueueUrl=url, MessageBody="in flight", MessageGroupId="acme")
        (held,) = a.receive("jobs", VisibilityTimeout=3_600)  # so that the first run can't end
        fill(sqs, url, "acme", 1_000)
        command = [sys.executable, "-m", "cqs", "move-tenant", "jobs", "acme", "--to", f"{b.endpoint}/{ACCOUNT}/jobs"]
        environ = os.environ | {"AWS_ENDPOINT_URL_SQS": a.endpoint}
        environ |= {"AWS_ACCESS_KEY_ID": KEY[0], "AWS_SECRET_ACCESS_KEY": KEY[1]}
        refused = launcher.run(command, env=environ, capture_output=True, text=True)
        assert refused.returncode == 1 and "TO_AWS_ACCESS_KEY_ID" in refused.stderr
        environ |= {"TO_AWS_ACCESS_KEY_ID": other[0], "TO_AWS_SECRET_ACCESS_KEY": other[1]}

        def list_target():
            return b.call("ListTenants", "jobs", other).get("Tenants", [])

        with launcher.launch(command, env=environ, stderr=subprocess.DEVNULL) as move:
            try:
                wait_until(lambda: any(one["Ready"] for one in list_target()))
            finally:
                move.kill()
        assert move.returncode == -9
        sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=held["ReceiptHandle"], VisibilityTimeout=0)
        launcher.run(command, env=environ, check=True)

        assert not a.call("ListTenants", "jobs").get("Tenants")
        assert [one["OwnLimits"] for one in list_target()] == [{"Weight": 4}]
        bodies = []
        ten = {"MaxNumberOfMessages": 10, "VisibilityTimeout": 3_600}
        while found := b.call("ReceiveMessage", "jobs", other, **ten).get("Messages"):
            bodies += [one["Body"] for one in found]
        assert set(bodies) == {"in flight", *map(str, range(1_000))}
        assert len(bodies) == 1_001


@pytest.mark.extended
@needs("java", "mvn", "redis-server")
def test_pool_of_two_nodes_survives_a_flushed_and_a_killed_redis(tmp_path, cassandra_ring):
    with RedisProcess() as cache:
        settings = create_keyspace(cassandra_ring, ROOT, tmp_path) | {"redis": cache.url}
        with Server(tmp_path / "a", settings) as a, Server(tmp_path / "b", settings) as b:

            def flush():
                with redis.Redis(unix_socket_path=cache.path) as client:
                    client.flushall()

            def kill():
                cache.stop()
                cache.start()

            for lose, writer, reader in ((flush, a, b), (kill, b, a)):
                pool = lose.__name__
                expected = write_pool(writer, pool)
                wait_until(lambda: read_pool(reader, pool) == expected["state"])  # noqa: B023
                lose()
                check_pool(reader, pool, expected)


@pytest.mark.extended
@needs("redis-server")
def test_a_server_exports_its_largest_tenants_only_while_redis_can_list_them(tmp_path):
    complete = 'cqs_pool_tenant_ranking_complete{queue="jobs"}'
    with RedisProcess() as cache, Server(tmp_path, {"redis": cache.url}) as server:

        def scrape():
            found = samples_of(server.request("GET", "/metrics").text)
            return {name: value for name, value in found.items() if name.startswith("cqs_pool_tenant_")}

        sqs = connect(server)
        url = sqs.create_queue(QueueName="jobs", tags=POOL)["QueueUrl"]
        for number in range(110):
            fill(sqs, url, f"a{number}", 10)
        fill(sqs, url, "zebra", 50)
        wait_until(lambda: scrape().get('cqs_pool_tenant_messages_visible{queue="jobs",tenant="zebra"}') == 50)
        assert (len(scrape()), scrape()[complete]) == (21, 1)

        cache.stop()
        wait_until(lambda: scrape() == {complete: 0})
