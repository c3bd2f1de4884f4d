"""Keeps the plain handlers that have a soft timeout out of the process that runs the other jobs."""

from __future__ import annotations

from collections.abc import Callable

from cqs.consumer.definitions.hooks import Hooks
from cqs.consumer.execution.processes import Processes
from cqs.consumer.execution.runner import Attempt, LocalRunner, Runner
from cqs.consumer.log import log_failure
from cqs.consumer.outcomes import Outcome
from cqs.errors import CqsError


class IsolatingRunner:
    """A `Runner`. If the application can't start a second time, as when a start hook opens a port, all runs here."""

    def __init__(self, hooks: Hooks, children: Processes) -> None:
        self._hooks = hooks
        self._children: Runner = children

    async def start(self, on_capacity: Callable[[int], None]) -> None:
        self._local = LocalRunner(self._hooks)
        await self._local.start()
        try:
            await self._children.start(lambda _: None)
        except (OSError, CqsError) as error:
            self._children = self._local
            hint = "tasks with a soft_timeout run in threads, where an interruption can harm other jobs"
            log_failure("soft_timeout_unsafe", reason=str(error), hint=hint)

    async def prepare(self, attempt: Attempt) -> None:
        await self._choose(attempt).prepare(attempt)

    async def run(self, attempt: Attempt) -> Outcome:
        return await self._choose(attempt).run(attempt)

    def interrupt(self, attempt: Attempt) -> None:
        self._choose(attempt).interrupt(attempt)

    async def stop(self) -> None:
        if self._children is not self._local:
            await self._children.stop()
        await self._local.stop()

    def _choose(self, attempt: Attempt) -> Runner:
        return self._children if attempt.handler.is_interrupted_anywhere and not attempt.failed else self._local
