"""One Redis server as the cache sees it: its connection, circuit breaker, identity and memory.

Each new connection greets the server before any other command: it determines the server's incarnation, an id that
changes whenever its data may be stale (`cqs.cache.redis.incarnation`), and rejects an unhealthy server
(`cqs.cache.redis.health`), with the reason. A process that has not passed the probe (`cqs.cache.redis.probe`), or where
a script has failed since, must pass it. All this is repeated every LOOK_S: a server that has become a replica, say, or
has begun to refuse scripts is given up within a second, and its shards are served from the store until it is fixed.
In between, each reply shows whether the server still has this node's earlier calls (`cqs.cache.redis.call_counter`).

Content is kept up to a budget for the server's total memory: the value in the last INFO plus what this node has put
since. So nothing is counted per shard, and nothing drifts when keys expire; with N nodes, the budget may be exceeded by
what the other nodes put between two checks.

If the server has a `maxmemory`, no contents are added once half of it is used. Once three quarters are used, each shard
may hold only an eighth of the memory that is free below nine tenths. So deep queues stop growing long before the server
is full, and small ones always find room. The records of sends take at most a quarter of that free memory, or else a
hundredth of all, so they can't fill a server either.
"""

import asyncio
import contextlib
import random
from collections.abc import Callable, Sequence
from math import inf
from time import monotonic
from typing import Any

import msgspec
import structlog

from cqs.cache.interface import ServerReport
from cqs.cache.overflow import CAPACITY_MIN
from cqs.cache.redis.breaker import Breaker
from cqs.cache.redis.call_counter import CallCounter, add_counter
from cqs.cache.redis.connection import Connection, Send
from cqs.cache.redis.expiry import sweep
from cqs.cache.redis.health import (
    ENTRY_SHARE,
    TIGHT_SHARE,
    check_fit,
    count_keys,
    deduct_evictable,
    is_short,
    is_volatile,
    limit_contents,
    may_evict_any_key,
    parse_info,
    read_memory_limit,
    read_memory_max,
    read_origin,
    read_run_id,
    require_field,
    why_full,
)
from cqs.cache.redis.incarnation import Incarnation, end_incarnation
from cqs.cache.redis.probe import probe_scripts
from cqs.cache.redis.replies import ConnectionLost, NoRoom, Refused, Reply, UnknownScript, in_words
from cqs.cache.redis.script import Script
from cqs.cache.redis.sharing import name_guest_index
from cqs.cache.redis.slowness import TOO_SLOW, SlownessWatch
from cqs.cache.redis.url import Address
from cqs.cache.sends import BUDGET_BYTES_MIN
from cqs.errors import CacheUnavailable
from cqs.util.aio import cancel_all
from cqs.util.loops import Loop

REGAIN_S = 0.5
LOOK_S = 0.5
GRACE_TIMEOUTS = 2
"""Calls wait for a silent server for this many more timeouts. They fail before `cqs.cluster.failover` takes it out."""
SENDS_SHARE_MIN = 0.04
ENTRY_BYTES = 500
"""About what a FIFO message takes without its content; a standard one takes less."""
_SWITCHED = "the connection has come to lead to another copy of the data"
_log = structlog.get_logger("cqs.redis")


