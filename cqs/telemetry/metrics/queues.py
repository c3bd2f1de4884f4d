"""Keeps the counters of queues. To bound the number of series, only some queues get a place, which means counters of
their own. All others are counted together as `_other`.

    an event, or seen with messages ──► own place, if one is free or spare ──► spare after IDLE_KEPT_MS with neither
                                    └──► `_other`, until the next review
    there is room for all queues ─────► own place, which is spare until it is used
    far heavier than the lightest ────► that queue's place, at a review

A spare place stays with its queue, even a deleted one, until another queue needs it. So no counter falls or jumps, and
a queue created again under the same name continues them. When a place is given away, its series end (they do not move
to `_other`, where they would look like a burst), and its counts stay in the node's totals. With name patterns, half of
the places are reserved for queues that match one.

A queue's weight is the number of messages that it holds, plus those that came and went since the last review. A place
remembers its greatest weight, which fades slowly, and goes only to a queue that is MARGIN times as heavy. So similar
queues never trade places.

The traffic of a queue without a place is measured in a trial. The busier a queue is, the sooner after a review it is
used, so the first TRIALS_MAX get counters of their own for one period. Those are added to `_other` at its end.
"""

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import copy
from fnmatch import fnmatchcase
from heapq import nlargest

from cqs.model.queue import Queue, QueueName
from cqs.telemetry.metrics.declarations import MESSAGE_SIZE, QUEUE_COUNTERS
from cqs.telemetry.metrics.histogram import CallTimes, Histogram, MessageTimes
from cqs.telemetry.metrics.timeseries import Ring


class QueueStats:
    """Holds the counters of one queue, or of all that have none of their own."""

    __slots__ = (
        "account", "arrived", "bodies_from_store", "dead_lettered", "deduplicated", "delete_times", "deleted",
        "empty_receives", "expired", "from_store", "given_back", "hidden", "histograms", "is_fifo", "is_used",
        "kept_until_ms", "name", "processing", "purges", "receive_times", "received", "redelivered", "redriven",
        "refused", "refused_ms", "revealed", "ring", "send_times", "sent", "sizes", "waits", "weighed", "weight",
    )  # fmt: skip

    def __init__(self, account: str, name: str) -> None:
        self.account = account
        self.name = name
        self.is_fifo = name.endswith(".fifo")
        self.is_used = False
        """Whether the queue has had an event since the table's last review."""
        self.kept_until_ms = 0
        """The time from which the queue's place is spare."""
        self.weight, self.weighed = 0.0, 0
        """The place's faded greatest weight, and its `traffic` at the last review."""
        self.ring: Ring | None = None
        """The queue's history for charts. It is created when the queue has traffic or messages."""
        self.sent = self.received = self.deleted = self.empty_receives = self.deduplicated = self.redelivered = 0
        self.from_store = self.bodies_from_store = self.given_back = self.hidden = self.revealed = 0
        self.expired = self.dead_lettered = self.redriven = self.arrived = self.purges = 0
        self.refused = self.refused_ms = 0
        """How many messages the length limit has refused, and when it last did."""
        self.waits, self.processing = MessageTimes(), MessageTimes()
        """The times until the first receive, and from a receive to its delete."""
        self.sizes = Histogram.of(MESSAGE_SIZE, 1)
        self.send_times, self.receive_times, self.delete_times = CallTimes(), CallTimes(), CallTimes()
        """Durations of successful calls, a batch being one call: from when the queue is resolved to when the answer is
        known. A receive counts only if it found messages, and without the wait of its long poll."""
        times = self.send_times, self.receive_times, self.delete_times
        self.histograms = self.waits, self.processing, self.sizes, *times

    @property
    def traffic(self) -> int:
        """How many messages have come and gone. Empty receives do not count."""
        return self.sent + self.arrived + self.received + self.deleted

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
        self.sizes.add(other.sizes)

    def look_at_times(self) -> list[float]:
        """Returns the median and the 99th percentile (ms) of sends, receives and deletes since the last call, in that
        order."""
        return [*self.send_times.look(), *self.receive_times.look(), *self.delete_times.look()]


PLACES = 500
IDLE_KEPT_MS = 600_000
TRIALS_MAX = 100
WEIGHT_MIN, MARGIN = 10, 2
"""How heavy a queue must be to take a place that is in use: in messages, and as a multiple of that place's weight."""
HALF_LIFE_MS = 600_000
OTHER = "_other"


class _InUse(dict[QueueName, QueueStats]):
    """Maps the names of queues to their counters, and asks `find` for a name that it lacks."""

    def __init__(self, find: Callable[[QueueName], QueueStats]) -> None:
        self._find = find

    def __missing__(self, name: QueueName) -> QueueStats:
        stats = self[name] = self._find(name)
        stats.is_used = True
        return stats


