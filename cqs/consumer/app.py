"""An application: its tasks, and the pool that holds their jobs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any, overload

from cqs.consumer.consumer import CONCURRENCY, LEASE_S, Consumer
from cqs.consumer.handler import Handler
from cqs.consumer.pools import locate
from cqs.consumer.producer import Producer, block_on
from cqs.consumer.task import P, R, Task


class App:
    """`pool` is a name or a URL. Nothing is connected before the first use, so the endpoint and keys may come into the
    environment later, as in tests. Raises ConfigError for a pool that can't be one."""

    def __init__(self, pool: str = "jobs", *, endpoint: str | None = None) -> None:
        locate(pool, endpoint)
        self._pool = pool
        self._endpoint = endpoint
        self._producer = Producer(endpoint)
        self._handlers: dict[str, Handler] = {}

    @overload
    def task(self, function: Callable[P, R], /) -> Task[P, R]: ...

    @overload
    def task(
        self,
        /,
        *,
        name: str | None = ...,
        pool: str | None = ...,
        retries: int = ...,
        inline_retries: int = ...,
        backoff: float = ...,
        max_backoff: float = ...,
        timeout: float | None = ...,
        concurrency: int | None = ...,
    ) -> Callable[[Callable[P, R]], Task[P, R]]: ...

    def task(
        self,
        function: Callable[..., Any] | None = None,
        /,
        *,
        name: str | None = None,
        pool: str | None = None,
        retries: int = 5,
        inline_retries: int = 0,
        backoff: float = 2,
        max_backoff: float = 3_600,
        timeout: float | None = None,
        concurrency: int | None = None,
    ) -> Any:
        """Makes a task of a function. An async one runs on the worker's event loop, any other in a thread.

        An attempt calls the function, and after an exception again at once, up to `inline_retries` times; all within
        `timeout` seconds. A failed attempt is repeated up to `retries` times, after about `backoff` seconds, doubled
        each time up to `max_backoff`. One worker process runs at most `concurrency` jobs of this task at once.
        """

        def register(function: Callable[P, R]) -> Task[P, R]:
            handler = Handler(
                function,
                name or function.__name__,
                pool or self._pool,
                retries,
                inline_retries,
                backoff,
                max_backoff,
                timeout,
                concurrency,
            )
            if self._handlers.setdefault(handler.name, handler) is not handler:
                raise ValueError(f"there are two tasks called {handler.name}; give one another with name=")
            return Task(self._producer, handler, handler.pool)

        return register if function is None else register(function)

    async def cancel(
        self, id: str | None = None, *, key: str | None = None, zone: str | None = None, pool: str | None = None
    ) -> str:
        """Removes a job that waits, given by its id, or by its key and zone. Returns "cancelled", "not_found", or
        "in_flight" if a worker has it and goes on. Raises NotAPool or CallFailed."""
        if (id is None) == (key is None):
            raise ValueError("give either the job's id or its key")
        group = None if key is None else zone
        return await self._producer.call(
            pool or self._pool,
            lambda client, url: client.cancel_message(url, message_id=id, key=key, message_group_id=group),
        )

    def cancel_sync(
        self, id: str | None = None, *, key: str | None = None, zone: str | None = None, pool: str | None = None
    ) -> str:
        """As `cancel`, for code without an event loop."""
        return block_on(self.cancel(id, key=key, zone=zone, pool=pool))

    def build_consumer(
        self,
        *,
        pools: Sequence[str] = (),
        endpoint: str | None = None,
        concurrency: int = CONCURRENCY,
        lease: int = LEASE_S,
    ) -> Consumer:
        """What `cqs work` runs. Without `pools`, it serves the app's pool and those of its tasks."""
        pools = pools or [self._pool, *(handler.pool for handler in self._handlers.values())]
        locations = dict.fromkeys(locate(pool, endpoint or self._endpoint) for pool in pools)
        return Consumer(self._handlers, list(locations), concurrency, lease)

    async def run_until_idle(self, *, pools: Sequence[str] = (), concurrency: int = CONCURRENCY) -> Counter[str]:
        """For tests: runs jobs until none is running or ready; those that are not yet due stay. Returns how often each
        outcome occurred, such as {"completed": 3, "retried": 1}. Raises NotAPool or CallFailed."""
        consumer = self.build_consumer(pools=pools, concurrency=concurrency)
        await consumer.run(until_idle=True)
        return consumer.metrics.count_outcomes()
