"""Decides from a Redis server's INFO whether CQS may use it. For `cqs doctor`, `look` takes the steps of a starting
node (`cqs.cache.redis.server`), on keys of its own. The table says which servers are used:

a Sentinel, or cluster mode   never: the first holds no data, and the second refuses scripts with keys of two slots
a replica                     never: what it has not replicated would be lost silently
may evict any key             never: messages would vanish one by one
evicts keys with an expiry    yes: the keys of CQS have none there (`cqs.cache.redis.expiry`)
older than 6.2                no: scripts need its commands
full (maxmemory)              yes: it refuses whole puts, the store has those messages, and existing ones are served
writes to disk                yes, but it wastes time: data it restores has another run id, and counts as absent
"""

import random
from collections.abc import Mapping
from dataclasses import dataclass
from typing import cast

from cqs.cache.redis.connection import Connection, Send
from cqs.cache.redis.incarnation import probe_incarnation
from cqs.cache.redis.probe import build_failure, probe_scripts
from cqs.cache.redis.replies import ConnectionLost, Refused, Reply, in_words
from cqs.cache.redis.scripts import read_text
from cqs.cache.redis.subscriber import subscribe
from cqs.cache.redis.url import SENTINEL_FORM, Address
from cqs.errors import CacheUnavailable
from cqs.util.clock import Clock

VERSION_MIN = (6, 2)
CONTENT_SHARE, TIGHT_SHARE, ENTRY_SHARE = 0.5, 0.75, 0.9
"""The shares of `maxmemory` from which a server gets no more contents, fewer entries, and as few as possible."""
SHORT_SHARE = 0.97
"""The share of `maxmemory` from which a server counts as short of memory."""
PROBE_S_MAX = 5.0
SAMPLED_KEYS = 200
_EVICTABLE = read_text("evictable")
_UNUSED = "is not used: FIFO queues deliver nothing while they are on it"
NO_EVICTION = (
    "set maxmemory-policy to noeviction or volatile-lru: in redis.conf, ElastiCache's parameter group, Memorystore's "
    "Redis configuration, Azure's advanced settings or Redis Cloud's data eviction policy"
)
_NO_CLUSTER = (
    "use separate servers, since CQS spreads the queues itself: cluster-enabled no, ElastiCache with cluster mode "
    "disabled, or Memorystore or Azure without clustering"
)


class Unfit(CacheUnavailable):
    """Raised when the server's kind or settings rule it out."""

    def __init__(self, reason: str, to_do: str) -> None:
        super().__init__(f"{reason}; {to_do}")
        self.reason, self.to_do = reason, to_do


def parse_info(info: Reply) -> dict[str, str]:
    """Returns the `name:value` lines of an INFO reply."""
    lines = cast(bytes, info).decode(errors="replace").splitlines()
    return dict([line.split(":", 1) for line in lines if ":" in line])


def require_field(fields: Mapping[str, str], name: str) -> str:
    """Returns the value of a field. Raises CacheUnavailable when the field is missing."""
    if name not in fields:
        raise CacheUnavailable(f"its INFO has no {name}; it is not a Redis server")
    return fields[name]


def read_run_id(fields: Mapping[str, str]) -> str:
    """Returns the server's run id, new each time it starts."""
    return require_field(fields, "run_id")


def check_fit(fields: dict[str, str]) -> None:
    """Raises Unfit if the server may not be used, and CacheUnavailable if it is no Redis."""
    version, mode = require_field(fields, "redis_version"), fields.get("redis_mode", fields.get("server_mode"))
    if mode == "sentinel":
        raise Unfit("it is a Sentinel, which holds no data", f"write {SENTINEL_FORM}")
    if mode == "cluster" or fields.get("cluster_enabled") == "1":
        raise Unfit(f"it runs in cluster mode, so it {_UNUSED}", _NO_CLUSTER)
    if tuple(int(part) for part in version.split(".")[:2] if part.isdigit()) < VERSION_MIN:
        raise Unfit(f"it is Redis {version}", f"use {VERSION_MIN[0]}.{VERSION_MIN[1]} or newer, or Valkey")
    if require_field(fields, "role") != "master":
        raise Unfit(
            "it is a replica, and writes not yet replicated would be lost silently",
            "give the address of its master, or run REPLICAOF NO ONE on it",
        )
    if may_evict_any_key(fields):
        policy = _read_policy(fields)
        raise Unfit(f"maxmemory-policy is {policy}, so it may evict messages and {_UNUSED}", NO_EVICTION)
    for name in ("run_id", "used_memory"):
        require_field(fields, name)


def _read_policy(fields: Mapping[str, str]) -> str:
    """Returns the eviction policy in effect: a server without a memory limit evicts nothing."""
    return "noeviction" if fields.get("maxmemory") == "0" else fields.get("maxmemory_policy", "noeviction")


def is_volatile(fields: Mapping[str, str]) -> bool:
    """Returns whether the server may evict keys, but only those with an expiry."""
    return _read_policy(fields).startswith("volatile-")


def may_evict_any_key(fields: Mapping[str, str]) -> bool:
    return _read_policy(fields) != "noeviction" and not is_volatile(fields)


def _count_evictable(fields: Mapping[str, str]) -> dict[str, int]:
    """Returns how many keys a volatile server may evict, for each database that has any. While there are some, it takes
    writes even at its limit."""
    names = [name for name in fields if name.removeprefix("db").isdigit()] if is_volatile(fields) else []
    return {name.removeprefix("db"): count for name in names if (count := _read_count(fields[name], "expires"))}


