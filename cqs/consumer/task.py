"""A task as senders see it."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Generic, ParamSpec, Self, TypeVar, cast

from cqs.client import MessageAttributeValue
from cqs.consumer import traces
from cqs.consumer.handler import Handler
from cqs.consumer.producer import Producer, block_on

P = ParamSpec("P")
R = TypeVar("R")


@dataclass(frozen=True)
class Task(Generic[P, R]):
    """Made by `App.task`. Calling it runs the function here and now."""

    _producer: Producer
    _handler: Handler
    _pool: str
    _zone: str | None = None
    _priority: int | None = None
    _when: float | datetime | None = None
    _key: str | None = None

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        return cast("Callable[P, R]", self._handler.function)(*args, **kwargs)

    def with_options(
        self,
        *,
        zone: str | None = None,
        priority: int | None = None,
        delay: float | timedelta | None = None,
        at: datetime | None = None,
        key: str | None = None,
        pool: str | None = None,
    ) -> Self:
        """A copy that enqueues with these options, and with those that it had.

        `zone` is TENANT or TENANT/ANYTHING. `priority` orders a zone's jobs, from 0 (first) to 9. A job starts no
        sooner than after `delay` seconds (rounded up), or than `at`. While a job with this `key` exists in the zone,
        enqueueing another does nothing. Raises ValueError for a time that can't be used; the server checks the rest.
        """
        delay_s = delay.total_seconds() if isinstance(delay, timedelta) else delay
        if delay_s is not None and at is not None:
            raise ValueError("give either delay or at")
        if delay_s is not None and not 0 <= delay_s < math.inf:
            raise ValueError(f"delay is {delay!r}; expected 0 or more seconds")
        if at is not None and at.utcoffset() is None:
            raise ValueError("at needs a time zone")
        given = {"_zone": zone, "_priority": priority, "_when": at or delay_s, "_key": key, "_pool": pool}
        return replace(self, **{name: value for name, value in given.items() if value is not None})  # type: ignore[arg-type]

    async def enqueue(self, *args: P.args, **kwargs: P.kwargs) -> str:
        """Returns the job's id once the job is durable; for a repeated key, the id of the first. Raises TypeError for
        arguments that do not fit the annotations, NotAPool, or CallFailed."""
        body = self._handler.encode(args, kwargs)
        delay_s, attributes = self._build_options()
        sent = await self._producer.call(
            self._pool,
            lambda client, url: client.send_message(
                url, body, delay_seconds=delay_s, message_attributes=attributes or None, message_group_id=self._zone
            ),
        )
        return sent.message_id

    def enqueue_sync(self, *args: P.args, **kwargs: P.kwargs) -> str:
        """As `enqueue`, for code without an event loop. Thread-safe."""
        return block_on(self.enqueue(*args, **kwargs))

    def _build_options(self) -> tuple[int | None, dict[str, MessageAttributeValue]]:
        """DelaySeconds and the message's attributes."""
        strings, numbers, delay_s = traces.describe_current_span(), {}, None
        if self._key is not None:
            strings["cqs.key"] = self._key
        if self._priority is not None:
            numbers["cqs.priority"] = self._priority
        if isinstance(self._when, datetime):
            numbers["cqs.deliver-at"] = math.ceil(self._when.timestamp() * 1_000)
        elif self._when is not None:
            delay_s = math.ceil(self._when)
        return delay_s, {
            name: MessageAttributeValue(data_type=data_type, string_value=str(value))
            for data_type, values in (("String", strings), ("Number", numbers))
            for name, value in values.items()
        }
