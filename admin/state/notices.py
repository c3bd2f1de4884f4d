"""Notices tell the console's users about changes that can be undone, and how those changes ended.

    a delayed change    WAITING ──► RUNNING ──► DONE or FAILED
                           └──► UNDONE, or FAILED if the server stops
    changed settings    OFFERED ──► UNDONE or WITHDRAWN

Only the node that holds a change revises its notice. The other nodes keep copies, so that every console shows the same.
"""

from enum import StrEnum

import msgspec

from cqs.util.clock import Clock

NOTICES_MAX = 1_000


class Phase(StrEnum):
    """Says how far a change has come."""

    WAITING = "waiting"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    OFFERED = "offered"
    UNDONE = "undone"
    WITHDRAWN = "withdrawn"
    """The offer has expired, a later change has replaced it, or the server has stopped."""


class Restoration(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the tags and the retention period that an undo would give a queue, so that any node can check them."""

    queue: str
    tags: dict[str, str]
    new_tags: dict[str, str]
    """Those of the tags that the change has removed or replaced."""
    retention_ms: int
    is_retention_longer: bool
    """Whether the change has shortened the retention period."""


class Notice(msgspec.Struct, frozen=True, kw_only=True):
    """Describes one change. Nodes of neighbouring releases read each other's notices."""

    number: int
    revision: int = 0
    account: str
    text: str
    target: str = ""
    """What the change applies to, for the change log; "" if it applies to several things."""
    phase: Phase
    due_ms: int
    """When the time for undoing ends."""
    shown_until_ms: int
    outcome: str = ""
    """What was done or why it failed. Of an offer, it says why the last attempt to undo the change failed."""
    restoration: Restoration | None = None
    purged_uids: tuple[int, ...] = ()
    """The queues that the change purges."""

    @property
    def is_undoable(self) -> bool:
        return self.phase in (Phase.WAITING, Phase.OFFERED)

    @property
    def is_unfinished(self) -> bool:
        """Whether it is a delayed change whose outcome is still to come."""
        return self.phase in (Phase.WAITING, Phase.RUNNING)


class Notices:
    """Keeps the newest revision of each of the last NOTICES_MAX notices."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._by_number: dict[int, Notice] = {}

    def put(self, notice: Notice) -> None:
        """Keeps the notice, unless this or a later revision is known."""
        known = self._by_number.get(notice.number)
        if known is None or known.revision < notice.revision:
            self._by_number[notice.number] = notice
        if len(self._by_number) > NOTICES_MAX:
            del self._by_number[min(self._by_number.values(), key=lambda one: one.shown_until_ms).number]

    def get(self, number: int) -> Notice | None:
        return self._by_number.get(number)

    def list_shown(self, account: str) -> list[Notice]:
        """Returns the notices that the account's pages show now, the oldest first."""
        now_ms, hidden = self._clock.now_ms(), (Phase.UNDONE, Phase.WITHDRAWN)
        return [
            one
            for one in self._by_number.values()
            if one.account == account and now_ms < one.shown_until_ms and one.phase not in hidden
        ]
