"""A queue's shard (`cqs.layout`) as the cache names it."""

from __future__ import annotations

import msgspec

from cqs.queue import Queue

_DIGITS = "0123456789abcdefghijklmnopqrstuvwxyz"


class Shard(msgspec.Struct, frozen=True, gc=False):
    """The part of a queue that lives on one cache server. `storage_id` identifies it and its generation."""

    storage_id: int
    is_fifo: bool = False
    number: int = 0
    """Its number in the queue's layout. On a cache server: its term (`cqs.sharding.server_list`)."""


def shard_of(queue: Queue) -> Shard:
    """The shard that this value of the queue stands for."""
    return Shard(queue.storage_id, queue.settings.is_fifo, queue.shard)


def format_tag(shard: Shard) -> bytes:
    """The shard's name in the keys of a cache server."""
    return f"{_base_36(shard.storage_id)}:{shard.number}".encode()


def _base_36(number: int) -> str:
    digits = ""
    while number:
        number, digit = divmod(number, 36)
        digits = _DIGITS[digit] + digits
    return digits or "0"