async def deduct_evictable(send: Send, fields: dict[str, str]) -> dict[str, str]:
    """Returns the fields with `used_memory` less a low estimate of what the server would evict, since another
    application's cache keeps it at its limit. Deducts nothing if it refuses to tell. Raises CacheUnavailable."""
    counts = _count_evictable(fields)
    if not counts:
        return fields
    words = [word for pair in counts.items() for word in (*pair, max(1, SAMPLED_KEYS // len(counts)))]
    try:
        evictable = cast(int, await send(b"EVAL", _EVICTABLE, 0, *words))
    except Refused:
        return fields
    return fields | {"used_memory": str(max(0, int(require_field(fields, "used_memory")) - evictable))}


def read_memory_max(fields: Mapping[str, str]) -> int:
    """Returns maxmemory; 0 if there is none, or the provider hides it."""
    return int(fields.get("maxmemory", 0))


def limit_contents(fields: Mapping[str, str], budget_bytes: int) -> int:
    """Returns the used memory above which the server gets no contents, if the setting allows `budget_bytes`."""
    return min(budget_bytes, int(CONTENT_SHARE * read_memory_max(fields)) or budget_bytes)


def read_memory_limit(fields: Mapping[str, str]) -> int:
    """Returns maxmemory, or else the machine's memory; 0 if neither is known."""
    return read_memory_max(fields) or int(fields.get("total_system_memory", 0))


def read_origin(fields: Mapping[str, str]) -> str:
    """Returns a text that changes when the server has restarted, has been a replica, or may have evicted a key of
    CQS, and when it begins or ceases to be volatile."""
    evicted = "volatile" if is_volatile(fields) else fields.get("evicted_keys", "")
    return " ".join((fields.get("run_id", ""), fields.get("master_replid", ""), evicted))


def why_full(fields: dict[str, str]) -> str:
    """Returns why new messages are kept only in the store, in words, or "" if the cache takes them."""
    memory_max, used = read_memory_max(fields), int(require_field(fields, "used_memory"))
    if not memory_max or used < memory_max or _count_evictable(fields):
        return ""
    return (
        f"it is full ({used >> 20} of {memory_max >> 20} MiB): new messages are served from the store; raise maxmemory"
    )


def is_short(fields: dict[str, str]) -> bool:
    """Returns whether the server is full, or will be soon."""
    memory_max = read_memory_max(fields)
    return 0 < SHORT_SHARE * memory_max <= int(require_field(fields, "used_memory")) and not _count_evictable(fields)


async def read_save_points(send: Send) -> str | None:
    """Returns the setting `save`, which INFO does not show. Returns None if CONFIG is denied to the user, renamed, or
    answers with nothing, as on managed services. Raises ConnectionLost."""
    try:
        reply = cast("list[bytes]", await send(b"CONFIG", b"GET", b"save"))
    except ConnectionLost:
        raise
    except CacheUnavailable:
        return None
    return reply[1].decode() if reply else None


def has_append_only_file(fields: Mapping[str, str]) -> bool:
    return fields.get("aof_enabled") == "1"


def count_keys(fields: dict[str, str], database: int) -> int:
    """Returns how many keys the database holds; INFO leaves out empty databases."""
    return _read_count(fields.get(f"db{database}", ""), "keys")


def _read_count(line: str, name: str) -> int:
    """Returns one number of a database's line in INFO, such as `keys=3,expires=1`."""
    return int(dict(part.split("=", 1) for part in line.split(",") if "=" in part).get(name, 0))


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """Holds what `cqs doctor` learns about a Redis server. `info` has the fields of INFO, and `save_points` is from
    `read_save_points`. `ahead_ms` is how far its clock is ahead of ours, corrected for the time the answer took.
    `why_unsubscribed` says why it carries no wake-ups, if it does not. `is_tried` is False if the server had no room
    for the probe message."""

    info: Mapping[str, str]
    save_points: str | None
    ahead_ms: float
    why_unsubscribed: str
    is_tried: bool


async def look(address: Address, rng: random.Random, clock: Clock) -> ProbeResult:
    """Connects to a server once, and checks its settings, scripts, clock and pub/sub. Raises CacheUnavailable if a node
    would not use the server, or it is silent for a third of PROBE_S_MAX."""
    link = Connection(address, rng, timeout_s=PROBE_S_MAX / 3, on_push=lambda _: None)
    await link.start()
    try:
        if not link.is_connected:
            raise link.build_error()
        info = parse_info(await link.call(b"INFO"))
        check_fit(info)
        info = await deduct_evictable(link.call, info)
        is_tried = await probe_scripts(link.call, is_volatile(info))
        try:
            await probe_incarnation(link.call, rng, is_volatile(info))
        except Refused as error:
            raise build_failure(error) from error
        before_ms = clock.now_ms()
        seconds, micros = cast("list[bytes]", await link.call(b"TIME"))
        middle_ms = (before_ms + clock.now_ms()) / 2
        ahead_ms = int(seconds) * 1_000 + int(micros) / 1_000 - middle_ms
        return ProbeResult(info, await read_save_points(link.call), ahead_ms, await _why_unsubscribed(link), is_tried)
    finally:
        await link.close()


async def _why_unsubscribed(link: Connection) -> str:
    try:
        await subscribe(link.call, b"doctor")
    except CacheUnavailable as error:
        return in_words(error, link.address)
    return ""
