"""A topic's history of published messages, and a subscription's replay of it. Immutable.

Both are derived from what users set (`cqs.service.history.rules`), and are stored with the topic.
"""

from enum import StrEnum

import msgspec

ARCHIVE_POLICY, REPLAY_POLICY, HISTORY_TAG = "ArchivePolicy", "ReplayPolicy", "cqs:history"
BEGINNING, REPLAY_STATUS = "BeginningArchiveTime", "ReplayStatus"
DAY_MS = 86_400_000
RETENTION_DAYS_MAX = 365


class History(msgspec.Struct, frozen=True):
    """Says that a topic keeps the messages that were published since `since_ms`, each for `retention_ms`."""

    since_ms: int
    retention_ms: int

    def find_beginning_ms(self, now_ms: int) -> int:
        """Returns the earliest time whose messages are still kept."""
        return max(self.since_ms, now_ms - self.retention_ms)


class Stage(StrEnum):
    """Names how far the replay of a ReplayPolicy has come."""

    READING = "reading"
    JOINING = "joining"
    """It delivers the last messages, and publishes wait for that (`cqs.service.history.catch_up`)."""
    COMPLETED = "completed"
    FAILED = "failed"
    """It has failed, or was cancelled."""


class Replay(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Holds the state of the replay that a subscription's ReplayPolicy has asked for."""

    id: str
    """A UUID, from which the handle of its move task is derived."""
    stage: Stage = Stage.READING
    joined_ms: int = 0
    """Since when publishes give the subscription their copies; 0 while they leave it out. It is higher than that of
    every earlier replay of the topic."""
    horizon_ms: int = 0
    """The replay may already have looked for the messages that were published before this time."""
    late_ids: tuple[str, ...] = ()
    """The addresses of messages that were stored after the horizon had passed them."""

    @property
    def is_active(self) -> bool:
        return self.stage in (Stage.READING, Stage.JOINING)
