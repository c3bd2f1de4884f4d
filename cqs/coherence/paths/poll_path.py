"""Performs one poll of a receive, which returns the messages that are ready and waits for none.

    choose a shard ──► take ──► received too often? to the dead-letter queue ──► lease ──► receipt handles

A pop is a receive that deletes the messages instead of leasing them (`cqs.coherence.paths.pop_path`), and moves none to
a dead-letter queue. A poll of a paused queue takes nothing. A queue's rate, concurrency and back-off are part of
the take.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from time import perf_counter_ns

import msgspec

from cqs.cache import pace
from cqs.cache.interface import Received, Refusal, Taken, TakeRequest
from cqs.coherence.paths.dead_letters import DeadLetters
from cqs.coherence.paths.pop_path import LEASE_MS, PopPath
from cqs.coherence.paths.read_path import FromStore, ReadPath
from cqs.coherence.paths.shard_router import ShardRouter
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.releases import Releases
from cqs.errors import InvalidParameterValue, Overloaded, ServiceUnavailable, UnsupportedOperation
from cqs.model import limits
from cqs.model.flow import Flow
from cqs.model.invocation import Invocation
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.receipt import POPPED, Receipt, Receipts
from cqs.util.fair_semaphore import Permit

_TAKES_MAX = 100
"""The most takes of one poll, for the case that all messages taken are dead letters or damaged, or that the cache has
run out of messages while the store has more."""
_TOP_UP_S_MAX = 2.0
"""How long a poll waits for the cache to load more messages, however slow the store is and however many others take
what arrives."""


class ReceiveRequest(msgspec.Struct, frozen=True, gc=False):
    """Describes what a receive asks for. A timeout that is None stands for the queue's setting. Only FIFO queues take
    an `attempt_id`."""

    count_max: int = 1
    visibility_ms: int | None = None
    wait_ms: int | None = None
    attempt_id: str = ""
    receiver_id: str = ""
    """Identifies the caller in events."""
    account: str = ""
    """The account of the receive; the number of waiting receives per account is limited."""
    is_waiting: bool = False
    """Whether the receive sleeps if this poll finds nothing."""
    is_pop: bool = False
    """Whether the messages are deleted before they are returned. `visibility_ms` and `attempt_id` then have no
    effect."""
    permit: Permit | None = None
    """Reserves memory for the messages; without it there is no limit. The caller gives it empty, and releases it."""
    reserves_late: bool = False
    """Whether memory is reserved after the take rather than before (`cqs.service.receive`)."""
    needs_lease: bool = False
    """Whether the caller needs a lease, so that a poll which would pop raises UnsupportedOperation."""
    turns: int = 1
    """The number of receives that share this poll. Each has a take of its own, and their leases are stored together."""
    is_cache_only: bool = False
    """Whether the poll returns nothing, instead of reading the store, when the cache can't serve it."""
    invocations: tuple[Invocation | None, ...] = ()
    """The identity of each receive that shares this poll, if any has one. A retry polls alone, and gets the messages
    that an earlier attempt still holds. They have no effect on a pop, or with an `attempt_id`."""


class Delivery(msgspec.Struct, frozen=True, gc=False):
    """Holds a received message on its way to a client, with its lease and its receipt handle."""

    message: Message
    received: Received
    handle: str
    shard: int = 0


class Polled(msgspec.Struct, frozen=True, gc=False):
    """Holds the messages that one poll has found. `is_from_store` says that the cache could not be used."""

    deliveries: list[Delivery]
    is_over_limit: bool = False
    is_from_store: bool = False
    is_registered: bool = False
    """Whether the poll found every shard empty, and registered this node for a wake-up."""
    turns: Mapping[int, int] | None = None
    """The number of the receive that each message was taken for, by address. If it is None, they are filled in
    turn."""
    superseded: Collection[int] = ()
    """The numbers of the receives whose retry has come. They have got nothing, and must end."""
    wait_ms: int | None = None
    """When to poll again, if a rate holds messages back."""
    paused_ms: int = 0
    """For how long the queue is still paused. Nothing announces the end of a pause."""

    @property
    def must_repeat(self) -> bool:
        """Whether messages may become deliverable without a wake-up."""
        return self.is_from_store or self.is_over_limit or self.wait_ms is not None


