"""Makes a consumer's calls to one pool: it receives jobs, and extends or ends their leases. A job's lease is identified
by its receipt handle. Used only from the manager's thread.

Changes of leases go out in one call at a time, and a lease's newest change replaces one that is not yet sent. So an
extension can't overtake the requeue that follows it. A call that fails is repeated until the server answers.
"""

import asyncio
import itertools
import random
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, NamedTuple, Protocol

import structlog

from cqs.client import AsyncClient, CallFailed
from cqs.client.attempts import History, resume
from cqs.client.pauses import fetch_pause_end
from cqs.consumer.job import DuplicateJob, PreparedJob
from cqs.consumer.log import log_failure
from cqs.consumer.metrics import Metrics
from cqs.consumer.pools import Location, open_pool
from cqs.consumer.transport import traces
from cqs.consumer.transport.keeper import Keeper
from cqs.consumer.transport.producer import send_job
from cqs.model.flow import HeldBack
from cqs.model.jobs.job_id import JOB_ID
from cqs.model.limits import BAD_CHARACTER, EXPLAIN_EMPTY, REQUIRE_LEASE
from cqs.model.options.pause_end import describe_pause
from cqs.util.retry import Backoff

REASON_LENGTH_MAX = 1_000
TRACEBACK_BYTES_MAX = 8_000
CHANGES_MAX = 100
"""The most changes in one call."""
PAUSE_S_MIN, PAUSE_S_MAX = 0.1, 5.0
UNANSWERED_MAX = 16
"""The most receives in doubt that wait to be retried."""
PAUSE_CHECK_S = 60
"""How often a consumer that gets nothing asks whether its queue is paused."""
HELD_WAIT_S = 1
"""The length of a long poll for messages that are held back."""
UNCACHED_S_MAX = 30
"""How long a consumer that does not retry waits for messages that an unavailable cache holds back."""
KEPT_DELAY_S = 300
"""How long a job waits whose dead-letter queue is missing."""
_log = structlog.get_logger("cqs.consumer")


class Change(NamedTuple):
    """Describes how to extend, complete, requeue or dead-letter a lease, as an entry of ChangeLeases does."""

    kind: str
    seconds: float | None = None
    is_attempt: bool = True
    reason: str = ""
    traceback: str = ""
    attempt: int = 0
    counted_as: tuple[str, str] | None = None
    """The task and the outcome to count when the server has made the change."""

    def as_entry(self, number: int, handle: str) -> dict[str, object]:
        entry: dict[str, object] = {"Id": str(number), "ReceiptHandle": handle, "Change": self.kind}
        if self.seconds is not None:
            entry["Milliseconds"] = round(self.seconds * 1_000)
        if not self.is_attempt:
            entry["CountAttempt"] = False
        if self.reason:
            entry["Reason"] = BAD_CHARACTER.sub("\ufffd", self.reason[:REASON_LENGTH_MAX])
        if self.traceback:
            text = BAD_CHARACTER.sub("\ufffd", self.traceback[-TRACEBACK_BYTES_MAX:])
            entry["Traceback"] = text.encode()[-TRACEBACK_BYTES_MAX:].decode(errors="ignore")
        if self.attempt:
            entry["Attempt"] = self.attempt
        return entry


class _Receive(NamedTuple):
    """Holds what the attempts at one receive have in common."""

    count_max: int
    wait_s: int
    history: History


