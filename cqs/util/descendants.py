"""Finds and kills the processes that another one has started, also after its death, when they have a new parent.

A process group would be simpler, but a program that leaves its group no longer gets Ctrl-C or its terminal's input.

Resource trackers, as of `multiprocessing` and joblib, are never killed. They remove the shared memory, semaphores and
folders of the killed processes, and then exit.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

MARK_VARIABLE = "_CQS_WORKER"
"""The environment variable that descendants inherit, and by whose value, the mark, an orphan is recognized."""
_ROUNDS_MAX = 10
"""The most rounds of killing. Several are needed if processes start others meanwhile."""
_TRACKER = b".resource_tracker import main"
"""The text that identifies a resource tracker's command line."""
_HAS_PROC = sys.platform == "linux"


class Process(NamedTuple):
    """Describes a process as the system lists it: its parent's id, its state letter and its start."""

    parent: int
    state: str
    started: str
    """Its start time, which tells it from a later process with the same id."""


class Descendants:
    """Tracks the processes that `root` starts from now on, and theirs, unless they start a session of their own. An
    orphan is recognized if it has the mark in its environment, was given to `add`, or was seen by `look`."""

    def __init__(self, root: int, mark: str) -> None:
        self._root, self._session = root, os.getsid(root)
        self._mark = f"{MARK_VARIABLE}={mark}".encode()
        self._older = {(pid, one.started) for pid, one in self._read_session().items()}
        self._known: set[tuple[int, str]] = set()

    def add(self, pid: int) -> None:
        """Counts this process as a descendant, whoever its parent is."""
        self._known.update((pid, one.started) for one in read_processes(pid).values())

    def look(self) -> None:
        """Remembers the present descendants, so that they are found as orphans too. It is cheap on Linux while there is
        nothing to see."""
        lists = list(Path(f"/proc/{self._root}/task").glob("*/children")) if _HAS_PROC else []
        if self._known or not lists or {int(pid) for one in lists for pid in _read(one).split()} - {os.getpid()}:
            self._find(by_mark=False)

    def kill(self) -> None:
        _kill_all(lambda: self._find(by_mark=True))

    def _find(self, by_mark: bool) -> set[int]:
        processes = self._read_session()
        new = {pid: one for pid, one in processes.items() if (pid, one.started) not in self._older}
        found = {pid for pid, one in processes.items() if (pid, one.started) in self._known}
        if by_mark:
            found |= {pid for pid in processes if self._mark in _read_environment(pid)}
        while more := {pid for pid, one in new.items() if one.parent == self._root or one.parent in found} - found:
            found |= more
        self._known = {(pid, processes[pid].started) for pid in found}
        return found

    def _read_session(self) -> dict[int, Process]:
        members = {}
        for pid, process in read_processes().items():
            with suppress(OSError):
                if pid != self._root and os.getsid(pid) == self._session:
                    members[pid] = process
        return members


def kill_group(group: int) -> None:
    """Kills the members of a process group; the caller last, if it is one."""

    def find() -> set[int]:
        members = set()
        for pid in _list_pids() if _HAS_PROC else read_processes():
            with suppress(OSError):
                if os.getpgid(pid) == group:
                    members.add(pid)
        return members - {os.getpid()}

    with suppress(ProcessLookupError, PermissionError):
        os.killpg(group, 0)
        if not any(map(_is_tracker, find())):
            os.killpg(group, signal.SIGKILL)
            return
        _kill_all(find)
        if os.getpgrp() == group:
            os.kill(os.getpid(), signal.SIGKILL)


def watch_group(group: int, lifeline: int) -> subprocess.Popen[bytes]:
    """Starts a process that calls `kill_group` when the other end of this pipe closes. Until then it is only a shell,
    if there is one. Raises OSError."""
    shell = ["/bin/sh", "-c", 'trap "" TERM INT HUP; read _; exec "$@"', "sh"] if os.path.exists("/bin/sh") else []
    command = [*shell, sys.executable, "-I", "-S", __file__, str(group)]
    return subprocess.Popen(command, stdin=lifeline, stdout=subprocess.DEVNULL, start_new_session=True)


def _kill_all(find: Callable[[], set[int]]) -> None:
    seen: set[int] = set()
    for _ in range(_ROUNDS_MAX):
        if not (found := find() - seen):
            return
        for pid in [pid for pid in sorted(found) if not _is_tracker(pid)]:
            with suppress(ProcessLookupError, PermissionError):
                os.kill(pid, signal.SIGKILL)
        seen |= found


def _is_tracker(pid: int) -> bool:
    command = _read(Path(f"/proc/{pid}/cmdline")) if _HAS_PROC else _run_ps("ww", "-o", "command=", "-p", str(pid))
    return _TRACKER in command


def is_stopped(pid: int) -> bool:
    """Returns whether the process is suspended, by a signal such as SIGSTOP, or by a debugger."""
    return any(one.state in "Tt" for one in read_processes(pid).values())


def read_processes(only: int | None = None) -> dict[int, Process]:
    """Returns the machine's processes by id: all of them, or `only` that one if it exists."""
    if not _HAS_PROC:
        rows = _run_ps("-o", "pid=,ppid=,stat=,lstart=", f"-p{only}" if only else "-A").decode().splitlines()
        return {
            int(pid): Process(int(parent), state[0], " ".join(at)) for pid, parent, state, *at in map(str.split, rows)
        }
    processes = {}
    for pid in [only] if only else _list_pids():
        if fields := _read(Path(f"/proc/{pid}/stat")).rpartition(b")")[2].decode().split():
            processes[pid] = Process(int(fields[1]), fields[0], fields[19])
    return processes


def _list_pids() -> list[int]:
    with suppress(OSError):
        return [int(name) for name in os.listdir("/proc") if name.isdigit()]
    return []


def _read_environment(pid: int) -> bytes:
    return _read(Path(f"/proc/{pid}/environ")) if _HAS_PROC else _run_ps("eww", "-o", "command=", "-p", str(pid))


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:
        return b""


def _run_ps(*arguments: str) -> bytes:
    return subprocess.run(["/bin/ps", *arguments], capture_output=True, check=False).stdout


if __name__ == "__main__":  # for `watch_group`, with the standard library alone
    sys.stdin.buffer.read()
    kill_group(int(sys.argv[1]))
