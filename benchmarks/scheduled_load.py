"""An open-loop load: sends begin on schedule, however slowly the server answers, and are retried as an SDK does.

Clients that wait for each answer slow down with the server, and so hide a collapse. Consumers long-poll for
messages, and delete them in one batch.

    async with ScheduledLoad(endpoints, Workload(queues=10)) as load:
        usual = await load.run(10, rate=300)
        rush = await load.run(20, rate=3_000)
        outcome = await load.drain(60)
    print(usual, *load.split(rush, 5), outcome, sep="\\n")

Times are those of `time.monotonic`. The load keeps about 450 bytes for each message, and leaves its queues behind,
since their removal would burden the next measurement.
"""

import asyncio
import random
import secrets
import time
from bisect import bisect_left
from collections import Counter
from collections.abc import Container, Coroutine, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from math import inf, nan
from typing import Any, Self

from benchmarks.retrying_client import TIMEOUT_S, Error, GaveUp, RetryingClient

BATCH = 10
LONG_POLL_S = 5
_TICK_S_MIN, _TICK_S_MAX = 0.002, 0.01
_PAUSE_S = 0.05
_PRELOADERS = 16


@dataclass(frozen=True, slots=True)
class Workload:
    """The shape of a load. Messages of `size` bytes go to the queues in turn, each of which has `consumers`.

    `connections`: the most sends under way, with those that wait for a retry. A further one is skipped.
    `groups`: of each queue; with any, the queues are FIFO.
    `has_topic`: a send is a publish to a topic, which copies it to every queue. Each copy counts as a message.
    `backlog`: this many messages are stored before the consumers begin.
    `send_timeout_s`: how long a send waits for its answer before it is retried.
    `count_max`, `wait_s`: how many messages a receive asks for, and how long it waits."""

    queues: int = 10
    consumers: int = 4
    connections: int = 1_000
    size: int = 1_024
    groups: int = 0
    has_topic: bool = False
    backlog: int = 0
    send_timeout_s: float = TIMEOUT_S
    count_max: int = BATCH
    wait_s: int = LONG_POLL_S


@dataclass(frozen=True, slots=True)
class Span:
    """What happened between two moments.

    Of messages: `offered` were due, `skipped` of them found no free connection, `sent` were acknowledged, and
    `delivered` were received for the first time. Of calls: `failed` were given up, after three attempts or an error
    that no SDK retries. `errors` counts the `attempts` that failed, and with status 200 the failed entries of batches.
    `send_s` has the sorted durations of the acknowledged sends, retries included."""

    start_s: float
    end_s: float
    offered: int
    skipped: int
    sent: int
    delivered: int
    failed: int
    attempts: int
    errors: Mapping[Error, int]
    send_s: Sequence[float] = field(repr=False)

    @property
    def seconds(self) -> float:
        return self.end_s - self.start_s

    def find_send_ms(self, quantile: float) -> float:
        """Returns that quantile of the sends' latency, or NaN without a send."""
        return 1_000 * self.send_s[round(quantile * (len(self.send_s) - 1))] if self.send_s else nan

    def __str__(self) -> str:
        counts = {"offered": self.offered, "skipped": self.skipped, "sent": self.sent, "delivered": self.delivered}
        rates = ", ".join(f"{count / self.seconds:,.0f} {name}" for name, count in counts.items())
        latency = f"send p50 {self.find_send_ms(0.5):,.1f} ms, p99 {self.find_send_ms(0.99):,.0f} ms"
        errors = "".join(f"; {count:,} x {error}" for error, count in Counter(self.errors).most_common())
        return f"a second: {rates}; {latency}; {self.failed:,} calls failed{errors}"


@dataclass(frozen=True, slots=True)
class Outcome:
    """What became of all messages. `missing` were acknowledged, and not delivered. `duplicates` counts deliveries after
    the first, and `stored_twice` those of them with another message id. `out_of_order` came after a message of their
    FIFO group whose send began after their acknowledgement."""

    acknowledged: int
    missing: int
    duplicates: int
    out_of_order: int
    stored_twice: int = 0


