"""Performs every decoded API call, whatever its protocol. Sends, receives, deletes, changes of visibility and publishes
are served in groups, once in each turn of the event loop. Any other action is a coroutine of its own.

    add ─► next turn ─► find the queue, authorize ─► divide ─► admit ─► verb ─► outcomes ─► answer
     ▲     consumers,              │                             │        │    `cqs.api.verbs`
     │     then some sends         ▼                             ▼        ▼
     └──── resume ◄─── parked: an unknown queue, a lack of memory, a long poll, a server that is behind

A group is the calls that have arrived from one caller for one action and queue, often a single call. Whatever does not
depend on the message is done once for a group, and a call has no coroutine and no future of its own.

With a local store, ordinary writes share a commit with those of other queues. Any other group runs by itself, so in a
cluster a queue whose Redis server or partition is slow holds up no other.

A consumer waits for each answer, while senders keep coming. So consumers go first in a turn, and the turn then takes a
bounded number of sends, from each queue in rotation.
"""

import asyncio
from collections import defaultdict
from collections.abc import Coroutine, Hashable, Iterable, Sequence
from contextvars import copy_context
from itertools import repeat
from time import perf_counter_ns
from typing import Any

from cqs.api import urls
from cqs.api.admission import Admission, name_target
from cqs.api.call import MESSAGES_MAX, PARKED, Call, Group, Outcome, Verb, weigh
from cqs.api.gate import authorize_request
from cqs.api.http.memory_budget import UNCOUNTED_BYTES
from cqs.api.protocol.codec import read_large
from cqs.api.replies import Replies
from cqs.errors import CqsError, QueueDoesNotExist
from cqs.model.identity import Mode
from cqs.model.queue import Queue
from cqs.util.aio import run_eagerly

SENDS_MAX = 64
"""A turn takes no further group of sends once it has this many messages. A batch counts as full."""
_OPEN = Mode.OPEN


