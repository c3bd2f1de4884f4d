"""Implements ReceiveMessage. A receive polls for ready messages (`cqs.service.poll`), and waits if there are none.

A long poll watches for wake-ups before it first polls, so that it misses none. If it finds nothing, it registers as a
waiter and sleeps (`cqs.cache.long_poll`).

A permit reserves memory for the response. Sizes are unknown before the take, in which the cache chooses and hides the
messages. A sleeping receive holds no permit.

- A cache in this process answers at once, with messages of any size. So a poll first reserves the largest size for each
  message that it asks for.
- Redis may be slow, and holds only small bodies. So a poll reserves late: it holds nothing while it waits for Redis or
  searches the store, where it would keep the receives of other servers' queues waiting. After the take it reserves the
  sizes that it knows, and the largest size for each body that it must read. It reserves first only while memory is used
  up or other receives of its queue wait for some, so that few messages are hidden during such a wait.
"""

from collections.abc import Awaitable, Callable, Sequence

import msgspec

from cqs.errors import OverLimit, QueueDoesNotExist
from cqs.model import limits
from cqs.model.queue import Queue
from cqs.model.sharding.routing import is_routed_by_group
from cqs.service import message_rules
from cqs.service.engine import Engine
from cqs.service.poll import Delivery, Polled, ReceiveRequest, poll

POLL_S = 1.0
"""The interval at which a queue's waiting receives together poll while nothing would wake them, because the cache can't
or too many messages are in flight."""
OnDisconnect = Callable[[Callable[[], None] | None], None]
"""Registers what to call when the client disconnects. None removes the callback."""


def _ignore_disconnect(_: Callable[[], None] | None) -> None:
    """Does nothing, for a client that does not disconnect."""


async def receive(
    engine: Engine,
    queue: Queue,
    request: ReceiveRequest,
    is_still_wanted: Callable[[], bool],
    on_disconnect: OnDisconnect = _ignore_disconnect,
) -> list[Delivery]:
    """Receives messages, and waits for some if it is a long poll. Returns up to `count_max` messages, now hidden; [] if
    none came in time, the client disconnected, or `is_still_wanted`, called after each wait and before a pop deletes,
    returned False. Raises OverLimit (short poll, standard queue without a concurrency), QueueDoesNotExist if the queue
    is deleted meanwhile, RequestThrottled if too many receives of the account wait, Overloaded, StoreUnavailable, and
    what `is_still_wanted` raises; a pop also OutcomeUnknown, UnsupportedOperation."""
    shares = await receive_for_all(engine, queue, request, 1, is_still_wanted, on_disconnect, may_wait=True)
    return shares[0] if shares else []


def get_wait_ms(queue: Queue, request: ReceiveRequest) -> int:
    """Returns how long the receive may wait: as long as it asks to, or else by the queue's setting."""
    return queue.settings.receive_wait_ms if request.wait_ms is None else request.wait_ms


def is_joinable(engine: Engine, queue: Queue, request: ReceiveRequest, count: int) -> bool:
    """Returns whether `count` equal receives may share a poll, which each may have to repeat if it gets nothing. If
    polls cross the network, that is not worth trying for a single receive, nor while others sleep, since the queue is
    empty."""
    if not engine.tuning.is_local and (count == 1 or engine.waiters.count(queue.uid)):
        return False
    return queue.layout is None and not (
        request.attempt_id or queue.is_single_delivery or (queue.flow and queue.is_limited)
    )


