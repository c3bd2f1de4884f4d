"""Producers, consumers and an operator. They call any node that accepts requests, as behind a load balancer, and record
what they are told. Sends, receives and deletes go through its API, and the other calls straight to the service."""

import asyncio
import contextlib
import itertools
from collections import Counter
from dataclasses import replace
from functools import partial
from math import inf
from typing import TYPE_CHECKING

from cqs.errors import CqsError, InvalidParameterValue, QueueDoesNotExist, ReceiptHandleExpired, ReceiptHandleIsInvalid
from cqs.model.message import Attribute
from cqs.model.queue import DedupScope, QueueName, Redrive, ThroughputLimit
from cqs.model.receipt import Receipt
from cqs.service import queues, tags, visibility
from cqs.service.message_rules import MessageInput
from cqs.service.moves import tasks as move_tasks
from cqs.service.pools import leases
from cqs.service.pools import rules as pool_rules
from cqs.service.receive import ReceiveRequest, receive
from cqs.service.shards.rules import SHARDS_TAG
from tests.simulation import sdk
from tests.simulation.api import Answered, Api
from tests.simulation.checks import DEAD
from tests.simulation.history import Call, Change, Delete, Delivery, Pop, Receive, Send
from tests.simulation.loop import START_MS
from tests.simulation.node import NoAnswer
from tests.simulation.plan import BY_POP, BY_TAG, FIFO, POOL, STANDARD
from tests.simulation.trace import FAULT

if TYPE_CHECKING:
    from tests.simulation.world import Simulation

ACCOUNT = "000000000000"
TIMEOUT_S = 8.0
RECEIVES_MAX = 3
LONG_MS = 3_600_000
"""A lease that outlasts the run. Its holder deletes the message."""
HIGH_THROUGHPUT = {"dedup_scope": DedupScope.GROUP, "throughput_limit": ThroughputLimit.GROUP}
OPERATIONS = ("purge", "tag", "move")
REFUSALS = (InvalidParameterValue, ReceiptHandleIsInvalid)
"""Of a handle that has expired."""
PRODUCERS = 16
"""The names under which each client sends, and which choose the shard of a standard queue."""
BURST_SHARE = 0.25
"""Of the sends and receives, which are timed to reach a node together with others."""
CONSTANT_SHARE = 0.15
"""Of the calls with an invocation id, those of a program that always gives the same."""


