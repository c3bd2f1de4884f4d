"""A cluster of server processes with a spare Redis server."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from cqs.store.cassandra import Options
from deploy.cluster.api_node import ApiNode
from deploy.cluster.redis_process import RedisProcess
from tests.support import launcher
from tests.support.cassandra_server import free_ports, to_flags

PASSWORD, CONSOLE_PASSWORD = "hunter2", "the password of every user"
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
            f'[[user]]\nname = "{name}"\naccount = "{account}"\nrole = "{role}"\nfull_access = true\n'
            f'keys = [{{ id = "AKIA{name.upper()}", secret = "{f"secret-of-{name}" * 2}" }}]\n'
            f'password = "{CONSOLE_PASSWORD}"\n'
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
