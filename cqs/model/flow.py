"""A queue's flow controls: the limits on its deliveries and on its length, its back-off, and its archive."""

from enum import StrEnum

import msgspec

BACKOFF_MS_MIN, BACKOFF_MS_MAX = 1_000, 43_200_000
PAST_BACKOFFS_MAX = 16
RATE_MIN, RATE_MAX = 0.001, 100_000
_JITTER_STEPS, _JITTER_STRIDE = 1_024, 633
"""The stride is the golden ratio's share of the steps, so neighbouring receive numbers get distant jitters."""


class Backoff(msgspec.Struct, frozen=True):
    """Holds the least and the longest delay that follow a visibility timeout."""

    min_ms: int
    max_ms: int

    def compute_delay_ms(self, receive_count: int, receive_number: int) -> int:
        """Returns the delay of a message that was received `receive_count` times. It doubles with each receive, and
        the jitter adds up to a quarter, within `min_ms` and `max_ms`.

        The jitter comes from the lease's receive number, so a stored lease says when its back-off ends."""
        doubled_ms = self.min_ms << min(receive_count - 1, 20)
        high_ms = min(self.max_ms, doubled_ms + doubled_ms // 4)
        low_ms = max(self.min_ms, min(doubled_ms, high_ms - high_ms // 5))
        return low_ms + (high_ms - low_ms) * (receive_number * _JITTER_STRIDE % _JITTER_STEPS) // _JITTER_STEPS


class PastBackoff(msgspec.Struct, frozen=True):
    """Holds the back-off that a queue had until a change, or None if it had none. A delay is not stored: it is computed
    from the end of its lease, and from the back-off of that time."""

    until_ms: int
    backoff: Backoff | None


def record_backoff(past: tuple[PastBackoff, ...], replaced: Backoff | None, now_ms: int) -> tuple[PastBackoff, ...]:
    """Returns a queue's past back-offs with one that is replaced now, and without those whose delays are all over.
    Beyond PAST_BACKOFFS_MAX the oldest two become one, which is at least as long as either."""
    kept = [one for one in past if one.until_ms + BACKOFF_MS_MAX > now_ms]
    kept.append(PastBackoff(now_ms, replaced))
    if len(kept) > PAST_BACKOFFS_MAX:
        both = [one.backoff for one in kept[:2] if one.backoff]
        longer = Backoff(max(one.min_ms for one in both), max(one.max_ms for one in both)) if both else None
        kept[:2] = [PastBackoff(kept[1].until_ms, longer)]
    return tuple(kept)


class Flow(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Holds the flow controls that a queue's tags have set. None stands for a control that is off."""

    rate: float | None = None
    """The most deliveries a second, over all shards."""
    concurrency: int | None = None
    """The most messages in flight, over all shards."""
    backoff: Backoff | None = None
    messages_max: int | None = None
    """The number of messages, in any state, at which sends are refused."""
    archive: str | None = None
    """The name of the queue, in the same account, to which a delete moves its message."""

    @property
    def is_slow(self) -> bool:
        """Whether the rate leaves more than a second between two deliveries."""
        return self.rate is not None and self.rate < 1


class HeldBack(StrEnum):
    """Says why a receive got nothing although its queue has ready messages."""

    RATE = "rate"
    """The rate of the queue, or of a pool's tenant."""
    CONCURRENCY = "concurrency"
    """A limit on the messages in flight, of the queue or of a pool's tenant or zone."""
    CACHE = "cache"
    """The cache is unreachable, outdated or being filled."""
    BUSY = "busy"
    """The receive has missed the messages, and the next one may get them."""

    @property
    def cause(self) -> str:
        """The reason in words, as the subject of a sentence."""
        return _CAUSES[self]


_CAUSES = {
    HeldBack.RATE: "a rate limit",
    HeldBack.CONCURRENCY: "a concurrency limit",
    HeldBack.CACHE: "an unavailable cache",
    HeldBack.BUSY: "a busy server",
}
