"""Keeps the answers of takes (the cache's step of a receive), so that a repeated request gets the same messages.

Only the tickets, which identify the messages' leases, and the time are kept: an answer may be replayed only while all
its leases are unchanged, and then everything else is still in the entries. So a kept answer holds no body in memory.
Empty answers are not kept: a receiver that got nothing looks again.
"""

from collections import OrderedDict
from collections.abc import Sequence

import msgspec

from cqs.cache.interface import Entry, Received, Refusal, TakeRequest, Ticket
from cqs.cache.memory.ledger import Ledger, to_received

REPLAYS_MAX = 100_000
"""Maximum number of answers a shard keeps; the oldest are dropped first."""
_TRIM_BATCH = 2


class _Replay(msgspec.Struct, gc=False):
    tickets: tuple[Ticket, ...]
    received_ms: int
    until_ms: int
    terms: tuple[int, int]
    """The count and the timeout that the take asked for."""
    counts: tuple[int, ...]
    """How often each message had been received with this take."""
    changed: tuple[int, ...] = ()
    """The receive numbers of the leases that were changed."""


class Replays:
    """Keeps the answers of one shard's takes by request id, so that a repeat gets the same messages."""

    __slots__ = ("_by_id", "_ids", "_ledger")

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._by_id: OrderedDict[str, _Replay] = OrderedDict()
        self._ids: dict[int, str] = {}

    def find(self, request_id: str, now_ms: int) -> list[Entry]:
        """Returns the messages of the answer; [] when there is none or it is void."""
        replay = self._by_id.get(request_id)
        if replay is None or now_ms >= replay.until_ms or replay.changed:
            return []
        leased = [self._ledger.living(ticket, now_ms) for ticket in replay.tickets]
        living = [entry for entry in leased if entry is not None]
        return living if len(living) == len(leased) else []

    def find_refusal(self, request: TakeRequest, now_ms: int) -> Refusal | None:
        """Returns why the request is refused, or None if it is a replay or a new receive."""
        replay = self._by_id.get(request.request_id)
        if not request.is_checked or replay is None or now_ms >= replay.until_ms:
            return None
        is_changed, is_unfit = False, replay.terms != (request.count_max, request.visibility_ms)
        for ticket, count in zip(replay.tickets, replay.counts, strict=True):
            entry = self._ledger.entries.get(ticket.address)
            if entry is None or entry.receive_count > count:
                is_changed = True
            elif entry.receive_count < count or entry.receive_number != ticket.receive_number:
                return None  # It was given back.
            elif ticket.receive_number in replay.changed:
                is_changed = True
            elif self._ledger.living(ticket, now_ms) is None:
                is_unfit = True
        return Refusal.CHANGED if is_changed else Refusal.UNFIT if is_unfit else None

    def repeat(self, request: TakeRequest, now_ms: int) -> list[Received]:
        """Returns the answer again, with its leases restarted from now; [] when there is none or it is void."""
        living = self.find(request.request_id, now_ms)
        for entry in living:
            self._ledger.hide(entry, now_ms + request.visibility_ms)
        return [to_received(entry, self._by_id[request.request_id].received_ms) for entry in living]

    def keep(self, request: TakeRequest, received: Sequence[Received], now_ms: int) -> None:
        """Keeps the answer under its request id, replacing an earlier one, and drops some that are too old."""
        self._forget(request.request_id)
        self._trim(now_ms)
        tickets = tuple(one.ticket for one in received)
        terms, counts = (request.count_max, request.visibility_ms), tuple([one.receive_count for one in received])
        self._by_id[request.request_id] = _Replay(tickets, now_ms, now_ms + request.replay_ms, terms, counts)
        for ticket in tickets:
            self._ids[ticket.receive_number] = request.request_id

    def void(self, receive_number: int) -> None:
        """Notes that the lease with this number was changed, so that its take can't be replayed."""
        request_id = self._ids.get(receive_number)
        if request_id is not None and receive_number not in self._by_id[request_id].changed:
            self._by_id[request_id].changed += (receive_number,)

    def _forget(self, request_id: str) -> None:
        replay = self._by_id.pop(request_id, None)
        if replay is not None:
            for ticket in replay.tickets:
                del self._ids[ticket.receive_number]

    def _trim(self, now_ms: int) -> None:
        for _ in range(_TRIM_BATCH):
            request_id = next(iter(self._by_id), None)
            if request_id is None:
                return
            if now_ms < self._by_id[request_id].until_ms and len(self._by_id) < REPLAYS_MAX:
                return
            self._forget(request_id)
