"""The senders and receivers that one task of a replay runs, each in a thread with its own connection. Every call is
recorded as an observation, whatever its outcome.

A send with an unknown outcome is retried with the same index (and on a FIFO queue with the same deduplication ID), as
real clients do; the audit distinguishes such resends from the queue's duplicates.

Clients outlast a restart of the server, and create a queue again that it has forgotten, so that the loss is counted.
"""

from __future__ import annotations

import queue
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from spark_jobs.common.errors import EndpointFailed
from spark_jobs.replay.connection import Access
from spark_jobs.replay.lossy_client import (
    CallRejected,
    Content,
    Dropped,
    LossyClient,
    OutcomeUnknown,
    QueueGone,
    Unavailable,
    attribute_bytes,
    build_body,
    parse_body,
)
from spark_jobs.replay.observations import Observation, Observe, compute_md5, now_us
from spark_jobs.replay.scheduler import CpuMeter
from spark_jobs.workload import Workload, tenant_rates

TRIES_MAX = 50
GONE_TRIES = 10
"""After so many refusals a missing queue is created again. Not at once: the clients of an interrupted run live on for a
moment while it removes its queues."""
MESSAGE_BYTES_MAX = 1_048_576
RETRY_S = 0.2
PATIENCE_S = 60.0
"""How long a receiver that gets nothing waits for sends still in progress, and any client for a server that is away."""
HELD_MAX = 10_000
"""Maximum number of observations waiting to be written."""
GATHER_S = 0.05
"""Observations are gathered for so long, since a batch of them costs more to write than a call to make."""
DELETES_MAX = 5
"""A message that comes again after so many deletes does not keep its receiver: it may come for ever."""
_REMEMBERED_MAX = 10_000
_ACTIONS = {"send": "SendMessage", "receive": "ReceiveMessage", "delete": "DeleteMessage"}
_CREATING = threading.Lock()
"""Some servers crash when queues are created at the same time."""


@dataclass(frozen=True, slots=True)
class ClientSpec:
    """One client of a run."""

    run: str
    name: str
    is_sender: bool
    endpoint: str
    queue: str
    url: str
    number: int
    """Its number among the senders, or receivers, of its queue."""
    seed: int
    access: Access = field(default_factory=Access)
    listeners: Sequence[tuple[str, str]] = ()
    """The name and URL of each queue that gets a sender's messages. `url` is then their topic's ARN, or "" if the
    server has no topics."""


IsSending = Callable[[], bool]
"""Whether any task of the run still has unacknowledged sends."""


def never_sending() -> bool:
    return False


def run_clients(
    parts: list[ClientSpec], workload: Workload, is_sending: IsSending = never_sending
) -> Iterator[list[Observation]]:
    """Runs all the clients, as `run_in_threads` does."""

    def run(part: ClientSpec, observe: Observe) -> None:
        LoadClient(part, workload, observe, is_sending).run()

    return run_in_threads([(part.name, partial(run, part)) for part in parts])


def run_in_threads(jobs: Sequence[tuple[str, Callable[[Observe], None]]]) -> Iterator[list[Observation]]:
    """Runs each job in a thread of its name, and yields their observations as they are made, until the last job ends.
    Raises the exception of a job that fails. Nothing starts before the first batch is asked for."""
    seen: queue.Queue[Observation | BaseException | None] = queue.Queue(HELD_MAX)

    def run(job: Callable[[Observe], None]) -> None:
        try:
            job(seen.put)
            seen.put(None)
        except BaseException as error:
            seen.put(error)

    for name, job in jobs:
        threading.Thread(target=run, args=(job,), name=name, daemon=True).start()
    left = len(jobs)
    while left:
        batch: list[Observation] = []
        item = seen.get()
        if isinstance(item, Observation) and seen.qsize() < 1_000:
            time.sleep(GATHER_S)
        while True:
            if isinstance(item, BaseException):
                raise item
            if item is None:
                left -= 1
            else:
                batch.append(item)
            if len(batch) >= 1_000 or seen.empty():
                break
            item = seen.get()
        if batch:
            yield batch


