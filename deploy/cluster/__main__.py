"""`make cluster`: a cluster in the foreground, until SIGTERM or Ctrl-C.

Standard output has one line per server, then `ready`. Standard error says which data centre they belong to, if there
are two, and how to use the cluster; it also reports later problems.
"""

import os
import subprocess
import sys
import threading
import time
from contextlib import ExitStack

from cqs.errors import CqsError
from deploy.cluster import jars
from deploy.cluster.api_node import ApiFailed
from deploy.cluster.cluster import HEAP, ONE_DATACENTER, TWO_DATACENTERS, Cluster
from deploy.cluster.foreground import Asked, Process, listen, report_ended
from deploy.cluster.jars import CassandraFailed
from deploy.cluster.ports import signals_held
from deploy.cluster.ring import Node, Tuning

_LOOK_S = 1.0
_REPAIR_S = 2 * 3_600
_TUNING = Tuning(heap_min=HEAP, heap_max=HEAP, has_jmx=True)
_USAGE = "usage: python -m deploy.cluster [--two-datacenters]"


def main(arguments: list[str]) -> int:
    """Returns the exit code: 0 when stopped by a signal, 1 when something did not start, 2 for wrong usage."""
    if arguments not in ([], ["--two-datacenters"]):
        print(_USAGE, file=sys.stderr)
        return 2
    listen()
    try:
        jars.fetch()
        with ExitStack() as stack:
            with signals_held():
                cluster = Cluster(TWO_DATACENTERS if arguments else ONE_DATACENTER, _TUNING)
                stack.callback(cluster.stop)
            for node in cluster.apis if "CQS_JOURNAL" in os.environ else ():  # By default, all have the host's name.
                node.environment["CQS_JOURNAL_NODE"] = os.environ.get("CQS_JOURNAL_NODE", node.name)
            cluster.start()
            _tell(cluster)
            threading.Thread(target=_repair_regularly, args=(cluster.ring.nodes,), daemon=True).start()
            _watch(cluster)
    except Asked:
        return 0
    except (CassandraFailed, ApiFailed, CqsError, AssertionError, OSError) as error:
        print(f"the cluster did not start: {error}", file=sys.stderr)
        return 1
    return 0


def _list_servers(cluster: Cluster) -> dict[str, Process]:
    """By their lines of standard output."""
    named: list[tuple[str, Process]] = [(f"api {node.endpoint}", node) for node in cluster.apis]
    named += [(f"redis 127.0.0.1:{redis.port}", redis) for redis in cluster.redises]
    named += [(f"cassandra {node.address}:{node.port}", node) for node in cluster.ring.nodes]
    return {f"{name} pid {server.pid}": server for name, server in named}


def _tell(cluster: Cluster) -> None:
    print("\n".join(_list_servers(cluster)), flush=True)
    if len(cluster.shares) > 1:
        _tell_where(cluster)
    first = cluster.apis[0].endpoint
    hint = f"use it: export AWS_ENDPOINT_URL_SQS={first}    console: {first}/ADMIN    stop it: Ctrl-C"
    print(hint, file=sys.stderr, flush=True)
    print("ready", flush=True)


def _tell_where(cluster: Cluster) -> None:
    """One line per data centre on standard error, so that programs that parse the servers' lines are not affected."""
    for name in cluster.shares:
        parts = [node.endpoint for node in cluster.api[name]]
        parts += [f"redis {redis.port}" for redis in cluster.redis[name]]
        parts += [f"cassandra {node.address}" for node in cluster.cassandras(name)]
        print(f"{name}: {', '.join(parts)}", file=sys.stderr, flush=True)


def _repair_regularly(nodes: list[Node]) -> None:
    """Runs forever: repairs the keyspace, so that Cassandra frees the space of deleted messages."""
    while True:
        time.sleep(_REPAIR_S)
        try:
            for node in nodes:
                node.repair("cqs")
        except (CassandraFailed, subprocess.TimeoutExpired) as error:
            print(f"the repair is left to its next round: {error}", file=sys.stderr, flush=True)


def _watch(cluster: Cluster) -> None:
    """Runs forever: reports each server that ends, once. Ended servers are not restarted."""
    running = _list_servers(cluster)
    while True:
        time.sleep(_LOOK_S)
        for line, server in list(running.items()):
            if server.exit_code is not None:
                del running[line]
                report_ended(line, server, "is not restarted")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
