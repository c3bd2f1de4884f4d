"""Saves CPU by serving together the sends, receives and deletes that arrive in one iteration of the event loop,
including their batch actions. All other calls go one by one through the dispatcher (`cqs.api.dispatch`).

    a b c d ─► decode ─► check ─► group ─► authorize, admit ─┬─► sends of all groups   ─► one commit ─┬─► encode, write
               └──── each call ─────┘      └─ each group ─┘  ├─► deletes of all groups ─► one commit ─┤
                                                             └─► receives of a group   ─► one take   ─┘

A group is the calls of one caller for one action and queue. Receives must also have the same parameters, and share one
take, the cache operation that chooses and hides messages. Whatever does not depend on the message is done once for a
group, and a call has no coroutine and no future of its own.

Only writes that need nothing but a local commit join those of other groups. Any other group runs by itself as one
batch, since it may wait or fail for reasons of its own. In a cluster every group does, so a queue whose Redis server or
partition is slow holds up no other. There a group of sends also waits for the queue's last one to end, and takes in
those that arrive meanwhile: they would share a request to the store anyway, and now share all other work too.

The checks and rules are those of the dispatcher and the actions. The dispatcher takes over a group that breaks a rule
or must wait, and a receive that finds nothing or finds the server behind. On one server, a long poll first waits here
for a moment (`parking`). So only the dispatcher has deadlines and the texts of errors, and both ways give the same
responses (`tests/protocol/test_pipeline.py`).

A group also goes on in the dispatcher if a bug raises while it is prepared; that is counted and logged. Preparing
stores and takes nothing, and a group that has been started is never handed over for an unexpected error, so no call is
performed twice.
"""

import asyncio
from collections.abc import Awaitable, Collection, Coroutine, Sequence
from functools import lru_cache, partial
from itertools import islice
from time import perf_counter_ns
from typing import Any, Protocol

import msgspec

from cqs.api import parking, patience
from cqs.api.actions import batches, messages, parameters
from cqs.api.actions.message_attributes import TRACE_ID, find_trace_header
from cqs.api.admission import weigh_entries
from cqs.api.context import get_queue
from cqs.api.dispatch import Dispatcher, log_request
from cqs.api.families import SQS
from cqs.api.http.memory_budget import UNCOUNTED_BYTES
from cqs.api.invocations import identify_messages, identify_receives, read_attempt
from cqs.api.operations import BY_NAME, BY_TARGET, Operation
from cqs.api.parking import Parked, Parking
from cqs.api.protocol.codec import REQUEST_ID
from cqs.api.protocol.json import CONTENT_TYPE_FIELD
from cqs.api.request import HELD, SLICE_BYTES, VIEW, Head, Reply, Request
from cqs.auth.credentials import KeysOutdated
from cqs.errors import CqsError, QueueDoesNotExist, SqsError
from cqs.model import limits
from cqs.model.identity import Caller
from cqs.model.queue import Queue
from cqs.service import delete, receive, send
from cqs.service.engine import Engine
from cqs.service.pools.rules import KEY
from cqs.shapes.messages import ReceiveMessageResult
from cqs.util.aio import run_eagerly
from cqs.util.fair_semaphore import Permit

CALLS_MAX = 128
"""The most calls that are served together; the first of them waits for the others."""
MESSAGES_MAX = 40
"""The most messages of a group, which is admitted as one call. This many messages of the largest size fit into the
smallest budget for answers."""
JOIN_S_MAX = 0.05
"""The longest that sends wait here for earlier ones. They go on to the store's scheduler, which may refuse them."""
_RECEIVES_KEPT = 128
_RECEIVE, _DELETE = BY_NAME["ReceiveMessage"], BY_NAME["DeleteMessage"]
_SENDS, _DELETES = ("SendMessage", "SendMessageBatch"), ("DeleteMessage", "DeleteMessageBatch")
_BATCHES = ("SendMessageBatch", "DeleteMessageBatch")
_OPERATIONS = {target: one for target, one in BY_TARGET.items() if one.name in (*_SENDS, *_DELETES, _RECEIVE.name)}
_encode = msgspec.json.Encoder().encode
"""Encodes a result, which is the same with and without x-amzn-query-mode."""
_Output = bytes | CqsError | None
"""The encoded result or the error of one call. None stands for a result without a body."""
_Serving = Coroutine[object, None, None]
"""Performs and answers calls, once it is started."""


