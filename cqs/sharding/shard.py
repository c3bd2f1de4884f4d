"""Shards: the parts into which the cache divides a queue. Today each queue has one."""

from __future__ import annotations

import msgspec

from cqs.queue import Queue


class Shard(msgspec.Struct, frozen=True, gc=False):
    """The part of a queue that lives on one cache server. `storage_id` identifies the queue and its generation."""

    storage_id: int
    is_fifo: bool = False
    number: int = 0


def shard_of(queue: Queue) -> Shard:
    """The cache shard that holds the queue."""
    return Shard(queue.storage_id, queue.settings.is_fifo)
