"""Implements CancelMessages, which deletes messages unless a worker has them in flight, and archives none.

The caller names a message by its address. In a pool it may also name one by its zone (message group) and deduplication
key, or by its job id.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import partial

from cqs.cache.interface import KeyClaim, Outcome, State
from cqs.coherence.paths.shard_router import call_by_shard
from cqs.errors import SqsError
from cqs.model import ids
from cqs.model.jobs.job_body import TASK_LENGTH_MAX, read_task
from cqs.model.pool import PRIORITY_DEFAULT, pack_sequence
from cqs.model.queue import Queue
from cqs.model.sharding.routing import find_shard
from cqs.model.sharding.shard import shard_of
from cqs.service.engine import Engine
from cqs.service.peek import search
from cqs.service.pools.rules import require_pool


@dataclass(frozen=True, slots=True)
class JobId:
    """Names a job to cancel. Unless its id is its address, it is searched for in `zone`, or in all zones if that is
    None."""

    text: str
    zone: str | None


@dataclass(frozen=True, slots=True)
class JobKey:
    """Names the jobs of a task that have a key: one that was sent with the scoped `key`, and one that was sent with
    the `plain_key`. A message with the plain key stays unless it is a job of this task."""

    zone: str | None
    key: str
    plain_key: str
    task: str


_Indexed = int | tuple[str | None, str] | tuple[str | None, str, str]
"""An address; or a zone, a key, and optionally the task whose job the message must be."""
Wanted = int | tuple[str | None, str] | JobId | JobKey


class Cancellation(StrEnum):
    """Tells whether a message was cancelled, or why it was not."""

    CANCELLED = "cancelled"
    IN_FLIGHT = "in_flight"
    NOT_FOUND = "not_found"
    UNKNOWN = "unknown"
    """A search has reached its limit, so the job may still run."""


_BY_OUTCOME = {
    Outcome.DONE: Cancellation.CANCELLED,
    Outcome.STALE: Cancellation.IN_FLIGHT,
    Outcome.GONE: Cancellation.NOT_FOUND,
}


async def cancel(engine: Engine, queue: Queue, wanted: Sequence[Wanted]) -> Sequence[Cancellation | SqsError]:
    """Deletes the wanted messages durably unless they are in flight, and returns the outcome for each. If only some
    shards fail, only their entries are errors. Raises UnsupportedOperation, and as `Pools.cancel`."""
    if queue.pool is None and len(plain := [one for one in wanted if isinstance(one, int)]) == len(wanted):
        return await _cancel_outside_pool(engine, queue, plain)
    require_pool(queue)
    results = list(await _cancel_indexed(engine, queue, list(map(_to_indexed, wanted))))
    keys = {
        index: (one.zone, one.plain_key, one.task)
        for index, one in enumerate(wanted)
        if isinstance(one, JobKey) and isinstance(results[index], Cancellation)
    }
    if keys:
        for index, outcome in zip(keys, await _cancel_indexed(engine, queue, list(keys.values())), strict=True):
            if outcome is not Cancellation.NOT_FOUND and results[index] is not Cancellation.IN_FLIGHT:
                results[index] = outcome
    missed = {
        index: one
        for index, one in enumerate(wanted)
        if isinstance(one, JobId) and results[index] is Cancellation.NOT_FOUND
    }
    for zone in {one.zone for one in missed.values()}:
        texts = {index: one.text for index, one in missed.items() if one.zone == zone}
        async with engine.topics.locks["search", queue.account]:  # Each holds a page of bodies.
            found, is_complete = await search(engine, queue, texts.values(), zone)
        if not is_complete:  # Those that were found get their outcome below.
            for index in texts:
                results[index] = Cancellation.UNKNOWN
        if addresses := {index: found[text].message.address for index, text in texts.items() if text in found}:
            outcomes = await _cancel_indexed(engine, queue, list(addresses.values()))
            for index, outcome in zip(addresses, outcomes, strict=True):
                results[index] = outcome
    return results


async def _cancel_outside_pool(engine: Engine, queue: Queue, addresses: Sequence[int]) -> list[Cancellation]:
    """Cancels messages of a queue that is no pool. Its cache can't take a message out of line in one step, so one that
    is received at the same moment may be both delivered and cancelled."""
    outcomes = dict.fromkeys(addresses, Cancellation.NOT_FOUND)
    for shard in queue.list_shards():
        if stored := await engine.coherence.entries.load(shard, list(outcomes)):
            await engine.coherence.filler.fill(shard)
            cached = await engine.cache.lookup(shard_of(shard), [one.address for one in stored])
            entries = [known or one for known, one in zip(cached, stored, strict=True)]
            outcomes |= {one.address: Cancellation.IN_FLIGHT for one in entries}
            if waiting := [one.address for one in entries if one.state is not State.IN_FLIGHT]:
                await engine.coherence.write_path.delete(shard, waiting)
                outcomes |= dict.fromkeys(waiting, Cancellation.CANCELLED)
    return [outcomes[address] for address in addresses]


def _to_indexed(wanted: Wanted) -> _Indexed:
    """Returns what to try first. A job's id is tried as an address; 0 is the address of no message."""
    if isinstance(wanted, JobId):
        return ids.parse(wanted.text.lower()) or 0
    return (wanted.zone, wanted.key) if isinstance(wanted, JobKey) else wanted


async def _cancel_indexed(
    engine: Engine, queue: Queue, wanted: Sequence[_Indexed]
) -> Sequence[Cancellation | SqsError]:
    if queue.layout is None:
        return await _cancel(engine, queue, wanted)
    held = await _locate(engine, queue, [one for one in wanted if isinstance(one, int)])
    numbers = [held.get(one, 0) if isinstance(one, int) else find_shard(queue, "", one[0]) for one in wanted]
    return await call_by_shard(queue, numbers, wanted, partial(_cancel, engine))


async def _locate(engine: Engine, queue: Queue, addresses: Sequence[int]) -> dict[int, int]:
    """Returns the shard of each address that the pool has."""
    found: dict[int, int] = {}
    for shard in queue.list_readable():
        if left := [address for address in addresses if address not in found]:
            await engine.coherence.pools.wait_until_ready(shard, is_acting=True)
            found |= {one.address: shard.shard for one in await engine.cache.lookup(shard_of(shard), left) if one}
    return found


async def _cancel(engine: Engine, queue: Queue, wanted: Sequence[_Indexed]) -> list[Cancellation]:
    pools = engine.coherence.pools
    claims = [KeyClaim(one[0], pack_sequence(PRIORITY_DEFAULT, one[1])) for one in wanted if isinstance(one, tuple)]
    owners = iter(await pools.reserve_keys(queue, claims) if claims else ())
    addresses = [next(owners) if isinstance(one, tuple) else one for one in wanted]
    for index, (one, address) in enumerate(zip(wanted, addresses, strict=True)):
        if address and isinstance(one, tuple) and len(one) == 3:
            tasks = [read_task(message.body) for message in await engine.store.read(queue, [address])]
            addresses[index] = address if tasks == [one[2][:TASK_LENGTH_MAX]] else 0
    return [_BY_OUTCOME[outcome] for outcome in await pools.cancel(queue, addresses)]
