"""All Redis keys, in one place. `scripts/common.lua` and the files that it names describe their contents.

    cqs:{<shard, base 36>:<term>}:<name>            one shard; the braces put all its keys in one hash slot
    cqs:vesting   cqs:number   cqs:life   cqs:origin   one of each per server
    cqs:owner   cqs:guest:<id>   cqs:vesting:<id>   of the installations that use the database, see `sharing`
    cqs:receives   cqs:receives:old                 what recent receives have taken, see `scripts/attempts.lua`
    cqs:calls                                       a counter for each node, see `call_counter`
    cqs:sends:<0-4>   cqs:repeats:<0|1>             recent sends to all queues, see `cqs.cache.sends`
    cqs:expiries   cqs:vesting[:<id>]:swept         on a server that may evict keys, see `expiry`

The term is a number that changes whenever the shard moves to another server. The vesting index orders shards by their
next timed work, such as the end of a delay.

Scripts get the shard's `state` key and derive the others from it. Redis Cluster is out of scope: the vesting index is
one key for all shards of a server. Every key has an expiry, or else a time in `cqs:expiries`.
"""

from cqs.model.sharding.shard import Shard, format_tag, parse_tag

SHARD_KEYS = (
    "state", "meta", "body", "hidden", "due", "tomb", "replays", "replayed",
    "list", "late",
    "fifo", "locks", "busy", "groups", "ages",
    "tenants", "parked", "noisy", "ears", "pending", "pops",
    "ready", "leased", "delayed", "keys", "reserved", "line", "zones", "turns", "windows", "spent", "limits",
)  # fmt: skip
"""Names of a shard's keys, except two with an expiry of their own: `lock`, and `attempt:<request id>`, which holds the
answer of a take with a request id. Its terms are beside it, under the same name with " terms"."""
VESTING = b"cqs:vesting"
NUMBER = b"cqs:number"
LIFE = b"cqs:life"
ORIGIN = b"cqs:origin"
OWNER, GUEST = b"cqs:owner", b"cqs:guest:"
EXPIRIES, SWEPT_VESTING = b"cqs:expiries", b"cqs:vesting:swept"
CALLS = b"cqs:calls"
RECEIVES = b"cqs:receives", b"cqs:receives:old"
SENDS = (*(b"cqs:sends:%d" % age for age in range(5)), b"cqs:repeats:0", b"cqs:repeats:1")
SERVER_KEYS = (VESTING, NUMBER, LIFE, ORIGIN, OWNER, CALLS, EXPIRIES, SWEPT_VESTING, *RECEIVES, *SENDS)
"""The keys that exist once on each server, and belong to no shard."""
NEWS = b"cqs:news"
"""Channel that every node hears: `filled <shard>`, `ended <queue uid>`."""
WAKE = b"cqs:wake:"
"""Prefix of a node's own channel, followed by the node's name: `<shard> <count>`."""

POOL = b"p"
"""The kind of a standard shard that is a pool."""
_STANDARD, _FIFO = b"s", b"f"


def state_key(shard: Shard) -> bytes:
    """Returns the first key of every script that works on a shard."""
    return b"cqs:{%b}:state" % format_tag(shard)


def kind(shard: Shard) -> bytes:
    """Returns the letter by which scripts tell a FIFO shard from a standard one."""
    return _FIFO if shard.is_fifo else _STANDARD


def vesting_name(shard: Shard) -> bytes:
    """Returns the shard's member of the vesting index."""
    return b"%b:%b" % (format_tag(shard), kind(shard))


def parse_shard(name: bytes) -> Shard:
    """Returns the shard with this name in the vesting index."""
    tag, _, letter = name.rpartition(b":")
    return parse_tag(tag, is_fifo=letter == _FIFO)