class Connection(Protocol):
    """Stands for the client's connection, through which the pipeline answers. For each request that the pipeline took,
    one of `answer` and `dispatch` is called once, unless `run` is cancelled."""

    run: asyncio.Task[None] | None

    def answer(self, reply: Reply) -> None:
        """Writes the reply to the client."""

    def dispatch(self, request: Request, caller: Caller | None) -> None:
        """Leaves the request to `Dispatcher.dispatch`."""


class _Call(msgspec.Struct, gc=False):
    """Holds one request that is decoded and authenticated. `given` is its input. `call_id` is the SDK's id for it,
    or b"" if its retries are not recognized."""

    connection: Connection
    request: Request
    head: Head
    given: Any
    caller: Caller
    call_id: bytes
    arrived_ns: int = 0
    parked_s: float = 0.0
    """When the call was first parked, by the engine's clock. `arrived_ns` is set at the same time."""
    woken_for: Queue | None = None
    """The queue whose new message woke this receive, until the receive has polled for it."""


class _Group(msgspec.Struct, gc=False):
    """Holds calls that are served as one. `calls` has those that are neither answered nor left to the dispatcher."""

    operation: Operation
    caller: Caller
    calls: list[_Call]
    calls_max: int
    is_batch: bool


class _Write(msgspec.Struct, gc=False):
    """Holds an admitted group. `part`: what it adds to `send_all` or `delete_all`."""

    group: _Group
    part: Any
    permit: Permit | None = None


