"""Keeps the counters of queues. To bound the number of series, only so many queues get a place, which means counters of
their own. All others are counted together as `_other`.

    first event, or first seen with messages, or room for all ──► own place, if one is free ──► kept
                                                              └──► `_other`

Places are permanent. A deleted queue keeps its place and its counts: no counter falls or jumps, and a queue created
again under the same name continues them. Only when another queue wants a place and none is free, the place of a queue
that has been gone for GONE_KEPT_MS is reused; its series end there (they do not move to `_other`, where they would look
like a burst), and its counts stay in the node's totals. With name patterns, half of the places are reserved for queues
that match one.
"""

from collections.abc import Callable, Container, Iterator, Sequence
from fnmatch import fnmatchcase

from cqs.model.message import Message
from cqs.model.queue import Queue, QueueName
from cqs.telemetry.metrics.declarations import QUEUE_COUNTERS
from cqs.telemetry.metrics.histogram import CallTimes, MessageTimes
from cqs.telemetry.metrics.timeseries import Ring

SIZE_SLOTS = 22
"""The number of slots in which message sizes are counted, by the bit length of (size - 1). Slot 10 holds the messages
of 513 to 1,024 bytes."""


class QueueStats:
    """Holds the counters of one queue, or of all that have none of their own."""

    __slots__ = (
        "account", "arrived", "bodies_from_store", "dead_lettered", "deduplicated", "delete_times", "deleted",
        "empty_receives", "expired", "from_store", "given_back", "gone_ms", "hidden", "is_fifo", "name", "processing",
        "purges", "receive_times", "received", "redelivered", "redriven", "refused", "refused_ms", "revealed", "ring",
        "send_times", "sent", "size_total", "sizes", "waits",
    )  # fmt: skip

    def __init__(self, account: str, name: str) -> None:
        self.account = account
        self.name = name
        self.is_fifo = name.endswith(".fifo")
        self.gone_ms = 0
        """When the queue was found to be deleted; 0 = it exists."""
        self.ring: Ring | None = None
        """The queue's history for charts. It is created when the queue has traffic or messages."""
        self.sent = self.received = self.deleted = self.empty_receives = self.deduplicated = self.redelivered = 0
        self.from_store = self.bodies_from_store = self.given_back = self.hidden = self.revealed = 0
        self.expired = self.dead_lettered = self.redriven = self.arrived = self.purges = 0
        self.refused = self.refused_ms = 0
        """How many messages the length limit has refused, and when it last did."""
        self.waits, self.processing = MessageTimes(), MessageTimes()
        """The times until the first receive, and from a receive to its delete."""
        self.sizes = [0] * SIZE_SLOTS
        self.size_total = 0
        self.send_times, self.receive_times, self.delete_times = CallTimes(), CallTimes(), CallTimes()
        """Durations of successful calls, a batch being one call: from when the queue is resolved to when the answer is
        known. A receive counts only if it found messages, and without the wait of its long poll."""

    @property
    def first_receives(self) -> int:
        return self.waits.count

    @property
    def waited_ms(self) -> int:
        return self.waits.total

    @property
    def processed(self) -> int:
        return self.processing.count

    @property
    def processed_ms(self) -> int:
        return self.processing.total

    def add(self, other: QueueStats) -> None:
        """Adds the other one's counts."""
        for field in QUEUE_COUNTERS:
            setattr(self, field, getattr(self, field) + getattr(other, field))
        self.waits.add(other.waits)
        self.processing.add(other.processing)
        self.sizes = [mine + theirs for mine, theirs in zip(self.sizes, other.sizes, strict=True)]
        self.size_total += other.size_total

    def look_at_times(self) -> list[float]:
        """Returns the median and the 99th percentile (ms) of sends, receives and deletes since the last call, in that
        order."""
        return [*self.send_times.look(), *self.receive_times.look(), *self.delete_times.look()]

    def count_sizes(self, messages: Sequence[Message]) -> None:
        """Adds the sizes of sent messages, in bytes, to their histogram."""
        for message in messages:
            size = len(message.body) if message.body.isascii() and not message.attributes else message.size
            slot = (size - 1).bit_length()
            self.sizes[slot if slot < SIZE_SLOTS else -1] += 1
            self.size_total += size


