"""Reads bodies into the cache before their messages are received. A load reads none, so without this every receive from
a refilled shard would wait for the store.

    front of the line   │◄── GAP ──►│◄──────────────────── REACH ────────────────────►│
                         receives    a round reads what lacks a body here
                         read these

Receives that had to read small bodies start a round. The next one starts when this node has taken STEP more messages
of the shard, so nothing is read for a queue without consumers. A round that finds nothing to read, or of which the
cache keeps little, ends this for a pause. That covers a cache without room, and a store so slow that receives come
first. It also settles which node reads: of two that read the same bodies, the slower one pauses.

A round adds no message to the cache, and is fenced like a put (`cqs.coherence.state.epochs`). A message that is
missing, damaged, or perhaps a second copy of a send stays without its body, and its receive deals with it. FIFO queues
and pools are left out, since their next messages depend on what consumers do.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress

from cqs.cache.interface import CONTENT_BYTES_MAX
from cqs.coherence.retries.interface import Retries
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.epochs import Epochs, ObservedEpoch
from cqs.errors import CacheUnavailable, OutcomeUnknown, StoreUnavailable
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.store.interface import READ_AT_ONCE
from cqs.util.failures import Work

GAP, REACH, STEP = 100, 1_000, 200
MISSES_MIN = 10
"""This many bodies are read by receives before a round starts. A few are missing even without a refill."""
PAGE = 2 * READ_AT_ONCE
"""How many bodies are read at once, after the first READ_AT_ONCE of a round were small."""
ROUNDS_AT_ONCE = 4
"""Bounds the bytes being read, and leaves turns of the background to fills."""
PAUSE_S, LARGE_PAUSE_S = 2.0, 60.0
"""The pause after a useless round, and after one that met a body too large for the cache."""
SHARDS_MAX = 10_000
_WORK = Work("read ahead", "Receives from a refilled queue are slower.", is_urgent=True)


class ReadAhead(Mechanism):
    """Keeps the bodies of a standard shard's next messages in the cache, while this node takes messages from it."""

    epochs: Epochs
    retries: Retries

    def __post_init__(self) -> None:
        super().__post_init__()
        self.due_in: dict[int, int] = {}
        """For the storage id of each shard that is read ahead, how many messages are taken before its next round."""
        self._paused_until_s: dict[int, float] = {}
        self._misses: dict[int, int] = {}
        self._rounds = 0

    def note_read(self, queue: Queue, read: Collection[Message]) -> None:
        """Starts a round, if it may help, after a receive has read these messages from the store."""
        if queue.settings.is_fifo or queue.pool is not None or not read or any(map(_is_large, read)):
            return
        if len(self._misses) >= SHARDS_MAX:
            self._misses.clear()
        misses = self._misses[queue.storage_id] = self._misses.get(queue.storage_id, 0) + len(read)
        if misses >= MISSES_MIN and self.clock.monotonic_s() >= self._paused_until_s.get(queue.storage_id, 0.0):
            del self._misses[queue.storage_id]
            self._start(queue)

    def note_taken(self, queue: Queue, count: int) -> None:
        """Counts messages that this node has taken, and starts the shard's next round if that is due."""
        if (left := self.due_in.get(queue.storage_id)) is not None:
            self.due_in[queue.storage_id] = left - count
            if left <= count:
                self._start(queue)

    def _start(self, queue: Queue) -> None:
        if self._rounds < ROUNDS_AT_ONCE:
            self.background.start_in_turn(_WORK, f"read ahead {queue.storage_id}", lambda: self._run_round(queue))

    async def _run_round(self, queue: Queue) -> None:
        """Raises no error of the store or the cache: receives meet those too, and report them."""
        if self._rounds >= ROUNDS_AT_ONCE:
            return
        for known in (self.due_in, self._paused_until_s):
            if len(known) >= SHARDS_MAX:
                known.clear()
        self.due_in[queue.storage_id], pause_s = STEP, PAUSE_S
        self._rounds += 1
        try:
            with suppress(CacheUnavailable, StoreUnavailable, OutcomeUnknown):
                pause_s = await self._copy_bodies(queue)
        finally:
            self._rounds -= 1
            if pause_s:
                self.due_in.pop(queue.storage_id, None)
                self._paused_until_s[queue.storage_id] = self.clock.monotonic_s() + pause_s

    async def _copy_bodies(self, queue: Queue) -> float:
        """Returns how long to pause, or 0 if the round was useful."""
        shard, began_s = shard_of(queue), self.clock.monotonic_s()
        epoch, found = await self.cache.find_bodiless(shard, GAP, REACH)
        observed = ObservedEpoch(epoch, began_s)
        wanted = [one for one in dict.fromkeys(found) if (queue.storage_id, one) not in self.store.damage]
        for page in _split(wanted):
            read = await self.store.read(queue, page)
            small = [one for one in read if not _is_large(one)]
            unrepeated = await self.retries.filter_unrepeated(queue, small)
            kept = await self.cache.add_contents(shard, self.epochs.validate(observed), unrepeated)
            if len(small) < len(read):
                return LARGE_PAUSE_S
            if 2 * kept <= len(page):
                return PAUSE_S
        return 0.0 if wanted else PAUSE_S


def _is_large(message: Message) -> bool:
    return message.weight >= CONTENT_BYTES_MAX


def _split(addresses: Sequence[int]) -> list[Sequence[int]]:
    rest = [addresses[start : start + PAGE] for start in range(READ_AT_ONCE, len(addresses), PAGE)]
    return [addresses[:READ_AT_ONCE], *rest] if addresses else []
