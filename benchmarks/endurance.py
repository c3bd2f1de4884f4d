"""Sends millions of messages through a cluster while its servers are killed, and audits the journals with Spark.

The cluster has three Cassandra nodes, two Redis servers and two API nodes. At even steps of the load, an API node or a
Redis server in turn gets SIGKILL and is started again, Redis without its data. In the second half, so does each
Cassandra node, unless there is only one. The clients keep their own ledger of each message that was acknowledged and
each that was received. Spark gets only the journals.

The clients retry as the SDKs' standard mode does: three attempts under one id, after random pauses of up to 1 and 2 s.
As behind a balancer, a retry goes to the next node, and a node that refuses the connection is skipped. Every arrival of
a body after its first counts as a duplicate.

The exit code is 0 if the verdict is "proven", no message is undecided, open or duplicated, and Spark's counts agree
with the clients'. The load ends early, and so fails, if no message is sent or received for 30 s. --no-retry-dedup
allows duplicates. With --remove, Spark must name exactly the removed messages as lost. Any other result exits with 1,
and none with 2. The journals, logs and report stay in --folder, where --audit-only finds them again.
"""

import asyncio
import json
import shutil
import subprocess
import sys
import time
from itertools import cycle
from pathlib import Path
from typing import Any

from benchmarks import downloads, losses, table
from benchmarks.running import stop_on_signals
from cqs.client import Client
from cqs.errors import CqsError
from cqs.model import ids
from cqs.store.cassandra import Options
from deploy.cluster.api_node import ApiFailed, ApiNode
from deploy.cluster.cluster import Cluster, Share
from deploy.cluster.jars import CassandraFailed
from deploy.cluster.redis_process import RedisProcess
from deploy.cluster.ring import Node, Tuning

LOAD = ("-mode=endure", "-queues=8", "-clients=128", "-batch=10", "-size=64", "-backlog=5000", "-verify=1", "-keep")
VISIBILITY_S = 20
DRAIN_S = VISIBILITY_S + 10
DOWN_S = 2
HELD_S = 43_000
WAIT_S_MAX = 300
DISK_BYTES_PER_MESSAGE = 2_000
DISK_BYTES_MIN = 1_000_000_000
CASSANDRA_START_S = 900
"""A killed node replays its commit log first, and shares the cores with the load."""

Server = ApiNode | RedisProcess | Node
_KINDS = {ApiNode: "node", RedisProcess: "Redis", Node: "Cassandra"}


class RunFailed(Exception):
    """The run has no result; the text says why."""


def main() -> int:
    """Runs the command, and returns its exit code."""
    parser = table.build_parser("endurance", __doc__)
    parser.add_argument("--messages", type=int, default=6_000_000, help="send until this many are acknowledged")
    parser.add_argument("--kills", type=int, default=12, help="of API nodes and Redis servers")
    parser.add_argument("--cassandra-nodes", type=int, choices=(1, 3), default=3)
    parser.add_argument("--remove", type=int, default=0, help="remove this many rows from Cassandra during the load")
    parser.add_argument("--no-retry-dedup", action="store_true", help="run the nodes with retry_dedup off, not on")
    parser.add_argument("--folder", type=Path, default=downloads.ROOT / "build" / "endurance")
    parser.add_argument("--audit-only", action="store_true", help="repeat the audit of the load in --folder")
    options = parser.parse_args()
    if options.messages < 1 or not 0 <= options.kills < 100 or not 0 <= options.remove < 50:
        parser.error("--messages is at least 1, --kills is 0 to 99, and --remove is 0 to 49")
    given = {name for name, value in vars(options).items() if value != parser.get_default(name)}
    if options.audit_only and given - {"audit_only", "folder", "output"}:
        parser.error("--audit-only takes only --folder and --output")
    if (options.remove or options.no_retry_dedup) and "output" not in given:
        parser.error("--remove and --no-retry-dedup need an --output, so that the published result is kept")
    folder = options.folder.resolve()
    try:
        if not options.audit_only:
            prepare_folder(folder, options.messages)
            cluster = build_cluster(folder, options.cassandra_nodes, not options.no_retry_dedup)
            run_load(cluster, folder, options.messages, options.kills, options.remove, not options.no_retry_dedup)
        row = to_row(json.loads((folder / "ledger.json").read_text()), *run_audit(folder))
    except (RunFailed, ApiFailed, CassandraFailed, CqsError, OSError) as error:
        _log(str(error))
        return 2
    table.save(parser, [row])
    for failure in list_failures(row):
        _log(f"expected {failure}")
    return int(bool(list_failures(row)))


def prepare_folder(folder: Path, messages: int) -> None:
    """Creates the folder of a run. Raises RunFailed if it is in use or its disk is too full."""
    folder.mkdir(parents=True, exist_ok=True)
    if any(folder.iterdir()):
        raise RunFailed(f"{folder} is not empty: remove it, or repeat its audit with --audit-only.")
    needed = DISK_BYTES_MIN + messages * DISK_BYTES_PER_MESSAGE
    if shutil.disk_usage(folder).free < needed:
        raise RunFailed(f"The run needs {needed / 1e9:.0f} GB of free disk in {folder}.")