PLACES = 500
GONE_KEPT_MS = 600_000
OTHER = "_other"


class QueueTable:
    """Gives a limited number of queues counters of their own, and counts the others together. Belongs to the event
    loop; a scrape's thread may read."""

    def __init__(self, places: int = PLACES, patterns: Sequence[str] = ()) -> None:
        self._places = places
        self._patterns = tuple(patterns)
        self._plain_max = places - places // 2 if patterns else places
        self._plain = 0
        self._by_name: dict[QueueName, QueueStats] = {}
        self.by_uid: dict[int, QueueStats] = {}
        """The counters by queue uid, as the fast path for every event. For a uid that is missing here, call `meet`."""
        self.other = QueueStats("", OTHER)
        self._retired = QueueStats("", "")
        self._now_ms = self._first_gone_ms = 0

    def __len__(self) -> int:
        return len(self._by_name)

    def __iter__(self) -> Iterator[QueueStats]:
        """Yields the counters of the queues that have a place."""
        return iter(list(self._by_name.values()))

    def get(self, name: QueueName) -> QueueStats | None:
        """Returns the queue's own counts; None when it has none."""
        return self._by_name.get(name)

    def meet(self, queue: Queue) -> QueueStats:
        """Returns the counters for the queue's events from now on: its own if it has or gets a place, otherwise
        `other`."""
        stats = self.by_uid.get(queue.uid)
        if stats is None:
            stats = self.by_uid[queue.uid] = self._by_name.get(queue.key) or self._admit(queue) or self.other
            stats.gone_ms = 0
        return stats

    def has_room_for(self, count: int) -> bool:
        """Returns whether that many queues would fit if all of them had a place."""
        return count <= self._plain_max

    def forget_gone(self, uids: Container[int], is_living: Callable[[QueueName], bool], now_ms: int) -> None:
        """Notes which admitted queues are gone. Call it periodically, with the uids of all existing queues."""
        self._now_ms = now_ms
        for uid in [uid for uid in self.by_uid if uid not in uids]:
            del self.by_uid[uid]
        for name, stats in self._by_name.items():
            stats.gone_ms = 0 if is_living(name) else stats.gone_ms or now_ms
        self._first_gone_ms = min((stats.gone_ms for stats in self._by_name.values() if stats.gone_ms), default=now_ms)

    def total(self, field: str) -> int:
        """Returns the total of all queues ever, including those that have left the table."""
        return int(sum(getattr(stats, field) for stats in (*self, self.other, self._retired)))

    def _admit(self, queue: Queue) -> QueueStats | None:
        is_wanted = any(fnmatchcase(queue.name, pattern) for pattern in self._patterns)
        if not is_wanted and self._plain >= self._plain_max and not self._retire(is_wanted=False):
            return None
        if len(self._by_name) >= self._places and not self._retire(is_wanted=is_wanted):
            return None
        stats = self._by_name[queue.key] = QueueStats(queue.account, queue.name)
        self._plain += not is_wanted
        return stats

    def _retire(self, *, is_wanted: bool) -> bool:
        """Frees the place of the queue that has been gone longest, and returns whether it did. `is_wanted` says that
        the new queue matches a name pattern. Only then may it take the place of a queue that matched one."""
        if self._now_ms - self._first_gone_ms < GONE_KEPT_MS:
            return False
        gone = [
            stats
            for stats in self
            if stats.gone_ms and self._now_ms - stats.gone_ms >= GONE_KEPT_MS and (is_wanted or self._is_plain(stats))
        ]
        if not gone:
            return False
        stats = min(gone, key=lambda one: one.gone_ms)
        del self._by_name[QueueName(stats.account, stats.name)]
        self._plain -= self._is_plain(stats)
        self._retired.add(stats)
        return True

    def _is_plain(self, stats: QueueStats) -> bool:
        return not any(fnmatchcase(stats.name, pattern) for pattern in self._patterns)