class RedisServer:
    """Implements `ScriptRunner` over a connection with a circuit breaker, and watches the server's health.
    `budget_bytes` is the used memory above which content is no longer kept."""

    def __init__(
        self,
        address: Address,
        breaker: Breaker,
        rng: random.Random,
        budget_bytes: int,
        timeout_s: float = 1.0,
        look_s: float = LOOK_S,
        get_installation: Callable[[], bytes] = bytes,
    ) -> None:
        self.address = address
        self.link = Connection(address, rng, self._greet, timeout_s, grace_s=GRACE_TIMEOUTS * timeout_s)
        self.process = ""
        """The run id that the server last gave."""
        self.on_replaced: Callable[[], None] = lambda: None
        """Is called when the address has led to another process."""
        self._caller, self._counter = b"%016x" % rng.getrandbits(64), CallCounter()
        self._proven = ""
        """The run id that has passed the probe; "" once a script has failed since."""
        self._get_installation, self._guest_index = get_installation, b""
        self._breaker = breaker
        self._budget_bytes = self.content_bytes_max = budget_bytes
        self.sends_budget_bytes = max(BUDGET_BYTES_MIN, budget_bytes)
        self._life, self.run_id = Incarnation(rng), b""
        self._used_bytes = self.memory_max = self._new_entries = 0
        self._look_s = look_s
        self._loops: list[asyncio.Task[None]] = []
        self._full, self._is_short = "", False
        self._memory_ratio = 0.0
        self._slowness = SlownessWatch()
        self._losses, self._logged_trouble = 0, ""

    @property
    def is_reached(self) -> bool:
        return self._is_answering and not self._breaker.is_open

    @property
    def _is_answering(self) -> bool:
        return self.link.is_connected and not self.link.is_silent

    @property
    def memory_ratio(self) -> float:
        return self._memory_ratio if self.link.is_connected else 0.0

    @property
    def is_short(self) -> bool:
        return self.link.is_connected and self._is_short

    @property
    def is_slow(self) -> bool:
        return self._is_answering and self._slowness.is_slow

    @property
    def is_behind(self) -> bool:
        return self.link.is_behind

    async def start(self) -> None:
        await self.link.start()
        self._logged_trouble, period_s, name = self.trouble, self._look_s, str(self.address)
        refilled, unchecked = "Redis may be refilled without need.", "A full or unfit Redis server is not noticed."
        self._loops = [
            Loop("redis tick", refilled, self._tick, period_s, first_s=0, subject=name).start(),
            Loop("redis health", unchecked, self._monitor, period_s, first_s=0, subject=name).start(),
        ]

    async def close(self) -> None:
        await cancel_all(self._loops)
        await self.link.close()

    async def run(self, script: Script, keys: Sequence[bytes], arguments: Sequence[bytes | str | int]) -> Any:
        if self._guest_index:
            keys = (*keys[:-1], self._guest_index)  # The last key of every script is the vesting index.
        breaker = self._breaker
        if breaker.failures and not breaker.may_call(_now_ms()):
            raise CacheUnavailable(
                f"Redis {self.address} failed a moment ago, so calls to it are paused: {self.link.reason}"
            )
        script, counter, words = add_counter(script), self._counter, (len(keys), *keys, *arguments, self._caller)
        try:
            try:
                counted: Any = await self.link.call(b"EVALSHA", script.sha, *words)
            except UnknownScript:
                counted = await self._run_unknown(script, words)
            if not counter.accept(counted[0]):
                raise self._leave_copy()
        except Refused as error:
            breaker.succeeded()
            if not isinstance(error, NoRoom):
                self._proven = ""
                await self._discard_shard(keys)
            raise
        except ConnectionLost:
            self._note_loss()
            raise
        except CacheUnavailable:
            self._proven = ""
            breaker.failed(_now_ms())
            raise
        except BaseException:
            breaker.abandoned()
            raise
        if breaker.failures:
            breaker.succeeded()
        return counted[1]

    async def _run_unknown(self, script: Script, words: Sequence[bytes | str | int]) -> Reply:
        """Sends the text of a script that the server does not know, unless that is because it is another process."""
        process = self.process
        if read_run_id(parse_info(await self.link.call(b"INFO", b"server"))) != process:
            raise self._leave_copy()
        return await self.link.call(b"EVAL", script.text, *words)

    def _leave_copy(self) -> ConnectionLost:
        """Gives the connection up, so that the server is examined before its next use. Returns the caller's error."""
        if self.link.is_connected:
            _log.warning("redis_in_trouble", server=str(self.address), why=_SWITCHED)
            self.link.give_up(_SWITCHED)
        return ConnectionLost(f"Redis {self.address}: {_SWITCHED}")

    async def _discard_shard(self, keys: Sequence[bytes]) -> None:
        """Makes the shard of a failed script absent, since Redis does not undo what the script has written."""
        if len(keys) == 2:  # The shard's state, and the vesting index.
            with contextlib.suppress(CacheUnavailable):
                await self.link.call(b"UNLINK", keys[0])

    async def regained(self) -> bool:
        if self.link.is_closed:
            raise CacheUnavailable(f"Redis {self.address}: closed")
        return await self.link.connected(REGAIN_S)

    def has_room(self, size: int) -> bool:
        if self._used_bytes + size > self.content_bytes_max:
            return False
        self._used_bytes += size
        return True

    def add_entries(self, count: int) -> None:
        self._new_entries += count

    @property
    def capacity(self) -> int | None:
        used_bytes = self._used_bytes + self._new_entries * ENTRY_BYTES
        if not self.memory_max or used_bytes < TIGHT_SHARE * self.memory_max:
            return None
        return max(CAPACITY_MIN, int(ENTRY_SHARE * self.memory_max - self._used_bytes) // (8 * ENTRY_BYTES))

    async def report(self) -> ServerReport:
        if not self._is_answering:
            return msgspec.structs.replace(self._report(self.link.reason), is_lost=not self.link.is_refused)
        try:
            fields = parse_info(await self.link.call(b"INFO"))
            check_fit(fields)
            self._note_memory(await deduct_evictable(self.link.call, fields))
            return msgspec.structs.replace(
                self._report(),
                version=fields.get("redis_version", ""),
                used_bytes=self._used_bytes,
                keys=count_keys(fields, self.address.database),
                clients=int(fields["connected_clients"]) if "connected_clients" in fields else None,
            )
        except CacheUnavailable as error:
            return self._report(in_words(error, self.address))

    @property
    def trouble(self) -> str:
        """Why its shards are not (fully) served from it, in words; "" = they are."""
        return (self._full or (TOO_SLOW if self.is_slow else "")) if self._is_answering else self.link.reason

    def _report(self, *problems: str) -> ServerReport:
        problems += tuple(filter(None, (self._full, TOO_SLOW if self.is_slow else "")))
        return ServerReport(problems=problems, budget_bytes=self.content_bytes_max, is_left_alone=self._breaker.is_open)

    def _note_loss(self) -> None:
        """Counts a lost connection as one failure, however many calls were outstanding."""
        if self._losses != self.link.losses:
            self._losses = self.link.losses
            self._breaker.failed(_now_ms())

    async def _monitor(self) -> None:
        """Checks whether the server is still fit, and how full it is. A check also serves as the breaker's probe, for a
        server that gets no calls. What the server does wrong becomes its `trouble`."""
        if not self.link.is_connected:
            return
        try:
            await self._examine(self.link.call)
            if self._life.overdue_keys:
                await sweep(self.link.call)
        except CacheUnavailable as error:
            if self.link.is_connected and not isinstance(error, ConnectionLost | NoRoom):
                self.link.give_up(in_words(error, self.address), is_refused=True)
        else:
            if self._breaker.is_open and self._breaker.may_call(_now_ms()):
                self._breaker.succeeded()

    def _tick(self) -> None:
        """Shows that this node is awake, and logs changes of `trouble`. It never waits for the server, whose stall
        would otherwise pass for a suspension of this node, and cost a refill."""
        self._life.tick()
        if (trouble := self.trouble) != self._logged_trouble:
            self._logged_trouble = trouble
            _log.warning("redis_in_trouble" if trouble else "redis_in_order", server=str(self.address), why=trouble)

    async def _examine(self, send: Send) -> None:
        """Checks the server's settings, memory, incarnation and scripts. Raises CacheUnavailable when the server may
        not be used."""
        fields = parse_info(await self._slowness.sample(send(b"INFO")))
        if may_evict_any_key(fields):
            with contextlib.suppress(CacheUnavailable):
                await end_incarnation(send)
        check_fit(fields)
        self._note_memory(await deduct_evictable(send, fields))
        process, origin, installation = read_run_id(fields), read_origin(fields), self._get_installation()
        was_guest, is_swept = bool(self._guest_index), is_volatile(fields)
        if process != self.process and self.link.is_connected:
            raise self._leave_copy()
        if has_fallen := self._counter.has_fallen and process == self.process:
            self._life.forget_origin()
            await end_incarnation(send)
        self.run_id, is_guest = await self._life.look(send, process, origin, installation, was_guest, is_swept)
        if self.process not in ("", process):
            self.on_replaced()
        if process != self.process or has_fallen:
            self.process, self._counter = process, CallCounter()
        if is_guest:
            self._guest_index = name_guest_index(installation)
        if self._proven != process and await probe_scripts(send, is_swept):
            self._proven = process

    def _note_memory(self, fields: dict[str, str]) -> None:
        self._used_bytes = int(require_field(fields, "used_memory"))
        self.memory_max, self._new_entries = read_memory_max(fields), 0
        self.content_bytes_max = limit_contents(fields, self._budget_bytes)
        free_bytes = max(ENTRY_SHARE * self.memory_max - self._used_bytes, SENDS_SHARE_MIN * self.memory_max)
        self.sends_budget_bytes = int(min(max(BUDGET_BYTES_MIN, self.content_bytes_max), free_bytes or inf))
        self._full, self._is_short = why_full(fields), is_short(fields)
        limit = read_memory_limit(fields)
        self._memory_ratio = self._used_bytes / limit if limit else 0.0

    async def _greet(self, send: Send) -> None:
        """Checks the server on a new connection, and closes the circuit breaker. Raises CacheUnavailable when the
        server is unhealthy, so that the connection is not used."""
        await self._examine(send)
        self._breaker.succeeded()


def _now_ms() -> float:
    return monotonic() * 1000
