"""Remembers which messages each call of an SDK has taken, so that its retry can take over their leases.

The retry gets new receive numbers, so nothing that an earlier attempt does later can end its leases:

    attempt 1                           attempt 2
    ─────────                           ─────────
    takes m: lease 5
                                        takes m over: lease 6, not counted again ──► delivered
    its client is gone: gives 5 back    m stays hidden

An attempt that takes messages after its retry has come is superseded, since nobody waits for its answer. A program may
send one id with all its calls, so a retry supersedes only one take for each attempt before it, and two takes with one
attempt number end all replays of their key.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence

import msgspec

from cqs.cache.interface import Entry, Received, State, TakeRequest
from cqs.cache.memory.ledger import Ledger
from cqs.invocation import ATTEMPT_MAX, WINDOW_MS, Invocation

CALLS_MAX = 32_768
"""The most calls that a trim leaves, of all shards. Each needs less than a kilobyte."""
TRIM_EVERY = 1_024


class _Call(msgspec.Struct, gc=False):
    """Describes the attempts at one receive, and the last take among them."""

    seen_ms: int
    holder: int = 0
    """The attempt that took the messages: 0 if none has, ATTEMPT_MAX if several calls have this key."""
    addresses: Sequence[int] = ()
    last_number: int = 0
    hidden_until_ms: int = 0
    newest: int = 1
    """The highest attempt that has come."""
    outstanding: int = 0
    """How many takes of earlier attempts may still be superseded."""


class Attempts:
    """Keeps the recent receives of all shards by their invocation's key. The oldest are dropped first."""

    __slots__ = ("_calls", "_new")

    def __init__(self) -> None:
        self._calls: OrderedDict[bytes, _Call] = OrderedDict()
        self._new: list[tuple[bytes, _Call, Ledger | None]] = []

    def __len__(self) -> int:
        return len(self._calls)

    def announce(self, retry: Invocation, now_ms: int) -> None:
        """Records that a retry has come. Idempotent."""
        call = self._calls.get(retry.key) or self._add(retry.key, _Call(now_ms), None)
        if retry.attempt > call.newest:
            call.outstanding += retry.attempt - call.newest
            call.newest, call.seen_ms = retry.attempt, now_ms
            self._calls.move_to_end(retry.key)

    def find_held(self, retry: Invocation, ledger: Ledger, now_ms: int) -> list[Entry]:
        """Returns the shard's messages that an earlier attempt still holds unchanged. On a FIFO shard they end before
        the first that it has lost, which none may overtake."""
        call, held = self._calls.get(retry.key), list[Entry]()
        if call is None or not call.holder < retry.attempt == call.newest:
            return held
        for entry in filter(None, map(ledger.entries.get, call.addresses)):
            is_same = entry.receive_number <= call.last_number and entry.visible_ms == call.hidden_until_ms
            if is_same and entry.state is State.IN_FLIGHT and entry.visible_ms > now_ms:
                held.append(entry)
            elif ledger.shard.is_fifo:
                break
        return held

    def keep(self, request: TakeRequest, received: Sequence[Received], ledger: Ledger, now_ms: int) -> list[int]:
        """Records each call's share of a take, and returns the addresses that superseded attempts have taken."""
        each, last = request.count_max // len(request.invocations), received[-1]
        addresses, superseded, start = [one.address for one in received], [], 0
        for invocation in request.invocations:
            own, start = addresses[start : start + each], start + each
            if invocation is None or not own:
                continue
            call, attempt = self._calls.get(invocation.key), invocation.attempt
            if call is None:
                self._add(
                    invocation.key, _Call(now_ms, attempt, own, last.receive_number, last.hidden_until_ms), ledger
                )
            elif attempt < call.newest and call.outstanding:
                call.outstanding -= 1
                superseded += own
            else:
                call.holder = attempt if call.holder < attempt == call.newest else ATTEMPT_MAX
                call.addresses, call.last_number, call.hidden_until_ms = own, last.receive_number, last.hidden_until_ms
                call.seen_ms = now_ms
                self._calls.move_to_end(invocation.key)
        return superseded

    def _add(self, key: bytes, call: _Call, ledger: Ledger | None) -> _Call:
        if len(self._new) >= TRIM_EVERY:
            self._trim(call.seen_ms)
        self._calls[key] = call
        self._new.append((key, call, ledger))
        return call

    def _trim(self, now_ms: int) -> None:
        """Drops the new calls whose messages are deleted already, as most are, and then the oldest."""
        calls = self._calls
        for key, call, ledger in self._new:
            if ledger and call.holder == call.newest == 1 and ledger.entries.keys().isdisjoint(call.addresses):
                del calls[key]
        self._new.clear()
        while len(calls) > CALLS_MAX or (calls and next(iter(calls.values())).seen_ms + WINDOW_MS < now_ms):
            calls.popitem(last=False)