class Ledger:
    """The fate of each message, by its number."""

    def __init__(self) -> None:
        self._acknowledged_s: dict[int, float] = {}
        self._delivered: dict[int, str] = {}
        self._missing: set[int] = set()
        self._latest_start_s: dict[int, float] = {}
        """By group, of the sends of its delivered messages."""
        self._duplicates = self._out_of_order = self._stored_twice = 0

    @property
    def outcome(self) -> Outcome:
        return Outcome(
            len(self._acknowledged_s), len(self._missing), self._duplicates, self._out_of_order, self._stored_twice
        )

    def count_missing(self, before_s: float) -> int:
        return sum(self._acknowledged_s[number] < before_s for number in self._missing)

    def acknowledge(self, number: int, at_s: float) -> None:
        self._acknowledged_s[number] = at_s
        if number not in self._delivered:
            self._missing.add(number)

    def deliver(self, number: int, started_s: float, group: int | None, message_id: str = "") -> bool:
        """Returns whether this is its first delivery. `started_s` is when its send began."""
        if number in self._delivered:
            self._duplicates += 1
            self._stored_twice += self._delivered[number] != message_id
            return False
        self._delivered[number] = message_id
        self._missing.discard(number)
        if group is not None:
            latest_s = self._latest_start_s.get(group, -inf)
            self._out_of_order += self._acknowledged_s.get(number, inf) < latest_s
            self._latest_start_s[group] = max(latest_s, started_s)
        return True


class _Series[T]:
    """Values with the times at which they were added."""

    def __init__(self) -> None:
        self._times_s: list[float] = []
        self._values: list[T] = []

    def add(self, value: T) -> None:
        self._times_s.append(time.monotonic())
        self._values.append(value)

    def select(self, start_s: float, end_s: float) -> list[T]:
        return self._values[bisect_left(self._times_s, start_s) : bisect_left(self._times_s, end_s)]