class Clients:
    """Those of one queue, and of its dead-letter queue."""

    def __init__(self, world: Simulation, name: str) -> None:
        self._world, self._name = world, name
        self._rng, self._history, self._loop = world.rng, world.history, world.loop
        self.is_fifo = name == FIFO
        self._numbers = itertools.count(1)
        self._has_dead_letters = world.rng.random() < 0.5 or world.plan.is_expiry_tagged
        self._visibility_ms = world.rng.choice((1_000, 3_000, 8_000, 20_000))
        self._delay_ms = world.plan.fifo_delay_ms if name == FIFO else 0
        self._pause_s = world.plan.pause_s
        self._shards = world.plan.shards
        self._groups = "ab" if self._shards == 1 else "abcd"
        self._picked = -1, None
        self._tries: Counter[str] = Counter()

    async def create_queues(self) -> None:
        settings = {"is_fifo": True} if self._name == FIFO else {}
        if self._name == FIFO and self._shards > 1:
            settings |= HIGH_THROUGHPUT
        if self._has_dead_letters:
            self._dead = await self._create(DEAD + self._name, settings, self._draw_layout())
            settings |= {"redrive": Redrive(self._dead.arn, RECEIVES_MAX)}
        given = {pool_rules.POOL_TAG: "true", "cqs:zone-concurrency": "3"} if self._name == POOL else {}
        given |= self._draw_layout() | self._world.plan.limits.to_tags()
        if self._world.plan.single_delivery == BY_TAG:
            given["cqs:delivery"] = "single"
        if self._world.plan.retention_ms:
            settings |= {"retention_ms": self._world.plan.retention_ms}
        if self._world.plan.is_expiry_tagged:
            given["cqs:expired"] = "dead-letter"
        self._create_again = partial(self._create, self._name, settings | {"delay_ms": self._delay_ms}, given)
        await self._create_again()

    async def lengthen_retention(self) -> None:
        """Returns when all nodes have heard that nothing is to expire any more."""
        queue = await self._create_again()
        await self._insist(lambda engine: queues.change_settings(engine, queue, {"retention_ms": LONG_MS}))
        await asyncio.sleep(3.0)

    async def _create(self, name: str, settings: dict, given: dict):
        queue = await self._insist(lambda engine: queues.create(engine, QueueName(ACCOUNT, name), settings, given))
        self._world.trace.names |= {queue.with_shard(number).shard_uid: name for number in range(self._shards)}
        return queue

    def _draw_layout(self) -> dict[str, str]:
        if self._shards == 1:
            return {}
        if self._world.plan.is_autoscaled and self._name == STANDARD:
            limits = {"cqs:shard-rate": str(self._rng.choice((1, 3))), "cqs:shard-latency": "20000"}
            return limits | {SHARDS_TAG: f"1-{self._rng.randint(2, self._shards)}"}
        return {SHARDS_TAG: str(self._rng.randint(1, self._shards) if self._name == STANDARD else self._shards)}

    def list_producers(self) -> list:
        """They end when the faults do."""
        operators = [self._operate()] if self._world.plan.operations else []
        if self._world.plan.resizes and self._name == STANDARD:
            operators.append(self._resize())
        plan = self._world.plan
        if plan.lost_share and self._name != FIFO and not (plan.retention_ms or plan.single_delivery):
            operators.append(self._produce_equal())
        return [*map(self._produce, self._groups), *operators]

    def list_consumers(self) -> list:
        """They run until the queues are drained; once the faults have ended, they delete all that they get."""
        pause_s = 0.5 if self._world.plan.is_expiry_tagged else 2.0  # with the tag, most messages may end there
        dead = [self._consume(DEAD + self._name, pause_s)] if self._has_dead_letters else []
        return [*(self._consume(self._name, self._pause_s) for _ in range(3)), *dead]

    @property
    def needs_cache(self) -> bool:
        """Whether the queue delivers nothing from the store. The pool has a limit for each zone."""
        plan = self._world.plan
        is_counted = self._name == POOL or plan.limits.concurrency or (plan.limits.rate and self._shards > 1)
        return self.is_fifo or bool(plan.single_delivery or is_counted)

    async def send_batch(self, count: int) -> list[Send]:
        """Sends to one group, with no delay but the queue's, and without a pool's keys, which need the cache."""
        group = self._rng.choice(self._groups)
        return await self._submit(group, [self._draw_input(group, is_plain=True) for _ in range(count)])

    async def take_batch(self) -> list[Delivery]:
        """Receives once, and deletes. Returns the messages that are gone."""
        single = self._world.plan.single_delivery
        request = ReceiveRequest(count_max=10, visibility_ms=8_000, wait_ms=2_000, is_pop=single == BY_POP)
        held = await (self._pop if single else self._receive)(self._name, request)
        return [delivery for delivery, handle in held or () if single or await self._delete(delivery, handle)]

    async def _produce(self, group: str) -> None:
        while not self._world.is_calm:
            await self._submit(group, [self._draw_input(group) for _ in range(self._rng.choice((1, 1, 2, 3)))])
            await self._pause(1.5 * len(self._groups) * self._pause_s)
            if self._rng.random() < BURST_SHARE:
                await asyncio.sleep(-self._loop.ms % 1_000 / 1_000)

    async def _produce_equal(self) -> None:
        """Sends each body three times under one id, and means three messages."""
        headers = sdk.build_headers(sdk.CONSTANT_ID)
        while not self._world.is_calm:
            message = self._draw_input("a", is_plain=True)
            work = partial(Api.send, inputs=[message], producer="", headers=headers)
            sends = [Send(queue=self._name, began=self._loop.ms, body=message.body, group="a") for _ in range(3)]
            self._history.sends += sends
            self._history.equal_sends.append(sends)
            for send in sends:
                with contextlib.suppress(CqsError):
                    self._record_results([send], await self._call(send, "send", work, [send]))
                await self._pause(self._rng.choice((0.0, 2.0)))

    def _draw_is_constant(self) -> bool:
        return bool(self._world.plan.lost_share) and self._rng.random() < CONSTANT_SHARE

    async def _submit(self, group: str, inputs: list[MessageInput]) -> list[Send]:
        """A FIFO send is repeated until it is acknowledged."""
        began = self._loop.ms
        sends = [
            Send(queue=self._name, began=began, body=one.body, group=group, delay_ms=one.delay_ms or self._delay_ms)
            for one in inputs
        ]
        self._history.sends += sends
        while not await self._send(inputs, sends) and self._name == FIFO:
            await self._pause(0.5)
        return sends

    def _draw_input(self, group: str, *, is_plain: bool = False) -> MessageInput:
        body, rng = f"{self._name[0]}{next(self._numbers)}", self._rng
        if self._name == FIFO:
            return MessageInput(body, group=group, dedup_id=body)
        delay_ms = None if is_plain else rng.choice((None, None, None, 3_000))
        if self._name == STANDARD:
            return MessageInput(body, delay_ms=delay_ms)
        key = (Attribute(pool_rules.KEY, "String", b"%d" % rng.randrange(3)),) if rng.random() < 0.3 else ()
        return MessageInput(body, () if is_plain else key, delay_ms, group=f"{group}/{rng.randrange(2)}")

    async def _send(self, inputs: list[MessageInput], sends: list[Send]) -> bool:
        producer = str(self._rng.randrange(PRODUCERS)) if self._shards > 1 else ""
        work = partial(Api.send, inputs=inputs, producer=producer)
        for send, one in zip(sends, inputs, strict=True):
            send.has_key = pool_rules.read_key(one.attributes) is not None
        needs_whole_pool = any(send.has_key for send in sends)

        async def attempt(headers):
            call = Call(queue=self._name, began=self._loop.ms)
            for one in sends:
                one.attempts.append(call)
            results = await self._call(call, "send", partial(work, headers=headers), sends, needs_whole_pool)
            call.ended = self._loop.ms
            return results

        try:
            results = await sdk.invoke(self._world, attempt, sdk.CONSTANT_ID if self._draw_is_constant() else b"")
        except CqsError:
            return False
        self._record_results(sends, results)
        return True

    def _record_results(self, sends: list[Send], results: list[str | None]) -> None:
        replicas = self._world.keyspace.replicas.values()
        stored = {one.message_id for replica in replicas for one in (*replica.list_messages(), *replica.list_orphans())}
        for one, message_id in zip(sends, results, strict=True):
            if message_id:
                one.ended, one.message_id, one.was_missing = self._loop.ms, message_id, message_id not in stored
            else:
                self._history.failures.append(replace(one, ended=self._loop.ms))

    async def _consume(self, name: str, pause_s: float) -> None:
        rng, single = self._rng, self._world.plan.single_delivery if name == self._name else ""
        while not self._world.is_drained:
            is_calm = self._world.is_calm
            request = ReceiveRequest(
                count_max=10 if is_calm else rng.choice((1, 2, 10)),
                visibility_ms=0 if not is_calm and rng.random() < self._world.plan.peek_share else self._visibility_ms,
                wait_ms=rng.choice((0, 0, 2_000)),
                attempt_id=str(next(self._numbers)) if name == FIFO and rng.random() < 0.3 else "",
                is_pop=single == BY_POP,
            )
            count = 3 if rng.random() < BURST_SHARE and not (is_calm or single or request.attempt_id) else 1
            await asyncio.gather(*[self._fetch(name, request, bool(single)) for _ in range(count)])
            await self._pause(max(pause_s, 0.5) if is_calm else count * pause_s)

    async def _fetch(self, name: str, request: ReceiveRequest, is_single: bool) -> None:
        fetch = self._pop if is_single else self._receive
        held = await fetch(name, request)
        if held is None and request.attempt_id:
            held = await fetch(name, request)
        if held and not is_single:
            self._world.watch(asyncio.ensure_future(self._process(held)))

    async def _pop(self, name: str, request: ReceiveRequest) -> list | None:
        call = Pop(queue=name, began=self._loop.ms)
        self._history.pops.append(call)

        async def pop(engine, queue, request):
            call.node = engine.cluster.membership.me.name
            try:
                return list(map(_to_answered, await receive(engine, queue, request, lambda: True)))
            finally:
                call.ended = self._loop.ms

        held = await self._receive(name, request, _in_service(pop))
        call.ended, call.is_answered = self._loop.ms, held is not None
        self._history.popped += [delivery for delivery, _ in held or ()]
        return held

    async def _invoke_receive(self, call: Call, request: ReceiveRequest) -> list[Answered]:
        whole = Receive(**vars(call), visibility_ms=request.visibility_ms)

        async def attempt(headers):
            whole.attempts.append(own := replace(call, began=self._loop.ms))
            self._tries[request.attempt_id] += 1
            try:
                answer = await self._call(own, "receive", partial(Api.receive, request=request, headers=headers))
            except CqsError as error:
                if own is not whole.attempts[-1]:
                    self._history.failures.pop()  # Nobody hears it, and its retry may have taken its messages.
                elif "receiveRequest" in str(error) and self._tries[request.attempt_id] > 1:
                    self._history.failures.pop()  # The leases of another try with this attempt id have ended.
                raise
            own.ended = self._loop.ms
            # Tries with one attempt id have no order, so only its closed connection would stop an abandoned one.
            by_ms = whole.ended if request.attempt_id else inf
            origins = [(one, self._history.find_origin(one.receipt)) for one in answer]
            whole.answered |= {one.receipt.address: one.body for one, at in origins if at and at.taken <= by_ms}
            return answer

        is_constant = self._draw_is_constant()
        answer = await (
            attempt(sdk.build_headers(sdk.CONSTANT_ID)) if is_constant else sdk.invoke(self._world, attempt)
        )
        call.datacenter, call.node = whole.attempts[-1].datacenter, whole.attempts[-1].node
        whole.ended, whole.heard = self._loop.ms, {one.receipt.address for one in answer}
        self._history.receives.append(whole)
        return answer

    async def _receive(self, name: str, request: ReceiveRequest, pop=None) -> list | None:
        call = Call(queue=name, began=self._loop.ms)
        try:
            if pop:
                answer = await self._call(call, "receive", partial(pop, request=request))
            else:
                answer = await self._invoke_receive(call, request)
        except CqsError:
            return None
        held, number = [], next(self._numbers)
        for one in answer:
            received = one.receipt
            origin = self._history.find_origin(received)
            earliest = max(call.began, received.received_ms - START_MS - self._history.skew_ms)
            delivery = Delivery(
                **vars(call) | {"ended": self._loop.ms},
                body=one.body,
                address=received.address,
                message_id=one.message_id,
                number=received.receive_number,
                group=one.group,
                visibility_ms=request.visibility_ms,
                taken=origin.taken if origin else earliest,
                origin=origin,
                receive=number,
                receive_count=one.receive_count,
            )
            self._history.deliveries.append(delivery)
            held.append((delivery, one.handle))
        if held:
            self._world.trace.add("client", "received", [one.address for one, _ in held])
        return held

    async def _process(self, held: list) -> None:
        """In order. What follows a FIFO message that is not deleted is left alone."""
        for delivery, handle in held:
            if not await self._handle(delivery, handle) and delivery.queue.endswith(".fifo"):
                return

    async def _handle(self, delivery: Delivery, handle: str) -> bool:
        """Whether the message was deleted."""
        chance = 1.0 if self._world.is_calm else self._rng.random()
        if chance < 0.08:
            return False
        if chance < 0.16:
            await self._change(delivery, handle, self._rng.choice((0, 1_000)), leases.Kind.REQUEUE)
            return False
        if chance < 0.2 and self._world.plan.datacenters == 1:
            is_in_doubt = await self._change(delivery, handle, LONG_MS, leases.Kind.EXTEND) is None
            await self._pause(1.0)
            while True:
                # A change that failed may be in the cache alone. A node without the cache then refuses the handle.
                is_final = self._world.is_calm or not is_in_doubt
                is_deleted = await self._delete(delivery, handle)
                if is_deleted or (is_deleted is not None and is_final):
                    return is_deleted
                await self._pause(0.5)
        if chance < 0.32:
            await self._pause(self._visibility_ms / 2_000)
            await self._change(delivery, handle, self._visibility_ms + 2_000, leases.Kind.EXTEND)
            await self._pause(self._visibility_ms / 1_000)
        elif chance < 0.5:
            await self._pause(2 * self._pause_s)
        return bool(await self._delete(delivery, handle))

    async def _delete(self, delivery: Delivery, handle: str) -> bool | None:
        in_pool = _in_service(partial(_change_lease, handle=handle, kind=leases.Kind.COMPLETE))

        async def attempt(headers):
            call = Delete(queue=delivery.queue, began=self._loop.ms, of=delivery)
            work = in_pool if delivery.queue == POOL else partial(Api.delete, handle=handle, headers=headers)
            if (is_done := await self._attempt(call, self._history.deletes, "delete", work)) is None:
                raise NoAnswer
            return is_done

        with contextlib.suppress(NoAnswer):
            return await sdk.invoke(self._world, attempt)
        return None

    async def _change(self, delivery: Delivery, handle: str, timeout_ms: int, kind: leases.Kind) -> bool | None:
        call = Change(queue=delivery.queue, began=self._loop.ms, of=delivery, timeout_ms=timeout_ms)
        call.is_requeue = delivery.queue == POOL and kind is leases.Kind.REQUEUE
        in_pool = partial(_change_lease, handle=handle, kind=kind, for_ms=timeout_ms)
        work = in_pool if delivery.queue == POOL else partial(visibility.change, handle=handle, timeout_ms=timeout_ms)
        return await self._attempt(call, self._history.changes, f"hide for {timeout_ms}", _in_service(work))

    async def _attempt(self, call: Delete | Change, calls: list, what: str, work) -> bool | None:
        """True: done. False: refused. None: it failed, and may have been done."""
        calls.append(call)
        try:
            await self._call(call, what, work, [call.of])
        except REFUSALS:
            calls[:] = [one for one in calls if one is not call]
            return False
        except CqsError:
            return None
        call.ended = self._loop.ms
        return True

    async def _operate(self) -> None:
        while True:
            await self._pause(self._world.plan.duration_s / self._world.plan.operations)
            if self._world.is_calm:
                return
            if self._has_dead_letters and self._name != FIFO and self._rng.random() < 0.5:
                with contextlib.suppress(CqsError):
                    call = Call(queue=self._name, began=self._loop.ms)
                    self._history.redriven_ms = min(self._history.redriven_ms, call.began)
                    await self._call(call, "move", lambda api, _: move_tasks.start(api.engine, self._dead.arn, "", 0))
            else:
                await self._rng.choice((self._purge, self._purge, self._recreate, self._tag))()

    async def _resize(self) -> None:
        while True:
            await self._pause(self._world.plan.duration_s / self._world.plan.resizes)
            if self._world.is_calm:
                return
            name = DEAD + self._name if self._has_dead_letters and self._rng.random() < 0.3 else self._name
            given = self._draw_layout()
            self._world.trace.add(FAULT, "resize", (name, given))
            with contextlib.suppress(CqsError):
                work = partial(_in_service(tags.tag), tags=given)
                await self._call(Call(queue=name, began=self._loop.ms), "tag", work)

    async def _purge(self) -> None:
        """Retries until it is acknowledged. An attempt without an answer may still purge after that."""
        purge = Call(queue=self._name, began=self._loop.ms)
        self._history.purges.append(purge)
        while True:
            try:
                await self._call(purge, "purge", _in_service(queues.purge))
            except CqsError as error:
                if isinstance(error, NoAnswer):
                    self._history.purges.append(Call(queue=self._name, began=purge.began))
                await self._pause(1.0)
            else:
                purge.ended = self._loop.ms
                return

    async def _tag(self) -> None:
        """A change that nothing but its announcement tells of."""
        with contextlib.suppress(CqsError):
            work = partial(_in_service(tags.tag), tags={"changed": str(next(self._numbers))})
            await self._call(Call(queue=self._name, began=self._loop.ms), "tag", work)

    async def _recreate(self) -> None:
        """Deletes the queue and creates it again, which to its messages is a purge."""
        purge = Call(queue=self._name, began=self._loop.ms)
        self._history.purges.append(purge)
        self._world.trace.add("client", "recreate", self._name)
        queue = await self._create_again()
        await self._insist(partial(_delete_queue, queue=queue))
        await self._create_again()
        purge.ended = self._loop.ms
        self._world.trace.add("client", "recreate done", self._name)

    async def _insist(self, work):
        while True:
            with contextlib.suppress(CqsError):
                return await (await self._pick_node(is_anywhere=True)).request(work, TIMEOUT_S)
            await self._pause(1.0)

    async def _call(self, call: Call, what: str, work, about=(), needs_whole_pool=False):
        """Runs `work(api, name)` on some node, and notes which in `call`. A Redis that is too small is a fault for
        a call that `needs_whole_pool`, and for no other (docs/guides/pools.md)."""
        node, trace = await self._pick_node(is_anywhere=what in ("purge", "tag")), self._world.trace
        call.datacenter, call.node, began = node.datacenter, node.name, self._loop.ms
        subject = node.name, call.queue, *(f"<{one.body}>" for one in about)
        trace.add("client", what, subject)
        try:
            result = await node.request(lambda _: work(node.api, QueueName(ACCOUNT, call.queue)), TIMEOUT_S)
        except CqsError as error:
            if isinstance(error, QueueDoesNotExist) and self._history.partitions:
                await self._create_again()  # The other data centre has deleted it.
            trace.add("client", f"{what} failed", subject, f"{type(error).__name__} {error}")
            is_expired = isinstance(call, Delete | Change) and isinstance(error, REFUSALS)
            is_too_large = needs_whole_pool and self._world.plan.capacity and "does not fit into Redis" in str(error)
            if what not in OPERATIONS and not is_expired and not is_too_large:
                self._history.failures.append(replace(call, began=began, ended=self._loop.ms))
            raise
        trace.add("client", f"{what} done", subject)
        return result

    async def _pick_node(self, *, is_anywhere: bool = False):
        """Calls of one millisecond go to one node."""
        while not (nodes := self._world.list_serving(self._world.hosts if is_anywhere else self._world.traffic)):
            await self._pause(0.5)
        nodes = [node for node in nodes if node in self._world.asked] or nodes
        if self._picked[0] != self._loop.ms or self._picked[1] not in nodes:
            self._picked = self._loop.ms, self._rng.choice(nodes)
        return self._picked[1]

    async def _pause(self, mean_s: float) -> None:
        await asyncio.sleep(self._rng.random() * 2 * mean_s)


def _in_service(work):
    """Turns `work(engine, queue)` into work for `Clients._call`."""

    async def find_and_work(api: Api, name: QueueName, **named):
        return await work(api.engine, await api.engine.coherence.registry_sync.find(name), **named)

    return find_and_work


def _to_answered(popped) -> Answered:
    """With the receive number, which a pop's handle lacks."""
    message, received = popped.message, popped.received
    receipt = Receipt(received.address, 0, received.receive_number, received.received_ms)
    return Answered(message.body, message.message_id, received.group, popped.handle, receipt, received.receive_count)


async def _change_lease(engine, queue, handle: str, kind: leases.Kind, for_ms: int = 0) -> None:
    change = leases.Change(receipt=engine.receipts.read(handle, queue.uid), kind=kind, for_ms=for_ms)
    if change.receipt is None or await leases.change(engine, queue, [change]) == [leases.Result.LOST]:
        raise ReceiptHandleExpired(handle)


async def _delete_queue(engine, queue) -> None:
    with contextlib.suppress(QueueDoesNotExist):
        await queues.delete(engine, queue)