_PollShard = Callable[[Queue, ReceiveRequest, TakeRequest], Awaitable[Polled]]


class PollPath(Mechanism):
    """Polls a queue for the receives of `cqs.service.receive`. `is_local` says that the cache is in this process."""

    router: ShardRouter
    read_path: ReadPath
    pop_path: PopPath
    dead_letters: DeadLetters
    releases: Releases
    receipts: Receipts
    in_flight_max: int
    is_local: bool

    def poll(
        self,
        queue: Queue,
        request: ReceiveRequest,
        is_wanted: Callable[[Queue], bool],
        *,
        will_wait: bool = False,
        woken_for: int | None = None,
    ) -> Awaitable[Polled]:
        """Takes messages without waiting for new ones, all from one shard. `will_wait` says that the receive waits if
        this finds none; on a queue of several shards a waiting poll must then follow. `woken_for` is the shard to ask
        first."""
        settings, is_one_shard = queue.settings, queue.layout is None or queue.layout.readable == 1
        visibility_ms = settings.visibility_ms if request.visibility_ms is None else request.visibility_ms
        invocations = request.invocations if visibility_ms and not request.attempt_id else ()
        take = TakeRequest(
            count_max=request.count_max,
            visibility_ms=visibility_ms,
            retention_ms=settings.retention_ms,
            receive_count_max=0 if settings.redrive is None else self.registry.get_receives_max(queue),
            in_flight_max=self.in_flight_max,
            request_id=request.attempt_id,
            replay_ms=limits.ATTEMPT_WINDOW_MS,
            is_checked=request.attempt_id != "" and not request.is_waiting,
            is_waiting=request.is_waiting or (will_wait and is_one_shard),
            pool_version=queue.pool_version,
            invocations=invocations if request.turns == 1 else invocations[:1],
        )
        if queue.flow is not None:
            take = self._add_controls(queue, queue.flow, take)
        poll_shard: _PollShard = self._poll_shard
        if request.is_pop or queue.is_single_delivery:
            if request.needs_lease:
                raise UnsupportedOperation(
                    f"{queue.name} has single delivery, but this receive requires a lease. Use a queue without "
                    "single delivery."
                )
            self.pop_path.check_possible(queue)
            take = msgspec.structs.replace(
                take, visibility_ms=LEASE_MS, receive_count_max=0, request_id="", is_checked=False, invocations=()
            )
            poll_shard = partial(self._pop_shard, partial(is_wanted, queue))
        if queue.paused_until_ms and (paused_ms := queue.paused_until_ms - self.clock.now_ms()) > 0:
            return _report_paused(paused_ms)
        if is_one_shard:
            return poll_shard(queue, request, take)
        return self._poll_any_shard(queue, request, take, poll_shard, will_wait, woken_for)

    def _add_controls(self, queue: Queue, flow: Flow, take: TakeRequest) -> TakeRequest:
        return msgspec.structs.replace(
            take,
            in_flight_max=flow.concurrency or take.in_flight_max,
            interval_us=pace.compute_interval_us(flow.rate) if flow.rate else 0,
            paced_us=pace.find_purge_slot_us(queue.purged_ms, self.clock.now_ms()) if flow.rate else 0,
            backoff=self.registry.build_backoff(queue),
        )

    async def _poll_any_shard(
        self,
        queue: Queue,
        request: ReceiveRequest,
        take: TakeRequest,
        poll_shard: _PollShard,
        will_wait: bool,
        woken_for: int | None,
    ) -> Polled:
        """Polls the shards of a queue until one delivers. A short poll gives up when others were faster on a shard that
        had messages. A waiting one tries all such shards, since only its take registers it there. A retry must first
        find the shard of its attempt."""

        async def ask(shard: Queue) -> Polled:
            polled = await poll_shard(shard, request, take)
            if len(polled.deliveries) < request.count_max:
                self.router.record_drained(shard)
            return polled

        first = None if take.request_id or take.retry else self.router.pick(queue, woken_for)
        result = Polled([]) if first is None else await ask(first)
        if result.deliveries or result.superseded or (will_wait and not take.is_checked) or _is_queue_held(result):
            return result
        for shard in await self.router.find_ready(queue, take, woken_for):
            polled = await ask(shard)
            if polled.deliveries or polled.superseded or _is_queue_held(polled):
                return polled
            if polled.must_repeat:
                result = min(polled, result, key=lambda one: math.inf if one.wait_ms is None else one.wait_ms)
            elif not request.is_waiting:
                break
        return msgspec.structs.replace(result, is_registered=request.is_waiting and not result.must_repeat)

    async def _poll_shard(self, queue: Queue, request: ReceiveRequest, take: TakeRequest) -> Polled:
        """Takes and leases messages of one shard, and moves the dead letters that it meets. Its duration counts in the
        queue's metrics if it found messages."""
        started_ns, read_path = perf_counter_ns(), self.read_path
        late_permit, until_s = request.permit if request.reserves_late else None, math.inf
        for number in range(_TAKES_MAX):
            began_s = self.clock.monotonic_s()
            if number == 1:
                until_s = began_s + _TOP_UP_S_MAX
                take = msgspec.structs.replace(take, is_checked=False)  # It may have dropped its own first answer.
            elif began_s >= until_s:
                break
            taken = await read_path.take(queue, take, request.is_cache_only, permit=late_permit)
            if not isinstance(taken, Taken):
                return self._deliver(queue, request, taken.received, started_ns, from_store=True)
            if taken.refusal is not None:
                raise _refuse_attempt(request.attempt_id, taken.refusal)
            turns = None
            if request.turns > 1 and take.visibility_ms:
                taken, turns = await self._take_turns(queue, take, taken, request)
            found, received = taken.received, []
            superseded: Collection[int] = ()
            if taken.superseded:
                turns = turns or _assign_turns(take, found)
                superseded = {turns[address] for address in taken.superseded if address in turns}
                taken = await read_path.give_back_superseded(queue, taken)
            if taken.dead:
                may_have_more = await self.dead_letters.move_taken(queue, taken.dead)
                taken = await self._stop_at_damage(queue, taken, request.attempt_id)
            else:
                may_have_more = not taken.received and bool(taken.expired or taken.revealed) and taken.is_unfinished
            if taken.received:
                if late_permit is not None:
                    await self._reserve(queue, late_permit, taken.received, request.attempt_id)
                leasing = read_path.lease(queue, taken.received, request.attempt_id, taken.is_replay, began_s)
                received = await (
                    _await_with_shrunk_permit(request, taken.received, leasing) if queue.settings.is_fifo else leasing
                )
            if len(received) < len(found) and take.invocations:
                turns = turns or _assign_turns(take, found)
                await self._forget_undelivered(queue, request, turns, received)
            if received:
                polled = self._deliver(queue, request, received, started_ns, from_store=False)
                return polled if turns is None else msgspec.structs.replace(polled, turns=turns, superseded=superseded)
            if superseded:
                return Polled([], turns=turns, superseded=superseded)
            if not (taken.received or may_have_more or await read_path.wait_for_more(queue, taken)):
                return _report_nothing(take, taken)
        return Polled([])

    async def _stop_at_damage(self, queue: Queue, taken: Taken, attempt_id: str) -> Taken:
        """Returns the take without the messages that would overtake a damaged dead letter. A damaged message can't be
        moved, so on a FIFO queue those that were taken behind it are released."""
        damage = self.store.damage
        stuck = [one for one in taken.dead if one.message is None and (queue.storage_id, one.address) in damage]
        if not (stuck and queue.settings.is_fifo):
            return taken
        received = await self.read_path.hold_damaged(queue, [*stuck, *taken.received], attempt_id)
        return msgspec.structs.replace(taken, received=received)

    async def _forget_undelivered(
        self, queue: Queue, request: ReceiveRequest, turns: Mapping[int, int], received: Sequence[Received]
    ) -> None:
        """Makes the cache forget the takes of the receives that are left without a message."""
        unserved = set(turns.values()) - {turns[one.address] for one in received}
        if invocations := [one for turn, one in enumerate(request.invocations) if one and turn in unserved]:
            await self.read_path.forget_takes(queue, invocations)

    async def _take_turns(
        self, queue: Queue, take: TakeRequest, first: Taken, request: ReceiveRequest
    ) -> tuple[Taken, dict[int, int]]:
        """Repeats a take until it finds nothing, or dead letters; a remote cache gets all repeats in one round trip.
        Returns all as one take, and `Polled.turns`. If a message was taken twice, its first lease is over or lost."""

        def repeat(turn: int) -> Awaitable[Taken | FromStore]:
            own = msgspec.structs.replace(take, invocations=request.invocations[turn : turn + 1])
            return self.read_path.take(queue, own, is_cache_only=True)

        takes, count = [first], request.turns
        if self.is_local:
            while len(takes) < count and takes[-1].received and not takes[-1].dead:
                if isinstance(taken := await repeat(len(takes)), FromStore):
                    break
                takes.append(taken)
        elif first.received and not first.dead:
            others = await asyncio.gather(*map(repeat, range(1, count)))
            takes += [one if isinstance(one, Taken) else Taken(received=[]) for one in others]
        turns = {one.address: turn for turn, some in enumerate(takes) for one in some.received}
        received = [one for turn, some in enumerate(takes) for one in some.received if turns[one.address] == turn]
        dead = {one.address: one for some in takes for one in some.dead}
        superseded = [one for turn, some in enumerate(takes) for one in some.superseded if turns.get(one) == turn]
        return msgspec.structs.replace(
            takes[-1], received=received, dead=list(dead.values()), superseded=superseded
        ), turns

    async def _pop_shard(
        self, is_wanted: Callable[[], bool], queue: Queue, request: ReceiveRequest, take: TakeRequest
    ) -> Polled:
        """Takes messages of one shard, and deletes them before they are delivered. It is timed like `_poll_shard`."""
        started_ns, until_s = perf_counter_ns(), math.inf
        for number in range(_TAKES_MAX):
            if number == 1:
                until_s = self.clock.monotonic_s() + _TOP_UP_S_MAX
            elif self.clock.monotonic_s() >= until_s:
                break
            async with self.pop_path.pin():
                began_s = self.clock.monotonic_s()
                taken = await self.pop_path.take(queue, take)
                if isinstance(taken, FromStore):
                    return Polled([], is_from_store=True)
                if not taken.received and not taken.is_unfinished:
                    if await self.read_path.wait_for_more(queue, taken):
                        continue
                    return _report_nothing(take, taken)
                if request.permit is not None and request.reserves_late:
                    await self._reserve(queue, request.permit, taken.received, "")
                popping = self.pop_path.pop(queue, taken.received, began_s, is_wanted, request.receiver_id)
                popped = await _await_with_shrunk_permit(request, taken.received, popping)
            if popped is None:
                return Polled([], is_from_store=True)
            if popped:
                return self._deliver(queue, request, popped, started_ns, from_store=False)
        return Polled([])

    async def _reserve(self, queue: Queue, permit: Permit, taken: list[Received], attempt_id: str) -> None:
        """Sizes the permit for the messages of a take. It waits only if bodies must be read, since the others are in
        memory already. If the receive is shed, it releases the messages and raises Overloaded; with an attempt id they
        stay hidden for the retry, and it raises ServiceUnavailable."""
        if all([one.message for one in taken]):
            permit.resize(_weigh(taken))
            return
        try:
            await permit.acquire(_weigh(taken))
        except Overloaded as error:
            await self.releases.release(queue, taken, attempt_id)
            if attempt_id:
                raise ServiceUnavailable from error
            raise

    def _deliver(
        self, queue: Queue, request: ReceiveRequest, received: Sequence[Received], started_ns: int, from_store: bool
    ) -> Polled:
        """Gives each message the receipt handle of this receive, and reports it; a pop has reported itself."""
        write, uid, deliveries = self.receipts.write, queue.shard_uid, []
        for one in received:
            if one.message is not None:
                receipt = Receipt(one.address, uid, POPPED if one.is_pop else one.receive_number, one.received_ms)
                deliveries.append(Delivery(one.message, one, write(receipt), queue.shard))
        if deliveries:
            if not received[0].is_pop:
                self.read_path.check_serving()  # The node may have been paused since the take.
                if received[0].replaced_number:
                    self.listener.receive_replayed(queue, received, request.receiver_id)
                else:
                    self.listener.received(queue, received, is_from_store=from_store, receiver_id=request.receiver_id)
            self.metrics.queues.in_use[queue.key].receive_times.observe(perf_counter_ns() - started_ns)
        return Polled(deliveries, is_from_store=from_store)


