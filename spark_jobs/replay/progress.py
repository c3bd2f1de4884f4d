"""Progress of a running job: tasks send small datagrams to the driver, which sums and shows them, and tells a task that
asks how far all of them have got. A lost datagram costs only a figure on the screen, or a little time.

Spark may run a task again, and keeps the output of only one attempt. So the driver lets only the first one make calls:

    attempt 7 ── claim s0-0 ──► driver: s0-0 is 7's ──► calls … the executor is lost, and its observations
    attempt 9 ── claim s0-0 ──► driver: s0-0 is 7's ──► TaskRefused, before any call
"""

from __future__ import annotations

import json
import math
import socket
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

from spark_jobs.common.errors import TaskRefused

EVERY_S = 2.0
ANSWER_S_MAX = 1.0
CLAIMS_MAX = 30
"""How often a claim is sent without an answer."""
START_S, START_S_MAX = 0.5, 180.0
"""How long after the last task the schedule begins, and how long the first waits for that one."""
_BYTES_MAX = 4_096
_REASON_MAX = 280


class Reporter:
    """A task's side. `add` counts, and sends about once a second."""

    def __init__(self, address: tuple[str, int]) -> None:
        self._address = address
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self._counts: Counter[str] = Counter()
        self._sent_s = 0.0

    def add(self, counts: Mapping[str, int]) -> None:
        self._counts.update(counts)
        if time.monotonic() - self._sent_s >= 1.0:
            self.send()

    def send(self) -> None:
        """Sends what was counted since the last time."""
        self._sent_s = time.monotonic()
        self._socket.sendto(json.dumps(self._counts).encode(), self._address)
        self._counts.clear()

    def close(self) -> None:
        self.send()
        self._socket.close()


def fetch_totals(address: tuple[str, int]) -> dict[str, int] | None:
    """The totals that the driver has received from all tasks, at most about a second old; None without an answer."""
    totals: dict[str, int] | None = _ask(address, [])
    return totals


def await_start(address: tuple[str, int], phase: str, task: int, tasks: int) -> float:
    """Waits until all tasks of the phase run, and returns their common start by this machine's monotonic clock. Raises
    TaskRefused."""
    until_s = time.monotonic() + START_S_MAX
    while (left_s := _ask(address, ["ready", phase, task, tasks])) is None:
        if time.monotonic() > until_s:
            raise TaskRefused(f"Spark does not run the {tasks} tasks of the load at once: give it that many cores.")
        time.sleep(0.05)
    return time.monotonic() + float(left_s)


def measure_quiet_s(address: tuple[str, int], task: int, is_busy: bool) -> float:
    """Tells whether this task is busy, and returns for how long none has been; 0 without an answer."""
    return float(_ask(address, [task, is_busy]) or 0)


@contextmanager
def claim_task(address: tuple[str, int], task: str, attempt: int) -> Iterator[None]:
    """Enters the block only for the first attempt that claims the task. Raises TaskRefused for any other, with the
    error that ended the first, since Spark shows only the last; and if the driver does not answer."""
    answers = (_ask(address, [task, attempt, ""]) for _ in range(CLAIMS_MAX))
    answer = next(filter(None, answers), None)
    if answer is None:
        raise TaskRefused(f"A task can't reach the driver at {address[0]}, UDP port {address[1]}: allow UDP to it.")
    first, reason = answer
    if first != attempt:
        reason = reason or "its executor was lost, or spark.speculation is on"
        raise TaskRefused(f"Spark started the task of {task} again, which would repeat its calls: {reason}")
    try:
        yield
    except Exception as error:
        _ask(address, [task, attempt, " ".join(str(error).split())[:_REASON_MAX] or type(error).__name__])
        raise


def _ask(address: tuple[str, int], question: list[Any]) -> Any:
    """None without an answer."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking, suppress(OSError, ValueError):
        asking.settimeout(ANSWER_S_MAX)
        asking.sendto(json.dumps(question).encode(), address)
        return json.loads(asking.recv(_BYTES_MAX))
    return None


@contextmanager
def show_progress(
    tell: Callable[[str], None], host: str = "127.0.0.1", bound_to: str = "127.0.0.1"
) -> Iterator[tuple[str, int]]:
    """The driver's side: yields the address for tasks, which reach the driver as `host`, and shows totals every EVERY_S
    while they change."""
    listening = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    listening.bind((bound_to, 0))
    listening.settimeout(0.2)
    ending = threading.Event()
    thread = threading.Thread(target=_listen, args=(listening, ending, tell), name="progress", daemon=True)
    thread.start()
    try:
        yield host, listening.getsockname()[1]
    finally:
        ending.set()
        thread.join()
        listening.close()


def _listen(listening: socket.socket, ending: threading.Event, tell: Callable[[str], None]) -> None:
    totals: Counter[str] = Counter()
    claims: dict[str, tuple[int, str]] = {}
    ready: defaultdict[str, dict[int, float]] = defaultdict(dict)
    idle_since: dict[int, float] = {}
    told, told_s = "", time.monotonic()
    while not ending.is_set():
        with suppress(OSError, ValueError, TypeError):
            datagram, address = listening.recvfrom(_BYTES_MAX)
            match json.loads(datagram):
                case []:
                    listening.sendto(json.dumps(totals).encode(), address)
                case [str(task), int(attempt), str(reason)]:
                    if task not in claims or (reason and claims[task][0] == attempt):
                        claims[task] = (attempt, reason)
                    listening.sendto(json.dumps(claims[task]).encode(), address)
                case ["ready", str(phase), int(place), int(tasks)]:
                    ready[phase].setdefault(place, now_s := time.monotonic())
                    idle_since[place] = math.inf
                    left_s = max(ready[phase].values()) + START_S - now_s if len(ready[phase]) == tasks else None
                    listening.sendto(json.dumps(left_s).encode(), address)
                case [int(place), bool(is_busy)]:
                    now_s = time.monotonic()
                    idle_since[place] = math.inf if is_busy else min(idle_since.get(place, now_s), now_s)
                    listening.sendto(json.dumps(max(0, now_s - max(idle_since.values()))).encode(), address)
                case dict(counts):
                    totals.update(counts)
        text = "  ".join(f"{name} {count}" for name, count in sorted(totals.items()))
        if text != told and time.monotonic() - told_s >= EVERY_S:
            tell(text)
            told, told_s = text, time.monotonic()
