"""QueueCache on one Redis server: each call runs a script there.

A take hides ready messages for a receive. A take whose answer was lost is retried once under its request id, so it
returns the same messages: every take has an id. If that fails too, it is undone when the server answers again. Any
other failed call may have taken effect; all calls are safe to repeat.

A shard stays in the cache as long as it is used (`keep_ms`). While it is being filled from the store, it only lives
from page to page, so a filler that dies leaves it absent.
"""

import asyncio
import random
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import batched, chain, count
from typing import cast

from msgspec.structs import replace

from cqs.cache import paths, sends
from cqs.cache.interface import (
    BROWSED_MAX,
    CONTENT_BYTES_MAX,
    RESERVATION_MS,
    SAMPLED_ZONES_MAX,
    SURVEYED_MAX,
    VESTING_LEASE_MS,
    Backlog,
    BackoffRule,
    Counts,
    Entry,
    KeyClaim,
    Outcome,
    Page,
    Refusal,
    Residency,
    Revealed,
    ShardState,
    ShardSummary,
    State,
    Taken,
    TakeRequest,
    Ticket,
)
from cqs.cache.overflow import Overflow
from cqs.cache.redis import codec, inspection, keys
from cqs.cache.redis.inspection import look
from cqs.cache.redis.replies import ConnectionLost, Refused
from cqs.cache.redis.script import ScriptRunner
from cqs.cache.redis.scripts import load
from cqs.cache.redis.shard_scripts import ShardScripts, hold_reservations
from cqs.cache.sends import CALL_BYTES, KEY_BYTES, SentEntry
from cqs.errors import CacheUnavailable
from cqs.model.invocation import Invocation
from cqs.model.message import Message
from cqs.model.pool import Pool, Selection
from cqs.model.sharding.shard import Shard

KEEP_MS = 3_600_000
FILL_LEASE_MS = 10_000
RETRY_REPLAY_MS = 5_000
"""How long the answer of a take without a request id is kept for our own retry."""
SLOTS = 256
"""How many answers of this node's takes are kept at a time in each shard."""
RECEIVES_BYTES_MAX, RECEIVES_SHARE = 64 << 20, 0.02
"""The most that a server remembers for the retries of receives: in bytes, and as a share of its `maxmemory`."""
ENTRIES_MAX, FIFO_MAX = 500, 100
"""Maximum number of messages per script. Larger puts, fills, lookups and (FIFO) reveals are split into several scripts,
so that none blocks the server for long."""
LOOKS_MAX = 100
"""The most attempts of one take, or of one search for the next due shard."""
RETRIED_CALLS_MAX, RETRIES_MAX, RETRY_PAUSE_S = 10_000, 600, 0.1
_OUTCOME = {b"done": Outcome.DONE, b"gone": Outcome.GONE, b"stale": Outcome.STALE}
_EPOCH_BITS = 53

_pages = partial(batched, n=ENTRIES_MAX)

_FORGET_TAKES, _LOCK, _TAKE_CHOSEN = map(load, ("forget_takes", "lock", "take_chosen"))
_BEGIN_FILL, _FILL, _PUT, _TAKE, _HIDE, _ADOPT = map(load, ("begin_fill", "fill", "put", "take", "hide", "adopt"))
_FENCE, _GIVE_BACK, _REMOVE, _REVEAL, _REDELAY = map(load, ("fence", "release", "remove", "reveal", "redelay"))
_BROWSE, _LOOKUP, _DROP, _STATE = map(load, ("browse", "lookup", "drop", "state"))
_VESTING, _NEXT_VESTING, _FIND_READY = map(load, ("vesting", "next_vesting", "find_ready"))
_VESTING_WAIT, _CONFIGURE, _RESERVE, _POSTPONE = map(load, ("vesting_wait", "configure", "reserve", "postpone"))
_BACKLOGS, _SCAN_ZONES, _BEGIN_TOP_UP, _REMOVED = map(load, ("backlogs", "scan_zones", "begin_top_up", "removed"))
_REGISTER_POP, _RECORD_SENDS = map(load, ("register_pop", "record_sends"))
_FIND_BODILESS, _ADD_CONTENTS = map(load, ("find_bodiless", "add_contents"))


