"""CPU time and memory of a process tree, on Linux.

Memory counts a page that several processes share once (the kernel's proportional set size, PSS); the sum of what `ps`
shows would count the interpreter's own pages once per process.

The difference between two readings is the cost of the window between them. The CPU of children that ended is included
once their parent has waited for them.
"""

import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

_MB = 1e6


@dataclass(frozen=True, slots=True)
class Usage:
    """A reading: seconds of CPU since the start, and memory in MB."""

    cpu_s: float
    resident_mb: float
    processes: int


def usage(roots: Iterable[int]) -> Usage:
    """Returns the total of the processes and all their descendants."""
    cpu_s, resident_mb, processes = 0.0, 0.0, 0
    for process in {one for root in roots for one in _list_tree(root)}:
        with suppress(psutil.Error):
            times = process.cpu_times()
            cpu_s += times.user + times.system + times.children_user + times.children_system
            processes += 1
            resident_mb += _read_proportional_bytes(process) / _MB
    return Usage(cpu_s, resident_mb, processes)


def read_cpu_s(pid: int) -> float:
    """Returns the CPU time of all its threads, from the clock that clock_getcpuclockid(3) names on Linux; /proc counts
    only hundredths of a second. Raises OSError if the process is gone."""
    return time.clock_gettime(~pid << 3 | 2)


def add_up_cpu_s(roots: Iterable[int]) -> float:
    """Returns the CPU time of `usage`, more exactly, and without the long wait for the memory of a JVM."""
    cpu_s = 0.0
    for process in {one for root in roots for one in _list_tree(root)}:
        with suppress(psutil.Error, OSError):
            times = process.cpu_times()
            cpu_s += read_cpu_s(process.pid) + times.children_user + times.children_system
    return cpu_s


@dataclass(frozen=True, slots=True)
class Process:
    """A process of a tree, at one moment."""

    pid: int
    name: str
    resident_mb: float

    def peak_mb(self) -> float:
        """Returns its peak resident memory according to the kernel (VmHWM); 0 if it has ended."""
        try:
            lines = Path(f"/proc/{self.pid}/status").read_text().splitlines()
        except OSError:
            return 0.0
        return next((int(line.split()[1]) * 1_024 / _MB for line in lines if line.startswith("VmHWM:")), 0.0)


def below(root: int) -> list[Process]:
    """Returns all descendants of the process."""
    found = []
    for process in _list_tree(root)[1:]:
        with suppress(psutil.Error):
            found.append(Process(process.pid, process.name(), process.memory_info().rss / _MB))
    return found


def walk_descendants(parent: int) -> Iterator[int]:
    """Yields the descendants that main threads have started. Unlike `below`, it is cheap enough to call every few ms.
    It yields a process before it lists its children, so one that the caller has stopped has no later ones."""
    try:
        children = Path(f"/proc/{parent}/task/{parent}/children").read_text().split()
    except OSError:
        return
    for pid in map(int, children):
        yield pid
        yield from walk_descendants(pid)


def machine_cpu_s() -> float:
    """Returns the CPU seconds that all processes of the machine have used since boot."""
    times = psutil.cpu_times()
    return times.user + times.nice + times.system + times.irq + times.softirq


def _list_tree(root: int) -> list[psutil.Process]:
    """Returns the process and then its descendants, or nothing if it has ended."""
    try:
        process = psutil.Process(root)
        return [process, *process.children(recursive=True)]
    except psutil.NoSuchProcess:
        return []


def _read_proportional_bytes(process: psutil.Process) -> int:
    """Returns the PSS, or the resident memory of another user's process."""
    try:
        return process.memory_full_info().pss
    except psutil.AccessDenied:
        return process.memory_info().rss
