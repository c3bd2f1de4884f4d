"""A server reaches Redis through a real Sentinel, and follows it through failovers."""

import subprocess
from contextlib import ExitStack, suppress
from types import SimpleNamespace

import pytest
import redis

from cqs.client import Client
from deploy.cluster.ports import free_ports
from deploy.cluster.redis_process import RedisProcess
from tests.integration.doctor_case import doctor
from tests.integration.process import serving
from tests.needs import needs
from tests.waiting import wait_until

pytestmark = [pytest.mark.slow, needs("redis-server")]
KINDS = {
    "plain": {},
    "ordered.fifo": {"Attributes": {"FifoQueue": "true", "ContentBasedDeduplication": "true"}},
    "pool": {"tags": {"cqs:pool": "true"}},
}


def succeeds(client, *command):
    with suppress(redis.RedisError):
        return client.execute_command(*command)


@pytest.fixture
def group(tmp_path, request):
    """A master and its replica, with a password. Of the two Sentinels in the URL, one is down."""
    *ports, own, down = free_ports(["127.0.0.1"], 4)
    password = getattr(request, "param", "")
    rules = f"monitor main 127.0.0.1 {ports[0]} 1", "auth-pass main hush", "down-after-milliseconds main 3000"
    lines = [f"port {own}", "bind 127.0.0.1", f"dir {tmp_path}", f'requirepass "{password}"']
    lines += [f"sentinel {rule}" for rule in (*rules, "failover-timeout main 10000")]
    (tmp_path / "sentinel.conf").write_text("\n".join(lines))
    options = "--requirepass", "hush", "--masterauth", "hush", "--repl-diskless-sync-delay", "0"
    with ExitStack() as stack:
        first = stack.enter_context(RedisProcess(*options, port=ports[0]))
        stack.enter_context(RedisProcess(*options, "--replicaof", "127.0.0.1", str(ports[0]), port=ports[1]))
        command = ["redis-server", tmp_path / "sentinel.conf", "--sentinel"]
        process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
        stack.callback(process.kill)
        sentinel = stack.enter_context(redis.Redis("127.0.0.1", own, password=password or None))
        admins = [stack.enter_context(redis.Redis("127.0.0.1", port, password="hush")) for port in ports]
        wait_until(lambda: succeeds(sentinel, "PING"))
        url = f"redis+sentinel://:hush@127.0.0.1:{down},127.0.0.1:{own}/main/1"
        flags = "--data-dir", str(tmp_path / "data"), "--redis", url
        yield SimpleNamespace(first=first, process=process, sentinel=sentinel, admins=admins, flags=flags)


@pytest.mark.parametrize(
    ("group", "flags", "level"),
    [("", [], "ok"), ("hush", [], "ok"), ("own", ["--redis-sentinel-password", "own"], "ok"), ("own", [], "error")],
    indirect=["group"],
)
def test_sentinels_may_have_no_password_the_masters_or_their_own(group, flags, level):
    told = doctor(*group.flags, *flags)

    assert any(found == "error" for found, _ in told.about("redis")) == (level == "error")
    assert told.about("redis") and "hush" not in str(told)


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_every_kind_of_queue_goes_on_through_failovers_there_and_back_and_a_kill(group):
    def send(*bodies):
        for url in urls:
            for body in bodies:
                client.call("SendMessage", QueueUrl=url, MessageBody=body, MessageGroupId="g")

    def expect(*bodies):
        for url in urls:
            found = []
            for _ in range(60):
                for one in client.call("ReceiveMessage", QueueUrl=url, WaitTimeSeconds=1).get("Messages", []):
                    client.call("DeleteMessage", QueueUrl=url, ReceiptHandle=one["ReceiptHandle"])
                    found.append(one["Body"])
                if len(found) == len(bodies):
                    break
            assert (found if url.endswith(".fifo") else sorted(found)) == list(bodies), url
            assert not client.call("ReceiveMessage", QueueUrl=url).get("Messages")

    def await_replica(admin):
        wait_until(lambda: admin.info("replication").get("master_link_status") == "up", 120)

    def fail_over(master):
        wait_until(lambda: succeeds(group.sentinel, "SENTINEL", "FAILOVER", "main"), 120)
        wait_until(lambda: master.info("replication")["role"] == "master", 120)

    one, other = group.admins
    with serving(*group.flags) as server, Client(server.endpoint, attempts=30) as client:
        urls = [client.call("CreateQueue", QueueName=name, **kind)["QueueUrl"] for name, kind in KINDS.items()]
        for turn, (old, new) in enumerate([(one, other), (other, one)]):
            send(f"a{turn}", f"b{turn}")
            fail_over(new)
            expect(f"a{turn}", f"b{turn}")  # The old master serves on for some seconds, so the new one keeps these.
            send(f"c{turn}", f"d{turn}")
            await_replica(old)
            expect(f"c{turn}", f"d{turn}")
        send("e", "f")
        group.first.stop()
        expect("e", "f")
        group.process.kill()
        other.client_kill_filter(_type="normal")
        send("g")
        expect("g")
