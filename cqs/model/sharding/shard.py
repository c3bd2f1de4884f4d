"""Identifies a shard, one part of a queue (`cqs.model.layout`), in calls to the cache and in Redis keys."""

from collections.abc import Callable
from operator import attrgetter

from cqs.model.queue import GENERATION_BITS, Queue, Shard, derive_storage_id

__all__ = ["Shard", "find_first", "format_tag", "parse_tag", "shard_of"]

_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"
_ID_BITS = 64


shard_of: Callable[[Queue], Shard] = attrgetter("cache_shard")
"""Returns the shard that this value of the queue stands for."""


def find_first(shard: Shard) -> Shard:
    """Returns shard 0 of the same queue and generation."""
    if not shard.number:
        return shard
    uid, generation = divmod(shard.storage_id, 1 << GENERATION_BITS)
    return Shard(derive_storage_id(uid, generation, -shard.number), shard.is_fifo)


def format_tag(shard: Shard) -> bytes:
    """Returns the shard's name in the keys of a cache server."""
    return f"{_base_36(shard.number << _ID_BITS | shard.storage_id)}:{shard.term}".encode()


def parse_tag(tag: bytes, *, is_fifo: bool) -> Shard:
    """Returns the shard for which `format_tag` made this name."""
    name, term = tag.split(b":")
    number, storage_id = divmod(int(name, 36), 1 << _ID_BITS)
    return Shard(storage_id, is_fifo, number, int(term))


def _base_36(number: int) -> str:
    digits = ""
    while number:
        number, digit = divmod(number, 36)
        digits = _DIGITS[digit] + digits
    return digits or "0"
