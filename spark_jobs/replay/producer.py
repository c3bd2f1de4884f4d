"""Makes the sends and publishes of a recording, each at its time, with bodies that check themselves."""

from __future__ import annotations

import json
import random
import threading
import time
from collections.abc import Iterable, Iterator, Sequence
from functools import partial

from cqs.limits import DEDUP_WINDOW_MS, DELAY_S_MAX, TOPIC_MESSAGE_SIZE_DEFAULT
from spark_jobs.replay.caller import Caller, Fields, Item
from spark_jobs.replay.load_clients import MESSAGE_BYTES_MAX
from spark_jobs.replay.lossy_client import Content, build_attributes, build_body
from spark_jobs.replay.notes import Note
from spark_jobs.replay.observations import compute_md5, now_us
from spark_jobs.replay.plan import Call, Copy, Entry, QueuePlan, TopicPlan, scale_s
from spark_jobs.replay.resources import ROUTE_ATTRIBUTE, get_delay_s
from spark_jobs.replay.scheduler import CpuMeter, Scheduler
from spark_jobs.replay.script import build_attempts, encode_script

WAITING_MAX, UNPACED_MAX = 2_000, 16
"""So many calls may be due and not answered: on a schedule, and without one."""
SENDER = "s"
_REPEAT_S_MAX = DEDUP_WINDOW_MS / 1_000 - 70
"""A later repeat is left out: with its retries, it might come after the server has rightly forgotten the first."""