class QueueTable:
    """Gives a limited number of queues counters of their own, and counts the others together. Belongs to the event
    loop; a scrape's thread may read."""

    def __init__(self, places: int = PLACES, patterns: Sequence[str] = ()) -> None:
        self._places = places
        self._patterns = tuple(patterns)
        self._plain_max = places - places // 2 if patterns else places
        self._by_name: dict[QueueName, QueueStats] = {}
        self._plain: set[QueueName] = set()
        """The queues that have a place and match no name pattern."""
        self.in_use = _InUse(
            lambda name: self._by_name.get(name) or self._admit(name) or self._trials.get(name, self.other)
        )
        """The counters for the events of a queue: its own if it has or gets a place, otherwise `other` or a trial's.
        Looking a queue up counts as using it, and it is listed from then until the next review."""
        self.other = QueueStats("", OTHER)
        self._trials: dict[QueueName, QueueStats] = {}
        self._trial_counters = [copy(self.other) for _ in range(TRIALS_MAX)]
        """They share the histograms of `other`. They are reused, so that a late count is not lost."""
        self._reviewed_ms = 0
        self._retired = QueueStats("", "")
        self._spare_plain: deque[QueueName] = deque()
        self._spare_matching: deque[QueueName] = deque()
        """The places that were spare at the last review, in the order in which they are given away."""

    def __len__(self) -> int:
        return len(self._by_name)

    def __iter__(self) -> Iterator[QueueStats]:
        """Yields the counters of the queues that have a place."""
        return iter(list(self._by_name.values()))

    def get(self, name: QueueName) -> QueueStats | None:
        """Returns the queue's own counts; None when it has none."""
        return self._by_name.get(name)

    def meet(self, queue: Queue) -> QueueStats:
        """Returns the counters for the events of a queue, as `in_use` does."""
        return self.in_use[queue.key]

    def offer(self, name: QueueName, is_living: Callable[[QueueName], bool]) -> None:
        """Gives an idle queue a place that is free, or the spare one of a deleted queue."""
        if name not in self._by_name:
            self._admit(name, is_living)

    def has_room_for(self, count: int) -> bool:
        """Returns whether that many queues would fit if all of them had a place."""
        return count <= self._plain_max

    @property
    def is_full(self) -> bool:
        """Whether no place is free or spare."""
        return len(self) >= self._places and not (self._spare_plain or self._spare_matching)

    def review(self, held: Mapping[QueueName, int], is_living: Callable[[QueueName], bool], now_ms: int) -> None:
        """Finds the spare places: first those of deleted queues, then those that have been idle longest. Then gives
        places to the heaviest queues that lack one. Call it every few seconds, with the queues that hold messages, and
        how many."""
        weights = self._end_trials(held)
        used = list(self.in_use)
        fading = 0.5 ** (max(0, now_ms - self._reviewed_ms) / HALF_LIFE_MS)
        self._reviewed_ms = now_ms
        self.in_use.clear()  # So each queue's next event marks it as used.
        spare = []
        for name, stats in self._by_name.items():
            stats.weight = max(stats.weight * fading, held.get(name, 0) + stats.traffic - stats.weighed)
            stats.weighed = stats.traffic
            if stats.is_used or name in held:
                stats.is_used, stats.kept_until_ms = False, now_ms + IDLE_KEPT_MS
            elif stats.kept_until_ms <= now_ms:
                spare.append(name)
        spare.sort(key=lambda name: (is_living(name), self._by_name[name].kept_until_ms))
        self._spare_plain = deque(name for name in spare if name in self._plain)
        self._spare_matching = deque(name for name in spare if name not in self._plain)
        heavy = (name for name, weight in weights.items() if weight >= WEIGHT_MIN and name not in self._by_name)
        for name in nlargest(TRIALS_MAX, filter(is_living, heavy), key=weights.__getitem__):
            if placed := self._admit(name) or self._displace(name, weights[name]):
                placed.weight, placed.kept_until_ms = weights[name], now_ms + IDLE_KEPT_MS
            elif not self._patterns:
                break
        self._trials = dict(
            zip((name for name in used if name not in self._by_name), self._trial_counters, strict=False)
        )

    def total(self, field: str) -> int:
        """Returns the total of all queues ever, including those that have left the table."""
        return int(sum(getattr(stats, field) for stats in (*self, self.other, self._retired)))

    def _end_trials(self, held: Mapping[QueueName, int]) -> dict[QueueName, int]:
        """Moves the counts of the trials to `other`. Returns the weights of the tried queues and of those `held`."""
        weights = {**held, **{name: held.get(name, 0) + stats.traffic for name, stats in self._trials.items()}}
        for stats in self._trial_counters:
            for field in QUEUE_COUNTERS:
                if count := getattr(stats, field):
                    setattr(self.other, field, getattr(self.other, field) + count)
                    setattr(stats, field, 0)
        return weights

    def _displace(self, name: QueueName, weight: int) -> QueueStats | None:
        """Gives the queue the lightest place, if it is heavy enough. Only a queue that matches a pattern can take the
        place of one that does. No place that the queue could take may be spare."""
        rivals = self._plain if self._is_plain(name) else self._by_name
        lightest = min(rivals, key=lambda one: (self._by_name[one].weight, one), default=None)
        if lightest is None or weight <= MARGIN * self._by_name[lightest].weight:
            return None
        self._free(lightest)
        return self._admit(name)

    def _is_plain(self, name: QueueName) -> bool:
        return not any(fnmatchcase(name.name, pattern) for pattern in self._patterns)

    def _free(self, name: QueueName) -> None:
        self._retired.add(self._by_name.pop(name))
        self._plain.discard(name)

    def _admit(self, name: QueueName, is_spared: Callable[[QueueName], bool] = lambda _: False) -> QueueStats | None:
        """Gives the queue a place if there is one, but not that of a queue which `is_spared`."""
        is_plain = not self._patterns or self._is_plain(name)
        if is_plain and len(self._plain) >= self._plain_max and not self._retire(self._spare_plain, is_spared):
            return None
        if len(self) >= self._places and not (
            self._retire(self._spare_plain, is_spared) or self._retire(self._spare_matching, is_spared)
        ):
            return None
        stats = self._by_name[name] = QueueStats(name.account, name.name)
        if is_plain:
            self._plain.add(name)
        return stats

    def _retire(self, spare: deque[QueueName], is_spared: Callable[[QueueName], bool]) -> bool:
        """Frees the first of these places that is still unused, and returns whether it did."""
        while spare and not is_spared(spare[0]):
            name = spare.popleft()
            if not self._by_name[name].is_used:
                self._free(name)
                return True
        return False
