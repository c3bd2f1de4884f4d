"""Opens an intent (`cqs.telemetry.audit.intent`) before each write that adds or ends messages, and closes it after the
write's event.

    opened = intents.begin(…)
    try: write                      raises ──► intents.fail(opened, error)
    listener.deleted(…)
    intents.end(opened)

Without a journal nothing is opened, and only `delete` and `fail_delete` do anything.
"""

import asyncio
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext

from cqs.coherence.evidence.settling import Settler
from cqs.coherence.shared import Mechanism
from cqs.errors import OutcomeUnknown, ServiceUnavailable, StoreUnavailable
from cqs.events import Found, Write
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.store.damage import Damaged
from cqs.store.interface import Move, TargetGone
from cqs.telemetry.audit.intent import Intent, IntentLog

SLOW_MS = 5_000
_DATED = frozenset((Write.DELETE, Write.EXPIRE, Write.PURGE))
"""The writes whose events may come for a message that was lost before, so that their time matters to the audit."""


class Intents(Mechanism):
    """Opens and closes this node's intents. What a `begin` returns must be passed once to `end`, `fail` or `doubt`.
    Only `delete` blocks or raises."""

    log: IntentLog | None
    settler: Settler | None

    def begin(self, write: Write, parts: Sequence[tuple[Queue, Sequence[int]]]) -> Sequence[Intent]:
        """Opens the intents of a write that ends the messages at these addresses."""
        if self.log is None:
            return ()
        now_ms = self.clock.now_ms()
        self.log.begin(opened := [Intent(write, queue, addresses, now_ms) for queue, addresses in parts])
        return opened

    def begin_append(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> Sequence[Intent]:
        if self.log is None:
            return ()
        now_ms = self.clock.now_ms()
        opened = [
            Intent(Write.ADD, queue, [one.address for one in new], now_ms, invocations=[one.invocation for one in new])
            for queue, new in parts
        ]
        self.log.begin(opened)
        return opened

    def begin_move(self, source: Queue, target: Queue, moves: Sequence[Move]) -> Sequence[Intent]:
        if self.log is None:
            return ()
        old, new = [one.old_address for one in moves], [one.message.address for one in moves]
        now_ms = self.clock.now_ms()
        copies = Intent(Write.ADD, target, new, now_ms, message_ids=[one.message.message_id for one in moves])
        self.log.begin(opened := [Intent(Write.MOVE, source, old, now_ms, target, new), copies])
        return opened

    async def delete(self, write: Write, queue: Queue, addresses: Sequence[int]) -> Sequence[Intent]:
        """Deletes messages from the store. Idempotent. Raises StoreUnavailable, OutcomeUnknown. Returns the open
        intents, which the caller ends once it has reported the event."""
        opened = self.begin(write, parts := [(queue, addresses)])
        try:
            await self.metrics.store.of("delete").measure(self.store.delete(queue, addresses))
        except BaseException as error:
            self.fail_delete(opened, parts, error)
            raise
        return opened

    def fail_delete(
        self, opened: Sequence[Intent], parts: Sequence[tuple[Queue, Sequence[int]]], error: BaseException
    ) -> None:
        """Does as `fail` for a delete. If its outcome is unknown, also because a stopping server cancelled the call,
        that is reported to the listener."""
        self.fail(opened, error)
        if isinstance(error, OutcomeUnknown | asyncio.CancelledError):
            for queue, addresses in parts:
                self.listener.doubtful(queue, addresses)

    def changing_leases(self, queue: Queue, receipts: Sequence[Receipt]) -> AbstractContextManager[None]:
        """Surrounds changes of visibility and their events."""
        return nullcontext() if self.log is None else self.log.changing_leases(queue, receipts)

    def end(self, opened: Sequence[Intent]) -> None:
        """Closes intents whose events have been reported. A slow write that ends messages leaves its intents in the
        journal, since another node's census may have missed the messages long before their event."""
        if opened and self.log is not None:
            if opened[0].write in _DATED and self.clock.now_ms() - opened[0].begun_ms > SLOW_MS:
                for intent in opened:
                    self.log.record_intent(intent, Found.UNREAD)
            self.log.end(opened)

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