class Producer:
    """`start_s`: when the schedule begins, by the monotonic clock."""

    def __init__(self, caller: Caller, scheduler: Scheduler, start_s: float) -> None:
        self._caller, self._scheduler, self._start_s = caller, scheduler, start_s
        self._replay, self._plan, self._speed = caller.replay, caller.replay.plan, caller.replay.speed
        self._room = threading.Semaphore(WAITING_MAX if self._speed else UNPACED_MAX)
        self._cpu = CpuMeter()

    def play(self, calls: Iterable[Call]) -> None:
        """Returns when the last call has been started. Times count from the start, so that no delay adds up."""
        unblocked_s = 0.0
        for call in calls:
            due_s = self._find_due_s(call.offset_ms)
            if (left_s := due_s - time.monotonic()) > 0:
                time.sleep(left_s)
            if not self._room.acquire(blocking=False):
                self._room.acquire()
                unblocked_s = time.monotonic()
            lag_s = time.monotonic() - max(due_s, unblocked_s)
            self._scheduler.start(partial(self._make, call, due_s, lag_s), call.key)

    def _find_due_s(self, offset_ms: int) -> float:
        return self._start_s + (offset_ms / 1_000 / self._speed if self._speed else 0.0)

    def _make(self, call: Call, due_s: float, lag_s: float) -> None:
        late_s, first_ms = time.monotonic() - due_s, call.entries[0].first_ms
        lag_s = late_s if self._cpu.is_saturated() else lag_s
        due = {"due_us": now_us() - int(late_s * 1e6), "lag_us": int(lag_s * 1e6)} if self._speed else {}
        if self._speed and call.key and late_s - lag_s > 1:
            self._caller.note(Note.GROUP_WAIT)
        if first_ms is None or time.monotonic() - self._find_due_s(first_ms) < _REPEAT_S_MAX:
            for action, target, items in self._list_requests(call):
                limit = TOPIC_MESSAGE_SIZE_DEFAULT if action == "Publish" else MESSAGE_BYTES_MAX
                for some in _split(items, limit):
                    self._caller.call(action + "Batch" * call.is_batch, target, some, due, must_succeed=True)
                self._caller.expect(max(one.get("hidden_ms", 0) for item in items for one in item.observed) / 1_000)
        else:
            self._caller.note(Note.LATE_DUPLICATE)
        self._room.release()

    def _list_requests(self, call: Call) -> Iterator[tuple[str, Fields, list[Item]]]:
        if call.topic and (topic := self._plan.topics[call.topic]).arn:
            yield "Publish", {"TopicArn": topic.arn}, [self._build_publish(topic, entry) for entry in call.entries]
            return
        by_queue: dict[str, list[Item]] = {}
        for entry in call.entries:
            for copy in _list_copies(entry):
                queue = self._plan.queues[copy.queue]
                if entry.first_ms is None or queue.is_fifo or queue.is_pool:
                    by_queue.setdefault(queue.url, []).append(self._build_send(queue, entry, copy))
        for url, items in by_queue.items():
            yield "SendMessage", {"QueueUrl": url}, items

    def _build_send(self, queue: QueuePlan, entry: Entry, copy: Copy) -> Item:
        key = {"cqs.key": _to_attribute(str(entry.index))} if queue.is_pool and entry.is_repeated else {}
        body, members = self._build_message(entry, key, MESSAGE_BYTES_MAX, is_fifo=queue.is_fifo)
        delay_s = get_delay_s(queue, self._speed)
        if not queue.is_fifo and (own_s := min(DELAY_S_MAX, scale_s(copy.delay_ms, self._speed))) != delay_s:
            members["DelaySeconds"] = delay_s = own_s
        return Item({"MessageBody": body, **members}, [_describe(queue, entry, compute_md5(body), delay_s)])

    def _build_publish(self, topic: TopicPlan, entry: Entry) -> Item:
        queues = {copy.queue: self._plan.queues[copy.queue] for copy in entry.copies}
        matched = [queue.number for name, queue in queues.items() if name in topic.filtered]
        route = {ROUTE_ATTRIBUTE: _to_attribute(json.dumps(matched), "String.Array")} if matched else {}
        is_fifo = topic.arn.endswith(".fifo")
        body, members = self._build_message(entry, route, TOPIC_MESSAGE_SIZE_DEFAULT, is_fifo=is_fifo)
        md5, unmatched = compute_md5(body), {"client": SENDER, "queue": "", "event": "publish", "index": entry.index}
        observed = [
            _describe(queue, entry, md5, get_delay_s(queue, self._speed))
            | {"message_id": "", "is_wrapped": name in topic.wrapped}
            for name, queue in queues.items()
        ]
        return Item({"Message": body, **members}, observed or [unmatched | {"sender": SENDER}])

    def _build_message(self, entry: Entry, more: Fields, bytes_max: int, *, is_fifo: bool) -> tuple[str, Fields]:
        """The body, and the members that sends and publishes share."""
        run, queues = self._replay.run, self._plan.queues
        texts = build_attributes(Content(run, SENDER, entry.index, True))
        attributes = {name: _to_attribute(text) for name, text in texts.items()} | more
        if entry.attribute_bytes > bytes_max // 2:
            self._caller.note(Note.LARGE_ATTRIBUTES)
        if (missing := min(entry.attribute_bytes, bytes_max // 2) - _measure(attributes) - len("padString")) > 0:
            attributes["pad"] = _to_attribute("x" * missing)
        script = {}
        for copy in _list_copies(entry):
            queue, events = queues[copy.queue], () if self._replay.has_prompt_consumers else copy.events
            script[queue.number] = build_attempts(events, queue.lease_ms, queue.receives_max, self._speed)
        if len(encoded := encode_script(script)) > bytes_max // 3:
            encoded = encode_script({number: [] for number in script})
            self._caller.note(Note.LONG_SCRIPT)
        size = min(entry.bytes, bytes_max - _measure(attributes))
        body = build_body(run, SENDER, entry.index, size, random.Random(entry.index), encoded)
        members: Fields = {"MessageAttributes": attributes}
        if entry.group or is_fifo:
            members["MessageGroupId"] = entry.group or "g"
        if is_fifo:
            members["MessageDeduplicationId"] = str(entry.index)
        return body, members


def _list_copies(entry: Entry) -> Iterable[Copy]:
    """One for each queue: several subscriptions may have had the same dead-letter queue."""
    return {copy.queue: copy for copy in entry.copies}.values()


def _describe(queue: QueuePlan, entry: Entry, md5: str, delay_s: int) -> Fields:
    named = {"client": SENDER, "queue": queue.name, "event": "send", "sender": SENDER, "index": entry.index}
    return named | {"group": entry.group, "md5": md5, "hidden_ms": delay_s * 1_000}


def _to_attribute(text: str, kind: str = "String") -> dict[str, str]:
    return {"DataType": kind, "StringValue": text}


def _measure(attributes: Fields) -> int:
    return sum(len(name) + sum(map(len, one.values())) for name, one in attributes.items())


def _split(items: Sequence[Item], bytes_max: int) -> Iterator[list[Item]]:
    """A batch that was nearly full may not hold the replay's own attributes too."""
    batch, held = list[Item](), 0
    for item in items:
        members = item.members
        size = len(members.get("MessageBody") or members["Message"]) + _measure(members["MessageAttributes"])
        if batch and (held + size > bytes_max or len(batch) == 10):
            yield batch
            batch, held = [], 0
        batch.append(item)
        held += size
    yield batch
