"""Counts the Python calls and files on the route of a lone message, and of a receive that finds nothing.

    python -m benchmarks.route [--cluster] [--by file] [--against f086ad4] [FLAG OF cqs serve ...]

One client sends a message of 1 KiB, receives it with a long poll and deletes it, one call at a time and with the
headers of boto3. A Python call is the start or the resumption of a function. The server's main process is profiled
under that load, and then for as long again at rest, and the second count is subtracted from the first. So the counts
hardly depend on the machine. A file is on the route if its functions run for most messages.

The cluster needs java, mvn and redis-server.
"""

import argparse
import json
import pstats
import socket
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import Any

from benchmarks.boto_requests import build_request
from benchmarks.cluster import flags_on
from benchmarks.downloads import ROOT, extract_commit
from benchmarks.instructions import CallCounter, read_answer, serve, wait_until_idle
from benchmarks.running import stop_on_signals
from cqs.client.signer import Keys
from deploy.cluster.ring import Ring, Tuning

REPEATS, WARM_UP_REPEATS = 300, 100
CALLS_MIN = 0.6
"""A file or function with fewer calls for each repeat is background work."""
_KEYS = Keys("test", "test")
_TIMEOUT_S = 60

Calls = Mapping[tuple[str, str], float]
"""Python calls by file and function."""


class Client:
    """Calls a queue of its own, on one connection."""

    def __init__(self, link: socket.socket) -> None:
        self._link = link
        self._queue = self._call("CreateQueue", QueueName="route")

    def pass_message(self) -> None:
        self._call("SendMessage", **self._queue, MessageBody="x" * 1_024)
        (message,) = self._call("ReceiveMessage", **self._queue, WaitTimeSeconds=20)["Messages"]
        self._call("DeleteMessage", **self._queue, ReceiptHandle=message["ReceiptHandle"])

    def receive_nothing(self) -> None:
        answer = self._call("ReceiveMessage", **self._queue)
        assert not answer, answer

    def _call(self, action: str, **members: object) -> Any:
        self._link.sendall(build_request(action, _KEYS, **members))
        return json.loads(read_answer(self._link) or b"{}")


class Profiler:
    """Reads the calls of a server that runs under a `CallCounter`."""

    def __init__(self, counter: CallCounter, server: subprocess.Popen[bytes]) -> None:
        self._counter, self._server = counter, server
        self._numbers: Iterator[int] = count()

    def count_step(self, step: Callable[[], None]) -> Calls:
        """Returns the calls for one step, less those of the server at rest."""
        for _ in range(WARM_UP_REPEATS):
            step()
        self._end_slice()
        started_s = time.monotonic()
        for _ in range(REPEATS):
            step()
        busy_s, calls = time.monotonic() - started_s, self._end_slice()
        time.sleep(busy_s)
        calls.subtract(self._end_slice())
        return {place: number / REPEATS for place, number in calls.items()}

    def _end_slice(self) -> Counter[tuple[str, str]]:
        number, calls = next(self._numbers), Counter[tuple[str, str]]()
        self._counter.end_slice(self._server, number)
        if number:  # The first slice only starts the profiler.
            profile = pstats.Stats(str(self._counter.folder / f"profile.{number}"))
            for (file, _, function), (_, total, *_) in vars(profile)["stats"].items():
                calls[file, function] += total
        return calls


def add_up_files(calls: Calls) -> dict[str, float]:
    """Returns the calls of each file on the route."""
    totals: dict[str, float] = {}
    for (file, _), number in calls.items():
        totals[file] = totals.get(file, 0) + number
    return {file: total for file, total in totals.items() if total >= CALLS_MIN}


def count_routes(source: Path, folder: Path, flags: Sequence[str]) -> dict[str, Calls]:
    """Returns the calls of both routes, of the code in `source`."""
    counter = CallCounter(folder)
    with serve(source, counter, flags) as (server, port):
        wait_until_idle(server)
        with socket.create_connection(("127.0.0.1", port), _TIMEOUT_S) as link:
            client, profiler = Client(link), Profiler(counter, server)
            steps = {"a lone message": client.pass_message, "an empty receive": client.receive_nothing}
            return {title: profiler.count_step(step) for title, step in steps.items()}


def main() -> None:
    stop_on_signals()
    parser = argparse.ArgumentParser(
        "python -m benchmarks.route", None, __doc__, formatter_class=argparse.RawTextHelpFormatter, allow_abbrev=False
    )
    parser.add_argument("--cluster", action="store_true", help="a node with Redis and Cassandra")
    parser.add_argument("--by", choices=("file", "function"), help="also list the calls of each")
    parser.add_argument("--against", metavar="COMMIT", help="also count this commit")
    options, flags = parser.parse_known_args()
    with ExitStack() as stack:
        temporary = stack.enter_context(tempfile.TemporaryDirectory())
        sources = {"this tree": ROOT}
        if options.against:
            sources[options.against] = extract_commit(options.against, Path(temporary, "source"))
        ring = stack.enter_context(Ring(tuning=Tuning(is_brief=True))) if options.cluster else None
        for number, (name, source) in enumerate(sources.items()):
            backends = flags_on(ring, f"route_{number}") if ring else []
            folder = Path(tempfile.mkdtemp(dir=temporary))
            for title, calls in count_routes(source, folder, [*backends, *flags]).items():
                files = add_up_files(calls)
                print(f"{name}, {title}: {sum(files.values()):.0f} calls in {len(files)} files", flush=True)
                listed = {"file": files, "function": {" ".join(place): one for place, one in calls.items()}}
                for place, one in sorted(listed.get(options.by, {}).items()):
                    if one >= CALLS_MIN:
                        print(f"{one:7.1f} {place.removeprefix(f'{source}/')}")


if __name__ == "__main__":
    main()
