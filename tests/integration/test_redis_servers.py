"""`cqs redis` and `cqs doctor` against two real nodes that check signatures, on real Cassandra and Redis."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from cqs.client import CallFailed, Client
from cqs.store.cassandra import Options
from deploy.cluster.api_node import ApiNode
from deploy.cluster.redis_process import RedisProcess
from tests.integration.process import serving
from tests.support import launcher
from tests.support.cassandra_server import free_ports, to_flags
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [needs("java", "mvn", "redis-server"), pytest.mark.slow, pytest.mark.timeout(480)]
PASSWORD = "hunter2"
USERS = {
    "root": ("000000000000", "administrator"),
    "alice": ("000000000000", "operator"),
    "stranger": ("111122223333", "administrator"),
}


@dataclass(frozen=True)
class Cluster:
    """Its nodes are configured with the Redis server `first`; `spare` runs beside it, with the same password."""

    nodes: list[ApiNode]
    first: RedisProcess
    spare: RedisProcess

    def run(self, *words: str, user: str = "root", node: int = 0) -> subprocess.CompletedProcess[str]:
        environment = os.environ | self.nodes[node].environment
        environment |= {"AWS_ENDPOINT_URL_SQS": self.nodes[node].endpoint}
        environment |= {"AWS_ACCESS_KEY_ID": f"AKIA{user.upper()}", "AWS_SECRET_ACCESS_KEY": f"secret-of-{user}" * 2}
        command = [sys.executable, "-m", "cqs", *words]
        return launcher.run(command, env=environment, capture_output=True, text=True, timeout=120)

    def ask(self, *words: str, node: int = 0) -> Any:
        done = self.run(*words, "-o", "json", node=node)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def states(self, node: int = 0) -> dict[str, str]:
        return {one["Name"]: one["State"] for one in self.ask("redis", "list", node=node)}

    def scrape(self) -> str:
        with urlopen(f"{self.nodes[0].endpoint}/metrics", timeout=60) as answer:
            return str(answer.read().decode())

    def examine(self, server: str) -> str:
        """What `cqs doctor` says of a Redis server, with the settings of the nodes."""
        report = self.run("doctor", *self.nodes[0].arguments, "--data-dir", str(self.nodes[0].folder)).stdout
        (line,) = [line for line in report.splitlines() if f"redis {server}" in line]
        assert line.startswith("ok"), report
        return line

    def refusal(self, *words: str, user: str = "root") -> str:
        """Runs `cqs redis` with words that must be refused and change nothing. Returns the reason."""
        before = self.ask("redis", "list")
        done = self.run("redis", *words, user=user)
        assert (done.returncode, done.stdout, done.stderr.count("\n")) == (1, "", 1), done
        assert PASSWORD not in done.stderr
        assert self.ask("redis", "list") == before
        return done.stderr


def name_of(redis: RedisProcess) -> str:
    return f"127.0.0.1:{redis.port}"


@contextmanager
def running_cluster(keyspace: Options, folder: Path) -> Iterator[Cluster]:
    users = folder / "users.toml"
    users.touch(0o600)
    users.write_text(
        "".join(
            f'[[user]]\nname = "{name}"\naccount = "{account}"\nrole = "{role}"\n'
            f'keys = [{{ id = "AKIA{name.upper()}", secret = "{f"secret-of-{name}" * 2}" }}]\n'
            for name, (account, role) in USERS.items()
        )
    )
    ports = free_ports(["127.0.0.1"], 4)
    with ExitStack() as stack:
        first, spare = (stack.enter_context(RedisProcess("--requirepass", PASSWORD, port=port)) for port in ports[:2])
        flags = ["--redis", f"redis://:{PASSWORD}@{name_of(first)}", *to_flags(keyspace)]
        flags += ["--auth", "enforced", "--users-file", str(users)]
        nodes = [launcher.Node(f"api-{port}", folder / str(port), port, flags) for port in ports[2:]]
        for node in nodes:
            node.environment = {"CQS_MASTER_KEY": "A" * 43 + "=", "CQS_NODE_NAME": node.name}
            stack.callback(node.stop)
            node.start()
        yield Cluster(nodes, first, spare)


@pytest.fixture(scope="module")
def cluster(keyspace: Options, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running_cluster(keyspace, tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


def test_others_are_refused_before_any_connection_is_made(cluster: Cluster) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        for user in ("alice", "stranger"):
            address = f"redis://127.0.0.1:{listener.getsockname()[1]}"
            assert "is not authorized" in cluster.refusal("add", address, user=user)
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()


def test_bad_input_is_refused_with_its_reason(cluster: Cluster) -> None:
    first, spare = cluster.first, cluster.spare
    (closed,) = free_ports(["127.0.0.1"], 1)
    for words, reason in [
        (("add", f"http://{name_of(spare)}"), "is not the address of a Redis server"),
        (("add", f"redis://:{PASSWORD}@{name_of(spare)}"), "password"),
        (("add", f"redis://127.0.0.1:{closed}"), "reach"),
        (("add", f"redis://127.0.0.1:{cluster.nodes[1].port}"), "Redis"),
        (("add", f"{spare.url}/{'9' * 5_000}"), "at most 500 characters"),
        (("add", f"{spare.url}#a b"), "no spaces"),
        (("add", first.url), "already"),
        (("add", f"redis://localhost:{first.port}"), name_of(first)),
        (("add", f"{first.url}#other"), name_of(first)),
        (("remove", spare.url), "not listed"),
        (("remove", name_of(first)), "last"),
    ]:
        assert reason in cluster.refusal(*words), words


@pytest.mark.extended
def test_server_is_added_taken_out_and_removed(cluster: Cluster) -> None:
    first, spare = name_of(cluster.first), name_of(cluster.spare)
    cluster.ask("create", "orders")
    cluster.ask("send", "orders", "kept")

    added = cluster.ask("redis", "add", cluster.spare.url)

    assert {one["Name"]: one["State"] for one in added} == {first: "in", spare: "in"}
    assert PASSWORD not in str(added)
    wait_until(lambda: cluster.states(node=1) == {first: "in", spare: "in"})
    assert "Redis" in cluster.examine(spare)

    cluster.first.stop()

    wait_until(lambda: cluster.states() == {first: "out", spare: "in"})
    row = next(line for line in cluster.run("redis", "list").stdout.splitlines() if line.startswith(first))
    assert all(node.name in row for node in cluster.nodes)
    wait_until(lambda: 'cqs_cache_servers{state="out"} 1.0' in cluster.scrape())
    assert f'cqs_cache_memory_ratio{{server="{first}"}} 0.0\n' in cluster.scrape()
    assert "cqs_nodes 2.0" in cluster.scrape()

    assert [one["Name"] for one in cluster.ask("redis", "remove", first)] == [spare]
    assert "removed from the cluster's list" in cluster.examine(first)
    assert cluster.run("receive", "orders", "--wait", "20", node=1).stdout == "kept\n"


def test_server_without_cassandra_lists_its_settings_and_refuses_changes() -> None:
    with RedisProcess() as redis, serving("--in-memory", "--redis", redis.url, port=0) as server:
        with closing(Client(server.endpoint)) as client:
            with pytest.raises(CallFailed, match="Only a cluster on Cassandra"):
                client.remove_redis_server(address=redis.url)
            (listed,) = client.list_redis_servers().servers
        assert (listed.url, listed.state, listed.since, listed.unreached_by) == (redis.url, "in", 0, [])
