"""Chooses the messages of a send that a limited queue takes. They are the first ones that fit, and all that add no
message: a FIFO duplicate, a pool's message whose key is taken, and an SDK's retry of a send that was stored."""

from collections.abc import Hashable, Sequence
from itertools import islice

from cqs.cache.interface import KeyClaim
from cqs.coherence.paths.shard_router import split_by_shard
from cqs.errors import QueueFull
from cqs.model.pool import unpack_digest
from cqs.model.queue import DedupScope, Queue
from cqs.model.sharding.routing import find_shard
from cqs.service import message_rules
from cqs.service.engine import Engine
from cqs.service.length import limit
from cqs.service.message_rules import MessageInput
from cqs.service.pools import rules as pool_rules
from cqs.store.interface import Wanted

type _Identities = list[Hashable | None]
"""For each message, a value that it shares only with its duplicates in the same call; None if the queue has it."""


async def find_refusals(
    engine: Engine, queue: Queue, inputs: Sequence[MessageInput], room: int
) -> Sequence[QueueFull | None]:
    """Returns the error for each checked message that does not fit if `room` new ones do, and None for the others.
    Stores nothing. Raises as `cqs.service.send.send`."""
    identities = await _identify(engine, queue, inputs)
    new = dict.fromkeys(one for one in identities if one is not None)
    refused = set(islice(new, room, None))
    error = limit.refuse(engine, queue, sum(one in refused for one in identities)) if refused else None
    return [error if one in refused else None for one in identities]


async def _identify(engine: Engine, queue: Queue, inputs: Sequence[MessageInput]) -> _Identities:
    identities: _Identities = list(range(len(inputs)))
    if queue.settings.is_fifo or (queue.pool is not None and not engine.tuning.is_strict):
        identify = _identify_by_id if queue.settings.is_fifo else _identify_by_key
        for shard, indexes in split_by_shard(queue, [find_shard(queue, "", one.group) for one in inputs]):
            for index, one in zip(indexes, await identify(engine, shard, [inputs[i] for i in indexes]), strict=True):
                identities[index] = None if one is None else (shard.shard, one)
    if queue.settings.is_fifo or not any(one.invocation and one.invocation.is_repeat for one in inputs):
        return identities
    answers = await engine.coherence.retries.find_earlier(queue, inputs)
    return [None if earlier else one for one, earlier in zip(identities, answers, strict=True)]


async def _identify_by_id(engine: Engine, shard: Queue, inputs: Sequence[MessageInput]) -> _Identities:
    addresses = engine.coherence.allocate(shard, len(inputs))
    by_group = shard.settings.dedup_scope is DedupScope.GROUP
    wanted = [
        Wanted((one.group or "") if by_group else "", message_rules.dedup_id_of(one, shard.settings) or "", address)
        for one, address in zip(inputs, addresses, strict=True)
    ]
    owners = await engine.coherence.fifo_path.find_owners(shard, wanted)
    return [owner if owner in addresses else None for owner in owners]


async def _identify_by_key(engine: Engine, shard: Queue, inputs: Sequence[MessageInput]) -> _Identities:
    claims = [KeyClaim(one.group, pool_rules.read_sequence(one.attributes)) for one in inputs]
    keyed = {index: claim for index, claim in enumerate(claims) if unpack_digest(claim.sequence)}
    successors = {index for index in keyed if pool_rules.follows_received(inputs[index].attributes)}
    taken = await engine.coherence.pools.filter_taken(shard, keyed, successors) if keyed else ()
    return [
        None if index in taken else (claim.zone, unpack_digest(claim.sequence)) if index in keyed else index
        for index, claim in enumerate(claims)
    ]
