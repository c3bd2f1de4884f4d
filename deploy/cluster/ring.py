"""Real Cassandra nodes on loopback, from Maven's jars.

    build/cassandra/run-…/127.0.0.1/     a node's folder: conf, data, commit log, log; removed when the ring ends

Nodes of a ring have the addresses 127.0.0.1, .2, … and share their ports, as the driver expects. The commit log is
synced before a write is answered (`commitlog_sync: batch`), so that a killed node has lost nothing it acknowledged.
"""

import contextlib
import ctypes
import shutil
import socket
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from string import Template
from typing import Literal

from cassandra import ConsistencyLevel, OperationTimedOut, ReadTimeout, Unavailable
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Cluster, ExecutionProfile, NoHostAvailable
from cassandra.policies import WhiteListRoundRobinPolicy

from deploy.cluster import guardrails, jars, java
from deploy.cluster.jars import CACHE, SERVICES, CassandraFailed
from deploy.cluster.ports import ends_with_parent, free_ports
from deploy.cluster.process import Process
from deploy.cluster.started import Started

START_S = 180
JOIN_S = 120
CONNECT_S = 30
STOP_S = 20
NODETOOL_S = 300
REPAIR_SCRIPT = Path(__file__).parents[1] / "systemd" / "cqs-repair.sh"
TIMER_SLACK_NS = 1_000_000
"""Cassandra's idle workers look for work between sleeps of microseconds. Where nodes share cores, that takes over half
of their CPU, unless the kernel may extend those sleeps."""
_PR_SET_TIMERSLACK = 29
_OPTIONS_FRAME = bytes((4, 0, 0, 0, 5, 0, 0, 0, 0))
_SUPPORTED = 6
_SYNC = {"batch": "commitlog_sync: batch", "periodic": "commitlog_sync: periodic\ncommitlog_sync_period: 10s"}


@dataclass(frozen=True)
class Tuning:
    """Changes to a node's configuration. `tombstones_max`: how many tombstones a read may scan before it fails. `sync`:
    whether a write is acknowledged after the commit log is synced to disk (batch) or before, which is Cassandra's
    default (periodic). `is_brief`: the node runs for minutes only, so the JVM compiles quickly instead of well: a start
    takes a quarter less CPU. `is_started_once`: a node that ends forgets its schema, since changes of it are not
    flushed: without those dozens of fsyncs `cqs schema apply` takes a third of the CPU. `queued_ms_max`: a
    request that has waited longer for a thread is dropped (`native_transport_timeout`). `has_jmx`: the node listens
    for `nodetool`, on loopback. `settings`: more lines for cassandra.yaml.

    `is_guarded`: clients log in as `guardrails.ROLE`, and the common guardrails limit their statements.
    `is_foreign`: somebody else's ring. It is guarded, limits write timestamps too, so that a client needs a true clock,
    and gives the role rights only on its settings and on the keyspaces of `Ring.create_keyspace`."""

    tombstones_max: int = 100_000
    heap_min: str = "512m"
    heap_max: str = "768m"
    sync: Literal["batch", "periodic"] = "batch"
    paxos: Literal["v1", "v2"] = "v2"
    is_brief: bool = False
    is_started_once: bool = False
    queued_ms_max: int = 12_000
    has_jmx: bool = False
    settings: tuple[str, ...] = ()
    is_guarded: bool = False
    is_foreign: bool = False

    @property
    def has_login(self) -> bool:
        return self.is_guarded or self.is_foreign

    @property
    def yaml(self) -> str:
        """What is added to cassandra.yaml. Of two lines for one setting, the later one is kept."""
        lines = [*guardrails.LOGIN, *guardrails.STATEMENTS] if self.has_login else []
        lines += [*guardrails.PERMISSIONS, *guardrails.TIMESTAMPS] if self.is_foreign else []
        return "".join({line.partition(":")[0]: f"{line}\n" for line in (*lines, *self.settings)}.values())

    @property
    def java_options(self) -> list[str]:
        """The JVM's options of `is_brief` and `is_started_once`."""
        options = ["-XX:TieredStopAtLevel=1"] if self.is_brief else []
        return options + (["-Dcassandra.test.flush_local_schema_changes=false"] if self.is_started_once else [])


def _prepare_process() -> Callable[[], None]:
    """For `preexec_fn`: the process ends with its parent, and has TIMER_SLACK_NS."""
    end_with_parent, prctl = ends_with_parent(), ctypes.CDLL(None).prctl

    def prepare() -> None:
        end_with_parent()
        prctl(_PR_SET_TIMERSLACK, ctypes.c_ulong(TIMER_SLACK_NS))

    return prepare