async def receive_for_all(
    engine: Engine,
    queue: Queue,
    request: ReceiveRequest,
    count: int,
    is_still_wanted: Callable[[], bool] = lambda: True,
    on_disconnect: OnDisconnect = _ignore_disconnect,
    *,
    may_wait: bool = False,
    on_empty: Callable[[], None] | None = None,
) -> dict[int, list[Delivery]]:
    """Serves `count` equal receives, and returns the messages of each that has some, by its number and in that order.
    One whose retry has come is among them, with none. Raises as `receive`.

    Several receives must be joinable, and may not wait. Without `may_wait` it polls once if the permit is free. A
    receive for which it then finds nothing has not been counted, and goes on with `receive`. `on_empty` is then called
    if a waiter that registers at once will be woken for the next message.

    Only a plain queue's receives share a take. If one take were divided among them in a FIFO queue, two receivers could
    get the same group. In a pool, one group would get the turns of others."""
    if request.attempt_id:
        message_rules.check_attempt(queue.settings, request.attempt_id)
    each, replace = request.count_max, msgspec.structs.replace
    if count > 1:
        request = replace(request, count_max=each * count) if queue.is_plain else replace(request, turns=count)
        if not engine.tuning.is_local:  # The store is read one partition at a time, and all would wait for the last.
            request = replace(request, is_cache_only=True)
    wait_ms = get_wait_ms(queue, request) if may_wait else 0
    asked_ms = 0 if queue.layout is None else engine.clock.now_ms()
    is_empty = bool(wait_ms) and _is_known_empty(engine, queue, request)
    permit, size = request.permit, _size_first_reservation(request, each * count)
    try:
        if permit is not None and size and not is_empty and not permit.try_acquire(size):
            if not may_wait:
                return {}
            await permit.wait(size)
            if not is_still_wanted():
                return {}
            queue = get_current(engine, queue)
        if is_empty:
            polled = Polled([])
        elif not wait_ms and on_empty is None:
            polled = await poll(engine, queue, request, is_still_wanted)
        else:
            polling = poll(engine, queue, request, is_still_wanted, will_wait=True)
            polled, is_empty = await _watch(engine, queue, request, polling)
        deliveries = polled.deliveries
        if not deliveries and polled.superseded:
            return _split_by_turn(polled)
        if not deliveries and not may_wait:
            if is_empty and on_empty is not None:
                on_empty()
            return {}
        if not deliveries and wait_ms:
            wait_ms = engine.waiters.limit_wait_ms(wait_ms)
            deliveries = await _wait(engine, queue, request, wait_ms, is_still_wanted, on_disconnect, is_empty)
        elif polled.is_over_limit and _is_refused(queue, polled):
            raise OverLimit(f"Too many messages in flight; the limit is {engine.tuning.in_flight_max} a queue.")
    except Exception:
        engine.metrics.unserved.record(queue, engine.clock.monotonic_s())
        raise
    if not deliveries:
        engine.listener.received_nothing(queue)
        engine.metrics.unserved.record(queue, engine.clock.monotonic_s())
        return {}
    engine.metrics.unserved.by_uid.pop(queue.uid, None)
    if queue.layout is not None and not polled.is_from_store and not _may_be_held_up(engine, queue, asked_ms):
        first = (one.message for one in deliveries if one.received.receive_count == 1)
        engine.meter.time_deliveries(queue, deliveries[0].shard, first, asked_ms)
    if count == 1:  # A repeated attempt gets all that its first got, however many it asks for.
        return {0: deliveries}
    if polled.turns is not None:
        return _split_by_turn(polled)
    shares: dict[int, list[Delivery]] = {}
    while deliveries:
        shares[len(shares)], deliveries = deliveries[:each], deliveries[each:]
    return shares


def _is_refused(queue: Queue, polled: Polled) -> bool:
    """Returns whether a poll that is over a limit gets SQS's error. A limit that a tag has set gives none."""
    return not (queue.settings.is_fifo or (queue.flow and queue.flow.concurrency)) and polled.wait_ms is None


async def _watch(
    engine: Engine, queue: Queue, request: ReceiveRequest, polling: Awaitable[Polled]
) -> tuple[Polled, bool]:
    """Awaits the poll of a receive that may wait, and notes for the next ones whether the queue is empty. Also returns
    whether a waiter that registers now will be woken for the next message."""
    waiters = engine.waiters
    missed = waiters.watch(queue.uid)
    try:
        polled = await polling
    finally:
        has_missed = waiters.unwatch(queue.uid, missed)
    if polled.is_registered and not has_missed and get_current(engine, queue) == queue:
        waiters.record_empty(queue.uid, engine.clock.monotonic_s())
        return polled, True
    if not polled.deliveries or polled.is_from_store:
        waiters.forget_empty(queue.uid)
    elif len(polled.deliveries) < request.count_max and queue.layout is None:
        waiters.record_drained(queue.uid, engine.clock.monotonic_s())
    return polled, False


def _size_first_reservation(request: ReceiveRequest, count: int) -> int:
    """Returns the bytes that a poll for this many messages reserves before its take."""
    if request.permit is None or (request.reserves_late and not request.permit.is_crowded):
        return 0
    return count * limits.MESSAGE_SIZE_MAX


def _split_by_turn(polled: Polled) -> dict[int, list[Delivery]]:
    assert polled.turns is not None
    by_turn: dict[int, list[Delivery]] = {turn: [] for turn in polled.superseded}
    for one in polled.deliveries:
        by_turn.setdefault(polled.turns[one.received.address], []).append(one)
    return dict(sorted(by_turn.items()))


async def release(engine: Engine, queue: Queue, deliveries: Sequence[Delivery], attempt_id: str = "") -> None:
    """Undoes a receive whose response did not reach the client, unless it has an attempt id. What was popped is
    lost, and only reported."""
    shard = queue.with_shard(deliveries[0].shard) if deliveries else queue
    received = [delivery.received for delivery in deliveries]
    if received and received[0].is_pop:
        engine.listener.given_back(shard, received)
    else:
        await engine.coherence.read_path.release(shard, received, attempt_id)


def drop_contents(deliveries: list[Delivery]) -> None:
    """Frees the bodies and attributes of the deliveries in place, and leaves what `release` needs."""
    replace = msgspec.structs.replace
    for index, one in enumerate(deliveries):
        message = replace(one.message, body="", attributes=())
        deliveries[index] = replace(one, message=message, received=replace(one.received, message=message))


def get_current(engine: Engine, queue: Queue) -> Queue:
    """Returns the registry's newest version of the queue. Raises QueueDoesNotExist if it was deleted, even if a new
    queue has its name."""
    current = engine.registry.get(queue.key)
    if current is None or current.uid != queue.uid:
        raise QueueDoesNotExist
    return current


