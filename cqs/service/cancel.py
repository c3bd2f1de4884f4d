"""CancelMessages: deletes a pool's messages that nobody is working on."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

from cqs.cache.interface import KeyClaim, Outcome
from cqs.pool import PRIORITY_DEFAULT, pack_sequence
from cqs.queue import Queue
from cqs.service.engine import Engine
from cqs.service.pool_rules import require_pool


class Cancellation(StrEnum):
    CANCELLED = "cancelled"
    IN_FLIGHT = "in_flight"
    NOT_FOUND = "not_found"


_BY_OUTCOME = {
    Outcome.DONE: Cancellation.CANCELLED,
    Outcome.STALE: Cancellation.IN_FLIGHT,
    Outcome.GONE: Cancellation.NOT_FOUND,
}


async def cancel(engine: Engine, queue: Queue, wanted: Sequence[int | tuple[str | None, str]]) -> list[Cancellation]:
    """Each is an address, or a zone and a key. Durable when it returns. Raises UnsupportedOperation, and as
    `Pools.cancel`."""
    require_pool(queue)
    pools = engine.coherence.pools
    claims = [KeyClaim(one[0], pack_sequence(PRIORITY_DEFAULT, one[1])) for one in wanted if isinstance(one, tuple)]
    owners = iter(await pools.reserve_keys(queue, claims) if claims else ())
    addresses = [next(owners) if isinstance(one, tuple) else one for one in wanted]
    return [_BY_OUTCOME[outcome] for outcome in await pools.cancel(queue, addresses)]
