"""Implements ReceiveMessage. Equal receives share a poll (`Coherence.poll`), and each gets its part of the messages.

    receive_all ─► poll ─┬─ messages ──► the first receives get them, and the others are resumed for another poll
         ▲               └─ none ──────► short polls end, and long polls sleep (`cqs.service.wait`)
         └── resume_all ◄── a wake-up, or the end of the wait ──────────────┘

Only a plain queue's receives share a take, in which the cache chooses and hides the messages. If one take were divided
among them in a FIFO queue, two receivers could get the same message group. In a pool, one tenant would get other
tenants' turns.

A permit reserves memory for the response. Sizes are unknown before the take. A sleeping receive holds no permit.

- A cache in this process answers at once, with messages of any size. So a poll first reserves the largest size for each
  message that it asks for.
- Redis may be slow, and holds only small bodies. So a poll reserves late: it holds nothing while it waits for Redis or
  searches the store, where it would keep the receives of other servers' queues waiting. After the take it reserves the
  sizes that it knows, and the largest size for each body that it must read. It reserves first only while memory is used
  up or other receives of its queue wait for some, so that few messages are hidden during such a wait.
"""

import asyncio
from collections.abc import Callable, Sequence

from msgspec.structs import replace

from cqs.coherence.paths.poll_path import Delivery, Polled, ReceiveRequest
from cqs.errors import OverLimit, QueueDoesNotExist, RequestThrottled
from cqs.model import limits
from cqs.model.queue import Queue
from cqs.model.sharding.routing import is_routed_by_group
from cqs.service import message_rules
from cqs.service.engine import Engine
from cqs.service.wait import Receiver, Wait

type Outcome = list[Delivery] | Exception | None
"""A receive's messages, which are now hidden, or its error. None means that it goes on, and will be resumed."""
OnDisconnect = Callable[[Callable[[], None] | None], None]
"""Registers what to call when the client disconnects. None removes the callback."""
_KNOWN_EMPTY = Polled([], is_registered=True)
_UNWANTED = Polled([], superseded=(0,))


async def receive_all(
    engine: Engine, queue: Queue, request: ReceiveRequest, receivers: Sequence[Receiver]
) -> Sequence[Outcome]:
    """Polls once for receives with this request, and returns the outcome of each. One that is resumed goes on with
    `resume_all` if it has a `wait`, and otherwise with this function.

    A pop, a retry, a receive with an attempt id and one from a sharded queue must come alone. A receive's own error is
    OverLimit (short poll, standard queue without a concurrency), or RequestThrottled if too many receives of the
    account wait. What fails them all is raised: QueueDoesNotExist, Overloaded, StoreUnavailable,
    InvalidParameterValue for an attempt id, and for a pop OutcomeUnknown and UnsupportedOperation."""
    if request.attempt_id:
        message_rules.check_attempt(queue.settings, request.attempt_id)
    first = receivers[0]
    wait_ms = queue.settings.receive_wait_ms if request.wait_ms is None else request.wait_ms
    asked_ms = 0 if queue.layout is None else engine.clock.now_ms()
    try:
        is_empty = wait_ms and first.wait is None and _is_known_empty(engine, queue, request, first)
        polled = _KNOWN_EMPTY if is_empty else await _look(engine, queue, request, receivers, bool(wait_ms))
    except BaseException as error:
        for one in receivers:
            if one.wait is not None:
                one.wait.end()
        if isinstance(error, Exception):
            engine.metrics.unserved.record(queue, engine.clock.monotonic_s())
        raise
    if polled is None:
        for one in receivers:
            one.is_alone = True
            one.resume()
        return [None] * len(receivers)
    first.is_alone = False
    if polled.deliveries and queue.layout is not None:
        _time_deliveries(engine, queue, polled, first, asked_ms)
    if polled.deliveries or polled.superseded:
        return _hand_out(engine, queue, request, receivers, polled)
    if wait_ms or first.wait is not None:
        return [_sleep(engine, queue, request, one, polled, wait_ms, asked_ms) for one in receivers]
    if polled.is_over_limit and _is_refused(queue, polled):
        engine.metrics.unserved.record(queue, engine.clock.monotonic_s())
        raise OverLimit(f"Too many messages in flight; the limit is {engine.tuning.in_flight_max} a queue.")
    return [_end_empty(engine, queue, one) for one in receivers]


async def resume_all(
    engine: Engine, queue: Queue, request: ReceiveRequest, receivers: Sequence[Receiver]
) -> Sequence[Outcome]:
    """Serves long polls that were resumed, as `receive_all` does. One that has slept ends without a poll if it is no
    longer wanted, or its queue is gone."""
    ended: list[Outcome] = []
    for one in receivers:
        assert one.wait is not None
        one.wait.begin_look()
        try:
            is_wanted = not one.wait.owes_wakeup or one.is_still_wanted(queue)
            queue = get_current(engine, queue) if is_wanted else queue
        except Exception as error:
            _end_empty(engine, queue, one, is_counted=False)
            ended.append(error)
        else:
            ended.append(None if is_wanted else _end_empty(engine, queue, one))
    wanted = [one for one, outcome in zip(receivers, ended, strict=True) if outcome is None]
    polled = iter(await receive_all(engine, queue, request, wanted) if wanted else ())
    return [next(polled) if outcome is None else outcome for outcome in ended]


