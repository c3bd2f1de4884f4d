"""Keeps the move tasks in memory, where they are listed, cancelled and found by the runner that executes them. A move
task moves the messages of a dead-letter queue, its source, to other queues. The store keeps the same tasks across
restarts. The table is updated first, so that whoever saves a task saves its newest state."""

import asyncio
import contextlib
from collections.abc import Iterator

import msgspec

from cqs.coherence.registry import Registry
from cqs.errors import InvalidParameterValue, OverLimit
from cqs.model import limits
from cqs.model.queue import Queue, QueueName
from cqs.store.interface import MOVE_TASKS_KEPT, REPLAY_KEPT_MS, MoveStatus, MoveTask

RUNNING_ALREADY = (
    "There is already a task running. Only one active task is allowed for a source queue arn at a given time."
)
ACTIVE = frozenset({MoveStatus.RUNNING, MoveStatus.CANCELLING})


def source_of(task: MoveTask, registry: Registry) -> Queue | None:
    """Returns the queue that the task empties, or None if that is gone, even if a new queue has its name."""
    source = registry.get(task.source)
    return source if source is None or task.source_uid in (0, source.uid) else None


def is_orphan(task: MoveTask, registry: Registry, now_ms: int) -> bool:
    """Returns whether the task has ended and its source is gone, or it is an old replay."""
    is_gone = now_ms - task.started_ms > REPLAY_KEPT_MS if task.replay else source_of(task, registry) is None
    return task.status not in ACTIVE and is_gone


class MoveTable:
    """Holds all tasks by handle, and by source queue, newest first. Belongs to one event loop."""

    def __init__(self) -> None:
        self._tasks: dict[str, MoveTask] = {}
        self._of_source: dict[QueueName, list[str]] = {}
        self._starting: dict[QueueName, MoveTask] = {}
        self.changed = asyncio.Event()
        """Set when the runner should look for work again."""
        self.is_loaded = False
        """Whether the store's tasks have been read."""

    def get(self, handle: str) -> MoveTask | None:
        return self._tasks.get(handle)

    def put(self, task: MoveTask) -> None:
        """Adds the task and wakes the runner, or replaces the task with the same handle."""
        is_new = task.handle not in self._tasks
        self._tasks[task.handle] = task
        if is_new:
            handles = self._of_source.setdefault(task.source, [])
            handles.insert(0, task.handle)
            handles.sort(key=lambda handle: -self._tasks[handle].started_ms)
            for old in handles[MOVE_TASKS_KEPT:]:
                del self._tasks[old]
            del handles[MOVE_TASKS_KEPT:]
            self.changed.set()

    def forget_orphans(self, registry: Registry, now_ms: int) -> None:
        """Forgets the ended tasks of all queues that are gone."""
        for task in [task for task in self._tasks.values() if is_orphan(task, registry, now_ms)]:
            del self._tasks[task.handle]
            self._of_source[task.source].remove(task.handle)
            if not self._of_source[task.source]:
                del self._of_source[task.source]

    def count(self, handle: str, moved: int, expiries_removed: int = 0) -> None:
        """Adds to the number of messages that the task has moved, and of the jobs among them that lost their expiry."""
        task = self._tasks[handle]
        self._tasks[handle] = msgspec.structs.replace(
            task, moved=task.moved + moved, expiries_removed=task.expiries_removed + expiries_removed
        )

    def active(self) -> list[MoveTask]:
        return [task for task in self._tasks.values() if task.status in ACTIVE]

    def of_source(self, source: QueueName, limit: int) -> list[MoveTask]:
        """Returns the newest tasks of a source queue, newest first."""
        return [self._tasks[handle] for handle in self._of_source.get(source, [])[:limit]]

    def newest(self) -> list[MoveTask]:
        """Returns the newest task of each source queue."""
        return [self._tasks[handles[0]] for handles in self._of_source.values() if handles]

    @contextlib.contextmanager
    def starting(self, task: MoveTask) -> Iterator[None]:
        """Reserves the source's single slot while a task is started. Raises InvalidParameterValue if it is taken,
        OverLimit if the account has too many active tasks."""
        busy = [*self.active(), *self._starting.values()]
        if any(other.source == task.source for other in busy):
            raise InvalidParameterValue(RUNNING_ALREADY)
        if sum(other.account == task.account for other in busy) >= limits.MOVE_TASKS_ACTIVE_MAX:
            raise OverLimit(
                f"There are {limits.MOVE_TASKS_ACTIVE_MAX} active message move tasks, the maximum. Wait for "
                "one to end, or cancel one."
            )
        self._starting[task.source] = task
        try:
            yield
        finally:
            del self._starting[task.source]

    def wake_runner(self) -> None:
        """Makes the runner look for work again."""
        self.changed.set()
