"""Gives processes a fixed share of a core, by stopping and continuing them. That needs no privileges, unlike a cgroup.

The share is of CPU time, so a process loses nothing while it waits for a core or for an answer.
"""

import os
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial

from benchmarks.proc import read_cpu_s, walk_descendants

SLICE_S = 0.01
"""A stopped process continues when it has earned this much CPU time. It can save up twice as much."""
_TICK_S = 0.002


@dataclass(slots=True)
class Allowance:
    """A token bucket of CPU seconds. What a process overdraws, it pays back."""

    share: float
    left_s: float = 0.0
    may_run: bool = True

    def charge(self, elapsed_s: float, used_s: float) -> None:
        self.left_s = min(self.left_s + self.share * elapsed_s - used_s, 2 * SLICE_S)
        self.may_run = self.left_s >= (0 if self.may_run else SLICE_S)


class ProcessTree:
    """A process and its descendants, such as PostgreSQL's. They are listed at each call: an autovacuum worker that ran
    unseen for a moment would leave a debt for which the whole tree is stopped for seconds."""

    def __init__(self, root: int) -> None:
        self._root = root
        self._cpu_s: dict[int, float] = {}

    def read_cpu_s(self) -> float:
        """Returns their CPU time, with that of members that have ended. Raises OSError if the root is gone."""
        for pid in walk_descendants(self._root):
            with suppress(OSError):
                self._cpu_s[pid] = read_cpu_s(pid)
        return read_cpu_s(self._root) + sum(self._cpu_s.values())

    def send_signal(self, number: int) -> None:
        """Raises OSError if the root is gone."""
        os.kill(self._root, number)
        for pid in walk_descendants(self._root):
            with suppress(ProcessLookupError):
                os.kill(pid, number)


@contextmanager
def throttled(pids: Sequence[int], share: float) -> Iterator[None]:
    """Each process gets at most `share` of a core, and runs freely afterwards. Raises OSError at the end if one is
    gone."""
    with ExitStack() as stack:
        for pid in pids:
            stack.enter_context(_limited(partial(read_cpu_s, pid), partial(os.kill, pid), share))
        yield


def throttled_tree(root: int, share: float) -> AbstractContextManager[None]:
    """As `throttled`, with one share for a process and all its descendants."""
    tree = ProcessTree(root)
    return _limited(tree.read_cpu_s, tree.send_signal, share)


@contextmanager
def _limited(read: Callable[[], float], send: Callable[[int], None], share: float) -> Iterator[None]:
    is_over = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        limit = pool.submit(_limit, read, send, share, is_over)
        try:
            yield
        finally:
            is_over.set()
    limit.result()


def _limit(read: Callable[[], float], send: Callable[[int], None], share: float, is_over: threading.Event) -> None:
    allowance, at_s, cpu_s = Allowance(share), time.monotonic(), read()
    try:
        while not is_over.wait(_TICK_S if allowance.may_run else (SLICE_S - allowance.left_s) / share):
            was_running, before_s, used_s = allowance.may_run, at_s, cpu_s
            at_s, cpu_s = time.monotonic(), read()
            allowance.charge(at_s - before_s, cpu_s - used_s)
            if allowance.may_run != was_running:
                send(signal.SIGCONT if allowance.may_run else signal.SIGSTOP)
    finally:
        send(signal.SIGCONT)
