"""A server reaches Redis through a real Sentinel, and follows it through failovers."""

import subprocess
import tempfile
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
import redis

from cqs.cache.redis.sentinel import find_master
from cqs.cache.redis.url import Address
from cqs.cli.doctor.redis_checks import check_sentinels
from cqs.client import Client
from cqs.errors import CacheUnavailable
from deploy.cluster.ports import free_ports
from deploy.cluster.redis_process import RedisProcess
from tests.integration.doctor_case import doctor
from tests.integration.process import serving
from tests.support.needs import needs
from tests.support.tls import issue
from tests.support.waiting import wait_until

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


@pytest.fixture
def start_sentinel(tmp_path):
    """A function that starts a Sentinel with these lines of configuration. It returns the process, and a client."""

    def start(*lines):
        folder = Path(tempfile.mkdtemp(dir=tmp_path))
        path = f"{stack.enter_context(tempfile.TemporaryDirectory())}/s"
        own = "bind 127.0.0.1", f"dir {folder}", f"unixsocket {path}", "user admin on >admin &* +@all"
        (folder / "sentinel.conf").write_text("\n".join((*own, *lines)))
        command = ["redis-server", folder / "sentinel.conf", "--sentinel"]
        process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
        stack.callback(process.kill)
        wait_until(Path(path).exists)
        return process, stack.enter_context(redis.Redis(unix_socket_path=path, username="admin", password="admin"))

    with ExitStack() as stack:
        yield start


def examine(folder, ports, *flags, scheme="redis", host="127.0.0.1"):
    """Returns the level, text and remedy of doctor's findings about the master of these Sentinels."""
    url = f"{scheme}+sentinel://{','.join(f'{host}:{port}' for port in ports)}/main"
    told = doctor("--data-dir", str(folder / "data"), "--redis", url, *flags)
    return [(level, text, to_do) for level, part, text, to_do in told.findings if part.startswith("redis ")]


@pytest.mark.parametrize("default", ["off", "on nopass -@all"])
def test_a_sentinels_own_user_needs_only_one_command(start_sentinel, tmp_path, default):
    master, port = free_ports(["127.0.0.1"], 2)
    users = f"user default {default}", "user finder on >own +sentinel|get-master-addr-by-name", "user idle on >own"
    with RedisProcess(port=master):
        start_sentinel(f"port {port}", f"sentinel monitor main 127.0.0.1 {master} 1", *users)
        for user, level, to_do in ("finder", "ok", ""), ("idle", "error", "ACL"), ("nobody", "error", "sentinel_user"):
            (found,) = examine(tmp_path, [port], "--redis-sentinel-user", user, "--redis-sentinel-password", "own")
            assert found[0] == level and to_do in found[2], found


@pytest.mark.parametrize(
    ("rule", "views"),
    [("", [(0, 1), (0, 1), (1, 2)]), ("-@all +sentinel|get-master-addr-by-name", [(0, 1), (1, 2), (1, 2)])],
    ids=["the newest epoch", "the majority, without epochs"],
)
async def test_sentinels_that_missed_a_failover_are_overruled(start_sentinel, monkeypatch, rule, views):
    monkeypatch.setattr("cqs.cache.redis.sentinel.OTHERS_S", 60)
    monkeypatch.setattr("cqs.cache.redis.health.PROBE_S_MAX", 180)
    *ports, new, old = sorted(free_ports(["127.0.0.1"], 5))
    for port, (is_new, epoch) in zip(ports, views, strict=True):
        view = f"sentinel monitor main 127.0.0.1 {new if is_new else old} 2", f"sentinel config-epoch main {epoch}"
        start_sentinel(f"port {port}", *view, f"user default on nopass +@all {rule}")
    address = Address(sentinels=tuple(("127.0.0.1", port) for port in ports), service="main")

    assert (await find_master(address, 60)).port == new
    assert "disagree" in (await check_sentinels("redis", address))[0].text
    with pytest.raises(CacheUnavailable, match="knows no master of that name"):
        await find_master(replace(address, service="other"), 60)


@pytest.mark.extended
def test_doctor_warns_when_two_of_three_sentinels_are_gone(start_sentinel, tmp_path):
    master, *ports = free_ports(["127.0.0.1"], 4)
    rules = f"sentinel monitor main 127.0.0.1 {master} 2", "sentinel down-after-milliseconds main 3000"
    with RedisProcess(port=master):
        (_, left), *others = [start_sentinel(f"port {port}", *rules) for port in ports]
        wait_until(lambda: succeeds(left, "SENTINEL", "CKQUORUM", "main"))
        assert [level for level, _, _ in examine(tmp_path, ports)] == ["ok"]
        for process, _ in others:
            process.kill()
        wait_until(lambda: not succeeds(left, "SENTINEL", "CKQUORUM", "main"))

        told = str(examine(tmp_path, ports))
        assert all(f"{port}: can't be reached" in told for port in ports[1:])
        assert examine(tmp_path, ports[:1])[-1][:2] == ("warning", "too few Sentinels are up for a failover")
        left.execute_command("ACL", "SETUSER", "default", "-@all", "+sentinel|get-master-addr-by-name")
        assert "no failover is possible" in examine(tmp_path, ports)[-1][1]


@needs("openssl")
@pytest.mark.parametrize(
    ("written", "announced", "to_do"),
    [
        ("localhost", "localhost", ""),
        ("localhost", "127.0.0.1", "announce-hostnames"),
        ("127.0.0.1", "localhost", "each Sentinel's host"),
    ],
)
def test_doctor_says_where_a_certificates_name_must_be_used(start_sentinel, tmp_path, written, announced, to_do):
    master, port = free_ports(["127.0.0.1"], 2)
    authority = issue(tmp_path / "ca")
    own = issue(tmp_path / "own", authority, "localhost")
    tls = f"tls-cert-file {own}", f"tls-key-file {own}", f"tls-ca-cert-file {authority}", "tls-replication yes"
    rules = "resolve-hostnames yes", "announce-hostnames yes", f"monitor main {announced} {master} 1"
    flags = f"--redis-ca {authority} --redis-tls-cert {own} --redis-tls-key {own}".split()
    with RedisProcess(*f"--bind 127.0.0.1 --tls-port {master} --{' --'.join(tls)}".split()):
        start_sentinel("port 0", f"tls-port {port}", *tls, *(f"sentinel {rule}" for rule in rules))
        (found,) = examine(tmp_path, [port], *flags, scheme="rediss", host=written)

    assert found[0] == ("error" if to_do else "ok") and to_do in found[2], found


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
