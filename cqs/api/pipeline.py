"""Serves the sends, receives and deletes of one iteration of the event loop together, and their batches.

    a b c d ─► decode ─► check ─► group ─► authorize, admit ─┬─► sends of all groups   ─► one commit ─┬─► encode, write
               └──── each call ─────┘      └─ each group ─┘  ├─► deletes of all groups ─► one commit ─┤
                                                             └─► receives of a group   ─► one take   ─┘

A group is the calls of one caller for one action and queue; of receives, those with the same parameters. Whatever does
not depend on the message is done once for a group, and a call has no coroutine and no future of its own.

The checks and rules are those of the dispatcher and the actions. A group that breaks one or must wait, and a receive
that finds nothing, goes on in the dispatcher call by call. So the texts of errors, and waiting, exist only there, and
both ways give the same responses (`tests/protocol/test_fast_path.py`).

This needs a store and a cache of the process's own. In a cluster each queue's write takes its own time and fails by
itself, and a slow queue must not hold up the others.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Coroutine, Sequence
from functools import partial
from itertools import islice
from time import perf_counter_ns
from typing import Any, Protocol

import msgspec

from cqs import limits
from cqs.api import urls
from cqs.api.actions import batches, messages, parameters
from cqs.api.actions.message_attributes import find_trace_header
from cqs.api.admission import weigh_entries
from cqs.api.dispatch import Dispatcher
from cqs.api.families import SQS
from cqs.api.http.memory_budget import UNCOUNTED_BYTES
from cqs.api.operations import BY_NAME, BY_TARGET, Operation
from cqs.api.protocol.json import JsonCodec
from cqs.api.request import SLICE_BYTES, Head, Reply, Request
from cqs.auth.credentials import KeysOutdated
from cqs.identity import Caller
from cqs.queue import Queue
from cqs.service import delete, message_rules, receive, send
from cqs.shapes.messages import ReceiveMessageResult
from cqs.shapes.shape import Shape
from cqs.util.eager import Run, run_eagerly
from cqs.util.fair_semaphore import Permit

CALLS_MAX = 128
"""Served together: the first of them waits for the others."""
MESSAGES_MAX = 40
"""Of a group, which is admitted as one call. So many of the largest size fit into the least memory for answers."""
_RECEIVE = BY_NAME["ReceiveMessage"]
_SENDS, _DELETES = ("SendMessage", "SendMessageBatch"), ("DeleteMessage", "DeleteMessageBatch")
_OPERATIONS = {target: one for target, one in BY_TARGET.items() if one.name in (*_SENDS, *_DELETES, _RECEIVE.name)}
_write_result = JsonCodec(is_query_mode=False).write_result
"""Results are the same in both modes."""


class Connection(Protocol):
    """For each request that the pipeline took, one of `answer` and `dispatch` is called once, unless `run` is
    cancelled."""

    run: Run | None

    def answer(self, reply: Reply) -> None: ...

    def dispatch(self, request: Request, caller: Caller | None) -> None:
        """Leaves the request to `Dispatcher.dispatch`."""


class _Call(msgspec.Struct, gc=False):
    connection: Connection
    request: Request
    head: Head
    given: Any


class _Group(msgspec.Struct, gc=False):
    """`calls`: those that are neither answered nor left to the dispatcher."""

    operation: Operation
    caller: Caller
    calls: list[_Call]
    calls_max: int
    is_batch: bool


class _Write(msgspec.Struct, gc=False):
    """An admitted group. `items`: the messages of its sends, or the addresses of its deletes."""

    group: _Group
    queue: Queue
    items: list[Any]
    permit: Permit | None = None


class Pipeline:
    """Belongs to one event loop."""

    def __init__(self, dispatcher: Dispatcher, loop: asyncio.AbstractEventLoop) -> None:
        self._dispatcher = dispatcher
        self._engine = dispatcher.engine
        self._loop = loop
        self._operations = _OPERATIONS if dispatcher.is_pipelined else {}
        self._groups: list[_Group] = []
        self._newest: dict[tuple[str, int, str | bytes], _Group] = {}
        self._count = 0

    def offer(self, connection: Connection, request: Request, head: Head) -> bool:
        """Whether it takes this POST."""
        operation, body = self._operations.get(head.get(b"x-amz-target", b"")), request.body
        if operation is None or request.target != b"/" or len(body) > UNCOUNTED_BYTES or b"origin" in head:
            return False
        try:
            given: Any = operation.decoder.decode(body)
        except Exception:  # The dispatcher meets the same error, and answers it.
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
        group.calls.append(_Call(connection, request, head, given))
        self._count += 1
        if self._count == CALLS_MAX:
            self._flush()
        return True

    def _flush(self) -> None:
        started_ns = perf_counter_ns()
        groups, self._groups, self._newest, self._count = self._groups, [], {}, 0
        sends: list[_Write] = []
        deletes: list[_Write] = []
        for group in groups:
            try:
                queue = self._find_queue(group)
                if group.operation is _RECEIVE:
                    wish = messages.parse_receive(group.calls[0].given, queue, group.caller, self._create_permit(group))
                    self._start(self._receive(group, queue, wish, started_ns), [group])
                elif group.operation.name in _SENDS:
                    sends.append(self._admit_sends(group, queue))
                else:
                    deletes.append(self._admit_deletes(group, queue))
            except Exception:  # The dispatcher meets the same error, or waits.
                _dispatch_each(group)
        for writes, act in ((sends, self._send), (deletes, self._delete)):
            if writes:
                self._start(self._commit(writes, act(writes), started_ns), [write.group for write in writes])

    def _start(self, serving: Coroutine[object, None, None], groups: Sequence[_Group]) -> None:
        run = run_eagerly(serving, self._loop)
        for group in groups:
            for call in group.calls:
                call.connection.run = run

    def _find_queue(self, group: _Group) -> Queue:
        """Raises _NotJoinable, and what access control raises."""
        access, action = self._dispatcher.access, group.operation.name
        name = urls.parse_queue_url(group.calls[0].given.queue_url)
        queue = None if name is None else self._engine.registry.get(name)
        is_joinable = receive.is_joinable if group.operation is _RECEIVE else send.is_joinable
        if queue is None or not is_joinable(self._engine, queue):
            raise _NotJoinable
        access.authorize_call(group.caller, action)
        access.authorize(group.caller, action, queue)
        return queue

    def _admit_sends(self, group: _Group, queue: Queue) -> _Write:
        """A request is too small to break the rule for the size of a batch."""
        engine, settings, inputs, request_bytes = self._engine, queue.settings, [], 0
        for call in group.calls:
            request_bytes += len(call.request.body)
            trace_header = find_trace_header(call.head)
            for entry in _list_entries(call) if group.is_batch else (call.given,):
                given = messages.parse_message(engine, queue, entry, trace_header)
                message_rules.check(given, settings)
                inputs.append(given)
        permit = self._create_permit(group)
        if not permit.try_acquire(weigh_entries(request_bytes, len(inputs))):
            raise _NotJoinable
        return _Write(group, queue, inputs, permit)

    def _admit_deletes(self, group: _Group, queue: Queue) -> _Write:
        if group.is_batch:
            handles = [entry.receipt_handle for call in group.calls for entry in _list_entries(call)]
        else:
            handles = [call.given.receipt_handle for call in group.calls]
        addresses = delete.find_addresses(self._engine, queue, handles)
        if len(addresses) < len(handles):
            raise _NotJoinable
        return _Write(group, queue, addresses)

    def _create_permit(self, group: _Group) -> Permit:
        return self._dispatcher.admission.create_permit(
            group.caller.account, group.operation.action, group.calls[0].given
        )

    async def _send(self, writes: Sequence[_Write]) -> list[Shape | None]:
        parts = [(write.queue, write.group.caller.sender_id, write.items) for write in writes]
        sent = iter(await send.send_all(self._engine, parts))
        outputs: list[Shape | None] = []
        for write in writes:
            for call in write.group.calls:
                if write.group.is_batch:
                    entries = call.given.entries
                    outputs.append(batches.to_send_batch_result(entries, list(islice(sent, len(entries))), []))
                else:
                    outputs.append(messages.to_send_result(call.given, next(sent)))
        return outputs

    async def _delete(self, writes: Sequence[_Write]) -> list[Shape | None]:
        await delete.delete_all(self._engine, [(write.queue, write.items) for write in writes])
        return [
            batches.to_delete_batch_result([entry.id for entry in call.given.entries], [])
            if write.group.is_batch
            else None
            for write in writes
            for call in write.group.calls
        ]

    async def _commit(self, writes: Sequence[_Write], acting: Awaitable[list[Shape | None]], started_ns: int) -> None:
        """The calls succeed or fail together."""
        groups, next_id = [write.group for write in writes], self._dispatcher.request_ids.next
        try:
            outputs = iter(await acting)
            replies = [
                [_write_result(one.operation, next(outputs), next_id(), None) for _ in one.calls] for one in groups
            ]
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

    async def _receive(self, group: _Group, queue: Queue, wish: receive.ReceiveRequest, started_ns: int) -> None:
        """Fills the receives in turn, as if they had come one after another."""
        engine, dispatcher, permit, count = self._engine, self._dispatcher, wish.permit, wish.count_max
        assert permit is not None
        replies: list[Reply] = []
        try:
            deliveries = await receive.receive_for_all(engine, queue, wish, len(group.calls))
            found = messages.to_messages(group.calls[0].given, deliveries)
            for start in range(0, len(found), count):
                own, output = deliveries[start : start + count], found[start : start + count]
                release = partial(receive.release, engine, queue, own)
                reply = _write_result(
                    _RECEIVE, ReceiveMessageResult(messages=output), dispatcher.request_ids.next(), release
                )
                if len(reply.body) > SLICE_BYTES:
                    dispatcher.hold_answer(group.calls[len(replies)].request.client, permit.key, len(reply.body), own)
                replies.append(reply)
        except Exception as error:
            self._answer(group, replies, started_ns)
            self._reject(group, error, started_ns)
            return
        finally:
            permit.resize(0)
        self._answer(group, replies, started_ns)
        _dispatch_each(group)

    def _answer(self, group: _Group, replies: Sequence[Reply], started_ns: int) -> None:
        """Answers the group's first calls."""
        if replies:
            self._engine.metrics.calls.record(group.operation.name, "", perf_counter_ns() - started_ns, len(replies))
        for call, reply in zip(_take_calls(group, len(replies)), replies, strict=True):
            call.connection.answer(reply)

    def _reject(self, group: _Group, error: Exception, started_ns: int) -> None:
        if self._dispatcher.may_pass_on(error, group.operation.name):
            for call in _take_calls(group):
                call.connection.dispatch(call.request, None)
        for call in _take_calls(group):
            call.connection.answer(self._dispatcher.reject(error, call.request, perf_counter_ns() - started_ns))


class _NotJoinable(Exception):
    """The calls of a group must be served one by one."""


def _open_group(operation: Operation, caller: Caller, given: Any) -> _Group:
    is_batch = hasattr(given, "entries")
    count = limits.BATCH_ENTRIES_MAX if is_batch else getattr(given, "max_number_of_messages", None) or 1
    return _Group(operation, caller, [], max(1, MESSAGES_MAX // count), is_batch)


def _list_entries(call: _Call) -> Sequence[Any]:
    """Raises what fails a whole batch."""
    parameters.check_entries(call.given)
    entries: Sequence[Any] = call.given.entries
    return entries


def _take_calls(group: _Group, count: int = CALLS_MAX) -> list[_Call]:
    taken, group.calls = group.calls[:count], group.calls[count:]
    return taken


def _dispatch_each(group: _Group) -> None:
    for call in _take_calls(group):
        call.connection.dispatch(call.request, group.caller)