async def _look(
    engine: Engine, queue: Queue, request: ReceiveRequest, receivers: Sequence[Receiver], will_wait: bool
) -> Polled | None:
    """Reserves memory, and polls. Returns None if the receives can't share a poll, because memory is short or the store
    must be searched. The store is read one partition at a time, and all would wait for the last."""
    first, count, permit = receivers[0], len(receivers), request.permit
    if permit is not None and (not request.reserves_late or permit.is_crowded):
        size = count * request.count_max * limits.MESSAGE_SIZE_MAX
        if not permit.try_acquire(size):
            if count > 1:
                return None
            await permit.wait(size)
            if not first.is_still_wanted(queue):
                return _UNWANTED
            queue = get_current(engine, queue)
    invocations, wait = tuple([one.invocation for one in receivers]), first.wait
    joint = replace(
        request,
        count_max=request.count_max * count if queue.is_plain else request.count_max,
        turns=1 if queue.is_plain else count,
        invocations=invocations if any(invocations) else (),
        is_cache_only=count > 1 and not engine.tuning.is_local,
        is_waiting=wait is not None,
    )
    is_wanted = first.is_still_wanted
    if not will_wait and wait is None:
        polled = await engine.coherence.poll(queue, joint, is_wanted)
    else:
        missed = engine.waiters.watch(queue.uid)
        try:
            polled = await engine.coherence.poll(
                queue, joint, is_wanted, will_wait=wait is None, woken_for=wait.woken_for if wait else None
            )
        finally:
            has_missed = engine.waiters.unwatch(queue.uid, missed)
        polled = _note_emptiness(engine, queue, joint, polled, has_missed)
    return None if count > 1 and polled.is_from_store and not polled.deliveries else polled


def _note_emptiness(engine: Engine, queue: Queue, request: ReceiveRequest, polled: Polled, has_missed: bool) -> Polled:
    """Notes for the next long polls whether this one has found the queue empty. Returns the poll, which counts as
    registered only if a waiter that registers in this step will be woken for the next message."""
    waiters = engine.waiters
    if polled.is_registered and not has_missed and get_current(engine, queue) == queue:
        waiters.record_empty(queue.uid, engine.clock.monotonic_s())
        return polled
    if not polled.deliveries or polled.is_from_store:
        waiters.forget_empty(queue.uid)
    elif len(polled.deliveries) < request.count_max and queue.layout is None:
        waiters.record_drained(queue.uid, engine.clock.monotonic_s())
    return replace(polled, is_registered=False) if polled.is_registered else polled


def _hand_out(
    engine: Engine, queue: Queue, request: ReceiveRequest, receivers: Sequence[Receiver], polled: Polled
) -> Sequence[list[Delivery] | None]:
    """Divides the messages of a poll, as if the receives had come one after another. One whose retry has come gets an
    empty list, and those that are left are resumed."""
    deliveries, count, each = polled.deliveries, len(receivers), request.count_max
    shares: list[list[Delivery] | None]
    if count == 1:  # A repeated attempt gets all that its first got, however many it asks for.
        shares = [deliveries]
    elif polled.turns is None:
        shares = [deliveries[start : start + each] or None for start in range(0, count * each, each)]
    else:
        by_turn: dict[int, list[Delivery]] = {turn: [] for turn in polled.superseded}
        for delivery in deliveries:
            by_turn.setdefault(polled.turns[delivery.received.address], []).append(delivery)
        shares = list(map(by_turn.get, range(count)))
    if deliveries:
        engine.metrics.unserved.by_uid.pop(queue.uid, None)
    left = iter(shares)
    for one in receivers:
        if (share := next(left)) is None:
            one.resume()
        elif one.wait is not None:
            if share:
                one.wait.owes_wakeup = _may_hide_more(engine, queue)
            one.wait.end()
    return shares


def _sleep(
    engine: Engine, queue: Queue, request: ReceiveRequest, one: Receiver, polled: Polled, wait_ms: int, asked_ms: int
) -> Outcome:
    """Lets a long poll sleep after a poll that has found nothing. If it was no waiter yet and may have missed a
    wake-up, it polls once more as a waiter."""
    if one.wait is None:
        try:
            one.wait = Wait(engine, queue, one, request.account, wait_ms, asked_ms)
        except RequestThrottled as error:
            _end_empty(engine, queue, one, is_counted=False)
            return error
        if not polled.is_registered:
            one.resume()
            return None
    return None if one.wait.sleep(polled) else _end_empty(engine, queue, one)


def _end_empty(engine: Engine, queue: Queue, one: Receiver, *, is_counted: bool = True) -> list[Delivery]:
    """Ends a receive without messages. One that has failed does not count as an empty receive."""
    if one.wait is not None:
        one.wait.end()
    if is_counted:
        engine.listener.received_nothing(queue)
    engine.metrics.unserved.record(queue, engine.clock.monotonic_s())
    return []


