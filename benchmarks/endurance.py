"""Sends millions of messages through a cluster while its servers are killed, and audits the journals with Spark.

The cluster has one Cassandra node, two Redis servers and two API nodes. At even steps of the load, an API node or a
Redis server in turn gets SIGKILL and is started again, Redis without its data. A killed node loses the tail of its
journal, so the clients also keep a ledger of each message that was acknowledged and each that was received.

The exit code is 1 for a loss, a violation or an incomplete load, and 2 if there is no result. The verdict "unproven"
alone is no failure. The journals, logs and report stay in --folder, where --audit-only finds them again.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from itertools import cycle
from pathlib import Path
from typing import Any

from benchmarks import downloads, table
from benchmarks.running import stop_on_signals
from deploy.cluster.api_node import ApiFailed, ApiNode
from deploy.cluster.cluster import Cluster, Share
from deploy.cluster.jars import CassandraFailed
from deploy.cluster.redis_process import RedisProcess
from deploy.cluster.ring import Tuning

LOAD = ("-mode=endure", "-queues=8", "-clients=128", "-batch=10", "-size=64", "-backlog=5000", "-verify=1", "-keep")
VISIBILITY_S = 20
DOWN_S = 2
DISK_BYTES_PER_MESSAGE = 2_000
DISK_BYTES_MIN = 1_000_000_000


class RunFailed(Exception):
    """The run has no result; the text says why."""


def main() -> int:
    """Runs the command, and returns its exit code."""
    parser = table.build_parser("endurance", __doc__)
    parser.add_argument("--messages", type=int, default=6_000_000, help="send until this many are acknowledged")
    parser.add_argument("--kills", type=int, default=12)
    parser.add_argument("--folder", type=Path, default=downloads.ROOT / "build" / "endurance")
    parser.add_argument("--audit-only", action="store_true", help="repeat the audit of the load in --folder")
    options = parser.parse_args()
    if options.messages < 1 or not 0 <= options.kills < 100:
        parser.error("--messages is at least 1, and --kills is 0 to 99")
    if options.audit_only and any(getattr(options, name) != parser.get_default(name) for name in ("messages", "kills")):
        parser.error("--audit-only takes neither --messages nor --kills")
    folder = options.folder.resolve()
    try:
        if not options.audit_only:
            prepare_folder(folder, options.messages)
            run_load(folder, options.messages, options.kills)
        row = to_row(json.loads((folder / "ledger.json").read_text()), *run_audit(folder))
    except (RunFailed, ApiFailed, CassandraFailed, OSError) as error:
        _log(str(error))
        return 2
    table.save(parser, [row])
    return int(has_failed(row))


def prepare_folder(folder: Path, messages: int) -> None:
    """Creates the folder of a run. Raises RunFailed if it is in use or its disk is too full."""
    folder.mkdir(parents=True, exist_ok=True)
    if any(folder.iterdir()):
        raise RunFailed(f"{folder} is not empty: remove it, or repeat its audit with --audit-only.")
    needed = DISK_BYTES_MIN + messages * DISK_BYTES_PER_MESSAGE
    if shutil.disk_usage(folder).free < needed:
        raise RunFailed(f"The run needs {needed / 1e9:.0f} GB of free disk in {folder}.")


def run_load(folder: Path, messages: int, kills: int) -> None:
    """Starts a cluster and loads it. Leaves its journals and logs, and the clients' `ledger.json`, in the folder."""
    cluster = Cluster({"dc1": Share(cassandra=1, redis=2, api=2)}, Tuning(heap_min="3g", heap_max="3g"))
    for node in cluster.apis:
        node.folder = folder / node.name
        node.arguments += ["--journal", "full", "--journal-node", node.name]
    with cluster:
        try:
            (folder / "ledger.json").write_text(json.dumps(_drive(cluster, messages, kills)))
        finally:
            (folder / "cassandra.log").write_text(cluster.ring.nodes[0].read_log())