class Node(Process):
    """One Cassandra process. `stop` and `kill` keep its data, and `start` brings it back."""

    def __init__(self, folder: Path, address: str, port: int, datacenter: str) -> None:
        super().__init__(f"Cassandra on {address}", folder / "log", CassandraFailed)
        self.folder = folder
        self.address = address
        self.port = port
        self.datacenter = datacenter
        self._jmx_port = 0

    def launch(self, tuning: Tuning, *java_options: str) -> None:
        """Starts the process and returns at once. The process ends with the thread that called this."""
        (self.folder / "tmp").mkdir(exist_ok=True)
        conf = self.folder / "conf"
        command = [java.find_program(), f"-Xms{tuning.heap_min}", f"-Xmx{tuning.heap_max}"]
        command += java.read_options()
        command += [*tuning.java_options, *java_options]
        if tuning.has_jmx:
            (self._jmx_port,) = free_ports(["127.0.0.1"], 1)
            command.append(f"-Dcassandra.jmx.local.port={self._jmx_port}")
        command += [
            f"-Djava.io.tmpdir={self.folder / 'tmp'}",
            f"-Dcassandra.storagedir={self.folder}",
            f"-Dcassandra.config=file://{conf / 'cassandra.yaml'}",
            f"-Dcassandra-rackdc.properties=file://{conf / 'cassandra-rackdc.properties'}",
            f"-Dlogback.configurationFile={SERVICES / 'logback.xml'}",
            "-cp",
            jars.class_path(),
            "org.apache.cassandra.service.CassandraDaemon",
        ]
        self.spawn(command, preexec_fn=_prepare_process())

    def wait(self, seconds: float = START_S) -> None:
        """Returns when it responds to CQL. Raises CassandraFailed when the process ends or the time runs out."""
        self.wait_until(self._answers, "answer", seconds, pause_s=0.2)

    def run_nodetool(self, *words: str) -> str:
        """Returns the command's output. The node needs `Tuning.has_jmx`. Raises CassandraFailed, TimeoutExpired."""
        return self._run(f"nodetool {' '.join(words)}", [*self._build_nodetool(), *words])

    def repair(self, keyspace: str) -> str:
        """Runs the shipped repair job on this node, like `run_nodetool`."""
        return self._run(REPAIR_SCRIPT.name, ["sh", str(REPAIR_SCRIPT), keyspace, *self._build_nodetool()])

    def _build_nodetool(self) -> list[str]:
        command = [java.find_program(), "-Xmx128m", "-XX:TieredStopAtLevel=1", *java.read_options()]
        command += [f"-Duser.home={self.folder}", f"-Dlogback.configurationFile={SERVICES / 'logback.xml'}"]
        command += ["-cp", jars.class_path(), "org.apache.cassandra.tools.NodeTool"]
        return [*command, "--host", "127.0.0.1", "--port", str(self._jmx_port)]

    def _run(self, name: str, command: list[str]) -> str:
        done = subprocess.run(command, capture_output=True, text=True, timeout=NODETOOL_S, check=False)
        if done.returncode:
            raise CassandraFailed(f"{name} failed on {self.address}: {done.stdout[-1_500:]}{done.stderr[:1_500]}")
        return done.stdout

    def stop(self, seconds: float = STOP_S) -> None:
        self.terminate(seconds)

    def _answers(self) -> bool:
        with contextlib.suppress(OSError), socket.create_connection((self.address, self.port), 2) as connection:
            connection.sendall(_OPTIONS_FRAME)
            answer = connection.recv(16)
            return len(answer) > 4 and answer[4] == _SUPPORTED
        return False


