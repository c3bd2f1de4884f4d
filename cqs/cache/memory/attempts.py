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

Retries are rare, and most messages are soon deleted. So a take is first only appended to a log. It is indexed by key
when a retry asks for it, or when it leaves the log and one of its messages still exists.
"""

from collections import OrderedDict
from collections.abc import Sequence

import msgspec

from cqs.cache.interface import Entry, Received, State, TakeRequest
from cqs.cache.memory.ledger import Ledger
from cqs.model.invocation import ATTEMPT_MAX, WINDOW_MS, Invocation

CALLS_MAX = 32_768
"""The most calls in the index, of all shards. Each needs about a kilobyte at most."""
LOGGED_MAX = 512
"""When the log has this many takes, its older half leaves it. Takes whose messages remain are indexed."""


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


class _Take(msgspec.Struct, gc=False):
    """Describes one take, which several calls may share."""

    request: TakeRequest
    addresses: list[int]
    last_number: int
    taken_ms: int
    ledger: Ledger


class Attempts:
    """Keeps the recent receives of all shards by their invocation's key. The oldest are dropped first."""

    __slots__ = ("_calls", "_log")

    def __init__(self) -> None:
        self._calls: OrderedDict[bytes, _Call] = OrderedDict()
        self._log: list[_Take] = []

    def __len__(self) -> int:
        return len(self._calls) + len(self._log)

    def announce(self, retry: Invocation, now_ms: int) -> None:
        """Records that a retry has come. Idempotent."""
        if retry.key not in self._calls or retry.attempt > self._calls[retry.key].newest:
            self._index_key(retry.key)
            call = self._touch(retry.key, now_ms)
            call.outstanding += retry.attempt - call.newest
            call.newest = retry.attempt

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
        take = _Take(request, [one.address for one in received], received[-1].receive_number, now_ms, ledger)
        for invocation in request.invocations if self._calls else ():
            if invocation is not None and invocation.key in self._calls:
                return self._index(take)
        self._log.append(take)
        if len(self._log) >= LOGGED_MAX:
            self._trim(now_ms)
        return []

    def forget_take(self, invocation: Invocation) -> None:
        """Forgets what this attempt has taken, unless another has taken since."""
        self._index_key(invocation.key)
        call = self._calls.get(invocation.key)
        if call is not None and call.holder == invocation.attempt:
            call.holder, call.addresses = 0, ()

    def _index_key(self, key: bytes) -> None:
        first, log, self._log = Invocation(key), self._log, []
        for take in log:
            if first in take.request.invocations:
                self._index(take)
            else:
                self._log.append(take)

    def _index(self, take: _Take) -> list[int]:
        """Records a take under the keys of its calls. Returns as `keep`."""
        request, superseded = take.request, []
        each = request.count_max // len(request.invocations)
        end, hidden_until_ms = 0, take.taken_ms + request.visibility_ms
        for invocation in request.invocations:
            start, end = end, end + each
            if invocation is None or not (own := take.addresses[start:end]):
                continue
            call = self._touch(invocation.key, take.taken_ms)
            if invocation.attempt < call.newest and call.outstanding:
                call.outstanding -= 1
                superseded += own
            else:
                call.holder = call.newest if call.holder < invocation.attempt == call.newest else ATTEMPT_MAX
                call.addresses, call.last_number, call.hidden_until_ms = own, take.last_number, hidden_until_ms
        return superseded

    def _touch(self, key: bytes, seen_ms: int) -> _Call:
        """Returns the call with this key, which may be new, and makes it the last to be dropped."""
        calls = self._calls
        if key in calls:
            calls.move_to_end(key)
            calls[key].seen_ms = seen_ms
            return calls[key]
        call = calls[key] = _Call(seen_ms)
        if len(calls) > CALLS_MAX:
            calls.popitem(False)
        return call

    def _trim(self, now_ms: int) -> None:
        older, self._log = self._log[: LOGGED_MAX // 2], self._log[LOGGED_MAX // 2 :]
        for take in older:
            if not take.ledger.entries.keys().isdisjoint(take.addresses):
                self._index(take)
        while self._calls and next(iter(self._calls.values())).seen_ms + WINDOW_MS < now_ms:
            self._calls.popitem(last=False)