class Source:
    """Receives messages from one pool, and sends the changes of their leases in batches. Unless `is_retrying`, it
    serves a run that ends when the pool is idle: it raises errors, and asks why a receive was empty."""

    held_back = ""
    """Why the receive that has just returned got nothing although messages are ready (`HeldBack`), or ""."""
    on_lost: Callable[[str], None]
    """Called with a handle whose extension the server refused."""
    on_changed: Callable[[], None]
    """Called after each attempt to send a batch of changes."""
    _system_attributes: tuple[str, ...] = (
        "ApproximateReceiveCount",
        "ApproximateFirstReceiveTimestamp",
        "MessageGroupId",
    )
    _message_attributes: tuple[str, ...] = (*traces.ATTRIBUTES, JOB_ID)

    def __init__(
        self, location: Location, lease_s: int, metrics: Metrics, is_retrying: bool, keeper: Keeper | None = None
    ) -> None:
        self.client = AsyncClient(location.endpoint, attempts=1, auto_create=False)
        self.location = location
        self.keeper = keeper
        self._lease_s = lease_s
        self._metrics = metrics
        self._is_retrying = is_retrying
        self._url = ""
        self._changes: dict[str, Change] = {}
        self._has_changes = asyncio.Event()
        self._sending = 0
        self._forwarding: set[asyncio.Task[None]] = set()
        self._backoff = Backoff(PAUSE_S_MIN, min(PAUSE_S_MAX, lease_s / 3))
        self._unanswered: deque[_Receive] = deque(maxlen=UNANSWERED_MAX)
        self._paused_until_ms = 0
        self._check_pause_at_s = 0.0
        self._held_since_s = 0.0
        self._logged_holds: set[str] = {HeldBack.BUSY}

    @property
    def unacknowledged(self) -> int:
        """The number of lease changes and forwarded jobs that the server has not confirmed yet."""
        return len(self._changes) + self._sending + len(self._forwarding)

    @property
    def is_failing(self) -> bool:
        return self._backoff.failures > 0

    async def receive(self, count: int, wait_s: int) -> list[dict[str, Any]]:
        """Leases up to `count` messages, and tells the keeper of them. While messages are held back, it waits for
        them briefly. Raises NotAPool or CallFailed."""
        self._url = self._url or await self._open()
        receive = self._choose_receive(count, max(wait_s, HELD_WAIT_S) if self.held_back else wait_s)
        requests = (REQUIRE_LEASE,) if self._is_retrying else (REQUIRE_LEASE, EXPLAIN_EMPTY)
        is_retry = bool(receive.history)
        try:
            with resume(receive.history):
                answer = await self.client.call(
                    "ReceiveMessage",
                    wait_s=receive.wait_s,
                    QueueUrl=self._url,
                    MaxNumberOfMessages=receive.count_max,
                    WaitTimeSeconds=receive.wait_s,
                    VisibilityTimeout=self._lease_s,
                    MessageSystemAttributeNames=self._system_attributes,
                    MessageAttributeNames=(*self._message_attributes, *requests),
                )
        except CallFailed as error:
            if error.is_in_doubt or (is_retry and error.is_transient):
                self._unanswered.append(receive)
            if error.is_not_found:
                self._url = await self._open()
            raise
        self._backoff.reset()
        messages: list[dict[str, Any]] = answer.get("Messages", [])
        if self.keeper:
            self.keeper.add(self.location, [message["ReceiptHandle"] for message in messages])
        if messages:
            self._note_pause(0)
        elif time.monotonic() >= self._check_pause_at_s:
            await self.check_paused()
        if (reason := answer.get("HeldBack", "")) and receive.wait_s:
            await asyncio.sleep(PAUSE_S_MIN)  # A server that is stopping ends each long poll at once.
        self._note_hold(reason)
        return messages

    def _note_hold(self, reason: str) -> None:
        """Sets `held_back`, and logs each reason once. Raises CallFailed if the cache has been the reason for long."""
        if reason != self.held_back:
            self.held_back, self._held_since_s = reason, time.monotonic()
        if reason and reason not in self._logged_holds:
            self._logged_holds.add(reason)
            _log.info("queue_held_back", pool=self.location.name, reason=reason)
        if reason == HeldBack.CACHE and time.monotonic() - self._held_since_s >= UNCACHED_S_MAX:
            raise CallFailed(f"{self.location.name} still has messages, but {HeldBack.CACHE.cause} holds them back")

    async def check_paused(self) -> bool:
        """Asks whether the queue is paused, and logs a change. Returns False if the server does not tell in time."""
        self._check_pause_at_s = time.monotonic() + PAUSE_CHECK_S
        try:
            async with asyncio.timeout(PAUSE_S_MAX):
                self._note_pause(await fetch_pause_end(self.client, self._url))
        except CallFailed, TimeoutError:
            return False
        return bool(self._paused_until_ms)

    def _note_pause(self, until_ms: int) -> None:
        if until_ms and until_ms != self._paused_until_ms:
            _log.warning("queue_paused", pool=self.location.name, hint=describe_pause(self.location.name, until_ms))
        self._paused_until_ms = until_ms

    def _choose_receive(self, count: int, wait_s: int) -> _Receive:
        """Returns a receive in doubt that keeps within these limits, or else a new one. The server answers a retry with
        the messages that it has leased, which would otherwise stay hidden until their leases end."""
        for one in self._unanswered:
            if one.count_max <= count and one.wait_s <= wait_s:
                self._unanswered.remove(one)
                return one
        return _Receive(count, wait_s, {})

    def change(self, handle: str, change: Change) -> None:
        """Queues a change of a lease for `send_changes`, in place of any that is not yet sent."""
        self._changes[handle] = change
        self._has_changes.set()

    def end(self, handle: str, task: str, outcome: str, change: Change) -> None:
        """Queues a lease's last change, and counts the outcome. A dead letter is counted only once the server has moved
        it."""
        if change.kind == "dead-letter":
            change = change._replace(counted_as=(task, outcome))
        else:
            self._metrics.get_jobs(task, outcome).inc()
        self.change(handle, change)

    def forward(self, handle: str, job: PreparedJob | None, on_duplicate: Callable[[], None]) -> None:
        """Sends a job to this pool in place of a leased message, and then completes that. Counts no outcome."""
        if job is None:
            self.change(handle, Change("complete"))
        else:
            self._forwarding.add(asyncio.create_task(self._forward(handle, job, on_duplicate)))

    async def _forward(self, handle: str, job: PreparedJob, on_duplicate: Callable[[], None]) -> None:
        change = Change("complete")
        try:
            async with asyncio.timeout(max(self._lease_s / 3, 3)):
                await send_job(job, True, self.client, self._url)
        except DuplicateJob:
            on_duplicate()
        except (CallFailed, TimeoutError) as error:
            _log.warning("tick_not_forwarded", task=job.task, reason=str(error) or "no answer in time")
            change = Change("requeue", PAUSE_S_MAX, is_attempt=False)
        self._forwarding.discard(asyncio.current_task())
        self.change(handle, change)

    def end_after(
        self, skip: Callable[[AsyncClient, str], Awaitable[None]], handle: str, task: str, outcome: str, change: Change
    ) -> None:
        """Ends a lease as `end` does, once `skip` has cancelled the overlapping jobs of a periodic task in this pool,
        or has failed to."""

        async def run() -> None:
            try:
                async with asyncio.timeout(self._lease_s / 3):
                    await skip(self.client, self._url)
            except (CallFailed, TimeoutError) as error:
                _log.warning("tick_not_skipped", task=task, reason=str(error) or "no answer in time")
            finally:
                self._forwarding.discard(asyncio.current_task())
                self.end(handle, task, outcome, change)

        self._forwarding.add(asyncio.create_task(run()))

    async def send_changes(self) -> None:
        """Sends the queued changes, one batch at a time, until cancelled. A call that hangs is given up while there is
        still time to extend by another."""
        while await self._has_changes.wait():
            batch = list(itertools.islice(self._changes.items(), CHANGES_MAX))
            for handle, _ in batch:
                del self._changes[handle]
            if not self._changes:
                self._has_changes.clear()
            self._sending = len(batch)
            if self.keeper and (requeued := [handle for handle, change in batch if change.kind == "requeue"]):
                self.keeper.remove(requeued)
                await self.keeper.wait_for_extensions(self.location)
            sent_s = time.monotonic()
            try:
                async with asyncio.timeout(max(self._lease_s / 3, 3)):
                    answer = await self._send(batch)
            except TimeoutError:
                await self._retry(batch, CallFailed(f"no answer from {self.client.endpoint} in time"))
            except CallFailed as error:
                if error.is_not_found:
                    for handle, _ in batch:
                        self._lose(handle)
                else:
                    await self._retry(batch, error)
            else:
                await self._read(batch, answer, sent_s)
            self._sending = 0
            self.on_changed()

    async def pause(self, error: CallFailed) -> None:
        """Logs a failed call, and waits: longer after each, until a receive succeeds. Raises the error instead, unless
        `is_retrying`."""
        if not self._is_retrying:
            raise error
        self._metrics.failed_calls.labels(self.location.name).inc()
        _log.warning("pool_call_failed", pool=self.location.name, reason=str(error))
        await asyncio.sleep(self._backoff.take_s() * random.uniform(0.5, 1))

    async def _open(self) -> str:
        return await open_pool(self.client, self.location, needs_leases=True)

    async def _send(self, batch: list[tuple[str, Change]]) -> dict[str, Any]:
        """Sends one batch of changes. Answers as SQS's batch actions do; an entry's id is its index."""
        entries = [change.as_entry(number, handle) for number, (handle, change) in enumerate(batch)]
        return await self.client.call("ChangeLeases", QueueUrl=self._url, Entries=entries)

    async def _read(self, batch: list[tuple[str, Change]], answer: dict[str, Any], sent_s: float) -> None:
        ended = []
        for entry in answer.get("Successful", ()):
            handle, change = batch[int(entry["Id"])]
            if change.kind != "extend":
                ended.append(handle)
            elif self.keeper:
                self.keeper.note_extension(handle, sent_s)
            if change.counted_as:
                self._metrics.get_jobs(*change.counted_as).inc()
        again = []
        for entry in answer.get("Failed", ()):
            handle, change = batch[int(entry["Id"])]
            if not entry["SenderFault"]:
                again.append((handle, change))
            elif change.kind == "extend":
                self._lose(handle)
            elif change.counted_as and entry["Code"].endswith("NonExistentQueue"):
                hint = entry.get("Message", "")
                log_failure("dead_letter_queue_missing", pool=self.location.name, reason=change.reason, hint=hint)
                self.end(handle, change.counted_as[0], "kept", Change("requeue", KEPT_DELAY_S, is_attempt=False))
            else:
                ended.append(handle)
                if change.counted_as:
                    self._metrics.get_jobs(change.counted_as[0], "lost").inc()
                _log.warning("lease_change_refused", pool=self.location.name, change=change.kind, code=entry["Code"])
        if self.keeper:
            self.keeper.remove(ended)
        if again:
            await self._retry(again, CallFailed("the server could not change some leases"))

    def _lose(self, handle: str) -> None:
        if self.keeper:
            self.keeper.remove([handle])
        self.on_lost(handle)

    async def _retry(self, batch: list[tuple[str, Change]], error: CallFailed) -> None:
        self._changes = dict(batch) | self._changes
        self._has_changes.set()
        await self.pause(error)


class Extensible(Protocol):
    """Describes a lease as `extend_due` needs it: its handle, its source, and when to extend it."""

    handle: str
    extend_at_s: float

    @property
    def source(self) -> Source: ...


def extend_due(leases: Iterable[Extensible], lease_s: int, now_s: float) -> None:
    """Extends each lease of which a third has passed."""
    for lease in leases:
        if lease.extend_at_s <= now_s:
            lease.extend_at_s = now_s + lease_s / 3
            lease.source.change(lease.handle, Change("extend", lease_s))