def _drive(cluster: Cluster, messages: int, kills: int) -> dict[str, Any]:
    """Returns the generator's result, with the kinds of the killed servers."""
    first, second = cluster.apis
    command = [str(downloads.load_generator()), *LOAD, f"-endpoint={first.endpoint}", f"-other-port={second.port}"]
    command += [f"-messages={messages}", f"-visibility={VISIBILITY_S}", f"-drain={VISIBILITY_S + 10}s"]
    victims: Iterator[ApiNode | RedisProcess] = cycle([first, cluster.redises[0], second, cluster.redises[1]])
    due = {100 * number // (kills + 1) for number in range(1, kills + 1)}
    killed: list[str] = []
    began_s = time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE) as generator:
        try:
            for event in map(json.loads, generator.stdout or ()):
                if event["event"] == "result":
                    return {**event, "killed": killed}
                if event["event"] == "progress":
                    _log(f"{event['percent']} % acknowledged after {time.monotonic() - began_s:.0f} s")
                    if event["percent"] in due and generator.poll() is None:
                        killed.append(_kill_and_restart(next(victims)))
        finally:
            generator.kill()
    raise RunFailed("The load generator ended without a result.")


def _kill_and_restart(server: ApiNode | RedisProcess) -> str:
    """Returns the kind of the server when it is ready again."""
    if server.exit_code is not None:
        raise RunFailed(f"{server.folder.name} ended by itself: {server.end_of_log()}")
    kind, kill = ("node", server.kill) if isinstance(server, ApiNode) else ("Redis", server.stop)
    kill()
    _log(f"killed {server.folder.name}")
    time.sleep(DOWN_S)
    server.start()
    return kind


def run_audit(folder: Path) -> tuple[dict[str, Any], float]:
    """Audits the journals in the folder, and returns the report and the seconds that it took. Raises RunFailed."""
    report = folder / "audit" / "report.json"
    report.unlink(missing_ok=True)
    command = [sys.executable, "-m", "spark_jobs", *map(str, sorted(folder.glob("*/journal")))]
    command += ["--drained", "--all-nodes", "--memory", "6g", "--output", str(report.parent)]
    began_s = time.monotonic()
    if subprocess.run(command, cwd=downloads.ROOT, check=False).returncode not in (0, 1, 3) or not report.exists():
        raise RunFailed("The audit has no result. Repeat it with --audit-only.")
    return json.loads(report.read_text()), time.monotonic() - began_s


def to_row(ledger: dict[str, Any], report: dict[str, Any], audit_s: float) -> table.Row:
    """Puts the clients' figures and the audit's side by side."""
    statement = report["statement"]
    return {
        "messages": int(ledger["flags"]["messages"]),
        "sent": ledger["sent"],
        "acknowledged": ledger["acknowledged"],
        "received": ledger["received"],
        "lost": ledger["unreceived"],
        "duplicates": ledger["duplicates"],
        "failed calls": ledger["errors"],
        "node kills": ledger["killed"].count("node"),
        "Redis kills": ledger["killed"].count("Redis"),
        "load s": round(ledger["seconds"]),
        "audit s": round(audit_s),
        "events": report["integrity"]["lines"],
        **{f"{name}, audit": statement[name] for name in ("sent", "ended", "open", "lost", "undecided", "violations")},
        "duplicates, audit": statement["duplicates"],
        "duplicates explained by a fault": statement["explained"],
        "verdict": report["verdict"]["state"],
        "answer": statement["text"],
    }


def has_failed(row: table.Row) -> bool:
    """Tells whether a message was lost, a guarantee was broken, or the load ended early."""
    return bool(row["lost"]) or row["verdict"] == "violated" or int(row["acknowledged"]) < int(row["messages"])


def _log(text: str) -> None:
    sys.stderr.write(f"endurance: {time.strftime('%H:%M:%S')} {text}\n")


if __name__ == "__main__":
    stop_on_signals()
    sys.exit(main())
