"""The load of the CQS paper on a cluster and on the control, a bare server, which take turns.

Each of 10 queues has 2 senders and 2 receivers, and a call carries one message of 1 kB. A sender keeps to its half of
the queue's goal, but waits for each answer. A receiver does not long-poll. It hands each message to a worker, which
deletes it after 45 ms. `spark_jobs.workload.cqs_row` defines the load, and derives it from the paper.

The cluster has two API nodes, two Redis servers and one Cassandra node, with default settings. As in the paper, a
latency is the duration of a call of any action, unless its title names the action. Figures are medians of the rounds.
A run fails if a call fails, or if a message is lost or delivered twice.

`cqs audit replay --workload cqs-table` plays the same load from Spark and audits it, which needs more cores.
"""

import asyncio
import random
import secrets
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import count
from statistics import median, quantiles
from typing import Any

import uvloop

from benchmarks import downloads, table
from benchmarks.cluster_cost import CONTROL, OWN, deploy, deploy_control
from benchmarks.fleet import say
from benchmarks.retrying_client import Error, RetryingClient
from benchmarks.running import stop_on_signals
from benchmarks.scaling import Figures
from benchmarks.scheduled_load import Ledger
from deploy.cluster.ring import Ring, Tuning
from spark_jobs.workload import CQS_GOALS, cqs_row

SETTLE_S, DRAIN_S_MAX = 1.0, 60.0
_EMPTY = "empty"


class PaperLoad:
    """One window of the load, on new queues. `goal` is in messages a second for each queue."""

    def __init__(self, endpoints: Sequence[str], goal: int) -> None:
        self._workload, self._ledger, self._numbers, self._rng = cqs_row(goal), Ledger(), count(), random.Random(1)
        self._client = RetryingClient(endpoints, self._rng, self._note_attempt)
        self._took_ms: defaultdict[str, list[float]] = defaultdict(list)
        """By action, with empty receives apart."""
        self._errors: list[Error] = []
        self._is_sending = self._is_receiving = True

    async def measure(self, seconds: float) -> Figures:
        """Raises AssertionError if an attempt failed, or if a message was lost or delivered twice."""
        workload, name = self._workload, f"paper-{secrets.token_hex(4)}"
        try:
            created = [await self._client.call("CreateQueue", QueueName=f"{name}-{n}") for n in range(workload.queues)]
            urls = [queue["QueueUrl"] for queue in created]
            async with asyncio.TaskGroup() as tasks:
                senders = [tasks.create_task(self._send(url)) for url in urls * workload.senders]
                for url in urls * workload.receivers:
                    tasks.create_task(self._receive(url, tasks))
                await asyncio.sleep(SETTLE_S)
                self._took_ms.clear()
                start_s = time.monotonic()
                await asyncio.sleep(seconds)
                figures = self._summarize(time.monotonic() - start_s)
                await self._drain(senders)
            for url in urls:
                await self._client.call("DeleteQueue", QueueUrl=url)
        finally:
            self._client.close()
        outcome = self._ledger.outcome
        assert not (self._errors or outcome.missing or outcome.duplicates), (self._errors[:3], outcome)
        return figures

    def _summarize(self, seconds: float) -> Figures:
        sends, receives, deletes = (self._took_ms[f"{verb}Message"] for verb in ("Send", "Receive", "Delete"))
        empty = self._took_ms[_EMPTY]
        calls = [*sends, *receives, *deletes, *empty]
        return {
            "sent/s": len(sends) / seconds,
            "received/s": len(receives) / seconds,
            "empty %": 100 * len(empty) / (len(empty) + len(receives)),
            "median ms": median(calls),
            "p95 ms": quantiles(calls, n=20)[-1],
            "send, median ms": median(sends),
            "receive, median ms": median(receives),
            "delete, median ms": median(deletes),
        }

    async def _drain(self, senders: Sequence[asyncio.Task[None]]) -> None:
        self._is_sending, give_up_s = False, time.monotonic() + DRAIN_S_MAX
        await asyncio.wait(senders)
        while time.monotonic() < give_up_s:
            if not self._ledger.outcome.missing:
                break
            await asyncio.sleep(0.05)
        self._is_receiving = False

    def _note_attempt(self, error: Error | None) -> None:
        if error:
            self._errors.append(error)

    async def _call(self, action: str, url: str, **members: object) -> dict[str, Any]:
        start_s = time.perf_counter()
        answer = await self._client.call(action, QueueUrl=url, **members)
        is_empty = action == "ReceiveMessage" and not answer.get("Messages")
        self._took_ms[_EMPTY if is_empty else action].append(1_000 * (time.perf_counter() - start_s))
        return answer

    async def _send(self, url: str) -> None:
        every_s = self._workload.senders / self._workload.send_rate
        due_s = time.monotonic() + self._rng.random() * every_s
        while self._is_sending:
            await asyncio.sleep(due_s - time.monotonic())
            number = next(self._numbers)
            await self._call("SendMessage", url, MessageBody=f"{number} ".ljust(self._workload.bytes, "x"))
            self._ledger.acknowledge(number, time.monotonic())
            due_s += every_s

    async def _receive(self, url: str, workers: asyncio.TaskGroup) -> None:
        while self._is_receiving:
            if messages := (await self._call("ReceiveMessage", url)).get("Messages"):
                self._ledger.deliver(int(messages[0]["Body"].partition(" ")[0]), 0.0, None)
                workers.create_task(self._work(url, messages[0]["ReceiptHandle"]))
            else:
                await asyncio.sleep(self._workload.pause_ms / 1_000)

    async def _work(self, url: str, handle: str) -> None:
        await asyncio.sleep(self._workload.process_ms / 1_000)
        await self._call("DeleteMessage", url, ReceiptHandle=handle)


async def measure(
    servers: Mapping[str, Sequence[str]], goals: Sequence[int], warm_up_s: float, seconds: float, rounds: int
) -> list[table.Row]:
    """Returns a row for each goal and server. `servers` has the endpoints of each."""
    await PaperLoad(servers[OWN], max(goals)).measure(warm_up_s)
    windows: dict[tuple[int, str], list[Figures]] = {(goal, name): [] for goal in goals for name in servers}
    for _ in range(rounds):
        for (goal, name), found in windows.items():
            found.append(await PaperLoad(servers[name], goal).measure(seconds))
            say(f"{goal}, {name}: " + ", ".join(f"{one:,.1f} {title}" for title, one in found[-1].items()))
    return [{"goal": goal, "server": name, **table.take_medians(found)} for (goal, name), found in windows.items()]


def main() -> None:
    stop_on_signals()
    parser = table.build_parser("paper", __doc__)
    parser.add_argument("--goals", type=int, nargs="+", choices=CQS_GOALS, default=CQS_GOALS, help="of each queue")
    parser.add_argument("--seconds", type=float, default=6.0, help="of a window (default: %(default)s)")
    parser.add_argument("--warm-up", type=float, default=50.0, help="seconds of it (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if min(options.seconds, options.warm_up, options.rounds) < 1:
        parser.error("give seconds, a warm-up and rounds of at least 1")
    with (
        Ring(tuning=Tuning(heap_min="2g", heap_max="2g")) as ring,
        deploy(ring, "paper", downloads.ROOT, count=2) as cluster,
        deploy_control() as control,
    ):
        servers = {OWN: cluster.endpoints, CONTROL: control.endpoints}
        rows = uvloop.run(measure(servers, options.goals, options.warm_up, options.seconds, options.rounds))
    table.save(parser, rows, windows=table.describe_rounds(options.rounds, options.seconds))


if __name__ == "__main__":
    main()
