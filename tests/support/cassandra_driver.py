"""A session whose driver is replaced by a script of outcomes, on a clock of its own."""

import asyncio
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast

from cassandra import OperationTimedOut

from cqs.store.cassandra import Options
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.driver.reactor import build_connection_class
from cqs.store.cassandra.driver.session import Session

REQUEST_S = Options().request_ms / 1_000
NO_ANSWER = OperationTimedOut()
Outcome = Exception | list[object]


class Nodes:
    """Replaces the driver. Each request takes the time given for it, at most its timeout, and has the outcome given for
    it; the last one is repeated. `is_half_down`: as the driver knows."""

    def __init__(self, *outcomes: tuple[float, Outcome], is_half_down: bool = True) -> None:
        self.now_s = 100.0
        self.is_half_down = is_half_down
        self.outcomes = list(outcomes)
        self.asked: list[tuple[str, float]] = []
        """The statements and timeouts of the requests."""

    def execute_async(self, query: str, *, timeout: float, **_: object) -> Nodes:
        self.asked.append((query, timeout))
        took_s, self._outcome = self.outcomes.pop(0) if len(self.outcomes) > 1 else self.outcomes[0]
        self.now_s += min(took_s, timeout)
        self.attempted_hosts, self._paging_state = ["node"], None
        return self

    def add_callbacks(
        self, done: Callable[..., None], failed: Callable[..., None], arguments: Any, _: object, more: Any
    ) -> None:
        if isinstance(self._outcome, Exception):
            failed(self._outcome, *more)
        else:
            done(self._outcome, *arguments)


class _Query(str):
    """A bound statement: its text, on which attributes can be set."""


class _Session(Session):
    def __init__(self, nodes: Nodes) -> None:
        super().__init__(Options(), lambda: nodes.now_s)
        self._nodes = nodes

    @property
    def is_half_down(self) -> bool:
        return self._nodes.is_half_down


def start_task(work, done) -> None:
    """Runs the work as `Session.start_write` runs a write."""
    asyncio.ensure_future(work).add_done_callback(lambda task: task.cancelled() or done(task.exception()))


async def write_directly(session: Session, writes, since_s=None) -> None:
    """Awaits `Session.start_write`."""
    outcome = asyncio.get_running_loop().create_future()
    session.start_write(writes, since_s or session.scheduler.now_s(), outcome.set_result)
    if error := await outcome:
        raise error


def session_of(nodes: Nodes) -> Session:
    session = _Session(nodes)
    session._loop = asyncio.get_running_loop()
    session._reactor = build_connection_class(session._loop)
    session._session = cast(Any, nodes)
    session._prepared = {one: SimpleNamespace(bind=lambda _, text=one.cql: _Query(text)) for one in cql.ALL}
    return session
