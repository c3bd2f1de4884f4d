"""Measures the CPU that a replay's tasks take for a call, observations included.

A recording of single sends, receives and deletes is played as fast as possible, by one task, against a server in
memory. The CPU is that of Spark's Python workers while the middle half of the messages is sent.
"""

import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.request import urlopen

from benchmarks import table
from cqs.client import Client
from deploy.cluster.ports import free_ports

MESSAGES = 20_000
_CQS = [sys.executable, "-m", "cqs"]


@contextmanager
def _serving(*flags: str) -> Iterator[str]:
    [port] = free_ports(["127.0.0.1"], 1)
    with subprocess.Popen(
        [*_CQS, "serve", f"--port={port}", *flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    ) as server:
        try:
            with Client(url := f"http://127.0.0.1:{port}", attempts=20) as client:
                client.call("ListQueues")
            yield url
        finally:
            server.terminate()


def _record(folder: str) -> None:
    with _serving(f"--data-dir={folder}", "--journal=full") as endpoint, Client(endpoint) as client:
        url = client.call("CreateQueue", QueueName="orders")["QueueUrl"]
        for _ in range(MESSAGES):
            client.call("SendMessage", QueueUrl=url, MessageBody="x" * 1_000)
            [message] = client.call("ReceiveMessage", QueueUrl=url)["Messages"]
            client.call("DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


def _read_workers_cpu_s(session: int) -> float:
    ticks = 0
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            fields = (process / "stat").read_text().rpartition(")")[2].split()
            if int(fields[3]) == session and b"pyspark.daemon" in (process / "cmdline").read_bytes():
                ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def _sample(endpoint: str, job: subprocess.Popen[bytes], sent: int) -> tuple[float, float, float]:
    """Returns the calls, the CPU and the time, once this many messages are sent."""
    while job.poll() is None:
        with urlopen(f"{endpoint}/metrics") as page:
            counts = re.findall(r'^cqs_requests_total{action="(\w+)".*} (\S+)', page.read().decode(), re.MULTILINE)
        if any(action == "SendMessage" and float(count) >= sent for action, count in counts):
            return sum(float(count) for _, count in counts), _read_workers_cpu_s(job.pid), time.monotonic()
        time.sleep(0.2)
    raise SystemExit(f"The replay has ended with {job.returncode}.")


def _measure(checkout: Path, journal: str) -> tuple[float, float]:
    """Returns the µs of CPU for a call, and the calls a second."""
    with _serving("--in-memory") as endpoint, tempfile.TemporaryDirectory() as output:
        words = f"audit replay --recorded {journal} --speed 0 --master local[1] --endpoint {endpoint} --output {output}"
        env, quiet = os.environ | {"PYTHONPATH": str(checkout.resolve())}, subprocess.DEVNULL
        with subprocess.Popen(
            [*_CQS, *words.split()], cwd=checkout, env=env, stdout=quiet, stderr=quiet, start_new_session=True
        ) as job:
            first, last = (_sample(endpoint, job, MESSAGES * quarters // 4) for quarters in (1, 3))
        assert job.returncode == 0, "the run was not proven"
    calls, cpu_s, passed_s = (after - before for before, after in zip(first, last, strict=True))
    return 1e6 * cpu_s / calls, calls / passed_s


def main() -> None:
    """Stores the medians of each checkout."""
    parser = table.build_parser("replay_cost", __doc__)
    parser.add_argument("--against", type=Path, metavar="FOLDER", help="a checkout to compare with")
    parser.add_argument("--rounds", type=int, default=1)
    options = parser.parse_args()
    checkouts = {"own": Path.cwd()} | ({"other": options.against} if options.against else {})
    with tempfile.TemporaryDirectory() as folder:
        _record(folder)
        rounds = [[_measure(one, f"{folder}/journal") for one in checkouts.values()] for _ in range(options.rounds)]
    rows: list[table.Row] = []
    for name, runs in zip(checkouts, zip(*rounds, strict=True), strict=True):
        cpu_us, rate = (round(statistics.median(figures)) for figures in zip(*runs, strict=True))
        rows.append({"checkout": name, "CPU µs/call": cpu_us, "calls/s": rate})
    table.save(parser, rows)


if __name__ == "__main__":
    main()
