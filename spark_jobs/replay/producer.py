"""Makes the sends and publishes of a replay.

Each body carries its own checksum and, for recorded traffic, a script that tells the receiver what to do with the
message. Calls with the same key, which names a FIFO group, are made one after another.
"""

import asyncio
import json
from collections import deque
from collections.abc import Iterable, Iterator, Sequence

from cqs.model.limits import (
    BATCH_ENTRIES_MAX,
    DEDUP_WINDOW_MS,
    DELAY_S_MAX,
    MESSAGE_SIZE_MAX,
    TOPIC_MESSAGE_SIZE_DEFAULT,
)
from spark_jobs.clients.performance import LAG_MS
from spark_jobs.replay.bodies import Content, build_attributes, build_body, compute_md5
from spark_jobs.replay.caller import Caller, Fields, Item
from spark_jobs.replay.notes import Note
from spark_jobs.replay.plan import Call, Copy, Entry, QueuePlan, TopicPlan, scale_offset_s, scale_s
from spark_jobs.replay.resources import ENVELOPE_BYTES, ROUTE_ATTRIBUTE
from spark_jobs.replay.scheduler import Due
from spark_jobs.replay.script import build_attempts, encode_script

WAITING_MAX, UNPACED_MAX = 20_000, 16
"""The most calls that may be due and unanswered, with a schedule and without one. A body is built when its call
begins."""
_REPEAT_S_MAX = DEDUP_WINDOW_MS / 1_000 - 70
"""The longest time after which a deduplicated send is repeated. A later repeat is left out: with its retries, it might
come after the server has rightly forgotten the first."""


