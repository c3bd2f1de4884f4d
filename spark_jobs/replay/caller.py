"""Makes the calls of one task of a recorded replay, repeats those that fail, and records each as observations."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from typing import Any, NamedTuple

from spark_jobs.common.errors import EndpointFailed
from spark_jobs.replay import load_clients, notes
from spark_jobs.replay.connection import Access
from spark_jobs.replay.lossy_client import (
    CallRejected,
    LossyClient,
    OutcomeUnknown,
    QueueGone,
    Unavailable,
    get_list,
    to_text,
)
from spark_jobs.replay.observations import Observation, Observe, now_us
from spark_jobs.replay.plan import Plan, scale_lease_s

Fields = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Replay:
    """What all tasks know. With `has_prompt_consumers`, every message is deleted at once."""

    run: str
    plan: Plan
    endpoints: Sequence[str]
    access: Access
    speed: float = 1.0
    has_prompt_consumers: bool = False


class Item(NamedTuple):
    """One message of a call: its members in the request, and the fields of each of its observations."""

    members: Fields
    observed: Sequence[Fields]


class Caller:
    """Each thread has its own connection. `expected_s`: until then, by the monotonic clock, a hidden message may come
    back."""

    def __init__(self, replay: Replay, observe: Observe) -> None:
        self.replay, self._observe = replay, observe
        self._local, self._numbers, self._lock = threading.local(), count(), threading.Lock()
        self._clients: list[LossyClient] = []
        self.expected_s = 0.0

    @property
    def client(self) -> LossyClient:
        if not hasattr(self._local, "client"):
            endpoint = self.replay.endpoints[next(self._numbers) % len(self.replay.endpoints)]
            self._local.client = LossyClient(endpoint, "replay", random.Random(), 0.0, self.replay.access)
            self._clients.append(self._local.client)
        client: LossyClient = self._local.client
        return client

    def close(self) -> None:
        for client in self._clients:
            client.close()

    def expect(self, within_s: float) -> None:
        with self._lock:
            self.expected_s = max(self.expected_s, time.monotonic() + within_s)

    def call(self, action: str, target: Fields, items: Sequence[Item], due: Fields, *, must_succeed: bool) -> bool:
        """Whether all items succeeded. They are repeated while the server is away and, if they `must_succeed`, after a
        refusal too. `due`: the observations' fields about the schedule. Raises EndpointFailed."""
        retries = Retries(self, action, target)
        while True:
            began_us, results = now_us(), self._try(action, target, items)
            observed = []
            for item, result in zip(items, results, strict=True):
                told = {"message_id": result} if result and isinstance(result, str) else {}
                outcome = "ok" if isinstance(result, str) else result.outcome
                observed += [{**told, **fields, **due, "outcome": outcome} for fields in item.observed]
            self.observe(action, began_us, observed)
            failed = [(item, one) for item, one in zip(items, results, strict=True) if not isinstance(one, str)]
            if not failed:
                return True
            items, error = [item for item, _ in failed], failed[0][1]
            if not must_succeed and not isinstance(error, Unavailable | OutcomeUnknown):
                return False
            retries.wait(error)

    def observe(self, action: str, began_us: int, observed: Sequence[Fields]) -> None:
        """Of a call that has just ended."""
        ended_us = now_us()
        times: Fields = {"began_us": began_us, "ended_us": ended_us, "at_ms": began_us // 1_000}
        times |= {"took_ms": (ended_us - began_us) / 1_000, "action": action}
        for position, fields in enumerate(observed):
            self._observe(Observation(self.replay.run, position=position, **times, **fields))

    def note(self, kind: notes.Note) -> None:
        self.observe("", now_us(), [{"client": "", "queue": "", "event": notes.EVENT, "outcome": kind.value}])

    def _try(self, action: str, target: Fields, items: Sequence[Item]) -> list[str | CallRejected | OutcomeUnknown]:
        """For each item its error, or the message id of the answer."""
        needed = ["MessageId"] if action.startswith(("Send", "Publish")) else []
        try:
            if not action.endswith(("Batch", "Leases")):
                return [to_text(self.client.call(action, target | items[0].members, *needed).get("MessageId"))]
            entries = [{"Id": str(number), **item.members} for number, item in enumerate(items)]
            answer = self.client.call(action, target | {"Entries": entries})
            successful, failed = get_list(answer, "Successful"), get_list(answer, "Failed")
        except (CallRejected, OutcomeUnknown) as error:
            return [error] * len(items)
        results: dict[str, str | CallRejected | OutcomeUnknown] = {}
        for one in successful:
            if all(map(one.get, needed)):
                results[to_text(one.get("Id"))] = to_text(one.get("MessageId"))
        for one in failed:
            kind = CallRejected if one.get("SenderFault") in (True, "true") else OutcomeUnknown
            results[to_text(one.get("Id"))] = kind(str(one.get("Code")))
        return [results.get(one["Id"], OutcomeUnknown("its answer lacks an entry")) for one in entries]


class Retries:
    """The failures of one call in a row. A queue that the server has lost is created again, without its settings, so
    that the loss is counted."""

    def __init__(self, caller: Caller, action: str, target: Fields) -> None:
        self._caller, self._action, self._url = caller, action, target.get("QueueUrl")
        self._began_s, self._refusals = time.monotonic(), 0

    def wait(self, error: Exception) -> None:
        """Returns when it is time for the next try. Raises EndpointFailed if there should be none."""
        replay = self._caller.replay
        self._refusals += not isinstance(error, Unavailable | OutcomeUnknown)
        if self._refusals >= load_clients.TRIES_MAX or time.monotonic() - self._began_s > load_clients.PATIENCE_S:
            raise EndpointFailed(f"{' or '.join(replay.endpoints)} keeps failing {self._action}: {error}") from error
        if isinstance(error, QueueGone) and self._refusals == load_clients.GONE_TRIES:
            for queue in replay.plan.queues.values():
                if queue.url == self._url:
                    self._caller.client.create_queue(queue.name, scale_lease_s(queue.lease_ms, replay.speed))
        time.sleep(load_clients.RETRY_S)
