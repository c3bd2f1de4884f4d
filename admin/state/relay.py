"""Lets every node of a cluster show and undo the changes that another node holds, by announcements through the store.
Each worker of a server is a node too. Redis is not needed.

    node A, which holds the change            store               node B
    ──────────────────────────────            ─────               ──────
    waits ──────────────────────────────────► notice ───────────► shows it, with "Undo"
                                              undo ◄───────────── checks the user's rights, asks, and waits
    cancels, unless the work has begun ◄──────┘
      └─────────────────────────────────────► notice ───────────► tells the user what A has done

A alone decides the race between an undo and the work, so B never reports an undo that came too late.
"""

from collections.abc import Callable
from contextlib import suppress

import msgspec

from cqs.cluster.cluster import Cluster
from cqs.errors import CqsError
from cqs.store.coordination import Announcement

from .notices import Notice
from .pending import PendingChanges

NOTICE, UNDO = "console notice", "console undo"
"""The kinds of the announcements. A node that does not know a kind ignores it."""
ANSWER_S_MAX, POLL_S = 6.0, 0.1
"""How long a node waits for a notice. Each announcement takes up to a heartbeat to arrive."""


class _UndoRequest(msgspec.Struct, frozen=True):
    number: int
    who: str


class Relay:
    """Exchanges one node's notices and requests to undo with the other nodes. Belongs to one event loop."""

    def __init__(self, cluster: Cluster, pending_changes: PendingChanges) -> None:
        self._cluster = cluster
        self._pending_changes = pending_changes
        if not cluster.is_standalone:
            pending_changes.share = self._share
            cluster.announcements.listeners |= {NOTICE: self._take_notice, UNDO: self._take_request}

    async def find(self, number: int) -> Notice | None:
        """Returns the change's notice. In a cluster, it waits ANSWER_S_MAX for one that may be on its way."""
        if self._cluster.is_standalone:
            return self._pending_changes.notices.get(number)
        return await self._wait_for(number, lambda _: True)

    async def ask_to_undo(self, notice: Notice, who: str) -> Notice | None:
        """Asks the node that holds the change to undo it. Returns the notice's next revision, or None if none comes
        within ANSWER_S_MAX; that node may then still get the request."""
        self._pending_changes.start(self._announce(UNDO, _UndoRequest(notice.number, who)))
        return await self._wait_for(notice.number, lambda one: one.revision > notice.revision)

    async def _wait_for(self, number: int, is_wanted: Callable[[Notice], bool]) -> Notice | None:
        clock = self._cluster.clock
        until_s = clock.monotonic_s() + ANSWER_S_MAX
        while (notice := self._pending_changes.notices.get(number)) is None or not is_wanted(notice):
            if clock.monotonic_s() >= until_s:
                return None
            await clock.sleep(POLL_S)
        return notice

    async def _share(self, notice: Notice) -> None:
        await self._announce(NOTICE, notice)

    async def _announce(self, kind: str, subject: Notice | _UndoRequest) -> None:
        await self._cluster.announcements.publish(Announcement(kind, msgspec.json.encode(subject).decode()))

    def _take_notice(self, subject: str) -> None:
        with suppress(msgspec.DecodeError):
            self._pending_changes.notices.put(msgspec.json.decode(subject, type=Notice))

    def _take_request(self, subject: str) -> None:
        with suppress(msgspec.DecodeError):
            self._pending_changes.start(self._undo(msgspec.json.decode(subject, type=_UndoRequest)))

    async def _undo(self, request: _UndoRequest) -> None:
        with suppress(CqsError):  # The notice tells the reason.
            await self._pending_changes.undo(request.number, request.who)