def build_cluster(folder: Path, cassandra_nodes: int, is_retry_dedup_on: bool) -> Cluster:
    """Returns a cluster whose API nodes keep their journals and logs in the folder. It is not started. A ring's
    JVMs do without the optimizing compiler: on two cores it needs over ten minutes, and again after each kill."""
    tuning = Tuning(heap_min="3g", heap_max="3g", is_brief=cassandra_nodes > 1)
    cluster = Cluster({"dc1": Share(cassandra_nodes, redis=2, api=2)}, tuning, folder)
    for node in cluster.apis:
        node.arguments += ["--journal", "full", "--journal-node", node.name, "--journal-file-age", "30s"]
        node.arguments += [] if is_retry_dedup_on else ["--retry-dedup", "off"]
    return cluster


def run_load(cluster: Cluster, folder: Path, messages: int, kills: int, removals: int, is_retry_dedup_on: bool) -> None:
    """Starts the cluster, loads it and stops it. Leaves the clients' ledger and Cassandra's logs in the folder, also if
    no census follows the load."""
    with cluster:
        try:
            ledger = _drive(cluster, messages, plan_kills(cluster, kills), removals)
            ledger |= {"cassandra_nodes": len(cluster.ring.nodes), "retry_dedup": is_retry_dedup_on}
            (folder / "ledger.json").write_text(json.dumps(ledger))
            _wait_for_census(folder)
        finally:
            for number, node in enumerate(cluster.ring.nodes, 1):
                (folder / f"cassandra-{number}.log").write_text(node.read_log())


def plan_kills(cluster: Cluster, kills: int) -> list[tuple[int, Server]]:
    """Returns the servers to kill, each with the percentage of the load at which it is due."""
    (first, second), ring = cluster.apis, cluster.ring.nodes
    in_turn: list[Server] = [first, cluster.redises[0], second, cluster.redises[1]]
    planned = list(zip(_spread(kills), cycle(in_turn)))
    return planned + (list(zip(_spread(len(ring), 50), ring, strict=True)) if len(ring) > 1 else [])


def _spread(count: int, after_percent: int = 0) -> list[int]:
    """Returns that many percentages, at even steps through the rest of the load."""
    return [after_percent + (100 - after_percent) * number // (count + 1) for number in range(1, count + 1)]


def _drive(cluster: Cluster, messages: int, kills: list[tuple[int, Server]], removals: int) -> dict[str, Any]:
    """Returns the generator's result, with the kinds of the servers that were killed under its load, and the ids of the
    removed messages."""
    first, second = cluster.apis
    command = [str(downloads.load_generator()), *LOAD, f"-endpoint={first.endpoint}", f"-other-port={second.port}"]
    command += [f"-messages={messages}", f"-visibility={VISIBILITY_S}", f"-drain={DRAIN_S}s"]
    killed: list[str] = []
    removed: list[str] = []
    restarted_s = 0.0
    began_s = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE) as generator:
        try:
            for event in map(json.loads, generator.stdout or ()):
                if event["event"] == "result":
                    return {**event, "killed": killed, "removed": removed}
                if event["event"] == "progress":
                    _log(f"{event['percent']} % acknowledged after {time.monotonic() - began_s:.0f} s")
                    if event["percent"] in _spread(removals):
                        removed.append(_remove_row(cluster, restarted_s))
                    for percent, server in kills:
                        if percent == event["percent"] and generator.poll() is None:
                            killed.append(_kill_and_restart(cluster, server))
                            restarted_s = time.time()
        finally:
            generator.kill()
    raise RunFailed("The load generator ended without a result.")


def _kill_and_restart(cluster: Cluster, server: Server) -> str:
    """Returns the kind of the server when it is ready again."""
    if server.exit_code is not None:
        raise RunFailed(f"{server.folder.name} ended by itself: {server.end_of_log()}")
    server.kill()
    _log(f"killed {server.folder.name}")
    time.sleep(DOWN_S)
    if isinstance(server, Node):
        server.launch(cluster.ring.tuning)
        server.wait(CASSANDRA_START_S)
    else:
        server.start()
    _log(f"{server.folder.name} is back")
    return _KINDS[type(server)]


def _remove_row(cluster: Cluster, since_s: float) -> str:
    """Removes a message of the load from Cassandra, and returns its id. It is hidden first, or Redis would still
    deliver it. It was sent after the last kill, at `since_s`, so that its sender has an answer and will miss it."""
    options = Options(hosts=tuple(cluster.ring.contact_points), port=cluster.ring.port)
    give_up_s = time.monotonic() + WAIT_S_MAX
    with Client([node.endpoint for node in cluster.apis], environ={}) as client:
        urls = cycle(client.list_queues())
        while time.monotonic() < give_up_s:
            for message in client.receive_message(url := next(urls), wait_time_seconds=1):
                address = ids.parse(message.message_id) or 0
                if ids.ms_of(address) > since_s * 1_000:
                    client.change_message_visibility(url, message.receipt_handle, HELD_S)
                    if asyncio.run(losses.remove_from_cassandra(options, [address])):
                        _log(f"removed {message.message_id}")
                        return message.message_id
    raise RunFailed("The load had no message left to remove: give it more --messages.")


