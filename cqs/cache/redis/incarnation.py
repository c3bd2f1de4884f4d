"""Detects that a Redis server's data may be stale, for example after a restart or a failover.

An incarnation is a period in which the server's data can be trusted. A shard that was cached in another incarnation
counts as absent, and is loaded again from the store.

    address ──► R1 ──────────► R2, its replica ──────────► R1, which kept running
    shards      ready          another run id: absent      as they were: deleted messages present, new ones missing

Redis's run id reveals a restart, but not that the nodes used another server in between. So each server stores a mark, a
random token that expires after KEPT_MS unless a node refreshes it. A node that has seen no other run id since may
restore the mark it knows: then either all nodes were cut off, or everything was flushed. A new mark is made by a node
that knows none although there are shards, and by a node that returns to a run id it had left. A node that was suspended
has seen nothing meanwhile, so it does not restore a mark, and trusts a stored one only if other nodes kept refreshing
it:

    R1 ──────────► R2 ──────────► R1, its mark not refreshed for more than SEEN_MS: new mark
    A  suspended ────────────────► resumes before B is back
    B  served ───► served ───────────────────────────► is back

A server can also get other data while it keeps its run id, and no node sees another. So the mark is stored with the
origin of the data (`read_origin`), and the first node that finds another origin makes a new mark:

    R1, master ──► replica of R2, which lagged: older data, with R1's mark ──► master: another replication id

Where evictions are normal (`cqs.cache.redis.expiry`), their count is no part of the origin. A node that finds a policy
that may evict any key then overwrites the origin, and a missing origin counts as another. Such a policy goes unnoticed
only if it is set and taken back within KEPT_MS, while no node checks the server.

An incarnation is a run id plus a mark. As long as a server has never been out of sight it is the run id alone.
"""

import random
from collections.abc import Callable
from hashlib import blake2b
from time import monotonic
from typing import cast

from cachetools import FIFOCache

from cqs.cache.redis import keys
from cqs.cache.redis.connection import Send
from cqs.cache.redis.expiry import name_incarnation
from cqs.cache.redis.script import Script
from cqs.cache.redis.scripts import read_text
from cqs.cache.redis.sharing import CLAIM_INDEX

RUN_ID_LENGTH = 16
KEPT_MS = 20_000
STILL_S = 5.0
"""A node whose ticks are further apart was suspended."""
SEEN_MS = 2_000
"""After a suspension, a node trusts only a mark that was refreshed within this time. It spans four health checks."""
LEFT_MAX = 16
_UNMARKED = "-"
_LOOK = Script(
    read_text("server_keys")
    + read_text("counters")
    + CLAIM_INDEX
    + """
local is_swept = ARGV[10] == '1'
local mark, left_ms = read_key(KEYS[1])
if mark and left_ms < tonumber(ARGV[4]) then
  mark = ARGV[1]
end
if not mark and redis.call('DBSIZE') == 0 then
  mark = '-'
end
if not mark or mark == ARGV[2] then
  mark = ARGV[1]
end
local origin = read_key(KEYS[2]) or (is_swept and 'missing' or ARGV[6])
if origin ~= '' and origin ~= ARGV[5] then
  mark = ARGV[7]
end
write_key(KEYS[1], mark, ARGV[3], is_swept)
write_key(KEYS[2], ARGV[5], ARGV[3], is_swept)
if ARGV[11] == '' then
  keep_counters(is_swept)
end
local is_guest = claim_index(KEYS[3], KEYS[4], ARGV[8], ARGV[9] == '1', ARGV[3], is_swept)
local overdue = redis.call('EXISTS', EXPIRIES) == 1 and redis.call('ZCOUNT', EXPIRIES, '-inf', clock_ms) or 0
return {mark, is_guest, overdue}
"""
)


async def end_incarnation(send: Send) -> None:
    """Makes the next node that looks distrust the server's data. Creates no key. Raises CacheUnavailable."""
    await send(b"SET", keys.ORIGIN, b"ended", b"XX", b"KEEPTTL")


