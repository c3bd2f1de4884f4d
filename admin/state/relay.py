"""Lets every node of a cluster drain another node, and show and undo the changes that another node holds, by
announcements through the store. Each worker of a server is a node too. Redis is not needed.

    node A, which holds the change            store               node B
    ──────────────────────────────            ─────               ──────
    waits ──────────────────────────────────► notice ───────────► shows it, with "Undo"
                                              undo ◄───────────── checks the user's rights, asks, and waits
    cancels, unless the work has begun ◄──────┘
      └─────────────────────────────────────► notice ───────────► tells the user what A has done

A alone decides the race between an undo and the work, so B never reports an undo that came too late. Likewise, B
reports a drain only once A has answered that it has applied it.
"""

from collections.abc import Callable
from contextlib import suppress

import msgspec

from cqs.errors import CqsError
from cqs.node import drain
from cqs.service.engine import Engine
from cqs.store.coordination import Announcement, Node

from .notices import Notice
from .pending import PendingChanges

NOTICE, UNDO, DRAIN, DRAINED = "console notice", "console undo", "console drain", "console drained"
"""The kinds of the announcements. A node that does not know a kind ignores it."""
ANSWER_S_MAX, POLL_S = 6.0, 0.1
"""How long a node waits for a notice or an answer. Each announcement takes up to a heartbeat to arrive."""


class _UndoRequest(msgspec.Struct, frozen=True):
    number: int
    who: str


class _DrainRequest(msgspec.Struct, frozen=True):
    number: int
    incarnation: str
    """Whom it is for. A name would not do, since a restarted node hears recent announcements again."""
    is_draining: bool


class _DrainAnswer(msgspec.Struct, frozen=True):
    number: int
    done: drain.Drained


class Relay:
    """Exchanges one node's notices and requests with the other nodes. Belongs to one event loop."""

    def __init__(self, engine: Engine, pending_changes: PendingChanges) -> None:
        self._engine = engine
        self._cluster = cluster = engine.cluster
        self._pending_changes = pending_changes
        self._drained: dict[int, drain.Drained | None] = {}
        """The answers to the requests for which this node waits, by their numbers."""
        if not cluster.is_standalone:
            pending_changes.share = self._share
            cluster.announcements.listeners |= {NOTICE: self._take_notice, UNDO: self._take_request}
            cluster.announcements.listeners |= {DRAIN: self._take_drain, DRAINED: self._take_drained}

    async def find(self, number: int) -> Notice | None:
        """Returns the change's notice. In a cluster, it waits ANSWER_S_MAX for one that may be on its way."""
        if self._cluster.is_standalone:
            return self._pending_changes.notices.get(number)
        return await self._wait_for(lambda: self._pending_changes.notices.get(number))

    async def ask_to_undo(self, notice: Notice, who: str) -> Notice | None:
        """Asks the node that holds the change to undo it. Returns the notice's next revision, or None if none comes
        within ANSWER_S_MAX; that node may then still get the request."""
        self._pending_changes.start(self._announce(UNDO, _UndoRequest(notice.number, who)))

        def find_next() -> Notice | None:
            known = self._pending_changes.notices.get(notice.number)
            return known if known and known.revision > notice.revision else None

        return await self._wait_for(find_next)

    async def ask_to_drain(self, node: Node, *, is_draining: bool) -> drain.Drained | None:
        """Asks another node to drain or to resume. Returns what it has done, or None if no answer comes within
        ANSWER_S_MAX; that node may then still get the request."""
        number = self._engine.rng.getrandbits(63)
        self._drained[number] = None
        try:
            self._pending_changes.start(self._announce(DRAIN, _DrainRequest(number, node.incarnation, is_draining)))
            return await self._wait_for(lambda: self._drained[number])
        finally:
            del self._drained[number]

    async def _wait_for[T](self, find: Callable[[], T | None]) -> T | None:
        clock = self._cluster.clock
        until_s = clock.monotonic_s() + ANSWER_S_MAX
        while (found := find()) is None:
            if clock.monotonic_s() >= until_s:
                return None
            await clock.sleep(POLL_S)
        return found

    async def _share(self, notice: Notice) -> None:
        await self._announce(NOTICE, notice)

    async def _announce(self, kind: str, subject: msgspec.Struct) -> None:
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

    def _take_drain(self, subject: str) -> None:
        with suppress(msgspec.DecodeError):
            request = msgspec.json.decode(subject, type=_DrainRequest)
            if request.incarnation == self._cluster.membership.me.incarnation:
                self._pending_changes.start(self._drain(request))

    async def _drain(self, request: _DrainRequest) -> None:
        done = await (drain.drain if request.is_draining else drain.resume)(self._engine)
        await self._announce(DRAINED, _DrainAnswer(request.number, done))

    def _take_drained(self, subject: str) -> None:
        with suppress(msgspec.DecodeError):
            answer = msgspec.json.decode(subject, type=_DrainAnswer)
            if answer.number in self._drained:
                self._drained[answer.number] = answer.done
