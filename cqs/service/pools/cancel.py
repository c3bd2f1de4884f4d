"""CancelMessages: deletes a pool's messages that nobody is working on."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from functools import partial

from cqs.cache.interface import KeyClaim, Outcome
from cqs.coherence.paths.shard_router import call_by_shard
from cqs.errors import SqsError
from cqs.pool import PRIORITY_DEFAULT, pack_sequence
from cqs.queue import Queue
from cqs.service.engine import Engine
from cqs.service.pools.rules import require_pool
from cqs.sharding.routing import find_shard
from cqs.sharding.shard import shard_of

Wanted = int | tuple[str | None, str]
"""An address, or a zone and a key."""


class Cancellation(StrEnum):
    CANCELLED = "cancelled"
    IN_FLIGHT = "in_flight"
    NOT_FOUND = "not_found"


_BY_OUTCOME = {
    Outcome.DONE: Cancellation.CANCELLED,
    Outcome.STALE: Cancellation.IN_FLIGHT,
    Outcome.GONE: Cancellation.NOT_FOUND,
}


async def cancel(engine: Engine, queue: Queue, wanted: Sequence[Wanted]) -> Sequence[Cancellation | SqsError]:
    """Durable when it returns. If only some shards fail, their entries do. Raises UnsupportedOperation, and as
    `Pools.cancel`."""
    require_pool(queue)
    if queue.layout is None:
        return await _cancel(engine, queue, wanted)
    held = await _locate(engine, queue, [one for one in wanted if isinstance(one, int)])
    numbers = [held.get(one, 0) if isinstance(one, int) else find_shard(queue, "", one[0]) for one in wanted]
    return await call_by_shard(queue, numbers, wanted, partial(_cancel, engine))


async def _locate(engine: Engine, queue: Queue, addresses: Sequence[int]) -> dict[int, int]:
    """The shard of each address that the pool has."""
    found: dict[int, int] = {}
    for shard in queue.list_readable():
        if left := [address for address in addresses if address not in found]:
            await engine.coherence.pools.wait_until_ready(shard, is_acting=True)
            found |= {one.address: shard.shard for one in await engine.cache.lookup(shard_of(shard), left) if one}
    return found


async def _cancel(engine: Engine, queue: Queue, wanted: Sequence[Wanted]) -> list[Cancellation]:
    pools = engine.coherence.pools
    claims = [KeyClaim(one[0], pack_sequence(PRIORITY_DEFAULT, one[1])) for one in wanted if isinstance(one, tuple)]
    owners = iter(await pools.reserve_keys(queue, claims) if claims else ())
    addresses = [next(owners) if isinstance(one, tuple) else one for one in wanted]
    return [_BY_OUTCOME[outcome] for outcome in await pools.cancel(queue, addresses)]
