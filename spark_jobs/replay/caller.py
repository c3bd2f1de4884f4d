"""Makes the API calls of one Spark task of a replay, and repeats those that fail. It records each try as observations,
the rows from which the clients' view is audited.

A send with an unknown outcome is repeated with the same index (the message's number), as real clients do, and the audit
tells such copies from the server's duplicates.
"""

import asyncio
import random
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from cqs.client import CallFailed
from spark_jobs.common.errors import EndpointFailed
from spark_jobs.replay import notes
from spark_jobs.replay.connections import Connections
from spark_jobs.replay.observations import Observation, now_us
from spark_jobs.replay.plan import QueuePlan, Replay, TopicPlan, scale_lease_s
from spark_jobs.replay.protocol import Dropped, build_create_request, get_list, get_outcome, get_reason, to_text
from spark_jobs.replay.scheduler import Due, Scheduler

PATIENCE_S = 60.0
"""How long a call is repeated while the server is away."""
RETRY_S, RETRY_S_MAX, REFUSALS_MAX = 0.2, 1.0, 12
GONE_TRIES = 5
"""After this many refusals a missing queue is created again. Not at once: the tasks of an interrupted run live on for a
moment while it removes its queues."""
Fields = dict[str, Any]


class Item(NamedTuple):
    """Holds one message of a call: its members in the request, and the fields of each of its observations."""

    members: Fields
    observed: Sequence[Fields]


class Caller:
    """Makes calls, and appends what it saw to `seen`. Until `expected_s`, a hidden message may come back."""

    def __init__(self, replay: Replay, connections: Connections, scheduler: Scheduler, rng: random.Random) -> None:
        self.replay, self._connections, self.scheduler, self.rng = replay, connections, scheduler, rng
        self.seen: list[Observation] = []
        self.expected_s = 0.0
        self._creating = asyncio.Lock()
        """Some servers crash when queues are created at the same time."""

    def expect(self, within_s: float) -> None:
        """Keeps the run going for at least this long."""
        self.expected_s = max(self.expected_s, self.scheduler.now_s() + within_s)

    async def call(
        self, action: str, target: QueuePlan | TopicPlan, items: Sequence[Item], due: Due | None, *, must_succeed: bool
    ) -> bool:
        """Makes the call, and returns whether all items succeeded. They are repeated while the server is away and, if
        they `must_succeed`, after a refusal too. Raises EndpointFailed."""
        retries, timing = Retries(self, action, target), self.scheduler.measure(due)
        while True:
            began_us, results = now_us(), None
            try:
                results = await self._try(action, target, items)
            finally:  # A call that is cancelled may have had its effect too.
                results, observed = results or [CallFailed("cancelled")] * len(items), []
                for item, result in zip(items, results, strict=True):
                    is_done = isinstance(result, str)
                    outcome = "ok" if isinstance(result, str) else get_outcome(result)
                    known = {"message_id": result if is_done else "", "outcome": outcome, **timing}
                    observed += [known | fields for fields in item.observed]
                self.observe(action, began_us, observed)
            failed = [(item, one) for item, one in zip(items, results, strict=True) if not isinstance(one, str)]
            if not failed:
                return True
            items, error = [item for item, _ in failed], failed[0][1]
            if not must_succeed and _is_refusal(error):
                return False
            await retries.wait(error)

    async def request(self, action: str, request: Fields, *texts: str, may_drop: bool = True) -> Fields:
        """Makes one try, and returns the response. Of the calls that are dropped on purpose, half lose their request,
        and half their response. Raises CallFailed."""
        is_dropped = may_drop and self.rng.random() < self.replay.plan.drop_probability
        if is_dropped and self.rng.random() < 0.5:
            raise Dropped("request dropped")
        return await self._connections.call(action, request, *texts, is_read=not is_dropped)

    def observe(self, action: str, began_us: int, observed: Sequence[Fields], ended_us: int = 0) -> None:
        """Records a call, which by default has just ended."""
        ended_us = ended_us or now_us()
        for position, fields in enumerate(observed):
            self.seen.append(one := Observation(self.replay.run, **fields))
            one.action, one.position, one.began_us, one.ended_us = action, position, began_us, ended_us
            one.at_ms, one.took_ms = began_us // 1_000, (ended_us - began_us) / 1_000

    def note(self, kind: notes.Note) -> None:
        """Records a departure from the plan."""
        self.observe("", now_us(), [{"client": "", "queue": "", "event": notes.EVENT, "outcome": kind.value}])

    async def create_again(self, queue: QueuePlan) -> None:
        """Creates a queue that the server has lost, without its settings, so that the loss is counted."""
        if self._creating.locked():
            return
        async with self._creating:
            request = build_create_request(queue.name, scale_lease_s(queue.lease_ms, self.replay.speed))
            with suppress(CallFailed):
                queue.url = (await self._connections.call("CreateQueue", request, "QueueUrl"))["QueueUrl"]
                self.observe("", now_us(), [{"client": "", "queue": queue.label, "event": "create", "outcome": "ok"}])

    async def _try(self, action: str, target: QueuePlan | TopicPlan, items: Sequence[Item]) -> list[str | CallFailed]:
        """Returns for each item its error, or the message id of the answer."""
        needed = ["MessageId"] if action.startswith(("Send", "Publish")) else []
        request: Fields = {"QueueUrl": target.url} if isinstance(target, QueuePlan) else {"TopicArn": target.arn}
        try:
            if not action.endswith(("Batch", "Leases")):
                return [to_text((await self.request(action, request | items[0].members, *needed)).get("MessageId"))]
            entries = [{"Id": str(number), **item.members} for number, item in enumerate(items)]
            answer = await self.request(action, request | {"Entries": entries})
            successful, failed = get_list(answer, "Successful"), get_list(answer, "Failed")
        except CallFailed as error:
            return [error] * len(items)
        results: dict[str, str | CallFailed] = {}
        for one in successful:
            if all(map(one.get, needed)):
                results[to_text(one.get("Id"))] = to_text(one.get("MessageId"))
        for one in failed:
            code, status = to_text(one.get("Code")), 400 if one.get("SenderFault") in (True, "true") else 500
            results[to_text(one.get("Id"))] = refusal = CallFailed(code, code, status)
            refusal.is_transient |= code == "OverLimit"
        lacking = CallFailed("its answer lacks an entry")
        return [results.get(one["Id"], lacking) for one in entries]


class Retries:
    """Paces the tries of one call, and gives it up."""

    def __init__(self, caller: Caller, action: str, target: QueuePlan | TopicPlan) -> None:
        self._caller, self._action, self._target = caller, action, target
        self._until_s, self._failures, self._refusals = caller.scheduler.now_s() + PATIENCE_S, 0, 0

    async def wait(self, error: CallFailed) -> None:
        """Returns when it is time for the next try. Raises EndpointFailed if there should be none."""
        caller = self._caller
        if not isinstance(error, Dropped):
            self._failures += 1
            self._refusals += _is_refusal(error) and not (error.is_not_found and isinstance(self._target, QueuePlan))
            if self._refusals >= REFUSALS_MAX or caller.scheduler.now_s() > self._until_s:
                server = " or ".join(caller.replay.endpoints)
                raise EndpointFailed(f"{server} keeps failing {self._action}: {get_reason(error)}") from error
            if error.is_not_found and self._failures >= GONE_TRIES and isinstance(self._target, QueuePlan):
                await caller.create_again(self._target)
        await asyncio.sleep(min(RETRY_S * max(1, self._failures), RETRY_S_MAX))


def _is_refusal(error: CallFailed) -> bool:
    return get_outcome(error) == "failed" and not error.is_transient
