"""Tracks which queues are active (may hold messages), so that periodic work costs nothing for the others.

On one server, a queue is active as long as it has a shard, and gets one before its first message
(`cqs.coherence.state.idle`). A cluster's nodes also tell each other (`cqs.coherence.queues.cluster_activity`).
"""

from collections.abc import Iterable
from typing import ClassVar

from cqs.cache.interface import ShardSummary
from cqs.coherence.shared import Mechanism
from cqs.model.queue import Queue
from cqs.util.loops import Loop

POLL_S = 5.0


class Activity(Mechanism):
    """Tracks which queues may hold messages."""

    knows_backlogs_at_start: ClassVar[bool] = True
    """Whether every queue that holds messages is active once the node has started, without being counted."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self._active: set[int] = set()

    def __contains__(self, queue: Queue) -> bool:
        """Returns whether the queue is active: it may hold messages, as far as this node knows."""
        return queue.storage_id in self._active

    def was_active(self, queue: Queue) -> bool:
        """Returns whether a queue that holds messages has had a shard for them, as it always has on one server."""
        return True

    def get_empty_ms(self, queue: Queue) -> int:
        """Returns when a recent count found the queue's shard ready and empty, or 0 if that was not kept."""
        return 0

    def list_active(self) -> list[Queue]:
        return self._to_queues(self._active)

    def list_marked(self) -> list[Queue]:
        """Returns the queues that may lately have been given messages."""
        return self.list_active()

    async def mark(self, queue: Queue) -> None:
        """Records that the queue is being sent to. Await this before messages are added to it in the store."""
        self.add(queue)

    def add(self, queue: Queue) -> None:
        """Records that the queue holds messages, or may."""
        self._active.add(queue.storage_id)

    def record(self, queue: Queue, snapshot: ShardSummary) -> None:
        """Takes note of a count of a shard that is not lost."""
        (self._active.add if snapshot.state.epoch else self._active.discard)(queue.storage_id)

    def build_loop(self) -> Loop:
        effect = "Queues that other nodes send to may not be counted."
        return Loop("activity marks", effect, self._poll, POLL_S, self.clock, first_s=0)

    async def _poll(self) -> None:
        await self.read()

    async def read(self) -> None:
        """Forgets the queues that were purged or deleted."""
        self._active = set(filter(self.registry.of_storage, self._active))

    def _to_queues(self, storage_ids: Iterable[int]) -> list[Queue]:
        return [queue for queue in map(self.registry.of_storage, sorted(storage_ids)) if queue is not None]
