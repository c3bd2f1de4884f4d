"""Finds the dead-letter queues whose retention lets a dead letter vanish early.

As in SQS, a standard queue's message keeps its age when it is dead-lettered. If the dead-letter queue has the shorter
retention, a message that fails late has expired there when it arrives:

    day          0           4     5                    14
    orders       ├─────────────── fails ────────────────┤
    orders-dead  ├───────────┤     └► deleted at once
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from cqs.model.limits import RETENTION_S_MAX
from cqs.model.options.table import BACKOFF
from cqs.model.queue import DEAD_LETTER, EXPIRED_TAG, Queue, is_fifo_url, name_of_arn
from cqs.util.plural import count_period

RETENTION_S = RETENTION_S_MAX
"""The retention of a dead-letter queue that CQS creates."""


class Retention(NamedTuple):
    """Holds what decides how long a queue keeps a message."""

    name: str
    seconds: int
    tags: Mapping[str, str] = {}

    @classmethod
    def of(cls, queue: Queue) -> Retention:
        return cls(queue.name, queue.settings.retention_ms // 1_000, queue.tags)


class EarlyExpiry(NamedTuple):
    """Says how a queue loses its dead letters, and what to do."""

    problem: str
    remedy: str

    def __str__(self) -> str:
        return f"{self.problem}; {self.remedy}"


def find_early_expiry(source: Retention, target: Retention) -> EarlyExpiry | None:
    """Returns the warning if the dead-letter queue `target` deletes a message that `source` would still have kept. The
    dead letters of a FIFO queue, and of one that dead-letters what expires, begin a new retention period."""
    dead_letters_expired = source.tags.get(EXPIRED_TAG) == DEAD_LETTER or BACKOFF.find(source.tags)
    if target.seconds >= source.seconds or is_fifo_url(source.name) or dead_letters_expired:
        return None
    longer, shorter = count_period(source.seconds), count_period(target.seconds)
    return EarlyExpiry(
        f"{source.name} keeps messages for {longer}, but its dead-letter queue {target.name} only for {shorter} from "
        "their first send, so a message that fails later is deleted at once",
        f"run `cqs set {target.name} -a MessageRetentionPeriod={RETENTION_S // 86_400}d`",
    )


def list_early_expiries(queues: Iterable[Queue]) -> Iterator[tuple[Queue, EarlyExpiry]]:
    """Yields each of the queues that loses dead letters in another one of them, with the warning."""
    by_key = {queue.key: queue for queue in queues}
    for queue in by_key.values():
        key = queue.settings.redrive and name_of_arn(queue.settings.redrive.target_arn)
        target = by_key.get(key) if key else None
        if target and (found := find_early_expiry(Retention.of(queue), Retention.of(target))):
            yield queue, found