class Executor:
    """Serves the calls of one dispatcher. Belongs to one event loop."""

    def __init__(self, admission: Admission, replies: Replies) -> None:
        self.admission, self._replies = admission, replies
        self._consumers: defaultdict[Hashable, list[Call]] = defaultdict(list)
        self._sends: defaultdict[Hashable, list[Call]] = defaultdict(list)
        self._variables = copy_context()
        self.turn_ns = 0
        """When the next turn was scheduled, or 0 if none is."""
        self.is_traced = False
        """Whether each call is a group by itself, since a span belongs to one call."""
        self.grouped_count = self.failure_count = 0
        """The number of calls that a verb has served, and of groups in which it met an unexpected error."""

    def add(self, call: Call) -> None:
        """Performs a decoded call, and answers it."""
        verb = call.operation.act
        if type(verb) is not Verb:
            self.start(call, self._act(call))
        elif self.is_traced:
            call.variables = copy_context() if call.variables is None else call.variables
            asyncio.get_running_loop().call_soon(self._serve, [[call]], context=call.variables)
        else:
            key = call.action, id(call.caller), verb.key(call), call.stage
            (self._sends if verb.is_send else self._consumers)[key].append(call)
            if not self.turn_ns:
                self._schedule_turn(is_new=call.stage is None)

    def resume(self, call: Call) -> None:
        call.stage = call.target and call.target.uid, call.polled_s is None, call.wait is None, call.permit is None
        self.add(call)

    def start(self, call: Call, work: Coroutine[object, None, Outcome]) -> None:
        task = run_eagerly(self._finish(call, work), asyncio.get_running_loop())
        if not task.done():
            call.client.run = task

    def answer(self, calls: Sequence[Call], outcomes: Iterable[Outcome]) -> None:
        self._replies.answer(calls, outcomes)

    def _schedule_turn(self, *, is_new: bool) -> None:
        """The turn gets the context variables of a new call. Those of a background loop that has woken a receive would
        give the turn's requests to the store a low priority."""
        self.turn_ns = perf_counter_ns()
        if is_new:
            self._variables = copy_context()
        asyncio.get_running_loop().call_soon(self._run_turn, context=self._variables)

    def _run_turn(self) -> None:
        consumers, sends, self.turn_ns = list(self._consumers.values()), self._sends, 0
        self._consumers.clear()
        if consumers:
            self._serve(consumers)
        taken, count = [], 0
        while sends and count < SENDS_MAX:
            calls = sends.pop(key := next(iter(sends)))
            calls_max = calls[0].operation.act.calls_max
            if len(calls) > calls_max:
                calls, sends[key] = calls[:calls_max], calls[calls_max:]
            taken.append(calls)
            count += len(calls) * MESSAGES_MAX // calls_max
        if taken:
            if sends and not self.turn_ns:
                self._schedule_turn(is_new=False)
            self._serve(taken)

    def _serve(self, lines: list[list[Call]]) -> None:
        """Starts the groups of these calls. The calls of each line have the same key."""
        loop = asyncio.get_running_loop()
        runs: defaultdict[object, list[Group[Any]]] = defaultdict(list)
        for calls in lines:
            first = calls[0]
            verb: Verb = first.operation.act
            if len(calls) > verb.calls_max:
                lines.append(calls[verb.calls_max :])
                del calls[verb.calls_max :]
            queue = None
            if first.target is not None:
                queue = first.engine.registry.of_uid(first.target.uid) or (first.target if first.wait else None)
                if queue is None:  # A long poll ends its own wait.
                    self._fail(calls, QueueDoesNotExist())
                    continue
            elif first.operation.action.resource == "queue" and (queue := self._find_queue(calls)) is None:
                continue
            try:
                groups = verb.divide(queue, calls)
            except Exception as error:
                self._fail(calls, error)
                continue
            for group in groups:
                if not verb.is_send or self._admit(group):
                    runs[group.commit or len(runs)].append(group)
        for groups in runs.values():
            task = loop.create_task(self._perform(groups), eager_start=True)
            if not task.done():
                for group in groups:
                    for call in group.calls:
                        call.client.run = task

    def _find_queue(self, calls: list[Call]) -> Queue | None:
        """Returns the calls' queue if this node knows it and they may all use it. Otherwise it parks them, and each is
        looked up by itself, which may read the store, create the queue or explain a refusal."""
        first = calls[0]
        access, caller, action = first.access, first.caller, first.action
        try:
            access.authorize_call(caller, action)
            name = urls.resolve_name(first.given.queue_url, caller.account, access.mode is _OPEN)
            queue = first.engine.registry.find(name)
            if not queue.settings.policy:
                access.authorize(caller, action, queue)
                return queue
            for call in calls:  # They share a key, but the policy may tell their addresses apart.
                access.authorize(access.add_circumstances(caller, call.request, call.head), action, queue)
        except Exception:
            queue = None
        if queue is None:
            for call in calls:
                self.start(call, self._look_up(call))
        return queue

    async def _look_up(self, call: Call) -> Outcome:
        call.access.authorize_call(call.caller, call.action)
        if call.caller.policy:
            await authorize_request(call, call.operation.action, call.given)
        call.target = await call.queue(call.given.queue_url)
        self.resume(call)
        return PARKED

    def _admit(self, group: Group[Any]) -> bool:
        """Reserves the memory for a group of sends. If that is short, each call is parked, and waits for its own. A
        retry always waits in line, so that it stays behind a first attempt which has just got its memory:

            attempt 1                       attempt 2                   without the line
            ─────────                       ─────────                   ────────────────
            gets its memory
                                            gets its memory at once     finds no other attempt, and is stored
            is resumed
                                            is resumed
            is stored                       waits, and finds it         is stored too
        """
        calls, first, size = group.calls, group.calls[0], weigh(group.calls)
        name = name_target(first.given) if group.target is None else group.target.name
        permit = group.permit = self.admission.create_permit(first.caller.account, first.operation.action, name)
        if first.permit is not None:
            permit.resize(size)
            for call in calls:
                assert call.permit is not None
                call.permit.resize(0)
        elif first.attempt > 1 or not permit.try_acquire(size):
            for call in calls:
                self.start(call, self._wait_in_line(call))
            return False
        return True

    async def _wait_in_line(self, call: Call) -> Outcome:
        await self._reserve(call)
        await asyncio.sleep(0)  # Calls that have got their memory earlier are resumed first.
        call.target = None
        self.resume(call)
        return PARKED

    async def _reserve(self, call: Call) -> None:
        """Gives the call its permit. Raises Overloaded if it is shed."""
        row, request_bytes = call.operation.action, len(call.request.body)
        permit = call.permit = self.admission.create_permit(call.caller.account, row, name_target(call.given))
        size = weigh([call])
        if permit.try_acquire(size):
            return
        if request_bytes <= UNCOUNTED_BYTES:
            await self.admission.wait(permit, size, 0)
        else:
            call.given = None  # The memory for requests counts one copy.
            await self.admission.wait(permit, size, request_bytes)
            _, call.given = await read_large(call.codec, call.request, call.head)

    async def _perform(self, groups: list[Group[Any]]) -> None:
        try:
            outcomes = await groups[0].calls[0].operation.act.serve(groups)
        except Exception as error:
            self._fail([call for group in groups for call in group.calls], error)
        else:
            calls = groups[0].calls if len(groups) == 1 else [call for group in groups for call in group.calls]
            self.grouped_count += self._replies.answer(calls, outcomes)
        finally:
            for group in groups:
                if group.permit is not None:
                    group.permit.resize(0)

    def _fail(self, calls: list[Call], error: Exception) -> None:
        if calls and not isinstance(error, CqsError):
            self.failure_count += 1
            self._replies.errors.log_bug(error, calls[0].action)
        self._replies.answer(calls, repeat(error))

    async def _act(self, call: Call) -> Outcome:
        row = call.operation.action
        if call.family.is_role_checked_first:
            call.access.authorize_call(call.caller, call.action)
        if row.admission != "urgent":
            await self._reserve(call)
        if call.caller.policy:
            await authorize_request(call, row, call.given)
        output: Outcome = await call.operation.act(call, call.given)
        return output

    async def _finish(self, call: Call, work: Coroutine[object, None, Outcome]) -> None:
        outcome: Outcome = None
        try:
            outcome = await work
        except Exception as error:
            self._replies.fail(call, error)
        else:
            self._replies.answer([call], [outcome])
        finally:
            if outcome is not PARKED and call.permit is not None:
                call.permit.resize(0)