class RedisCache:
    """Implements `QueueCache` with Lua scripts on one Redis server. `now_ms` overrides the server's time in tests."""

    def __init__(
        self, server: ScriptRunner, rng: random.Random, keep_ms: int = KEEP_MS, now_ms: Callable[[], int] | None = None
    ) -> None:
        self.server = server
        self._rng = rng
        self._node_id = b"%016x" % rng.getrandbits(64)
        self.scripts = ShardScripts(server, keep_ms, now_ms, self._node_id)
        self._run = self.scripts.run
        self._takes = count()
        self._retries = _Retries(server)
        self._run_late = ShardScripts(server, keep_ms, now_ms, self._node_id + b"-late").run
        """Runs a retry under another name, so that the server wakes this node's receives too: no caller is left to."""

    async def state(self, shard: Shard) -> ShardState:
        residency, epoch = await self._run(_STATE, shard)
        return ShardState(codec.RESIDENCY[residency], int(epoch))

    async def begin_fill(
        self, shard: Shard, retention_ms: int, pool: Pool | None = None, is_partial: bool = False
    ) -> int | None:
        epoch = self._rng.getrandbits(_EPOCH_BITS) or 1
        kind = keys.kind(shard) if pool is None else keys.POOL
        if not await self._run(_BEGIN_FILL, shard, kind, epoch, FILL_LEASE_MS, retention_ms, int(is_partial)):
            return None
        if pool is not None:
            await self.configure(shard, pool)
        return epoch

    async def begin_top_up(self, shard: Shard) -> tuple[int, Overflow] | None:
        token = self._rng.getrandbits(_EPOCH_BITS) or 1
        words = await self._run(_BEGIN_TOP_UP, shard, token)
        return (token, codec.decode_overflow(words)) if words else None

    async def fill(
        self, shard: Shard, epoch: int, entries: Sequence[Entry], *, is_last: bool, rest: Overflow | None = None
    ) -> bool:
        pages = list(_pages(entries, n=FIFO_MAX if shard.is_fifo else ENTRIES_MAX)) or [()]
        for number, page in enumerate(pages, 1):
            is_end = int(is_last and number == len(pages))
            words = codec.encode_entries(page, shard.is_fifo, self.server.has_room)
            if not await self._run(_FILL, shard, epoch, is_end, FILL_LEASE_MS, *codec.encode_overflow(rest), *words):
                return False
            self.server.add_entries(len(page))
        return True

    async def put(self, shard: Shard, entries: Sequence[Entry], epoch: int | None = None, window: int = 0) -> Residency:
        server, fence = self.server, b"" if epoch is None else b"%d" % epoch
        for page in _pages(entries) if entries else [()]:
            capacity, words = server.capacity or 0, codec.encode_entries(page, shard.is_fifo, server.has_room)
            if page and type(page[0]) is SentEntry:
                words += codec.encode_sends(shard, page, server.sends_budget_bytes)
            residency = await self._run(_PUT, shard, fence, window, capacity, *words, freed=len(page))
            server.add_entries(len(page))
        return codec.RESIDENCY[residency]

    async def find_bodiless(self, shard: Shard, start: int, count: int) -> tuple[int, list[int]]:
        if not self.server.has_room(CONTENT_BYTES_MAX):
            return 0, []
        epoch, *found = await self._run(_FIND_BODILESS, shard, start, count) or [b"0"]
        return int(epoch), list(map(codec.decode_address, found))

    async def add_contents(self, shard: Shard, epoch: int, messages: Sequence[Message]) -> int:
        kept = 0
        for page in _pages(messages):
            contents = [(one.address, codec.encode_content(one, self.server.has_room)) for one in page]
            if pairs := [(codec.encode_address(address), content) for address, content in contents if content]:
                kept += await self._run(_ADD_CONTENTS, shard, epoch, *chain(*pairs))
        return kept

    async def take(self, shard: Shard, request: TakeRequest) -> Taken:
        request_id, replay_ms, slot = request.request_id.encode(), request.replay_ms, b""
        if not request_id:
            number = next(self._takes)
            request_id, replay_ms, slot = b"%x" % number, RETRY_REPLAY_MS, b"%b-%x" % (self._node_id, number % SLOTS)
        words = (
            request.count_max,
            request.visibility_ms,
            request.retention_ms,
            request.receive_count_max,
            request.in_flight_max,
            request_id,
            replay_ms,
            slot,
            int(request.is_waiting),
            codec.encode_controls(request) if request.interval_us or request.backoff else request.pool_version,
        )
        freed = 0 if request.visibility_ms else request.count_max
        revealed, calls = 0, self._encode_calls(request.invocations, request.count_max)
        if request.is_checked and not slot:
            calls = [1]
        for _ in range(LOOKS_MAX):
            try:
                received_ms, *received = await self._run(_TAKE, shard, *words, *calls, freed=freed)
            except ConnectionLost:
                try:
                    if not await self.server.regained():
                        raise
                    received_ms, *received = await self._run(_TAKE, shard, *words, *calls, freed=freed)
                except CacheUnavailable:
                    if slot:
                        self._retries.add(partial(self._undo_take, shard, words))
                    raise
            if len(received) % 4 == 0:
                return Taken(received=received and codec.decode_received(received, received_ms), revealed=revealed)
            *unusual, wait_ms = received.pop()
            residency, is_over, is_unfinished, dead, expired, due, is_low, is_replay, superseded, old = unusual
            revealed += due
            if not is_unfinished:
                break
        if residency == b"o":
            return Taken(received=[], is_outdated=True)
        if residency not in codec.RESIDENCY:
            return Taken(received=[], refusal=Refusal(residency.decode()))
        leased = codec.decode_received(received, received_ms)
        if old:
            leased = [replace(one, replaced_number=int(number)) for one, number in zip(leased, old, strict=True)]
        return Taken(
            received=leased,
            dead=codec.decode_received(dead, received_ms),
            expired=list(map(codec.decode_address, expired)),
            residency=codec.RESIDENCY[residency],
            is_over_limit=bool(is_over),
            wait_ms=None if wait_ms < 0 else wait_ms,
            is_low=bool(is_low),
            revealed=revealed,
            is_replay=bool(request.request_id and is_replay),
            superseded=tuple(map(codec.decode_address, superseded)),
        )

    def _encode_calls(self, calls: Sequence[Invocation | None], count_max: int) -> list[bytes | int]:
        """Returns the arguments by which a script records these calls of SDKs."""
        if not calls:
            return []
        bytes_max = min(RECEIVES_BYTES_MAX, int(RECEIVES_SHARE * self.server.memory_max) or RECEIVES_BYTES_MAX)
        attempt = calls[0].attempt if calls[0] else 1
        return [bytes_max, attempt, count_max // len(calls), *[one.key if one else b"" for one in calls]]

    async def _undo_take(self, shard: Shard, words: Sequence[bytes | int]) -> None:
        """Gives back what a failed take has hidden. Not for a client's request id, whose repeat may hold the messages.

        this node                               Redis
        ─────────                               ─────
        take 7 ───────────────────────────────► stalled
        gives up, and delivers nothing          resumes and runs take 7: m is hidden, and its FIFO group is locked
        take 7 again, of no new messages ─────► replays m
        gives m back ─────────────────────────► m is ready, and need not wait for its visibility timeout
        """
        _count_max, *same, _is_waiting, controls = words
        received_ms, *received = await self._run_late(_TAKE, shard, 0, *same, 0, controls)
        if lost := codec.decode_received(received[: len(received) // 4 * 4], received_ms):
            self._give_back_later(shard, [one.ticket for one in lost])

    def _give_back_later(self, shard: Shard, tickets: Sequence[Ticket]) -> None:
        self._retries.add(partial(self._run_late, _GIVE_BACK, shard, *codec.encode_tickets(tickets)))

    async def lock(self, shard: Shard, token: int, hold_ms: int) -> bool:
        return bool(await self._run(_LOCK, shard, token, hold_ms))

    async def forget_takes(self, shard: Shard, invocations: Sequence[Invocation]) -> None:
        await self._run(_FORGET_TAKES, shard, *self._encode_calls(invocations, 0))

    async def find_ready(self, shards: Sequence[Shard], request: TakeRequest) -> dict[Shard, bool]:
        words = request.in_flight_max, request.request_id.encode(), int(request.is_waiting), request.pool_version
        retry = self._encode_calls(request.invocations, request.count_max) if request.retry else []
        if request.is_checked and request.request_id:
            retry = [b"%d,%d" % (request.count_max, request.visibility_ms)]
        found = await self.scripts.run_on_server(_FIND_READY, shards, *words, *retry)
        return {shards[index]: bool(is_replay) for index, is_replay in found}

    async def hide(
        self, shard: Shard, ticket: Ticket, until_ms: int, may_shorten: bool = True, backoff: BackoffRule | None = None
    ) -> Outcome:
        words = (*codec.encode_tickets([ticket]), max(0, until_ms), int(may_shorten), *codec.encode_backoff(backoff))
        return _OUTCOME[await self._run(_HIDE, shard, *words, freed=int(may_shorten))]

    async def take_chosen(self, shard: Shard, addresses: Sequence[int], hold_ms: int) -> list[int | None] | None:
        numbers = await self._run(_TAKE_CHOSEN, shard, hold_ms, *codec.encode_addresses(addresses))
        return [None if number < 0 else number for number in numbers] or None

    async def adopt(self, shard: Shard, leased: Entry, number: int) -> Outcome:
        replaced = codec.encode_tickets([Ticket(leased.address, number)])
        words = (leased.receive_number, leased.visible_ms, leased.receive_count, leased.first_receive_ms)
        return _OUTCOME[await self._run(_ADOPT, shard, *replaced, *words)]

    async def fence(self, shard: Shard, tickets: Sequence[Ticket], hold_ms: int) -> list[Outcome]:
        outcomes = await self._run(_FENCE, shard, hold_ms, *codec.encode_tickets(tickets))
        found = [_OUTCOME[word] for word in outcomes]
        return found or [Outcome.GONE] * len(tickets)

    async def give_back(self, shard: Shard, tickets: Sequence[Ticket]) -> int:
        try:
            return cast(int, await self._run(_GIVE_BACK, shard, *codec.encode_tickets(tickets), freed=len(tickets)))
        except CacheUnavailable as error:
            if not isinstance(error, Refused):
                self._give_back_later(shard, tickets)
            raise

    async def register_pop(self, shard: Shard, tickets: Sequence[Ticket]) -> bool:
        return bool(await self._run(_REGISTER_POP, shard, *codec.encode_tickets(tickets)))

    async def remove(self, shard: Shard, addresses: Sequence[int]) -> int:
        known = 0
        for page in _pages(addresses):
            words, freed = codec.encode_addresses(page), len(page) if shard.is_fifo else 0
            known += await self._run(_REMOVE, shard, self.server.capacity or 0, *words, freed=freed)
        return known

    async def filter_removed(self, shard: Shard, addresses: Sequence[int]) -> list[int]:
        removed: list[bytes] = []
        for page in _pages(addresses):
            removed += await self._run(_REMOVED, shard, *codec.encode_addresses(page))
        return list(map(codec.decode_address, removed))

    async def reveal(self, shard: Shard, retention_ms: int, limit: int, backoff: BackoffRule | None = None) -> Revealed:
        visible, expired, backed_off, is_check_due = 0, list[int](), 0, False
        same = keys.vesting_name(shard), *codec.encode_backoff(backoff)
        with hold_reservations() as held:
            while True:
                page = min(limit, FIFO_MAX) if shard.is_fifo else limit
                reply = await self._run(_REVEAL, shard, retention_ms, page, *same, freed=page, held=held)
                count, next_ms, words, unblocked, is_due, delayed = reply
                visible, backed_off, is_check_due = visible + count, backed_off + delayed, is_check_due or bool(is_due)
                expired += map(codec.decode_address, words)
                limit -= (touched := count + len(words) + delayed)
                if touched < page or limit <= 0:
                    next_ms = int(next_ms) if next_ms else None
                    return Revealed(visible, expired, next_ms, unblocked, is_check_due, backed_off)

    async def redelay(self, shard: Shard, delay_ms: int) -> None:
        for is_later in (0, 1):
            cursor = b""
            while True:
                cursor = await self._run(_REDELAY, shard, delay_ms, cursor, ENTRIES_MAX, is_later)
                if not cursor:
                    break

    async def peek(self, shard: Shard, state: State, after: int | None, limit: int) -> Page:
        return await inspection.peek_page(self.scripts, shard, partial(self.lookup, shard), state, after, limit)

    async def browse(self, shard: Shard, state: State, after: int | None, limit: int) -> Page:
        words = (*inspection.decode_cursor(after), min(limit, BROWSED_MAX))
        return inspection.decode_page(await self._run(_BROWSE, shard, state, *words))

    async def lookup(self, shard: Shard, addresses: Sequence[int]) -> list[Entry | None]:
        known: list[Entry | None] = []
        for page in _pages(addresses):
            found = await self._run(_LOOKUP, shard, *codec.encode_addresses(page)) or [[]] * len(page)
            known += map(codec.decode_entry, page, found, strict=True)
        return known

    async def counts(self, shard: Shard) -> Counts:
        return (await look(self.scripts, [shard], None))[0].counts

    async def survey(self, shards: Sequence[Shard]) -> list[ShardSummary | None]:
        pages = _pages(shards, n=SURVEYED_MAX)
        return [summary for page in pages for summary in await look(self.scripts, page, self.server.capacity)]

    async def drop(self, shard: Shard, *, keeps_pops: bool = False) -> None:
        await self._run(_DROP, shard, keys.vesting_name(shard), int(keeps_pops))

    async def vesting(self, limit: int) -> list[Shard]:
        names = await self.scripts.run_on_server(_VESTING, (), limit, VESTING_LEASE_MS)
        return [keys.parse_shard(name) for name in names]

    async def vesting_wait_ms(self) -> int | None:
        return cast("int | None", await self.scripts.run_on_server(_VESTING_WAIT, ()))

    async def next_vesting_ms(self) -> int | None:
        time = await self.scripts.run_on_server(_NEXT_VESTING, (), LOOKS_MAX)
        return int(time) if time else None

    async def configure(self, shard: Shard, pool: Pool | None) -> bool:
        return bool(await self._run(_CONFIGURE, shard, *codec.encode_pool(pool)))

    async def reserve_keys(self, shard: Shard, claims: Sequence[KeyClaim]) -> list[int] | None:
        words: list[bytes] = []
        for claim in claims:
            words.append(paths.encode_key(claim.zone, claim.sequence))
            words += [codec.encode_address(one) if one else b"" for one in (claim.address, claim.replaced)]
        owners = await self._run(_RESERVE, shard, RESERVATION_MS, *words)
        return list(map(codec.decode_address, owners)) or None

    async def record_sends(
        self, shard: Shard, keyed: Sequence[bytes], is_write: bool, is_everywhere: bool = False
    ) -> list[bytes]:
        found: list[bytes] = []
        for page in _pages(keyed):
            calls, records = defaultdict[bytes, bytes](bytes), defaultdict[bytes, bytes](bytes)
            for one in page:
                calls[one[:CALL_BYTES]] += one[CALL_BYTES:]
            words = int(is_write), self.server.sends_budget_bytes
            reply = await self.scripts.run_on_server(_RECORD_SENDS, (), *words, *chain(*calls.items()))
            for call, items in zip(calls, reply, strict=True):
                for item in sends.split(items, 1):
                    records[call + item[:1]] += item[1:]
            found += [records[one[:KEY_BYTES]] for one in page]
        return found

    async def postpone(self, shard: Shard, ticket: Ticket, until_ms: int, is_counted: bool = True) -> Outcome:
        words = (*codec.encode_tickets([ticket]), until_ms, int(is_counted))
        return _OUTCOME[await self._run(_POSTPONE, shard, *words)]

    async def list_backlogs(
        self, shard: Shard, selection: Selection, after: str | None, limit: int, is_zone: bool
    ) -> list[Backlog]:
        words = paths.encode_selection(selection), paths.encode_after(after, is_zone=is_zone), limit, int(is_zone)
        reply = await self._run(_BACKLOGS, shard, *words, SAMPLED_ZONES_MAX)
        return [
            Backlog(paths.decode_name(path), ready, in_flight, delayed, int(oldest) if oldest else None)
            for path, ready, in_flight, delayed, oldest in reply
        ]

    async def scan_zones(
        self, shard: Shard, selection: Selection, states: Sequence[State], after: bytes, limit: int
    ) -> list[bytes]:
        reply = await self._run(_SCAN_ZONES, shard, paths.encode_selection(selection), after, limit, *states)
        return cast("list[bytes]", reply)


class _Retries:
    """Repeats calls in the background until one server accepts them. Each is given up after a few minutes, or when the
    connection is closed."""

    def __init__(self, server: ScriptRunner) -> None:
        self._server = server
        self._tasks: set[asyncio.Task[None]] = set()

    def add(self, call: Callable[[], Awaitable[object]]) -> None:
        """Makes this idempotent call as soon as the server answers, and again if it raises CacheUnavailable."""
        if len(self._tasks) < RETRIED_CALLS_MAX:
            task = asyncio.create_task(self._run(call), name="retry a call of Redis")
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _run(self, call: Callable[[], Awaitable[object]]) -> None:
        with suppress(CacheUnavailable):  # Closed.
            for _ in range(RETRIES_MAX):
                if await self._server.regained():
                    with suppress(CacheUnavailable):
                        await call()
                        return
                    await asyncio.sleep(RETRY_PAUSE_S)