def _may_be_held_up(engine: Engine, queue: Queue, asked_ms: int) -> bool:
    """Returns whether a pause or a limit may have held up a receive, whose wait then says nothing about the load."""
    return queue.is_limited or queue.is_paused(asked_ms) or engine.registry.get_newest(queue).version != queue.version


def _is_known_empty(engine: Engine, queue: Queue, request: ReceiveRequest) -> bool:
    """Returns whether a long poll may sleep without asking the cache. Never where one message can hold up others, as
    under a limit, nor for a retry, whose messages are in flight, nor for a pop, which its poll may refuse."""
    return (
        engine.waiters.is_known_empty(queue.uid, engine.clock.monotonic_s())
        and not (is_routed_by_group(queue) or request.is_pop or queue.is_single_delivery or queue.is_limited)
        and not any(one and one.is_repeat for one in request.invocations)
        and engine.coherence.read_path.gets_wakeups(queue)
    )


def _schedule_poll(engine: Engine, queue: Queue) -> None:
    """Has one of the queue's waiting receives poll soon, since they can't rely on a wake-up."""
    pause_s = engine.coherence.read_path.without_cache.searches.compute_pause_s(queue)
    engine.waiters.wake_within(queue.uid, max(POLL_S, pause_s))


def _may_hide_more(engine: Engine, queue: Queue) -> bool:
    """Returns whether the queue may have messages for which no receive is woken."""
    if queue.flow is not None and queue.is_limited:
        return True
    may_pace = queue.pool is not None and bool(queue.pool.tenant_rate or queue.pool.tenants)
    return may_pace or not engine.coherence.read_path.gets_wakeups(queue)


async def _wait(
    engine: Engine,
    queue: Queue,
    request: ReceiveRequest,
    wait_ms: int,
    is_still_wanted: Callable[[], bool],
    on_disconnect: OnDisconnect,
    is_empty: bool,
) -> list[Delivery]:
    """Polls and sleeps in turn, until messages arrive or the wait is over. A wake-up that this receive does not use is
    passed on. While this node gets no wake-ups, a receive that finds messages also wakes the next receive, since there
    may be more. So does a receive under a limit, whose timer may have been the only one. With `is_empty`, it sleeps
    before its first poll."""
    clock, read_path = engine.clock, engine.coherence.read_path
    deadline_s = clock.monotonic_s() + wait_ms / 1000
    request = msgspec.structs.replace(request, is_waiting=True)
    waiter = engine.waiters.register(queue.uid, request.account)
    on_disconnect(waiter.end)
    owes_wakeup, must_poll, woken_for = False, False, None
    permit = request.permit
    try:
        while True:
            size = _size_first_reservation(request, request.count_max)
            if permit is not None and size and not (is_empty or permit.size or permit.try_acquire(size)):
                await permit.wait(size)
            if owes_wakeup and not is_still_wanted():
                return []
            current = get_current(engine, queue)
            paused_ms = current.paused_until_ms and current.paused_until_ms - clock.now_ms()
            if is_empty:
                polled, is_empty = Polled([]), False
            else:
                polling = poll(engine, current, request, is_still_wanted, woken_for=woken_for)
                polled, _ = await _watch(engine, current, request, polling)
            owes_wakeup = polled.wait_ms is not None or (bool(polled.deliveries) and _may_hide_more(engine, current))
            left_s = deadline_s - clock.monotonic_s()
            if polled.deliveries or polled.superseded or left_s <= 0 or waiter.is_over:
                return polled.deliveries
            if polled.wait_ms is not None:
                engine.waiters.wake_within(current.uid, polled.wait_ms / 1_000)
            if must_poll := polled.must_repeat:
                _schedule_poll(engine, current)
            sleep_s = min(left_s, paused_ms / 1_000) if paused_ms > 0 else left_s  # Nothing announces a pause's end.
            owes_wakeup = True
            if permit is not None:
                permit.resize(0)
            if await waiter.wait(sleep_s):
                woken_for = waiter.shard
                must_poll |= woken_for is None and not waiter.is_over  # It may have used the others' timer.
            else:  # the event loop's timers may run a little ahead of the clock
                deadline_s = min(deadline_s, clock.monotonic_s() + (left_s - sleep_s))
            if clock.monotonic_s() >= deadline_s:
                engine.waiters.retire(queue.uid, waiter)
    finally:
        on_disconnect(None)
        owed = engine.waiters.leave(queue.uid, waiter)
        if must_poll:
            _schedule_poll(engine, queue)
        if owes_wakeup:
            owed.add(woken_for or 0)
        if waiter.is_woken:
            owed.add(waiter.shard or 0)
        for number in owed:
            latest = engine.registry.get(queue.key)
            if latest is not None and latest.uid == queue.uid:
                read_path.forward_wakeup(latest.with_shard(number))


__all__ = ["Delivery", "ReceiveRequest", "drop_contents", "is_joinable", "receive", "receive_for_all", "release"]