class Producer:
    """Makes the sends of one task, whose schedule begins at `start_s`."""

    def __init__(self, caller: Caller, start_s: float) -> None:
        self._caller, self._scheduler, self._start_s = caller, caller.scheduler, start_s
        self._replay, self._plan, self._speed = caller.replay, caller.replay.plan, caller.replay.speed
        self._room, self._ended = WAITING_MAX if self._speed else UNPACED_MAX, asyncio.Event()
        self._arrivals: dict[str, list[tuple[Call, Due, float]]] = {}
        """By key, the calls that were offered during the current one, and when."""

    @property
    def is_full(self) -> bool:
        return self._room <= 0

    async def wait_for_room(self) -> None:
        self._ended.clear()
        await self._ended.wait()

    def offer(self, call: Call, due: Due) -> None:
        """Starts the call, after the earlier ones of its key."""
        self._room -= 1
        self._scheduler.pending += 1
        if call.key in self._arrivals:
            self._arrivals[call.key].append((call, due, self._scheduler.now_s()))
            return
        if call.key:
            self._arrivals[call.key] = []
        self._scheduler.start(self._make_in_turn(call, due))

    async def _make_in_turn(self, call: Call, due: Due) -> None:
        """Makes the call, and then those that queue up under its key. The recorded clients of a FIFO group did not wait
        for each other. So the server is blamed only for the rest of the call that was under way, as a stall would have
        held up any client, and the generator for the others:

            a ├────────────────┤
            b     due ·········├───┤
            c          due ········├───┤
                        server │lag│
        """
        key, waiting = call.key, deque([(call, due)])
        while waiting:
            await self.make(*waiting.popleft())
            self._room += 1
            self._scheduler.pending -= 1
            self._ended.set()
            if key:
                now_s, arrivals, self._arrivals[key] = self._scheduler.now_s(), self._arrivals[key], []
                waiting += [(one, Due(its.time_s, its.blocked_s + now_s - at_s)) for one, its, at_s in arrivals]
                if waiting and self._speed and now_s - sum(waiting[0][1]) > LAG_MS / 1_000:
                    self._caller.note(Note.GROUP_WAIT)
        self._arrivals.pop(key, None)

    async def make(self, call: Call, due: Due) -> None:
        """Makes the call until it is acknowledged. Raises EndpointFailed."""
        is_publish = bool(call.topic and self._plan.topics[call.topic].arn)
        size = sum([(one.bytes + one.attribute_bytes) * (is_publish or len(one.copies)) for one in call.entries])
        due = await self._scheduler.acquire(size, due)
        for action, target, items in self._list_requests(call.topic, list(filter(self._is_in_time, call.entries))):
            for some in _split(items, TOPIC_MESSAGE_SIZE_DEFAULT if is_publish else MESSAGE_SIZE_MAX):
                began_s, paced = self._scheduler.now_s(), due if self._speed and self._plan.is_paced else None
                await self._caller.call(action + "Batch" * call.is_batch, target, some, paced, must_succeed=True)
                due = Due(due.time_s, due.blocked_s + self._scheduler.now_s() - began_s)
                self._caller.expect(max([one.get("hidden_ms", 0) for item in some for one in item.observed]) / 1_000)
        self._scheduler.release(size)

    def _is_in_time(self, entry: Entry) -> bool:
        if entry.first_ms is None:
            return True
        if self._scheduler.now_s() - self._start_s - scale_offset_s(entry.first_ms, self._speed) < _REPEAT_S_MAX:
            return True
        self._caller.note(Note.LATE_DUPLICATE)
        return False

    def _list_requests(self, name: str, entries: list[Entry]) -> list[tuple[str, QueuePlan | TopicPlan, list[Item]]]:
        if entries and name and (topic := self._plan.topics[name]).arn:
            return [("Publish", topic, [self._build_publish(topic, entry) for entry in entries])]
        by_queue: dict[str, list[Item]] = {}
        for entry in entries:
            for copy in _list_copies(entry):
                queue = self._plan.queues[copy.queue]
                if entry.first_ms is None or queue.is_fifo or queue.is_pool:
                    by_queue.setdefault(copy.queue, []).append(self._build_send(queue, entry, copy))
        return [("SendMessage", self._plan.queues[key], items) for key, items in by_queue.items()]

    def _build_send(self, queue: QueuePlan, entry: Entry, copy: Copy) -> Item:
        key = {"cqs.key": _to_attribute(str(entry.index))} if queue.is_pool and entry.is_repeated else {}
        body, members = self._build_message(entry, key, queue.bytes_max, is_fifo=queue.is_fifo)
        delay_s = queue.delay_s
        if not queue.is_fifo and (own_s := min(DELAY_S_MAX, scale_s(copy.delay_ms, self._speed))) != delay_s:
            members["DelaySeconds"] = delay_s = own_s
        return Item({"MessageBody": body, **members}, [_describe(queue, entry, compute_md5(body), delay_s)])

    def _build_publish(self, topic: TopicPlan, entry: Entry) -> Item:
        queues = {copy.queue: self._plan.queues[copy.queue] for copy in entry.copies}
        matched = [queue.number for name, queue in queues.items() if name in topic.filtered]
        route = {ROUTE_ATTRIBUTE: _to_attribute(json.dumps(matched), "String.Array")} if matched else {}
        is_fifo = topic.arn.endswith(".fifo")
        bytes_max = min([TOPIC_MESSAGE_SIZE_DEFAULT, *(one.bytes_max - ENVELOPE_BYTES for one in queues.values())])
        body, members = self._build_message(entry, route, bytes_max, is_fifo=is_fifo)
        md5, unmatched = (
            compute_md5(body),
            {"client": entry.sender, "queue": "", "event": "publish", "index": entry.index},
        )
        observed = [
            _describe(queue, entry, md5, queue.delay_s) | {"message_id": "", "is_wrapped": name in topic.wrapped}
            for name, queue in queues.items()
        ]
        return Item({"Message": body, **members}, observed or [unmatched | {"sender": entry.sender}])

    def _build_message(self, entry: Entry, more: Fields, bytes_max: int, *, is_fifo: bool) -> tuple[str, Fields]:
        """Returns the body, and the members that sends and publishes share."""
        run = self._replay.run
        texts = build_attributes(Content(run, entry.sender, entry.index, True))
        attributes = {name: _to_attribute(text) for name, text in texts.items()} | more
        if entry.attribute_bytes > bytes_max // 2:
            self._caller.note(Note.LARGE_ATTRIBUTES)
        used = _measure(attributes)
        if (missing := min(entry.attribute_bytes, bytes_max // 2) - used - len("padString")) > 0:
            attributes["pad"], used = _to_attribute("x" * missing), used + len("padString") + missing
        script = "" if self._plan.has_serial_senders else self._build_script(entry, bytes_max // 3)
        body = build_body(run, entry.sender, entry.index, min(entry.bytes, bytes_max - used), script)
        members: Fields = {"MessageAttributes": attributes}
        if entry.group or is_fifo:
            members["MessageGroupId"] = entry.group or "g"
        if is_fifo:
            members["MessageDeduplicationId"] = f"{entry.sender}-{entry.index}"
        return body, members

    def _build_script(self, entry: Entry, bytes_max: int) -> str:
        script = {}
        for copy in _list_copies(entry):
            queue, events = self._plan.queues[copy.queue], () if self._replay.has_prompt_consumers else copy.events
            script[queue.number] = build_attempts(events, queue.lease_ms, queue.receives_max, self._speed)
        if len(encoded := encode_script(script)) <= bytes_max:
            return encoded
        self._caller.note(Note.LONG_SCRIPT)
        return encode_script({number: [] for number in script})


def _list_copies(entry: Entry) -> Iterable[Copy]:
    """Returns one copy for each queue, since several subscriptions may have had the same dead-letter queue."""
    return {copy.queue: copy for copy in entry.copies}.values()


def _describe(queue: QueuePlan, entry: Entry, md5: str, delay_s: int) -> Fields:
    fields: Fields = {"client": entry.sender, "queue": queue.label, "event": "send", "sender": entry.sender}
    if queue.receivers is None and (queue.is_scheduled or not queue.is_consumed):
        fields["is_unread"] = not any(copy.events for copy in entry.copies if copy.queue == queue.definition.queue)
    times = {"hidden_ms": delay_s * 1_000, "retention_ms": queue.retention_ms}
    return {**fields, **times, "index": entry.index, "group": entry.group, "md5": md5}


def _to_attribute(text: str, kind: str = "String") -> dict[str, str]:
    return {"DataType": kind, "StringValue": text}


def _measure(attributes: Fields) -> int:
    return sum([len(name) + len(one["DataType"]) + len(one["StringValue"]) for name, one in attributes.items()])


def _split(items: Sequence[Item], bytes_max: int) -> Iterator[list[Item]]:
    """Splits the items into batches that fit the limits. A batch that was nearly full may not hold the replay's own
    attributes too."""
    if len(items) == 1:
        yield list(items)
        return
    batch, held = list[Item](), 0
    for item in items:
        members = item.members
        size = len(members.get("MessageBody") or members["Message"]) + _measure(members["MessageAttributes"])
        if batch and (held + size > bytes_max or len(batch) == BATCH_ENTRIES_MAX):
            yield batch
            batch, held = [], 0
        batch.append(item)
        held += size
    yield batch