async def probe_incarnation(send: Send, rng: random.Random, is_swept: bool) -> None:
    """Looks at the server as a starting node does, on keys that no node reads. Raises CacheUnavailable."""
    suffix, installation = b":probe:%016x" % rng.getrandbits(64), b"0"
    incarnation, names = Incarnation(rng, suffix=suffix), _name_keys(installation, suffix)
    for _ in range(2):  # The second look reads what the first has written.
        await incarnation.look(send, "probe", "probe", installation, False, is_swept)
    await send(b"UNLINK", *names)
    if is_swept:
        await send(b"ZREM", keys.EXPIRIES, *names)


def _name_keys(installation: bytes, suffix: bytes) -> list[bytes]:
    return [name + suffix for name in (keys.LIFE, keys.ORIGIN, keys.OWNER, keys.GUEST + installation)]


class Incarnation:
    """Tracks the identity of one server's data, which changes whenever that data can no longer be trusted. With a
    `suffix` for its keys, it affects no node."""

    def __init__(self, rng: random.Random, now_s: Callable[[], float] = monotonic, suffix: bytes = b"") -> None:
        self._rng = rng
        self._suffix = suffix
        self._now_s = now_s
        self._ticked_s = now_s()
        self._was_suspended = False
        self._run_id, self._origin, self._mark = "", "", _UNMARKED
        self._left: FIFOCache[str, str] = FIFOCache(LEFT_MAX)
        """The marks of the run ids this node has left for others."""
        self.overdue_keys = 0
        """How many keys waited for a sweep at the last look."""

    def new_mark(self) -> str:
        return f"{self._rng.getrandbits(64):016x}"

    def forget_origin(self) -> None:
        """Makes the next look distrust the server's data if the server has no origin stored."""
        self._origin = "unknown"

    def tick(self) -> None:
        """Records that this node is awake, so that a suspension shows as a gap. Must be called several times per
        STILL_S, whether or not the server is reachable."""
        now_s = self._now_s()
        self._was_suspended |= now_s - self._ticked_s >= STILL_S
        self._ticked_s = now_s

    async def look(
        self, send: Send, run_id: str, origin: str, installation: bytes, was_guest: bool, is_swept: bool
    ) -> tuple[bytes, bool]:
        """Returns the name of the current incarnation of the server with this run id, from now on the same for all
        nodes that look, and whether the installation is a guest there (`cqs.cache.redis.sharing`). Raises
        CacheUnavailable."""
        self.tick()
        left = self._left.get(run_id, "") if run_id != self._run_id else ""
        is_doubtful = self._was_suspended
        mark = self._mark if run_id == self._run_id and not is_doubtful else self.new_mark()
        ttl_min = KEPT_MS - SEEN_MS if is_doubtful else 0
        last_origin = self._origin if run_id == self._run_id else ""
        names = _name_keys(installation, self._suffix)
        words = (mark, left, KEPT_MS, ttl_min, origin, last_origin, self.new_mark(), installation, int(was_guest))
        reply = await send(b"EVAL", _LOOK.text, len(names), *names, *words, int(is_swept), self._suffix)
        found, is_guest, self.overdue_keys = cast("tuple[bytes, int, int]", reply)
        self._was_suspended &= not is_doubtful
        if self._run_id and run_id != self._run_id:
            self._leave()
        self._run_id, self._origin, self._mark = run_id, origin, found.decode()
        self._left.pop(run_id, None)
        return name_incarnation(self._build_name(run_id), is_swept), bool(is_guest)

    def _build_name(self, run_id: str) -> bytes:
        if self._mark == _UNMARKED:
            return run_id[:RUN_ID_LENGTH].encode()
        return blake2b(f"{run_id} {self._mark}".encode(), digest_size=RUN_ID_LENGTH // 2).hexdigest().encode()

    def _leave(self) -> None:
        self._left[self._run_id] = self._mark
