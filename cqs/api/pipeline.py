"""Serves the single sends and deletes of one iteration of the event loop together, across queues.

    a b c d ──► decode, check, admit ─┬─► sends   ─┐
                                      ├─► deletes ─┴─► one commit ──► listeners, cache ──► encode, write
                                      └─► anything else ──► cqs.api.dispatch

A call here has no coroutine and no future of its own. Only calls that need not wait and break no rule are taken; every
other one goes to the dispatcher, untouched and uncounted. So the rules and their errors stay where they are, and both
ways give the same responses (`tests/protocol/test_fast_path.py`).

This needs a store and a cache of the process's own. In a cluster each queue's write takes its own time and fails by
itself, and a slow queue must not hold up the others.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Collection, Sequence
from time import perf_counter_ns
from typing import Any, Protocol

import msgspec

from cqs.api import urls
from cqs.api.actions import messages
from cqs.api.actions.message_attributes import find_trace_header
from cqs.api.dispatch import Dispatcher
from cqs.api.http.memory_budget import UNCOUNTED_BYTES
from cqs.api.operations import BY_TARGET, Operation
from cqs.api.protocol.json import JsonCodec
from cqs.api.request import Reply, Request
from cqs.queue import Queue
from cqs.service import delete, message_rules, send
from cqs.shapes.shape import Shape
from cqs.util.eager import Run, run_eagerly
from cqs.util.fair_semaphore import Permit

CALLS_MAX = 128
"""Served together: the first of them waits for the others."""
_SEND, _DELETE = "SendMessage", "DeleteMessage"
_OPERATIONS = {target: operation for target, operation in BY_TARGET.items() if operation.name in (_SEND, _DELETE)}
_CODEC = JsonCodec(is_query_mode=False)
"""For results only, which are the same in both modes."""


class Connection(Protocol):
    """For each request that the pipeline took, one of `answer` and `dispatch` is called once, unless `run` is
    cancelled."""

    run: Run | None

    def answer(self, reply: Reply) -> None: ...

    def dispatch(self, request: Request) -> None: ...


class _Call(msgspec.Struct, gc=False):
    connection: Connection
    request: Request
    operation: Operation
    given: Any
    request_id: str
    permit: Permit | None


class _Part(msgspec.Struct, gc=False):
    """The sends of one sender to a queue, or the deletes in a queue. `items`: each call's message, or address."""

    queue: Queue
    sender_id: str
    calls: list[_Call]
    items: list[Any]


_Parts = dict[tuple[int, str], _Part]


class Pipeline:
    """Belongs to one event loop."""

    def __init__(self, dispatcher: Dispatcher, loop: asyncio.AbstractEventLoop) -> None:
        self._dispatcher = dispatcher
        self._engine = dispatcher.engine
        self._loop = loop
        self._operations = _OPERATIONS if dispatcher.is_pipelined else {}
        self._waiting: list[tuple[Connection, Request, Operation]] = []

    def offer(self, connection: Connection, request: Request) -> bool:
        """Whether it takes this POST, which has its `head`."""
        head = request.head
        assert head is not None
        operation = self._operations.get(head.get(b"x-amz-target", b""))
        if operation is None or request.target != b"/" or len(request.body) > UNCOUNTED_BYTES or b"origin" in head:
            return False
        if not self._waiting:
            self._loop.call_soon(self._flush)
        self._waiting.append((connection, request, operation))
        if len(self._waiting) >= CALLS_MAX:
            self._flush()
        return True

    def _flush(self) -> None:
        started_ns = perf_counter_ns()
        waiting, self._waiting = self._waiting, []
        sends: _Parts = {}
        deletes: _Parts = {}
        for connection, request, operation in waiting:
            try:
                is_admitted = self._admit(connection, request, operation, sends if operation.name == _SEND else deletes)
            except Exception:  # The dispatcher meets the same error, and answers it.
                is_admitted = False
            if not is_admitted:
                connection.dispatch(request)
        for parts, act in ((sends, self._send), (deletes, self._delete)):
            if parts:
                calls = [call for part in parts.values() for call in part.calls]
                run = run_eagerly(self._serve(calls, act(parts.values()), started_ns), self._loop)
                for call in calls:
                    call.connection.run = run

    def _admit(self, connection: Connection, request: Request, operation: Operation, parts: _Parts) -> bool:
        """Adds the call to `parts`. If it raises or returns False, nothing was counted."""
        dispatcher, engine, action, head = self._dispatcher, self._engine, operation.name, request.head
        given: Any = operation.decoder.decode(request.body)
        name = urls.parse_queue_url(given.queue_url)
        queue = None if name is None else engine.registry.get(name)
        if head is None or queue is None or not send.is_joinable(engine, queue):
            return False
        dispatcher.origins.check(head, request.method)
        caller = dispatcher.access.authenticate(request, head)
        dispatcher.access.authorize_call(caller, action)
        dispatcher.access.authorize(caller, action, queue)
        item: message_rules.MessageInput | int | None
        if action == _SEND:
            item, sender_id = messages.parse_message(engine, queue, given, find_trace_header(head)), caller.sender_id
            message_rules.check(item, queue.settings)
            permit, size = dispatcher.admission.weigh(caller.account, action, given, len(request.body))
            if not permit.try_acquire(size):
                return False
        else:
            item, sender_id, permit = delete.find_address(engine, queue, given.receipt_handle), "", None
            if item is None:
                return False
        if dispatcher.rate_limiter is not None and dispatcher.rate_limiter.take(caller):
            if permit is not None:
                permit.resize(0)
            return False
        part = parts.get((queue.uid, sender_id))
        if part is None:
            part = parts[queue.uid, sender_id] = _Part(queue, sender_id, [], [])
        part.calls.append(_Call(connection, request, operation, given, dispatcher.request_ids.next(), permit))
        part.items.append(item)
        return True

    async def _send(self, parts: Collection[_Part]) -> Sequence[Shape | None]:
        sent = await send.send_all(self._engine, [(part.queue, part.sender_id, part.items) for part in parts])
        requests = [call.given for part in parts for call in part.calls]
        return list(map(messages.to_send_result, requests, sent))

    async def _delete(self, parts: Collection[_Part]) -> Sequence[Shape | None]:
        await delete.delete_all(self._engine, [(part.queue, part.items) for part in parts])
        return [None for part in parts for _ in part.calls]

    async def _serve(self, calls: Sequence[_Call], acting: Awaitable[Sequence[Shape | None]], started_ns: int) -> None:
        """The calls succeed or fail together."""
        try:
            replies = [
                _CODEC.write_result(call.operation, output, call.request_id, None)
                for call, output in zip(calls, await acting, strict=True)
            ]
        except Exception as error:
            took_ns = perf_counter_ns() - started_ns
            replies = [self._dispatcher.reject(error, call.request, call.request_id, took_ns) for call in calls]
        else:
            took_ns, record = perf_counter_ns() - started_ns, self._engine.metrics.calls.record
            for call in calls:
                record(call.operation.name, "", took_ns)
        finally:
            for call in calls:
                if call.permit is not None:
                    call.permit.resize(0)
        for call, reply in zip(calls, replies, strict=True):
            call.connection.answer(reply)