async def _report_paused(paused_ms: int) -> Polled:
    return Polled([], paused_ms=paused_ms)


def _refuse_attempt(attempt_id: str, refusal: Refusal) -> InvalidParameterValue:
    if refusal is Refusal.CHANGED:
        reason = "The receiveRequestAttemptId is not valid anymore since the receive call is not retryable."
        error = InvalidParameterValue.of(attempt_id, "ReceiveRequestAttemptId", reason)
        return error.hinted("A message of that receive was deleted, changed or received again. Use a new id.")
    name = "receiveRequestDeduplicationId"
    error = InvalidParameterValue.of(attempt_id, name, f"{name} is invalid.")
    return error.hinted("A retry must have the same count and visibility timeout, and come before that timeout ends.")


def _is_queue_held(polled: Polled) -> bool:
    """Returns whether no other shard would deliver either, and a timer will bring the receive back."""
    return polled.is_over_limit and polled.wait_ms is not None


def _assign_turns(take: TakeRequest, received: Sequence[Received]) -> dict[int, int]:
    """Returns `Polled.turns` as the cache has recorded them. If a receive got a message of another's share, the
    other's retry would get it too."""
    each = take.count_max // len(take.invocations)
    return {one.address: index // each for index, one in enumerate(received)}


def _report_nothing(take: TakeRequest, taken: Taken) -> Polled:
    is_registered = take.is_waiting and not (taken.is_over_limit or taken.dead) and taken.wait_ms is None
    return Polled([], is_over_limit=taken.is_over_limit, is_registered=is_registered, wait_ms=taken.wait_ms)


def _weigh(taken: Sequence[Received]) -> int:
    """Returns the most bytes that the messages have, once their bodies are read."""
    return sum([limits.MESSAGE_SIZE_MAX if one.message is None else one.message.weight for one in taken])


async def _await_with_shrunk_permit[T](request: ReceiveRequest, taken: Sequence[Received], write: Awaitable[T]) -> T:
    """Awaits a write to the store, with the permit shrunk to what was taken: the more receives share a commit, the
    faster they are. It has its size again afterwards, since another take may follow."""
    permit = request.permit
    if permit is None:
        return await write
    size = permit.size
    permit.resize(_weigh(taken))
    result = await write
    permit.resize(size)
    return result