class Pipeline:
    """Groups the sends, receives and deletes that arrive together, so that they share checks and commits. Belongs to
    one event loop."""

    def __init__(self, dispatcher: Dispatcher, loop: asyncio.AbstractEventLoop) -> None:
        self._dispatcher = dispatcher
        self._engine = dispatcher.engine
        self._loop = loop
        self._operations = _OPERATIONS if dispatcher.is_pipelined else {}
        self._groups: list[_Group] = []
        self._newest: dict[tuple[str, int, str | bytes], _Group] = {}
        self._count = 0
        self._last_sends: dict[int, asyncio.Future[None]] = {}
        """In a cluster, the end of each queue's latest group of sends, while that is under way."""
        self._held: dict[tuple[str, int, int], _Group] = {}
        self._parking: Parking[_Call] = Parking(self._engine.waiters, loop, self._resume)

    def offer(self, connection: Connection, request: Request, head: Head) -> bool:
        """Takes a POST if it is a small send, receive or delete, and returns whether it did. The connection must
        dispatch any other."""
        operation, body = self._operations.get(head.get(b"x-amz-target", b"")), request.body
        if operation is None or request.target != b"/" or len(body) > UNCOUNTED_BYTES or b"origin" in head:
            return False
        call_id = b""
        if operation is not _DELETE and self._engine.tuning.is_retry_dedup_on:
            call_id, attempt = read_attempt(head)
            if attempt > 1:
                return False  # A retry may have to wait for its first attempt.
        try:
            given: Any = _decode_receive(body) if operation is _RECEIVE else operation.decoder.decode(body)
        except ValueError, RecursionError:  # The dispatcher meets the same error, and answers it.
            return False
        except Exception as error:
            self._dispatcher.record_pipeline_failure(error, "decode", operation.name)
            return False
        try:
            caller = self._dispatcher.check(request, head, SQS)
        except KeysOutdated:
            return False
        except Exception as error:
            if self._dispatcher.may_pass_on(error, ""):
                return False
            connection.answer(self._dispatcher.reject(error, request))
            return True
        key = operation.name, id(caller), body if operation is _RECEIVE else given.queue_url
        group = self._newest.get(key)
        if group is None or len(group.calls) == group.calls_max:
            if not self._groups:
                self._loop.call_soon(self._flush)
            group = self._newest[key] = _open_group(operation, caller, given)
            self._groups.append(group)
        group.calls.append(_Call(connection, request, head, given, caller, call_id))
        self._count += 1
        if self._count == CALLS_MAX:
            self._flush()
        return True

    def _flush(self) -> None:
        groups, self._groups, self._newest, self._count = self._groups, [], {}, 0
        self._serve(groups, perf_counter_ns(), may_hold=True)

    def _serve(self, groups: list[_Group], started_ns: int, *, may_hold: bool) -> None:
        """Authorizes and starts each group, and joins the writes that can share a commit."""
        sends: list[_Write] = []
        fifo_sends: list[_Write] = []
        deletes: list[_Write] = []
        engine, dispatcher = self._engine, self._dispatcher
        for group in groups:
            serving = None
            try:
                operation, given = group.operation, group.calls[0].given
                permit = dispatcher.open_call(group.caller, SQS, operation, given)
                queue = get_queue(engine, given.queue_url)
                if queue is None or queue.layout is not None:
                    raise _NotJoinable
                if queue.settings.policy:
                    self._authorize_each(group, queue)
                else:
                    dispatcher.access.authorize(group.caller, operation.name, queue)
                if operation is _RECEIVE:
                    serving = self._prepare_receives(group, queue, permit, started_ns)
                elif operation.name not in _SENDS:
                    serving = self._prepare_deletes(group, queue, deletes, started_ns)
                elif not (may_hold and queue.uid in self._last_sends and self._hold(group, queue, started_ns)):
                    if queue.pool is not None and len(group.calls) > 1:
                        groups += _split_off_keyed(group)
                    elif queue.settings.is_fifo and not engine.cluster.is_standalone:
                        groups += _split_off_rest(group)
                    if group.calls:
                        joined = fifo_sends if queue.settings.is_fifo else sends
                        serving = self._prepare_sends(group, queue, permit, joined, started_ns)
            except Exception as error:
                self._fall_back(group, error, "prepare")
            if serving is not None:
                self._start(serving, [group])
        for writes, act in ((sends, self._send), (fifo_sends, self._send), (deletes, self._delete)):
            if writes:
                self._start(self._commit(writes, act(writes), started_ns), [write.group for write in writes])

    def _authorize_each(self, group: _Group, queue: Queue) -> None:
        """Authorizes the calls one by one. They share a key, but the queue's policy may tell their addresses apart."""
        access = self._dispatcher.access
        for call in group.calls:
            caller = access.add_circumstances(group.caller, call.request, call.head)
            access.authorize(caller, group.operation.name, queue)

    def _hold(self, group: _Group, queue: Queue, started_ns: int) -> bool:
        """Returns whether these sends are served after the queue's latest ones. Those of a full group do not wait."""
        key = group.operation.name, id(group.caller), queue.uid
        held = self._held.get(key)
        if held is None and len(group.calls) < group.calls_max:
            self._held[key] = group
            self._start(self._serve_after(self._last_sends[queue.uid], key, started_ns), [group])
        elif held is not None and len(held.calls) + len(group.calls) <= group.calls_max:
            for call in group.calls:
                call.connection.run = held.calls[0].connection.run
            held.calls += group.calls
        else:
            return False
        return True

    async def _serve_after(self, ended: asyncio.Future[None], key: tuple[str, int, int], started_ns: int) -> None:
        try:
            await asyncio.wait((ended,), timeout=JOIN_S_MAX)
        finally:
            group = self._held.pop(key)
        self._serve([group], started_ns, may_hold=False)

    async def _send_as_last(self, write: _Write, queue: Queue) -> list[_Output]:
        ended = self._last_sends[queue.uid] = self._loop.create_future()
        try:
            return await self._send([write])
        finally:
            ended.set_result(None)
            if self._last_sends.get(queue.uid) is ended:
                del self._last_sends[queue.uid]

    def _start(self, serving: _Serving, groups: Sequence[_Group]) -> None:
        run = run_eagerly(serving, self._loop)
        for group in groups:
            for call in group.calls:
                call.connection.run = run

    def _prepare_receives(self, group: _Group, queue: Queue, permit: Permit | None, started_ns: int) -> _Serving | None:
        """Returns the coroutine that serves a group of receives, or None if they are parked or their clients are
        gone."""
        engine, first = self._engine, group.calls[0]
        options = messages.parse_receive(engine, first.given, queue, group.caller, permit)
        if not receive.is_joinable(engine, queue, options, len(group.calls)):
            raise _NotJoinable
        is_long = receive.get_wait_ms(queue, options) >= parking.WAIT_MS_MIN
        may_park = is_long and engine.tuning.is_local and not engine.waiters.is_draining
        if (
            may_park
            and first.woken_for is None
            and engine.waiters.is_known_empty(queue.uid, engine.clock.monotonic_s())
        ):
            self._park(group, queue, started_ns)
            return None
        for call in group.calls:
            if not call.request.client.is_client_there():
                self._dispatch_each(_split_off(group, call))
        return self._receive(group, queue, options, may_park, started_ns) if group.calls else None

    def _park(self, group: _Group, queue: Queue, started_ns: int) -> None:
        now_s = self._engine.clock.monotonic_s()
        for call in _take_calls(group):
            call.woken_for = None
            if HELD in call.head or (call.arrived_ns and self._measure_wait_ns(call) >= parking.PARKED_NS):
                self._dispatch(call, call.caller)
                continue
            if not call.arrived_ns:
                call.arrived_ns, call.parked_s = started_ns, now_s
            try:
                self._parking.park(call, queue, call.caller.account, call.request.client, call.arrived_ns)
            except Exception as error:
                self._fall_back(msgspec.structs.replace(group, calls=[call]), error, "park")

    def _measure_wait_ns(self, call: _Call) -> int:
        """Returns how long the call has waited, by whichever clock shows more. The clock of a server for tests may jump
        ahead, or stand still."""
        return max(perf_counter_ns() - call.arrived_ns, int((self._engine.clock.monotonic_s() - call.parked_s) * 1e9))

    def _resume(self, receives: list[Parked[_Call]]) -> None:
        """Polls for the parked receives that were woken, in new groups. The others wait on in the dispatcher, or end
        there."""
        started_ns = perf_counter_ns()
        groups: list[tuple[_Group, Queue]] = []
        newest: dict[tuple[int, int, bytes], _Group] = {}
        for one in receives:
            call, queue, waiter = one.call, one.queue, one.waiter
            call.woken_for = queue if waiter.is_woken else None
            try:
                self._dispatcher.create_context(call.request, call.head, call.caller, _RECEIVE.name).confirm(queue)
                receive.get_current(self._engine, queue)
            except Exception as error:
                self._reject(_Group(_RECEIVE, call.caller, [call], 1, is_batch=False), error, started_ns)
                continue
            if waiter.is_over:
                call.given = msgspec.structs.replace(call.given, wait_time_seconds=0)
            if waiter.is_over or not waiter.is_woken:
                self._dispatch(call, call.caller)
                continue
            group = newest.get(key := (queue.uid, id(call.caller), call.request.body))
            if group is None or len(group.calls) == group.calls_max:
                group = newest[key] = _open_group(_RECEIVE, call.caller, call.given)
                groups.append((group, queue))
            group.calls.append(call)
        for group, queue in groups:
            self._poll_again(group, queue, started_ns)

    def _poll_again(self, group: _Group, queue: Queue, started_ns: int) -> None:
        try:
            queue = receive.get_current(self._engine, queue)
            permit = self._dispatcher.admission.create_permit(
                group.caller.account, _RECEIVE.action, group.calls[0].given
            )
            serving = self._prepare_receives(group, queue, permit, started_ns)
        except QueueDoesNotExist as error:
            self._reject(group, error, started_ns)
        except Exception as error:
            self._fall_back(group, error, "poll_again")
        else:
            if serving is not None:
                self._start(serving, [group])

    def _prepare_sends(
        self, group: _Group, queue: Queue, permit: Permit | None, joined: list[_Write], started_ns: int
    ) -> _Serving | None:
        """Checks and admits a group of sends, and adds it to `joined` or returns the coroutine that serves it alone. A
        request is too small to break the rule for the size of a batch."""
        if queue.flow is not None and queue.flow.messages_max:
            raise _NotJoinable
        engine, inputs, request_bytes = self._engine, [], 0
        needs_invocation = engine.tuning.is_retry_dedup_on and not queue.settings.is_fifo
        for call in group.calls:
            request_bytes += len(call.request.body)
            trace_header = find_trace_header(call.head) if TRACE_ID in call.head else None
            entries = _list_entries(call) if group.is_batch else (call.given,)
            identities = needs_invocation and identify_messages(
                call.call_id, call.caller, queue.uid, entries, attempt=1
            )
            for entry in entries:
                given = messages.parse_message(
                    engine, queue, entry, trace_header, identities.pop(0) if identities else None
                )
                inputs.append(send.check(engine, queue, given))
        is_joinable = send.is_joinable(engine, queue, is_fifo=queue.settings.is_fifo)
        if permit is not None and not permit.try_acquire(weigh_entries(request_bytes, len(inputs))):
            raise _NotJoinable
        write = _Write(group, (queue, group.caller.sender_id, inputs), permit)
        if not is_joinable:
            may_be_joined = not (engine.cluster.is_standalone or queue.settings.is_fifo)
            sending = self._send_as_last(write, queue) if may_be_joined else self._send([write])
            return self._commit([write], sending, started_ns)
        joined.append(write)
        return None

    def _prepare_deletes(self, group: _Group, queue: Queue, joined: list[_Write], started_ns: int) -> _Serving | None:
        """Adds a group of deletes to `joined`, or returns the coroutine that serves it alone."""
        if group.is_batch:
            handles = [entry.receipt_handle for call in group.calls for entry in _list_entries(call)]
        else:
            handles = [call.given.receipt_handle for call in group.calls]
        part = delete.find_part(self._engine, queue, handles)
        if part is None:
            raise _NotJoinable
        if consumers := self._engine.consumers:
            for call in group.calls:
                consumers.count(queue, group.operation.name, len(call.given.entries) if group.is_batch else 1)
        write = _Write(group, part)
        if not self._engine.tuning.is_local:
            return self._commit([write], self._delete([write]), started_ns)
        joined.append(write)
        return None

    async def _send(self, writes: Sequence[_Write]) -> list[_Output]:
        results = await send.send_all(self._engine, [write.part for write in writes])
        return _to_send_outputs(self._engine, writes, results)

    async def _delete(self, writes: Sequence[_Write]) -> list[_Output]:
        return _to_delete_outputs(writes, await delete.delete_all(self._engine, [write.part for write in writes]))

    async def _commit(self, writes: Sequence[_Write], acting: Awaitable[list[_Output]], started_ns: int) -> None:
        """Awaits the write, and answers its calls. What `acting` raises fails all the calls; an error among its outputs
        fails only that call."""
        groups, request_ids = [write.group for write in writes], self._dispatcher.request_ids.encoded
        replies: list[list[Reply]] = []
        try:
            outputs = iter(await acting)
            for group in groups:
                own: list[Reply] = []
                replies.append(own)
                for call in group.calls:
                    output = next(outputs)
                    if output is None or isinstance(output, bytes):
                        own.append(Reply(200, [(REQUEST_ID, next(request_ids)), CONTENT_TYPE_FIELD], output or b""))
                    else:
                        self._reject(_split_off(group, call), output, started_ns)
        except Exception as error:
            for group in groups:
                self._reject(group, error, started_ns)
            return
        finally:
            for write in writes:
                if write.permit is not None:
                    write.permit.resize(0)
        for group, own in zip(groups, replies, strict=True):
            self._answer(group, own, started_ns)

    async def _receive(
        self, group: _Group, queue: Queue, options: receive.ReceiveRequest, may_park: bool, started_ns: int
    ) -> None:
        """Fills the receives in turn, as if they had come one after another."""
        engine, dispatcher, permit = self._engine, self._dispatcher, options.permit
        assert permit is not None
        replies: list[Reply] = []
        given = group.calls[0].given
        try:
            on_empty = partial(self._park, group, queue, started_ns) if may_park else None
            if engine.tuning.is_retry_dedup_on:
                call_ids = [call.call_id for call in group.calls]
                if invocations := identify_receives(group.calls[0].request, call_ids, group.caller):
                    options = msgspec.structs.replace(options, invocations=invocations)
            shares = await receive.receive_for_all(engine, queue, options, len(group.calls), on_empty=on_empty)
            if 0 < len(shares) < len(group.calls):
                _move_to_front(group, shares)
            deliveries: list[receive.Delivery] = []
            for own in shares.values():
                deliveries += own
            found, end, request_ids = messages.to_messages(given, deliveries), 0, dispatcher.request_ids.encoded
            for own in shares.values():
                start, end = end, end + len(own)
                body = _encode(ReceiveMessageResult(messages=found[start:end]))
                release = partial(receive.release, engine, queue, own) if own else None
                if len(body) > SLICE_BYTES:
                    dispatcher.hold_answer(group.calls[len(replies)].request.client, permit.key, len(body), own)
                replies.append(Reply(200, [(REQUEST_ID, next(request_ids)), CONTENT_TYPE_FIELD], body, release))
        except Exception as error:
            self._answer(group, replies, started_ns)
            if not patience.is_behind(engine, error):
                self._reject(group, error, started_ns)
                return
            for call in group.calls:  # The time so far is part of its wait.
                if not call.arrived_ns:
                    call.arrived_ns, call.parked_s = started_ns, engine.clock.monotonic_s()
            permit.resize(0)
            self._dispatch_each(group)
            return
        finally:
            permit.resize(0)
        if consumers := engine.consumers:
            wait_ms, now_ns = receive.get_wait_ms(queue, options), perf_counter_ns()
            for call in group.calls[: len(replies)]:
                took_ms = (now_ns - (call.arrived_ns or started_ns)) // 1_000_000
                consumers.count(queue, _RECEIVE.name, options.count_max, wait_ms, took_ms)
        self._answer(group, replies, started_ns)
        if group.calls and may_park and replies:
            self._poll_again(msgspec.structs.replace(group, calls=_take_calls(group)), queue, started_ns)
        elif group.calls:
            self._dispatch_each(group)

    def _answer(self, group: _Group, replies: Sequence[Reply], started_ns: int) -> None:
        """Answers the group's first calls."""
        if not replies:
            return
        calls, now_ns = _take_calls(group, len(replies)), perf_counter_ns()
        record, action = self._engine.metrics.calls.record, group.operation.name
        if calls[0].arrived_ns:
            for call in calls:
                record(action, "", now_ns - call.arrived_ns)
        else:
            record(action, "", now_ns - started_ns, len(calls))
        dispatcher = self._dispatcher
        dispatcher.pipelined_count += len(calls)
        if dispatcher.is_logging_requests:
            for call, reply in zip(calls, replies, strict=True):
                log_request(call.request, dict(reply.headers)[REQUEST_ID].decode(), action, call.caller, reply.status)
        for index, call in enumerate(calls):
            call.connection.answer(dispatcher.add_view(replies[index]) if VIEW in call.head else replies[index])

    def _reject(self, group: _Group, error: Exception, started_ns: int) -> None:
        if self._dispatcher.may_pass_on(error, group.operation.name):
            for call in _take_calls(group):
                self._dispatch(call, None)
        for call in _take_calls(group):
            self._pass_on_wakeup(call)
            took_ns = perf_counter_ns() - (call.arrived_ns or started_ns)
            call.connection.answer(self._dispatcher.reject(error, call.request, took_ns, call.caller))

    def _fall_back(self, group: _Group, error: Exception, step: str) -> None:
        """Leaves a group that has not been started to the dispatcher, which meets the same refusal, or waits."""
        if not isinstance(error, (_NotJoinable, CqsError)):
            self._dispatcher.record_pipeline_failure(error, step, group.operation.name)
        self._dispatch_each(group)

    def _dispatch_each(self, group: _Group) -> None:
        for call in _take_calls(group):
            self._dispatch(call, call.caller)

    def _dispatch(self, call: _Call, caller: Caller | None) -> None:
        self._pass_on_wakeup(call)
        waited_ms = call.arrived_ns and self._measure_wait_ns(call) // 1_000_000
        call.connection.dispatch(msgspec.structs.replace(call.request, given=call.given, waited_ms=waited_ms), caller)

    def _pass_on_wakeup(self, call: _Call) -> None:
        if call.woken_for is not None:
            self._engine.coherence.read_path.forward_wakeup(call.woken_for)