class ScheduledLoad:
    """A load on new queues, which runs inside `async with`. Entering raises GaveUp if they can't be set up. `rate` is
    in messages a second. `work_s` is how long a consumer works on the messages of a receive before it deletes them.
    Both begin at 0, and may be changed at any time."""

    def __init__(self, endpoints: Sequence[str], workload: Workload, seed: int = 1) -> None:
        self.rate = self.work_s = 0.0
        self._workload = workload
        self._copies = workload.queues if workload.has_topic else 1
        self._ledger = Ledger()
        self._offered, self._skipped, self._delivered = _Series[int](), _Series[int](), _Series[int]()
        self._send_s, self._failed = _Series[float](), _Series[GaveUp]()
        self._attempts, self._entry_errors = _Series[Error | None](), _Series[Error]()
        self._client = RetryingClient(endpoints, random.Random(seed), self._attempts.add, workload.send_timeout_s)
        self._urls: list[str] = []
        self._delays: list[tuple[int, float, float]] = []
        """Of each delivered message: its queue, when its send began, and how much later it was first received."""
        self._topic_arn = ""
        self._next_number = self._sending = self._deleting = 0
        self._tasks: set[asyncio.Task[None]] = set()
        self._crash: BaseException | None = None

    async def __aenter__(self) -> Self:
        try:
            await self._create()
            await self.send_at_once(self._workload.backlog)
        except BaseException:
            await self.__aexit__()
            raise
        for queue in list(range(self._workload.queues)) * self._workload.consumers:
            self._spawn(self._consume(queue))
        self._spawn(self._follow_schedule())
        return self

    async def __aexit__(self, *_: object) -> None:
        """Raises the first unexpected exception of a sender or a consumer."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._client.close()
        await asyncio.sleep(0)  # Transports close in the loop's next turn.
        if self._crash is not None:
            raise self._crash

    def list_delays_s(self, span: Span, queues: Container[int]) -> list[float]:
        """Returns the sorted times from send to delivery, of those messages of these queues that were sent in the span.
        Call it after `drain`."""
        start_s, end_s = span.start_s, span.end_s
        return sorted(delay_s for queue, at_s, delay_s in self._delays if queue in queues and start_s <= at_s < end_s)

    async def run(self, seconds: float, rate: float | None = None) -> Span:
        """Returns what happens in the next seconds. A given rate stays in force afterwards."""
        self.rate = self.rate if rate is None else rate
        start_s = time.monotonic()
        await asyncio.sleep(seconds)
        return self.summarize(start_s, time.monotonic())

    def summarize(self, start_s: float, end_s: float) -> Span:
        attempts, send_s = self._attempts.select(start_s, end_s), self._send_s.select(start_s, end_s)
        return Span(
            start_s,
            end_s,
            offered=sum(self._offered.select(start_s, end_s)),
            skipped=sum(self._skipped.select(start_s, end_s)),
            sent=len(send_s) * self._copies,
            delivered=sum(self._delivered.select(start_s, end_s)),
            failed=len(self._failed.select(start_s, end_s)),
            attempts=len(attempts),
            errors=Counter([*filter(None, attempts), *self._entry_errors.select(start_s, end_s)]),
            send_s=sorted(send_s),
        )

    def split(self, span: Span, seconds: float) -> list[Span]:
        """Returns this load's figures for equal parts of that time, of about `seconds` each."""
        count = max(1, round(span.seconds / seconds))
        edges = [span.start_s + span.seconds * number / count for number in range(count + 1)]
        return [self.summarize(*pair) for pair in pairwise(edges)]

    def count_overdue(self, seconds: float) -> int:
        """Returns how many messages were acknowledged more than this long ago, and have not been delivered."""
        return self._ledger.count_missing(time.monotonic() - seconds)

    async def call(self, action: str, queue: int, **members: object) -> dict[str, Any]:
        """Makes a call of the caller's own on the queue with that number. Raises GaveUp."""
        return await self._client.call(action, QueueUrl=self._urls[queue], **members)

    async def drain(self, seconds_max: float) -> Outcome:
        """Sets the rate to 0, and waits until no message is missing and no send or delete is under way."""
        self.rate, give_up_s = 0, time.monotonic() + seconds_max
        while time.monotonic() < give_up_s:
            if not (self._sending or self._deleting or self._ledger.outcome.missing):
                break
            await asyncio.sleep(_PAUSE_S)
        return self._ledger.outcome

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._reap)

    def _reap(self, task: asyncio.Task[None]) -> None:
        self._tasks.remove(task)
        if not task.cancelled():
            self._crash = self._crash or task.exception()

    async def _create(self) -> None:
        call, name, is_fifo = self._client.call, f"load-{secrets.token_hex(4)}", bool(self._workload.groups)
        suffix = ".fifo" if is_fifo else ""
        for queue in range(self._workload.queues):
            attributes = {"FifoQueue": "true"} if is_fifo else {}
            created = await call("CreateQueue", QueueName=f"{name}-{queue}{suffix}", Attributes=attributes)
            self._urls.append(created["QueueUrl"])
        if self._workload.has_topic:
            created = await call("CreateTopic", Name=name + suffix, Attributes={"FifoTopic": "true"} if is_fifo else {})
            self._topic_arn = created["TopicArn"]
            for url in self._urls:
                found = await call("GetQueueAttributes", QueueUrl=url, AttributeNames=["QueueArn"])
                arn, raw = found["Attributes"]["QueueArn"], {"RawMessageDelivery": "true"}
                await call("Subscribe", TopicArn=self._topic_arn, Protocol="sqs", Endpoint=arn, Attributes=raw)

    async def send_at_once(self, count: int) -> None:
        """Sends this many messages to the queues in turn, in batches, as fast as the servers answer. Raises GaveUp."""
        queues, start = self._workload.queues, self._next_number
        end = self._next_number = start + count
        rounds = (range(first, min(first + BATCH * queues, end)) for first in range(start, end, BATCH * queues))
        batches = (numbers[queue::queues] for numbers in rounds for queue in range(min(queues, len(numbers))))
        ends = await asyncio.gather(*(self._send_batches(batches) for _ in range(_PRELOADERS)), return_exceptions=True)
        if failure := next(filter(None, ends), None):
            raise failure

    async def _send_batches(self, batches: Iterator[range]) -> None:
        for numbers in batches:
            url, started_s = self._urls[numbers[0] % len(self._urls)], time.monotonic()
            entries = [{"Id": str(n), **self._build_message(n, started_s, "MessageBody")} for n in numbers]
            answer = await self._client.call("SendMessageBatch", QueueUrl=url, Entries=entries)
            if answer.get("Failed"):
                raise GaveUp(f"SendMessageBatch 200 {answer['Failed'][0]['Code']}")
            for number in numbers:
                self._ledger.acknowledge(number, time.monotonic())

    def _find_group(self, number: int) -> int | None:
        """Returns a number that no group of another queue has."""
        return number % (self._workload.queues * self._workload.groups) if self._workload.groups else None

    def _build_message(self, number: int, started_s: float, body_member: str) -> dict[str, str]:
        members = {body_member: f"{number} {started_s} ".ljust(self._workload.size, "x")}
        if self._workload.groups:
            group = number // self._workload.queues % self._workload.groups
            members |= {"MessageGroupId": str(group), "MessageDeduplicationId": str(number)}
        return members

    async def _follow_schedule(self) -> None:
        """A message's number tells its queue. A publish takes a number for each queue, and its body has the first."""
        due, at_s = 0.0, time.monotonic()
        self._next_number += -self._next_number % self._copies
        while True:
            wait_s = (1 - due) * self._copies / self.rate if self.rate else inf
            await asyncio.sleep(min(max(wait_s, _TICK_S_MIN), _TICK_S_MAX))
            before_s, at_s = at_s, time.monotonic()
            whole, due = divmod(due + (at_s - before_s) * self.rate / self._copies, 1)
            if not (count := int(whole)):
                continue
            begun = min(count, self._workload.connections - self._sending)
            self._offered.add(count * self._copies)
            self._skipped.add((count - begun) * self._copies)
            self._sending += begun
            for _ in range(begun):
                self._spawn(self._send(self._next_number))
                self._next_number += self._copies

    async def _send(self, number: int) -> None:
        started_s = time.monotonic()
        try:
            if self._topic_arn:
                message = self._build_message(number, started_s, "Message")
                await self._client.call("Publish", TopicArn=self._topic_arn, **message)
            else:
                message = self._build_message(number, started_s, "MessageBody")
                await self._client.call("SendMessage", QueueUrl=self._urls[number % len(self._urls)], **message)
        except GaveUp as failure:
            self._failed.add(failure)
        else:
            ended_s = time.monotonic()
            self._send_s.add(ended_s - started_s)
            for copy in range(self._copies):
                self._ledger.acknowledge(number + copy, ended_s)
        finally:
            self._sending -= 1

    async def _consume(self, queue: int) -> None:
        url, count_max, wait_s = self._urls[queue], self._workload.count_max, self._workload.wait_s
        while True:
            try:
                answer = await self._client.call(
                    "ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=count_max, WaitTimeSeconds=wait_s
                )
                if messages := answer.get("Messages"):
                    self._delivered.add(sum(self._deliver(queue, one) for one in messages))
                    if self.work_s:
                        await asyncio.sleep(self.work_s)
                    await self._delete(url, [one["ReceiptHandle"] for one in messages])
                    continue
            except GaveUp as failure:
                self._failed.add(failure)
            await asyncio.sleep(_PAUSE_S)

    def _deliver(self, queue: int, message: Mapping[str, Any]) -> bool:
        written, started_s, _ = message["Body"].split(" ", 2)
        number = int(written) + (queue - int(written)) % self._copies
        is_first = self._ledger.deliver(number, float(started_s), self._find_group(number), message["MessageId"])
        if is_first:
            self._delays.append((queue, float(started_s), time.monotonic() - float(started_s)))
        return is_first

    async def _delete(self, url: str, handles: Sequence[str]) -> None:
        """Like an SDK, it does not repeat the entries that failed. Raises GaveUp."""
        entries = [{"Id": str(place), "ReceiptHandle": handle} for place, handle in enumerate(handles)]
        self._deleting += 1
        try:
            answer = await self._client.call("DeleteMessageBatch", QueueUrl=url, Entries=entries)
        finally:
            self._deleting -= 1
        for entry in answer.get("Failed", ()):
            self._entry_errors.add(Error("DeleteMessageBatch", 200, entry["Code"]))
