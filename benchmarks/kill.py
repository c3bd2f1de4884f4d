"""What a kill -9 costs on each server, as its clients see it.

    python -m benchmarks.kill [SERVER …]

Plays one workload with `spark_jobs.proof --endpoint`. When half of the messages are sent, the server is killed, and
started again on its port and folder. Receivers are slower than senders, so messages wait at that moment.
"""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from benchmarks import downloads
from benchmarks.peers import PEERS, Peer
from benchmarks.running import running, stop, stop_on_signals

SERVERS = ("cqs", "elasticmq", "goaws", "moto")
WORKLOAD = """name = "kill"
queues = 2
senders = 2
receivers = 2
messages = 250
send_rate = 25
receive_max = 1
process_ms = 120
visibility_s = 5
"""
KILLED_AT = 500
HEAD = ("server", "acknowledged", "lost", "duplicates", "out of order", "displacement", "verdict")
_SENT = re.compile(r"send ok (\d+)")


def main(given: Sequence[str] | None = None) -> int:
    """Prints the table; the reports are in build/kill."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.kill", description=__doc__.partition("\n")[0])
    parser.add_argument("servers", nargs="*", metavar="SERVER", default=SERVERS, help=f"of {', '.join(PEERS)}")
    names = parser.parse_args(given).servers
    if unknown := [name for name in names if name not in PEERS]:
        parser.error(f"there is no server {unknown[0]}")
    stop_on_signals()
    _print_row(HEAD)
    _print_row(["---"] * len(HEAD))
    for peer in map(PEERS.__getitem__, names):
        _print_row(to_row(peer, prove_with_kill(peer, downloads.ROOT / "build" / "kill" / peer.name)))
    return 0


def prove_with_kill(peer: Peer, output: Path) -> dict[str, Any]:
    """The figures of the report. Raises RuntimeError if the run failed, or ended before the kill."""
    with tempfile.TemporaryDirectory() as name, ExitStack() as stack:
        folder, workload = Path(name, "data"), Path(name, "kill.toml")
        workload.write_text(WORKLOAD)
        server = stack.enter_context(running(peer, folder=folder))
        command = [sys.executable, "-m", "spark_jobs.proof", "--workload", str(workload), "--output", str(output)]
        proof = subprocess.Popen(
            [*command, "--endpoint", server.endpoint], stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        stack.callback(stop, proof)
        is_killed = False
        for line in map(bytes.decode, proof.stdout or ()):
            sys.stderr.write(line)
            if not is_killed and (sent := _SENT.search(line)) and int(sent[1]) >= KILLED_AT:
                server.process.kill()
                stack.enter_context(running(peer, folder=folder, port=server.port))
                is_killed = True
        if proof.wait() not in (0, 1, 3) or not is_killed:
            raise RuntimeError(f"The run on {peer.name} has no result.")
    return dict(json.loads((output / "report.json").read_text()))


def to_row(peer: Peer, figures: dict[str, Any]) -> list[object]:
    totals, verdict = figures["totals"], figures["verdict"]
    lost = "unproven" if verdict["lost"] is None else verdict["lost"]
    order = f"{totals['out_of_order']:.1%}", f"{totals['displacement']:.2f}"
    server = f"{peer.title}, {peer.version}"
    return [server, totals["acknowledged"], lost, totals["duplicates"], *order, verdict["state"]]


def _print_row(cells: Iterable[object]) -> None:
    sys.stdout.write(f"| {' | '.join(map(str, cells))} |\n")


if __name__ == "__main__":
    sys.exit(main())