def _wait_for_census(folder: Path) -> None:
    """Returns when the nodes have recorded what the store holds after the load. Raises RunFailed."""
    ended_s = time.time()
    while losses.read_counted_ms(folder.glob("*/journal")) < (ended_s - DRAIN_S) * 1_000:
        if time.time() > ended_s + WAIT_S_MAX:
            raise RunFailed(f"The nodes took no census within {WAIT_S_MAX} s. To audit without one, use --audit-only.")
        time.sleep(1)


def run_audit(folder: Path) -> tuple[dict[str, Any], set[str], float]:
    """Audits the journals in the folder. Returns the report, the ids of the lost messages, and the seconds that it
    took. Raises RunFailed."""
    from pyarrow import parquet

    report = folder / "audit" / "report.json"
    report.unlink(missing_ok=True)
    command = [sys.executable, "-m", "spark_jobs", *map(str, sorted(folder.glob("*/journal")))]
    command += ["--memory", "6g", "--output", str(report.parent)]
    began_s = time.monotonic()
    if subprocess.run(command, cwd=downloads.ROOT, check=False).returncode not in (0, 1, 3) or not report.exists():
        raise RunFailed("The audit has no result. Repeat it with --audit-only.")
    audit_s = time.monotonic() - began_s
    lost = parquet.read_table(report.parent / "findings", filters=[("kind", "=", "lost"), ("status", "=", "violation")])
    return json.loads(report.read_text()), set(lost["message_id"].to_pylist()), audit_s


def to_row(ledger: dict[str, Any], report: dict[str, Any], lost: set[str], audit_s: float) -> table.Row:
    """Puts the clients' figures and the audit's side by side."""
    statement, removed = report["statement"], ledger.get("removed", [])
    return {
        "messages": int(ledger["flags"]["messages"]),
        "sent": ledger["sent"],
        "acknowledged": ledger["acknowledged"],
        "received": ledger["received"],
        "lost": ledger["unreceived"],
        "duplicates": ledger["duplicates"],
        **{f"duplicates {cause}": count for cause, count in ledger.get("duplicates_by_cause", {}).items()},
        "retry_dedup": "on" if ledger.get("retry_dedup") else "off",
        "retries": ledger.get("retries", 0),
        "failed calls": ledger["errors"],
        "node kills": ledger["killed"].count("node"),
        "Redis kills": ledger["killed"].count("Redis"),
        "Cassandra nodes": ledger["cassandra_nodes"],
        "Cassandra kills": ledger["killed"].count("Cassandra"),
        "removed": len(removed),
        "removed and named": len(lost.intersection(removed)),
        "load s": round(ledger["seconds"]),
        "audit s": round(audit_s),
        "events": report["integrity"]["lines"],
        **{f"{name}, audit": statement[name] for name in ("sent", "ended", "open", "lost", "undecided", "violations")},
        "duplicates, audit": statement["duplicates"],
        "duplicates explained by a fault": statement["explained"],
        "verdict": report["verdict"]["state"],
        "answer": statement["text"],
    }


def list_failures(row: table.Row) -> list[str]:
    """Lists what the result should have and lacks. Spark counts more duplicates than the clients if a kill has cut
    off the answer to a receive, and more messages than were acknowledged if it has cut off that to a send. Without
    `retry_dedup`, the journal does not show that two messages came from one send."""
    removed = int(row["removed"])
    stored_twice, is_on = int(row.get("duplicates stored twice", 0)), row["retry_dedup"] == "on"
    copies = int(row["received"]) + stored_twice
    recorded = int(row["duplicates"]) - (0 if is_on else stored_twice)
    exact = {
        "verdict": "violated" if removed else "proven",
        **dict.fromkeys(("lost", "lost, audit", "removed and named"), removed),
        **dict.fromkeys(("open, audit", "undecided, audit", "violations, audit"), 0),
        "sent, audit": copies + removed,
        "ended, audit": copies,
        **({"duplicates": 0} if is_on else {}),
    }
    least = {"acknowledged": int(row["messages"]), "duplicates, audit": recorded}
    return [
        *(f"{name}: {value}, but it is {row[name]}" for name, value in exact.items() if row[name] != value),
        *(f"{name}: {value} or more, but it is {row[name]}" for name, value in least.items() if int(row[name]) < value),
    ]


def _log(text: str) -> None:
    sys.stderr.write(f"endurance: {time.strftime('%H:%M:%S')} {text}\n")


if __name__ == "__main__":
    stop_on_signals()
    sys.exit(main())