class Ring(Started):
    """Nodes that form one cluster, one for each element of `datacenters`."""

    def __init__(self, datacenters: Sequence[str] = ("dc1",), tuning: Tuning | None = None) -> None:
        jars.fetch()
        self.folder = Path(tempfile.mkdtemp(prefix="run-", dir=CACHE))
        self.tuning = tuning or Tuning()
        addresses = [f"127.0.0.{number}" for number in range(1, len(datacenters) + 1)]
        self.port, self._storage_port, self._ssl_port = free_ports(addresses, 3)
        self.nodes: list[Node] = []
        for datacenter in datacenters:
            self.add_node(datacenter, is_bootstrapped=False)

    @property
    def contact_points(self) -> list[str]:
        return [node.address for node in self.nodes]

    def start(self) -> None:
        """Returns when every node responds: the seed is started first, then the others together. Raises
        CassandraFailed."""
        self.nodes[0].launch(self.tuning)
        self.nodes[0].wait()
        for node in self.nodes[1:]:
            node.launch(self.tuning)
        for node in self.nodes[1:]:
            node.wait()
        for node in self.nodes if len(self.nodes) > 1 or self.tuning.has_login else ():
            self._wait_until_joined(node)
        if self.tuning.has_login:
            self.administer(
                f"ALTER KEYSPACE system_auth WITH replication = {self._replicate_everywhere()}",
                "SELECT * FROM system_auth.roles",  # Read repair copies the superuser to the new replicas.
                f"CREATE ROLE IF NOT EXISTS {guardrails.ROLE} WITH LOGIN = true AND PASSWORD = '{guardrails.PASSWORD}'",
            )
        if self.tuning.is_foreign:
            self.administer(f"GRANT SELECT ON system_views.settings TO {guardrails.ROLE}")

    def administer(self, *statements: str) -> None:
        """Runs CQL as the superuser, on all replicas. Raises the driver's errors."""
        with self._build_client(self.nodes[0]) as cluster:
            session = cluster.connect()
            for statement in statements:
                session.execute(statement, timeout=JOIN_S)

    def create_keyspace(self, name: str) -> None:
        """As the operator of a foreign ring does: no tables, a copy on each node, and all rights on it for the role."""
        self.administer(
            f'CREATE KEYSPACE "{name}" WITH replication = {self._replicate_everywhere()}',
            f'GRANT ALL PERMISSIONS ON KEYSPACE "{name}" TO {guardrails.ROLE}',
        )

    def read_warnings(self) -> list[str]:
        """What the nodes have logged about statements so far: guardrails, tombstones, large batches and the like."""
        return [line for node in self.nodes for line in guardrails.find_complaints(node.read_log())]

    def _replicate_everywhere(self) -> str:
        return str({"class": "NetworkTopologyStrategy", **Counter(node.datacenter for node in self.nodes)})

    def stop(self) -> None:
        """Stops all nodes and removes their data. Idempotent."""
        for node in reversed(self.nodes):
            node.kill()
        shutil.rmtree(self.folder, ignore_errors=True)

    def _wait_until_joined(self, node: Node, seconds: float = JOIN_S) -> None:
        """Returns when the node knows all the others. Raises CassandraFailed."""
        deadline = time.monotonic() + seconds
        while self._known_to(node) < len(self.nodes):
            if time.monotonic() > deadline:
                raise CassandraFailed(f"Cassandra on {node.address} did not meet the others in {seconds} s")
            time.sleep(0.2)

    def _known_to(self, node: Node) -> int:
        """How many nodes a driver learns of from it, with itself; 0 if it does not answer in time, or has no superuser
        yet. A peer's row is written column by column, and drivers skip it until it is complete."""
        failures = NoHostAvailable, OperationTimedOut, ReadTimeout, Unavailable
        with self._build_client(node) as cluster, contextlib.suppress(*failures):
            cluster.connect()
            return len(cluster.metadata.all_hosts())
        return 0

    def _build_client(self, node: Node) -> Cluster:
        policy = WhiteListRoundRobinPolicy([node.address])
        profile = ExecutionProfile(load_balancing_policy=policy, consistency_level=ConsistencyLevel.ALL)
        login = PlainTextAuthProvider(guardrails.SUPERUSER, guardrails.SUPERUSER)
        return Cluster(
            [node.address],
            port=self.port,
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            protocol_version=4,
            auth_provider=login if self.tuning.has_login else None,
            connect_timeout=CONNECT_S,
            control_connection_timeout=CONNECT_S,
            schema_metadata_enabled=False,
        )

    def add_node(self, datacenter: str, *, is_bootstrapped: bool = True) -> Node:
        """Configures an empty node on the next address, without starting it. `is_bootstrapped`: at its first start it
        streams its data from the others."""
        address = f"127.0.0.{len(self.nodes) + 1}"
        folder = self.folder / address
        conf = folder / "conf"
        conf.mkdir(parents=True)
        text = Template((SERVICES / "cassandra.yaml").read_text()).substitute(
            cluster="cqs",
            folder=folder,
            seeds=f"127.0.0.1:{self._storage_port}",
            bootstrap=str(is_bootstrapped).lower(),
            address=address,
            port=self.port,
            storage_port=self._storage_port,
            ssl_port=self._ssl_port,
            sync=_SYNC[self.tuning.sync],
            paxos=self.tuning.paxos,
            queued_ms_max=self.tuning.queued_ms_max,
            tombstones_max=self.tuning.tombstones_max,
        )
        (conf / "cassandra.yaml").write_text(text + self.tuning.yaml)
        (conf / "cassandra-rackdc.properties").write_text(f"dc={datacenter}\nrack=rack1\n")
        self.nodes.append(Node(folder, address, self.port, datacenter))
        return self.nodes[-1]
