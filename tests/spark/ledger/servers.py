"""Servers with journals on each of the three stores, which a test can kill and whose rows it can remove."""

import asyncio
import os
import random
import signal
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import psycopg

from benchmarks.losses import remove_from_cassandra
from cqs.model import ids
from deploy.cluster.api_node import ApiNode
from deploy.cluster.cluster import Cluster, Share
from spark_jobs.stores.sqlite import FILE_NAME
from tests.support.cassandra_server import Tuning, free_ports, options_of
from tests.support.launcher import check_log
from tests.support.postgres_server import create_database, run_postgres
from tests.support.waiting import wait_until


@dataclass(frozen=True)
class Servers:
    """`store_flags` name the store to an audit. `remove` deletes the rows of addresses, and returns their number."""

    nodes: list[ApiNode]
    store_flags: list[str]
    remove: Callable[[list[int]], int]

    @property
    def journals(self) -> list[Path]:
        return [node.folder / "journal" for node in self.nodes]

    @property
    def _offset_file(self) -> Path:
        return self.nodes[0].folder.parent / "clock"

    def read_clock_ms(self) -> float:
        return (time.time() + (int(self._offset_file.read_text()) if self._offset_file.exists() else 0)) * 1_000

    def set_clock(self, offset_s: int) -> None:
        """Sets the servers' clock this far from the right time. After the first call, they have to be started again."""
        (new := self._offset_file.with_suffix(".new")).write_text(f"{offset_s:+}")
        new.replace(self._offset_file)
        paths = filter(None, (str(Path(__file__).with_name("stepped_clock")), os.environ.get("PYTHONPATH")))
        environment = {"PYTHONPATH": os.pathsep.join(paths), "CLOCK_OFFSET_FILE": str(self._offset_file)}
        for node in self.nodes:
            node.environment |= environment

    @contextmanager
    def stopped(self) -> Iterator[None]:
        self.stop()
        yield
        for node in self.nodes:
            node.launch()
        self.wait_for_ready()

    def kill_and_restart(self, rng: random.Random, *, with_recorder: bool) -> None:
        """Of a pair, it kills the active server."""
        node = rng.choice(self.wait_for_ready())
        if with_recorder:
            os.killpg(node.pid, signal.SIGKILL)
        node.kill()
        node.launch()
        self.wait_for_ready()

    def wait_for_ready(self) -> list[ApiNode]:
        for node in self.nodes:
            node.wait(path="/health")
        return wait_until(lambda: [node for node in self.nodes if node.is_ready()])

    def stop(self) -> None:
        """Stops the servers in order, and leaves their store running."""
        for node in sorted(self.nodes, key=ApiNode.is_ready):
            assert node.stop() == 0, node.end_of_log()
            check_log(node.log.read_text())


@contextmanager
def run_servers(store: str, folder: Path) -> Iterator[Servers]:
    """Each server has its log and journal in a folder `node-…`."""
    with ExitStack() as stack:
        servers = {"sqlite": _prepare_one, "postgres": _prepare_pair, "cassandra": _prepare_cluster}[store](
            stack, folder
        )
        for node in servers.nodes:
            stack.callback(node.kill)
            node.launch()
        servers.wait_for_ready()
        yield servers


def _build_nodes(folder: Path, count: int, *flags: str) -> list[ApiNode]:
    ports = {f"node-{number}": port for number, port in enumerate(free_ports(["127.0.0.1"], count), 1)}
    journal = "--journal", "full", "--journal-file-age", "3s", "--journal-node"
    return [ApiNode(name, folder / name, port, [*flags, *journal, name]) for name, port in ports.items()]


def _prepare_one(stack: ExitStack, folder: Path) -> Servers:
    (node,) = _build_nodes(folder, 1)

    def remove(addresses: list[int]) -> int:
        with closing(sqlite3.connect(node.folder / FILE_NAME, timeout=60)) as database, database:
            keys = [(ids.key_of(address),) for address in addresses]
            return database.executemany("DELETE FROM messages WHERE id = ?", keys).rowcount

    return Servers([node], ["--data-dir", str(node.folder)], remove)


def _prepare_pair(stack: ExitStack, folder: Path) -> Servers:
    host = stack.enter_context(run_postgres())
    url = f"host={host} user=postgres dbname={create_database(host)}"

    def remove(addresses: list[int]) -> int:
        with psycopg.connect(url) as database:
            keys = list(map(ids.key_of, addresses))
            return database.execute("DELETE FROM cqs.messages WHERE id = ANY (%s)", [keys]).rowcount

    return Servers(_build_nodes(folder, 2, "--postgres", url), ["--postgres", url], remove)


def _prepare_cluster(stack: ExitStack, folder: Path) -> Servers:
    tuning = Tuning(heap_max="1g", is_brief=True, is_started_once=True)
    cluster = stack.enter_context(Cluster({"dc1": Share(cassandra=1, redis=1, api=0)}, tuning))
    return Servers(
        _build_nodes(folder, 2, *cluster.arguments("dc1")),
        ["--cassandra", f"127.0.0.1:{cluster.ring.port}", "--cassandra-reader", "driver"],
        lambda addresses: asyncio.run(remove_from_cassandra(options_of(cluster.ring), addresses)),
    )
