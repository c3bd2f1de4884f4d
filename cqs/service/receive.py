"""ReceiveMessage: takes messages, and waits for some if there are none.

    take ──► received too often? to the dead-letter queue ──► lease ──► receipt handles ──► response

A pop deletes the messages instead of leasing them (`cqs.coherence.pop_path`), and moves none to a dead-letter queue.
Long polling follows `cqs.cache.long_poll`: register, poll, sleep.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from time import perf_counter_ns

import msgspec

from cqs import limits
from cqs.cache.interface import Received, TakeRequest
from cqs.coherence import pop_path
from cqs.coherence.read_path import FromStore
from cqs.errors import OverLimit, QueueDoesNotExist
from cqs.message import Message
from cqs.queue import Queue
from cqs.receipt import POPPED, Receipt
from cqs.service import message_rules, redrive
from cqs.service.engine import Engine

POLL_S = 1.0
"""While nothing wakes them (the cache can't, or too many messages are in flight), a queue's waiting receives together
poll at this interval."""
OnDisconnect = Callable[[Callable[[], None] | None], None]
"""Registers what to call when the client disconnects; None = nothing any more."""
_TAKES_MAX = 100
"""Per poll, for the case that all messages taken are dead letters or damaged."""


def _ignore_disconnect(_: Callable[[], None] | None) -> None:
    """For a client that does not disconnect."""


class ReceiveRequest(msgspec.Struct, frozen=True, gc=False):
    """What a client asks for; None = the queue's setting. `attempt_id` only on FIFO queues."""

    count_max: int = 1
    visibility_ms: int | None = None
    wait_ms: int | None = None
    attempt_id: str = ""
    receiver_id: str = ""
    """Identifies the caller in events."""
    account: str = ""
    """The account of the receive; the number of waiting receives per account is limited."""
    is_waiting: bool = False
    """The receive sleeps if this poll finds nothing."""
    is_pop: bool = False
    """As on a queue with single delivery: the messages are deleted; `visibility_ms` and `attempt_id` have no effect."""


class Delivery(msgspec.Struct, frozen=True, gc=False):
    """A message on its way to a client."""

    message: Message
    received: Received
    handle: str
    shard: int = 0


class _Polled(msgspec.Struct, frozen=True):
    """The result of one poll. `is_from_store`: the cache could not be used."""

    deliveries: list[Delivery]
    is_over_limit: bool = False
    is_from_store: bool = False


_PollShard = Callable[[Engine, Queue, ReceiveRequest, TakeRequest], Awaitable[_Polled]]


async def receive(
    engine: Engine,
    queue: Queue,
    request: ReceiveRequest,
    is_still_wanted: Callable[[], bool],
    on_disconnect: OnDisconnect = _ignore_disconnect,
) -> list[Delivery]:
    """Returns up to `count_max` messages, now hidden; [] if none came in time, the client disconnected, or
    `is_still_wanted`, called after each wait and before a pop deletes, returned False. Raises OverLimit (short poll,
    standard queue), QueueDoesNotExist if the queue is deleted meanwhile, RequestThrottled if too many receives of the
    account wait, StoreUnavailable, and what `is_still_wanted` raises; a pop also OutcomeUnknown,
    UnsupportedOperation."""
    message_rules.check_attempt(queue.settings, request.attempt_id)
    wait_ms = queue.settings.receive_wait_ms if request.wait_ms is None else request.wait_ms
    asked_ms = 0 if queue.layout is None else engine.clock.now_ms()
    is_empty = bool(wait_ms) and queue.layout is not None and _is_known_empty(engine, queue)
    polled = _Polled([]) if is_empty else await _poll(engine, queue, request, is_still_wanted, will_wait=bool(wait_ms))
    deliveries = polled.deliveries
    if not deliveries and wait_ms:
        wait_ms = engine.waiters.limit_wait_ms(wait_ms)
        deliveries = await _wait(engine, queue, request, wait_ms, is_still_wanted, on_disconnect, is_empty)
    elif polled.is_over_limit and not queue.settings.is_fifo:
        raise OverLimit(f"Too many messages in flight; the limit is {engine.tuning.in_flight_max} a queue.")
    if not deliveries:
        engine.listener.received_nothing(queue)
    elif queue.layout is not None and not polled.is_from_store:
        first = (one.message for one in deliveries if one.received.receive_count == 1)
        engine.meter.time_deliveries(queue, deliveries[0].shard, first, asked_ms)
    return deliveries


async def release(engine: Engine, queue: Queue, deliveries: Sequence[Delivery], attempt_id: str = "") -> None:
    """Undoes a receive whose response did not reach the client, unless it has an attempt id. What was popped is
    lost, and only reported."""
    shard = queue.with_shard(deliveries[0].shard) if deliveries else queue
    received = [delivery.received for delivery in deliveries]
    if received and received[0].is_pop:
        engine.listener.given_back(shard, received)
    else:
        await engine.coherence.read_path.release(shard, received, attempt_id)


def _is_known_empty(engine: Engine, queue: Queue) -> bool:
    return engine.coherence.router.is_known_empty(queue) and engine.coherence.read_path.gets_wakeups(queue)


async def _wait(
    engine: Engine,
    queue: Queue,
    request: ReceiveRequest,
    wait_ms: int,
    is_still_wanted: Callable[[], bool],
    on_disconnect: OnDisconnect,
    is_empty: bool,
) -> list[Delivery]:
    """A wake-up that this receive does not use is passed on. So is one after it found messages by chance while this
    node gets no wake-ups: there may be more. `is_empty`: it sleeps before its first poll."""
    clock, read_path = engine.clock, engine.coherence.read_path
    deadline_s = clock.monotonic_s() + wait_ms / 1000
    request = msgspec.structs.replace(request, is_waiting=True)
    waiter = engine.waiters.register(queue.uid, request.account)
    on_disconnect(waiter.end)
    owes_wakeup, woken_for = False, None
    try:
        while True:
            if owes_wakeup and not is_still_wanted():
                return []
            current = engine.registry.get(queue.key)
            if current is None or current.uid != queue.uid:
                raise QueueDoesNotExist
            if is_empty:
                polled, is_empty = _Polled([]), False
            else:
                polled = await _poll(engine, current, request, is_still_wanted, woken_for=woken_for)
            owes_wakeup = bool(polled.deliveries) and not read_path.gets_wakeups(current)
            left_s = deadline_s - clock.monotonic_s()
            if polled.deliveries or left_s <= 0 or waiter.is_over:
                return polled.deliveries
            must_poll = polled.is_from_store or polled.is_over_limit
            sleep_s = min(left_s, POLL_S * engine.waiters.count(queue.uid)) if must_poll else left_s
            owes_wakeup = True
            if await waiter.wait(sleep_s):
                woken_for = waiter.shard
            else:  # the event loop's timers may run a little ahead of the clock
                deadline_s = min(deadline_s, clock.monotonic_s() + (left_s - sleep_s))
            if clock.monotonic_s() >= deadline_s:
                engine.waiters.retire(queue.uid, waiter)
    finally:
        on_disconnect(None)
        owed = engine.waiters.leave(queue.uid, waiter)
        if owes_wakeup:
            owed.add(woken_for or 0)
        if waiter.is_woken:
            owed.add(waiter.shard or 0)
        for number in owed:
            current = engine.registry.get(queue.key)
            if current is not None and current.uid == queue.uid:
                read_path.forward_wakeup(current.with_shard(number))


def _poll(
    engine: Engine,
    queue: Queue,
    request: ReceiveRequest,
    is_wanted: Callable[[], bool],
    *,
    will_wait: bool = False,
    woken_for: int | None = None,
) -> Awaitable[_Polled]:
    """Takes messages without waiting for new ones, all from one shard. `will_wait`: if it finds none, a waiting poll
    follows. `woken_for`: the shard to ask first."""
    settings = queue.settings
    take = TakeRequest(
        count_max=request.count_max,
        visibility_ms=settings.visibility_ms if request.visibility_ms is None else request.visibility_ms,
        retention_ms=settings.retention_ms,
        receive_count_max=engine.registry.get_receives_max(queue),
        in_flight_max=engine.tuning.in_flight_max,
        request_id=request.attempt_id,
        replay_ms=limits.ATTEMPT_WINDOW_MS,
        is_waiting=request.is_waiting,
        pool_version=queue.pool_version,
    )
    poll_shard: _PollShard = _poll_shard
    if request.is_pop or queue.is_single_delivery:
        engine.coherence.pop_path.check_possible()
        take = msgspec.structs.replace(take, visibility_ms=pop_path.LEASE_MS, receive_count_max=0, request_id="")
        poll_shard = partial(_pop_shard, is_wanted)
    if queue.layout is None or queue.layout.readable == 1:
        return poll_shard(engine, queue, request, take)
    return _poll_any_shard(engine, queue, request, take, poll_shard, will_wait, woken_for)


async def _poll_any_shard(
    engine: Engine,
    queue: Queue,
    request: ReceiveRequest,
    take: TakeRequest,
    poll_shard: _PollShard,
    will_wait: bool,
    woken_for: int | None,
) -> _Polled:
    """A short poll gives up when others were faster on a shard that had messages. A waiting one tries all such shards,
    since only its take registers it there. A retry must first find the shard of its attempt."""
    router = engine.coherence.router

    async def poll(shard: Queue) -> _Polled:
        polled = await poll_shard(engine, shard, request, take)
        if len(polled.deliveries) < request.count_max:
            router.record_drained(shard)
        return polled

    first = None if take.request_id else router.pick(queue, woken_for)
    result = _Polled([]) if first is None else await poll(first)
    if result.deliveries or will_wait:
        return result
    for shard in await router.find_ready(queue, take, woken_for):
        polled = await poll(shard)
        if polled.deliveries:
            return polled
        if polled.is_from_store or polled.is_over_limit:
            result = polled
        elif not request.is_waiting:
            break
    if request.is_waiting:
        router.record_empty(queue, is_sure=not (result.is_from_store or result.is_over_limit))
    return result


async def _poll_shard(engine: Engine, queue: Queue, request: ReceiveRequest, take: TakeRequest) -> _Polled:
    """Its duration counts for the queue if it found messages."""
    started_ns, read_path = perf_counter_ns(), engine.coherence.read_path
    for _ in range(_TAKES_MAX):
        taken = await read_path.take(queue, take)
        if isinstance(taken, FromStore):
            return _deliver(engine, queue, request, taken.received, started_ns, is_from_store=True)
        may_have_more = await redrive.dead_letter(engine, queue, taken.dead) if taken.dead else bool(taken.expired)
        if taken.received:
            received = await read_path.lease(queue, taken.received, request.attempt_id)
            if received:
                return _deliver(engine, queue, request, received, started_ns, is_from_store=False)
        elif not may_have_more:
            return _Polled([], is_over_limit=taken.is_over_limit)
    return _Polled([])


async def _pop_shard(
    is_wanted: Callable[[], bool], engine: Engine, queue: Queue, request: ReceiveRequest, take: TakeRequest
) -> _Polled:
    """As `_poll_shard`."""
    started_ns, coherence = perf_counter_ns(), engine.coherence
    for _ in range(_TAKES_MAX):
        async with coherence.pop_path.pin():
            began_s = engine.clock.monotonic_s()
            taken = await coherence.pop_path.take(queue, take)
            if isinstance(taken, FromStore):
                return _Polled([], is_from_store=True)
            if not taken.received and not taken.expired:
                return _Polled([], is_over_limit=taken.is_over_limit)
            popped = await coherence.pop_path.pop(queue, taken.received, began_s, is_wanted, request.receiver_id)
        if popped is None:
            return _Polled([], is_from_store=True)
        if popped:
            engine.metrics.queues.meet(queue).receive_times.observe(perf_counter_ns() - started_ns)
            write, uid, shard = engine.receipts.write, queue.shard_uid, queue.shard
            return _Polled(
                [
                    Delivery(one.message, one, write(Receipt(one.address, uid, POPPED, one.received_ms)), shard)
                    for one in popped
                    if one.message is not None
                ]
            )
    return _Polled([])


def _deliver(
    engine: Engine,
    queue: Queue,
    request: ReceiveRequest,
    received: Sequence[Received],
    started_ns: int,
    *,
    is_from_store: bool,
) -> _Polled:
    """Gives each message the receipt handle of this receive, and reports it."""
    write, uid, shard = engine.receipts.write, queue.shard_uid, queue.shard
    deliveries = [
        Delivery(one.message, one, write(Receipt(one.address, uid, one.receive_number, one.received_ms)), shard)
        for one in received
        if one.message is not None
    ]
    if deliveries:
        engine.listener.received(queue, received, is_from_store=is_from_store, receiver_id=request.receiver_id)
        engine.metrics.queues.meet(queue).receive_times.observe(perf_counter_ns() - started_ns)
    return _Polled(deliveries, is_from_store=is_from_store)