def _is_refused(queue: Queue, polled: Polled) -> bool:
    """Returns whether a poll that is over a limit gets SQS's error. A limit that a tag has set gives none."""
    return not (queue.settings.is_fifo or (queue.flow and queue.flow.concurrency)) and polled.wait_ms is None


def _time_deliveries(engine: Engine, queue: Queue, polled: Polled, one: Receiver, asked_ms: int) -> None:
    """Tells the meter of a sharded queue how long new messages have waited. That says nothing about the load if a
    pause, a limit or a lost cache may have held up the receive."""
    if one.wait is not None:
        queue, asked_ms = one.wait.queue, one.wait.asked_ms
    is_changed = engine.registry.get_newest(queue).version != queue.version
    if not (polled.is_from_store or queue.is_limited or queue.is_paused(asked_ms) or is_changed):
        first = (each.message for each in polled.deliveries if each.received.receive_count == 1)
        engine.meter.time_deliveries(queue, polled.deliveries[0].shard, first, asked_ms)


def _is_known_empty(engine: Engine, queue: Queue, request: ReceiveRequest, first: Receiver) -> bool:
    """Returns whether a long poll may sleep without asking the cache. Never where one message can hold up others, as
    under a limit or a pause, nor for a retry, whose messages are in flight, nor for a pop, which its poll may
    refuse."""
    return (
        engine.waiters.is_known_empty(queue.uid, engine.clock.monotonic_s())
        and not (is_routed_by_group(queue) or queue.is_limited or queue.paused_until_ms)
        and not (request.is_pop or queue.is_single_delivery or (first.invocation and first.invocation.is_repeat))
        and engine.coherence.gets_wakeups(queue)
    )


def _may_hide_more(engine: Engine, queue: Queue) -> bool:
    """Returns whether the queue may have messages for which no receive is woken."""
    may_pace = queue.pool is not None and bool(queue.pool.tenant_rate or queue.pool.tenants)
    return queue.is_limited or may_pace or not engine.coherence.gets_wakeups(queue)


async def receive(
    engine: Engine,
    queue: Queue,
    request: ReceiveRequest,
    is_still_wanted: Callable[[], bool],
    on_disconnect: OnDisconnect = lambda _: None,
) -> list[Delivery]:
    """Receives as a group of one, and returns when the receive has ended. The result is [] if no message came in time,
    the client disconnected, or `is_still_wanted`, called after each wait and before a pop deletes, returned False.
    Raises the errors of `receive_all`, and what `is_still_wanted` raises."""
    one = _Awaited(request, is_still_wanted, on_disconnect)
    try:
        (outcome,) = await receive_all(engine, queue, request, [one])
        while outcome is None:
            if request.permit is not None:
                request.permit.resize(0)
            await one.resumed.wait()
            one.resumed.clear()
            (outcome,) = await resume_all(engine, queue, request, [one])
    finally:
        if one.wait is not None:
            one.wait.end()
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


class _Awaited:
    """The `Receiver` of a coroutine."""

    def __init__(self, request: ReceiveRequest, is_wanted: Callable[[], bool], on_disconnect: OnDisconnect) -> None:
        self.invocation = request.invocations[0] if request.invocations else None
        self.wait: Wait | None = None
        self.is_alone, self.resumed = True, asyncio.Event()
        self._is_wanted, self._on_disconnect = is_wanted, on_disconnect

    def is_still_wanted(self, queue: Queue) -> bool:
        return self._is_wanted()

    def when_gone(self, call: Callable[[], None] | None) -> None:
        self._on_disconnect(call)

    def resume(self) -> None:
        self.resumed.set()


async def release(engine: Engine, queue: Queue, deliveries: Sequence[Delivery], attempt_id: str = "") -> None:
    """Undoes a receive whose response did not reach the client, unless it has an attempt id. What was popped is
    lost, and only reported."""
    shard = queue.with_shard(deliveries[0].shard) if deliveries else queue
    received = [delivery.received for delivery in deliveries]
    if received and received[0].is_pop:
        engine.listener.given_back(shard, received)
    else:
        await engine.coherence.release(shard, received, attempt_id)


def drop_contents(deliveries: list[Delivery]) -> None:
    """Frees the bodies and attributes of the deliveries in place, and leaves what `release` needs."""
    for index, one in enumerate(deliveries):
        message = replace(one.message, body="", attributes=())
        deliveries[index] = replace(one, message=message, received=replace(one.received, message=message))


def get_current(engine: Engine, queue: Queue) -> Queue:
    """Returns the registry's newest version of the queue. Raises QueueDoesNotExist if it was deleted, even if a new
    queue has its name."""
    current = engine.registry.of_uid(queue.uid)
    if current is None:
        raise QueueDoesNotExist
    return current


__all__ = ["Delivery", "ReceiveRequest", "drop_contents", "receive", "receive_all", "release", "resume_all"]
