"""Opens an intent (`cqs.audit.intent`) before each write that adds or ends messages, and closes it after the write's
event.

    opened = intents.begin(…)
    try: write                      raises ──► intents.fail(opened, error)
    listener.deleted(…)
    intents.end(opened)

Without a journal nothing is opened, and every method returns at once.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext

from cqs.audit.intent import Intent, IntentLog
from cqs.clock import Clock
from cqs.coherence.settling import Settler
from cqs.errors import ServiceUnavailable, StoreUnavailable
from cqs.events import Found, Write
from cqs.message import Message
from cqs.queue import Queue
from cqs.receipt import Receipt
from cqs.store.damage import Damaged
from cqs.store.interface import Move, Store, TargetGone
from cqs.store.scans import StoreScans

SLOW_MS = 5_000
_DATED = frozenset((Write.DELETE, Write.EXPIRE, Write.PURGE))
"""The writes whose events may come for a message that was lost before, so that their time matters to the audit."""


class Intents:
    """Opens and closes this node's intents. What a `begin` returns must be passed once to `end`, `fail` or `doubt`. No
    method blocks or raises."""

    def __init__(self, log: IntentLog | None, clock: Clock, store: Store, scans: StoreScans, *, is_local: bool) -> None:
        self._log, self._now_ms = log, clock.now_ms
        self.settler = None if log is None else Settler(log, clock, store, scans, is_local=is_local)

    def begin(self, write: Write, parts: Sequence[tuple[Queue, Sequence[int]]]) -> Sequence[Intent]:
        """Opens the intents of a write that ends the messages at these addresses."""
        if self._log is None:
            return ()
        now_ms = self._now_ms()
        self._log.begin(opened := [Intent(write, queue, addresses, now_ms) for queue, addresses in parts])
        return opened

    def begin_append(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> Sequence[Intent]:
        if self._log is None:
            return ()
        now_ms = self._now_ms()
        opened = [
            Intent(Write.ADD, queue, [one.address for one in new], now_ms, invocations=[one.invocation for one in new])
            for queue, new in parts
        ]
        self._log.begin(opened)
        return opened

    def begin_move(self, source: Queue, target: Queue, moves: Sequence[Move]) -> Sequence[Intent]:
        if self._log is None:
            return ()
        old, new, now_ms = [one.old_address for one in moves], [one.message.address for one in moves], self._now_ms()
        copies = Intent(Write.ADD, target, new, now_ms, message_ids=[one.message.message_id for one in moves])
        self._log.begin(opened := [Intent(Write.MOVE, source, old, now_ms, target, new), copies])
        return opened

    def changing_leases(self, queue: Queue, receipts: Sequence[Receipt]) -> AbstractContextManager[None]:
        """Surrounds changes of visibility and their events."""
        return nullcontext() if self._log is None else self._log.changing_leases(queue, receipts)

    def end(self, opened: Sequence[Intent]) -> None:
        """Closes intents whose events have been reported. A slow write that ends messages leaves its intents in the
        journal, since another node's census may have missed the messages long before their event."""
        if opened and self._log is not None:
            if opened[0].write in _DATED and self._now_ms() - opened[0].begun_ms > SLOW_MS:
                for intent in opened:
                    self._log.record_intent(intent, Found.UNREAD)
            self._log.end(opened)

    def fail(self, opened: Sequence[Intent], error: BaseException) -> None:
        """Closes the intents of a write that the store refused, and has those of any other failure settled. A damaged
        database may have done a part of the write."""
        if isinstance(error, StoreUnavailable | ServiceUnavailable | TargetGone) and not isinstance(error, Damaged):
            self.end(opened)
        else:
            self.doubt(opened)

    def doubt(self, opened: Sequence[Intent]) -> None:
        """Has intents settled whose outcome no event tells in full."""
        if opened and self.settler is not None:
            self.settler.add(opened)
