"""Lists the consumers of a queue on all nodes, from the tallies that each keeps (`cqs.telemetry.metrics.consumers`).

A message may be deleted through another node, or come back after its timeout, and its node is not told. So the messages
that a consumer holds are counted when somebody asks, by looking its receipt handles up in the cache.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterable
from itertools import batched

import msgspec

from cqs.cache.interface import BROWSED_MAX, State
from cqs.errors import CacheUnavailable
from cqs.model import ids
from cqs.model.layout import find_number
from cqs.model.queue import Queue, name_of_arn
from cqs.model.receipt import Receipt, read_address
from cqs.model.sharding.shard import shard_of
from cqs.service.engine import Engine
from cqs.service.peek import Peeked
from cqs.telemetry.metrics.consumers import PER_QUEUE_MAX, Consumer, Tally

LOOKED_UP_MAX = 250
"""How many messages one call of the cache looks up."""


class Row(msgspec.Struct, array_like=True):
    """Describes one consumer. Rates are messages a minute, and a time of 0 means never."""

    consumer: Consumer
    polled_ms: int
    deleted_ms: int
    receive_rate: float
    delete_rate: float
    held: int | None
    """None if the cache does not answer."""


class Receive(msgspec.Struct, frozen=True, order=True, array_like=True):
    """Says who has received a message, and when."""

    at_ms: int
    consumer: Consumer


class Listing(msgspec.Struct):
    """Holds the consumers of a queue, or the last receive of one message, as far as the nodes have told."""

    rows: list[Row] = []
    last: Receive | None = None
    silent_nodes: int = 0


class _Question(msgspec.Struct, frozen=True):
    uid: int
    address: str = ""
    """The message whose last receive is wanted. Without one, the question is for the queue's consumers."""


async def list_consumers(engine: Engine, queue: Queue) -> Listing:
    """Returns the queue's consumers: first those that never delete, and then by address. Raises StoreUnavailable."""
    listing = await _gather(engine, _Question(queue.uid))
    failing = engine.metrics.consumers.not_deleting.get(queue.uid, {})
    listing.rows.sort(key=lambda row: (row.consumer not in failing, row.consumer.address, row.consumer))
    del listing.rows[PER_QUEUE_MAX + 1 :]
    return listing


async def find_last_receive(engine: Engine, queue: Queue, found: Peeked) -> Receive | None:
    """Returns the last known receive of a message. For a dead letter that was not received here, it is the one in the
    queue that it came from. Raises StoreUnavailable."""
    message = found.message
    name = name_of_arn(message.source_arn) if message.source_arn else None
    if found.receive_count:
        question, since_ms = _Question(queue.uid, found.address), found.first_receive_ms
    elif message.earlier_receives and name and (source := engine.registry.get(name)):
        question, since_ms = _Question(source.uid, message.message_id), message.earlier_first_ms
    else:
        return None
    last = (await _gather(engine, question)).last
    return last if last and last.at_ms >= since_ms else None


def listen(engine: Engine) -> None:
    """Has this node tell the others of its consumers when they ask."""

    async def answer(text: str) -> str:
        return msgspec.json.encode(await _read_own(engine, msgspec.json.decode(text, type=_Question))).decode()

    engine.consumer_inquiries.listen(answer)


async def _gather(engine: Engine, question: _Question) -> Listing:
    answers, silent_nodes = await engine.consumer_inquiries.ask(msgspec.json.encode(question).decode())
    parts = [await _read_own(engine, question), *(msgspec.json.decode(one, type=Listing) for one in answers)]
    rows: dict[Consumer, Row] = {}
    for row in (row for part in parts for row in part.rows):
        if (known := rows.setdefault(row.consumer, row)) is not row:
            known.polled_ms = max(known.polled_ms, row.polled_ms)
            known.deleted_ms = max(known.deleted_ms, row.deleted_ms)
            known.receive_rate += row.receive_rate
            known.delete_rate += row.delete_rate
            known.held = None if known.held is None or row.held is None else known.held + row.held
    return Listing(list(rows.values()), max((part.last for part in parts if part.last), default=None), silent_nodes)


async def _read_own(engine: Engine, question: _Question) -> Listing:
    consumers, queue = engine.metrics.consumers, engine.registry.of_uid(question.uid)
    if queue is None or queue.uid not in consumers.by_uid:
        return Listing()
    handles = [(handle, one) for handle, one in consumers.by_handle.items() if one.uid == queue.uid]
    if question.address:
        address = ids.parse(question.address)
        for handle, one in reversed(handles):
            if read_address(handle) == address and (receipt := engine.receipts.verify(handle)):
                return Listing(last=Receive(receipt.received_ms, one.consumer))
        return Listing()
    held: dict[Tally, int] | None
    try:
        held = await count_held(engine, queue, await _keep_in_flight(engine, queue, handles))
    except CacheUnavailable:
        held = None
    now_s, now_ms = engine.clock.monotonic_s(), engine.clock.now_ms()

    def describe(one: Tally) -> Row:
        deleted_s = now_s if one.has_just_deleted else one.deleted_s
        polled, deleted = (
            0 if at is None else now_ms - round(1_000 * (now_s - at)) for at in (one.polled_s, deleted_s)
        )
        return Row(one.consumer, polled, deleted, *one.measure_rates(now_s), None if held is None else held.get(one, 0))

    return Listing(list(map(describe, consumers.by_uid.get(queue.uid, {}).values())))


async def _keep_in_flight(engine: Engine, queue: Queue, handles: list[tuple[str, Tally]]) -> list[tuple[str, Tally]]:
    """Leaves out the handles of messages that are not in flight, if it is cheaper to list those that are than to look
    each handle up. Behind a load balancer, most were deleted through other nodes. Raises CacheUnavailable."""
    pages_left, in_flight = len(handles) // BROWSED_MAX, set[int]()
    for shard in queue.list_readable():
        after = None
        for _ in range(pages_left):
            pages_left -= 1
            page = await engine.cache.browse(shard_of(shard), State.IN_FLIGHT, after, BROWSED_MAX)
            in_flight.update(entry.address for entry in page.entries)
            if (after := page.after) is None:
                break
            await asyncio.sleep(0)
        else:
            return handles
    return [(handle, one) for handle, one in handles if read_address(handle) in in_flight]


async def count_held(engine: Engine, queue: Queue, handles: Iterable[tuple[str, Tally]]) -> dict[Tally, int]:
    """Counts for each consumer those of these receipt handles whose leases still last. Raises CacheUnavailable."""
    held = defaultdict[Tally, int](int)
    shards = {shard.shard: shard_of(shard) for shard in queue.list_readable()}
    for batch in batched(handles, LOOKED_UP_MAX, strict=False):
        by_shard = defaultdict[int, list[tuple[Receipt, Tally]]](list)
        for handle, one in batch:
            receipt = engine.receipts.verify(handle)
            if receipt and (number := find_number(queue.uid, receipt.queue_uid)) is not None and number in shards:
                by_shard[number].append((receipt, one))
        for number, leases in by_shard.items():
            entries = await engine.cache.lookup(shards[number], [receipt.address for receipt, _ in leases])
            now_ms = engine.clock.now_ms()
            for (receipt, one), entry in zip(leases, entries, strict=True):
                if entry and entry.state is State.IN_FLIGHT and entry.receive_number == receipt.receive_number:
                    held[one] += entry.visible_ms > now_ms
        await asyncio.sleep(0)
    return held
