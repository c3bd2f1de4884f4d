"""Announcements tell all nodes, through the store, that something changed: a queue, a move task, the data centre
that serves a queue, or a change that a console can undo.

    publish ──► outbox ──► store ──► inbox of every node, at its next heartbeat ──► applied ──► cleared

The store delivers an announcement to a node only once, so both boxes keep theirs until the step has succeeded.
"""

import contextlib
from collections.abc import Callable

import structlog

from cqs.errors import CqsError
from cqs.store.coordination import Announcement, Coordination

_log = structlog.get_logger("cqs.announcements")


class Announcements:
    """Sends and receives one node's announcements, and keeps each until it has been stored or applied. Belongs to one
    event loop."""

    def __init__(self, coordination: Coordination, *, has_peers: bool = True) -> None:
        self._coordination, self._has_peers = coordination, has_peers
        self._publishing = 0
        self.outbox: list[Announcement] = []
        self.inbox: list[Announcement] = []
        self.listeners: dict[str, Callable[[str], None]] = {}
        """The functions that get the subject of each announcement of a kind as it arrives. They must not raise."""
        self.has_missed = False
        """Whether some announcements were too old to be read. If so, everything that they could concern must be
        reloaded."""

    async def publish(self, announcement: Announcement) -> None:
        """Announces now if possible, else at a later heartbeat. Postponed announcements go first; concurrent calls each
        send their own. A node without peers announces nothing. Never raises."""
        if not self._has_peers:
            return
        self.outbox.append(announcement)
        self._publishing += 1
        try:
            await (self.flush() if len(self.outbox) > self._publishing else self._announce(announcement))
        except CqsError as error:
            _log.warning("announcement_postponed", reason=str(error))
        finally:
            self._publishing -= 1

    async def flush(self) -> None:
        """Empties the outbox. Raises StoreUnavailable, OutcomeUnknown."""
        while self.outbox:
            await self._announce(self.outbox[0])

    async def _announce(self, announcement: Announcement) -> None:
        await self._coordination.announce(announcement)
        with contextlib.suppress(ValueError):  # a concurrent flush has removed it
            self.outbox.remove(announcement)

    async def receive(self) -> None:
        """Adds new announcements to the inbox, and passes them to their listeners. Raises StoreUnavailable."""
        received = await self._coordination.read_announcements()
        self.inbox += received or ()
        self.has_missed |= received is None
        for one in received or ():
            if listener := self.listeners.get(one.kind):
                listener(one.subject)

    def clear_inbox(self) -> None:
        """Empties the inbox, once everything received has been applied."""
        self.inbox, self.has_missed = [], False