class LoadClient:
    """One client."""

    def __init__(
        self, part: ClientSpec, workload: Workload, observe: Observe, is_sending: IsSending = never_sending
    ) -> None:
        self._part = part
        self._workload = workload
        self._rng = random.Random(part.seed)
        self._client = LossyClient(part.endpoint, part.name, self._rng, workload.drop_probability, part.access)
        self._url = part.url
        self._is_fifo = part.queue.endswith(".fifo")
        self._observe = observe
        self._is_sending = is_sending
        self._due: dict[str, int] = {}
        self._refusals = 0
        self._away_since_s: float | None = None
        self._deletes: Counter[str] = Counter()
        self._comes_again = bool(workload.quit_probability or workload.drop_probability)

    def run(self) -> None:
        try:
            if self._part.is_sender:
                self._send_all()
            else:
                self._receive_all()
        finally:
            self._client.close()

    def _send_all(self) -> None:
        load, part = self._workload, self._part
        start_s = time.monotonic() + load.ramp_ms * part.number / 1_000
        gap_s = load.senders / load.send_rate if load.send_rate else 0.0
        start_s += gap_s * part.number / max(1, load.senders)
        cpu = CpuMeter()
        for index in range(load.messages):
            due_s, free_s = start_s + index * gap_s, time.monotonic()
            time.sleep(max(0.0, due_s - free_s))
            if gap_s:
                late_s = time.monotonic() - due_s
                lag_s = late_s if cpu.is_saturated() else time.monotonic() - max(due_s, free_s)
                self._due = {"due_us": now_us() - int(late_s * 1e6), "lag_us": int(lag_s * 1e6)}
            group = f"t{self._tenant()}" if load.tenants else "g" if self._is_fifo else ""
            self.send(index, load.bytes, group)

    def _tenant(self) -> int:
        tenants = self._workload.tenants
        return self._rng.choices(range(tenants), cum_weights=tenant_rates(tenants))[0]

    def send(self, index: int, size: int, group: str, delay_s: int = 0) -> None:
        """Sends a message, with a body of `size` bytes or the largest possible one, until it is acknowledged. Raises
        EndpointFailed as `_recover` does, and if the server stays away, since every message would wait as long."""
        part = self._part
        content = Content(part.run, part.name, index, True)
        size = min(size, MESSAGE_BYTES_MAX - attribute_bytes(content))
        body = build_body(part.run, part.name, index, size, self._rng)
        dedup_id = f"{part.run}-{part.name}-{index}" if self._is_fifo else ""
        known: dict[str, Any] = {"sender": part.name, "index": index, "group": group}
        known |= {"md5": compute_md5(body), "hidden_ms": delay_s * 1_000} | self._due
        message = body, content, group, dedup_id, delay_s
        if not part.listeners:
            self._send_to("", message, [known])
        elif part.url:
            copies = [{"queue": name, "position": place} for place, (name, _) in enumerate(part.listeners)]
            self._send_to(part.url, message, [known | copy | {"action": "Publish"} for copy in copies])
        else:
            for name, url in part.listeners:
                self._send_to(url, message, [known | {"queue": name}])

    def _send_to(self, url: str, message: tuple[str, Content, str, str, int], copies: list[dict[str, Any]]) -> None:
        while True:
            began = now_us()
            try:
                message_id = self._client.send(url or self._url, *message)
            except (CallRejected, OutcomeUnknown) as error:
                for known in copies:
                    self._see("send", error.outcome, began, **known)
                if not self._recover("send", error):
                    reason = f"has not answered a send for {PATIENCE_S:g} s: {error}"
                    raise EndpointFailed(f"{self._part.endpoint} {reason}") from error
            else:
                for known in copies:
                    self._see("send", "ok", began, **known, message_id=message_id)
                return

    def _receive_all(self) -> None:
        """Receives until nothing has come for as long as something could still come: hidden messages come after their
        timeout, and messages still being sent after their send. When all is sent and nothing comes, calls are no longer
        lost on purpose: each might have taken a message, which would have to be waited for.

            a call fails ──── visibility timeout + idle_s ────► the last receive begins ──► empty

        Only a server that stays away for PATIENCE_S is left without that last receive."""
        load = self._workload
        came_s = time.monotonic() + (0.0 if load.is_two_phase else load.sending_s)
        last_s = came_s + self._idle_s()
        while True:
            began_s, began = time.monotonic(), now_us()
            try:
                messages = self._client.receive(self._url, load.receive_max, load.wait_s)
            except (CallRejected, OutcomeUnknown) as error:
                hidden_ms = load.visibility_s * 1_000 if isinstance(error, OutcomeUnknown) else 0
                self._see("receive", error.outcome, began, hidden_ms=hidden_ms)
                if not self._recover("receive", error):
                    return
                may_be_more = True
            else:
                may_be_more = self._process(messages, began, now_us())
            if may_be_more:
                came_s = max(came_s, time.monotonic())
                last_s = came_s + self._idle_s()
                self._client.drop_probability = load.drop_probability
            elif time.monotonic() < came_s + PATIENCE_S and self._is_sending():
                last_s = max(last_s, time.monotonic() + self._idle_s())
            elif began_s >= last_s:
                return
            else:
                self._client.drop_probability = 0.0

    def _idle_s(self) -> float:
        return self._workload.idle_s + (self._workload.visibility_s if self._comes_again else 0.0)

    def _process(self, messages: list[dict[str, Any]], began_us: int, ended_us: int) -> bool:
        """Records and deletes what a receive returned. False if there was nothing, or only what no delete removes."""
        load = self._workload
        if not messages:
            self._see("receive", "empty", began_us, ended_us)
            time.sleep(load.pause_ms / 1_000)
        seen = [self._see_message(message, position, began_us, ended_us) for position, message in enumerate(messages)]
        if len(self._deletes) > _REMEMBERED_MAX:
            self._deletes.clear()
        is_news = False
        for message, known in zip(messages, seen, strict=True):
            time.sleep(load.process_ms / 1_000)
            if self._rng.random() < load.quit_probability:
                self._see("delete", "quit", now_us(), **known)
                self._client.close()
                return True
            self._delete(message["ReceiptHandle"], known)
            key = "{message_id} {sender} {index}".format_map(known)
            self._deletes[key] += 1
            is_news |= self._deletes[key] <= DELETES_MAX
        return is_news

    def _see_message(self, message: dict[str, Any], position: int, began_us: int, ended_us: int) -> dict[str, Any]:
        """Returns the fields that name the message."""
        content = parse_body(message["Body"]) or Content("", "", -1, False)
        known = {"sender": content.sender, "index": content.index, "message_id": str(message["MessageId"])}
        body = {"md5": compute_md5(message["Body"]), "is_intact": content.is_intact}
        hidden_ms = self._workload.visibility_s * 1_000
        self._see("receive", "ok", began_us, ended_us, **known, **body, position=position, hidden_ms=hidden_ms)
        return known

    def _delete(self, receipt: str, known: dict[str, Any]) -> None:
        """Repeats the call only while the server is away: a receipt that was refused stays invalid."""
        while True:
            began = now_us()
            try:
                self._client.delete(self._url, receipt)
            except (CallRejected, OutcomeUnknown) as error:
                self._see("delete", error.outcome, began, **known)
                self._comes_again = True
                if not isinstance(error, Unavailable | OutcomeUnknown) or not self._recover("delete", error):
                    return
            else:
                self._see("delete", "ok", began, **known)
                return

    def _recover(self, event: str, error: Exception) -> bool:
        """Prepares the next try after a call that failed. False once the server has been away for PATIENCE_S. Raises
        EndpointFailed after TRIES_MAX refusals in a row: the server or the queue is not what the run expects."""
        self._comes_again |= not isinstance(error, QueueGone)
        if isinstance(error, Unavailable | OutcomeUnknown):
            if self._away_since_s is None and not isinstance(error, Dropped):
                self._away_since_s = time.monotonic()
            if self._away_since_s is not None and time.monotonic() - self._away_since_s > PATIENCE_S:
                return False
        else:
            self._refusals += 1
            if self._refusals >= TRIES_MAX:
                raise EndpointFailed(f"{self._part.endpoint} refused a {event} {TRIES_MAX} times: {error}")
            if isinstance(error, QueueGone) and self._refusals % GONE_TRIES == 0:
                self._create_again()
        time.sleep(RETRY_S)
        return True

    def _create_again(self) -> None:
        with _CREATING:
            outcome, began = "ok", now_us()
            try:
                self._url = self._client.create_queue(self._part.queue, self._workload.visibility_s)
            except (CallRejected, OutcomeUnknown) as error:
                outcome = error.outcome
        self._see("create", outcome, began)

    def _see(self, event: str, outcome: str, began_us: int, ended_us: int = 0, **known: Any) -> None:
        """`ended_us` 0: now. A call on messages that succeeds ends a series of failures."""
        if outcome in ("ok", "empty") and event != "create":
            self._refusals, self._away_since_s = 0, None
        part, ended_us = self._part, ended_us or now_us()
        known |= {"began_us": began_us, "ended_us": ended_us}
        known |= {"at_ms": began_us // 1_000, "took_ms": (ended_us - began_us) / 1_000}
        known = {"queue": part.queue, "action": _ACTIONS.get(event, "")} | known
        self._observe(Observation(part.run, part.name, event=event, outcome=outcome, **known))