class _NotJoinable(Exception):
    """Raised when the calls of a group must be served one by one."""


@lru_cache(_RECEIVES_KEPT)
def _decode_receive(body: bytes) -> object:
    """A consumer sends the same receive again and again."""
    return _RECEIVE.decoder.decode(body)


def _open_group(operation: Operation, caller: Caller, given: Any) -> _Group:
    if operation is _RECEIVE:
        return _Group(operation, caller, [], max(1, MESSAGES_MAX // (given.max_number_of_messages or 1)), False)
    is_batch = operation.name in _BATCHES
    return _Group(
        operation, caller, [], MESSAGES_MAX // limits.BATCH_ENTRIES_MAX if is_batch else MESSAGES_MAX, is_batch
    )


def _list_entries(call: _Call) -> Sequence[Any]:
    """Returns the entries of a batch call. Raises what fails a whole batch."""
    parameters.check_entries(call.given)
    entries: Sequence[Any] = call.given.entries
    return entries


def _split_off_keyed(group: _Group) -> list[_Group]:
    """Takes the sends that have a pool's deduplication key out of the group. Such a send may wait for another sender or
    for the cache, so it is a group of one."""
    keyed = []
    for call in group.calls:
        for entry in _list_entries(call) if group.is_batch else (call.given,):
            if KEY in (entry.message_attributes or ()):
                keyed.append(call)
                break
    return [_split_off(group, call) for call in keyed]


def _split_off_rest(group: _Group) -> list[_Group]:
    """Takes all calls but the first out of the group. A FIFO send may wait for seconds if a dead node has reserved its
    deduplication id, so in a cluster it is a group of one."""
    rest, group.calls = group.calls[1:], group.calls[:1]
    return [msgspec.structs.replace(group, calls=[call]) for call in rest]


def _split_off(group: _Group, call: _Call) -> _Group:
    group.calls = [one for one in group.calls if one is not call]
    return msgspec.structs.replace(group, calls=[call])


def _to_send_outputs(
    engine: Engine, writes: Sequence[_Write], results: Sequence[send.Sent | SqsError]
) -> list[_Output]:
    sent, outputs = iter(results), list[_Output]()
    for write in writes:
        for call in write.group.calls:
            if write.group.is_batch:
                entries = call.given.entries
                own = batches.report_batch(engine, list(islice(sent, len(entries))))
                outputs.append(_encode(batches.to_send_batch_result(entries, own, [])))
            else:
                one = next(sent)
                outputs.append(_encode(messages.to_send_result(call.given, one)) if isinstance(one, send.Sent) else one)
    return outputs


def _to_delete_outputs(writes: Sequence[_Write], results: Sequence[delete.Errors | CqsError]) -> list[_Output]:
    outputs: list[_Output] = []
    for write, result in zip(writes, results, strict=True):
        if not isinstance(result, list):
            outputs += [result] * len(write.group.calls)
        elif write.group.is_batch:
            errors = iter(result)
            for call in write.group.calls:
                ids = [entry.id for entry in call.given.entries]
                outputs.append(_encode(batches.to_delete_batch_result(ids, list(islice(errors, len(ids))))))
        else:
            outputs += result
    return outputs


def _move_to_front(group: _Group, indexes: Collection[int]) -> None:
    others = [call for index, call in enumerate(group.calls) if index not in indexes]
    group.calls = [group.calls[index] for index in indexes] + others


def _take_calls(group: _Group, count: int = CALLS_MAX) -> list[_Call]:
    taken, group.calls = group.calls[:count], group.calls[count:]
    return taken
