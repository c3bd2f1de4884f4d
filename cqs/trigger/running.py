"""Runs triggers from start to stop. Each mapping, which says which queue calls which function, gets one poller."""

import asyncio
import math
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack, suppress

import structlog

from cqs.consumer.consumer import ACKNOWLEDGE_S_MAX
from cqs.errors import ConfigError, CqsError
from cqs.trigger.functions import Unavailable, build_function
from cqs.trigger.mapping import Mapping
from cqs.trigger.poller import Poller
from cqs.util.aio import cancel_all
from cqs.util.plural import counted

_log = structlog.get_logger("cqs.trigger")


def run_until_idle(*mappings: Mapping, endpoint: str | None = None) -> Counter[str]:
    """Calls the functions until none of the queues has a visible message, for tests. It tries each message once.
    Returns how many messages had each outcome, such as {"completed": 3, "failed": 1, "filtered": 2}. Raises CqsError if
    a mapping can't be used, the server or a function can't be reached, a delete is refused, or visible messages can't
    be tried.

    It waits for messages that a rate or a concurrency limit holds back, but for no window. A handler that is given as
    an object runs in a thread, one call at a time. It can't be stopped at its timeout, and fails if it returns late. An
    async test calls this through `asyncio.to_thread`.
    """
    return asyncio.run(run(mappings, endpoint, asyncio.Event(), 0, until_idle=True))


async def run(
    mappings: Sequence[Mapping], endpoint: str | None, stopping: asyncio.Event, grace_s: float, *, until_idle: bool
) -> Counter[str]:
    """Runs a poller for each mapping, and returns how many messages had each outcome. Once `stopping` is set, the
    messages that were received have `grace_s` to succeed, and are then given back."""
    pollers = [
        Poller(one, build_function(one), turns, endpoint, stopping, until_idle)
        for one, turns in zip(mappings, _share_turns(mappings), strict=True)
    ]
    async with AsyncExitStack() as stack:
        loops: list[asyncio.Task[None]] = []
        for poller in pollers:
            stack.push_async_callback(poller.source.client.close)
            loops += [asyncio.create_task(poller.keep_leases()), asyncio.create_task(poller.source.send_changes())]
        stack.push_async_callback(_cancel, loops)
        starting = asyncio.create_task(_start(pollers, stack))
        await _supervise(starting, loops, stopping, 0)
        try:
            if not stopping.is_set():
                polling = asyncio.create_task(_poll(pollers, until_idle))
                await _supervise(polling, loops, stopping, grace_s)
        finally:
            for poller in pollers:
                poller.release()
            is_confirmed = await _confirm(pollers, loops)
        if not is_confirmed:
            raise CqsError("the server did not confirm the last outcomes, so their messages may be delivered again")
        if until_idle and (refused := sum(poller.source.refused_deletes for poller in pollers)):
            raise CqsError(f"the server refused to delete {counted(refused, 'message')}, which may be delivered again")
        if blocked := ", ".join(poller.source.location.name for poller in pollers if poller.is_blocked):
            raise CqsError(f"{blocked}: some messages stay untried, because failed ones use up a concurrency limit")
    return sum((poller.outcomes for poller in pollers), Counter())


def _share_turns(mappings: Sequence[Mapping]) -> Iterator[asyncio.Semaphore]:
    """Yields for each mapping the semaphore that its calls must hold. Handlers of this process run one at a time, since
    Lambda lets them keep a call's state in globals."""
    local, reserved = asyncio.Semaphore(), dict[tuple[str, str], asyncio.Semaphore]()
    for one in mappings:
        if callable(one.function):
            yield local
        elif one.reserved_concurrency:
            yield reserved.setdefault((one.function, one.name), asyncio.Semaphore(one.reserved_concurrency))
        else:
            yield asyncio.Semaphore(one.concurrency)


async def _start(pollers: Sequence[Poller], stack: AsyncExitStack) -> None:
    for poller in pollers:
        await poller.source.open()
        try:
            await poller.function.start(poller.source.arn.split(":")[3], poller.source.client.endpoint)
        except Unavailable as error:
            raise ConfigError(str(error)) from None
        stack.push_async_callback(poller.function.close)


async def _poll(pollers: Sequence[Poller], until_idle: bool) -> None:
    """Runs the pollers until all are stopped or idle. A function may send to any queue, so all are idle only after a
    round in which none had a message."""
    if not until_idle:
        for poller in pollers:
            _log.info("trigger_started", queue=poller.source.location.name, function=poller.function.name)
    before = -1
    while before < (before := sum(poller.outcomes.total() for poller in pollers)):
        async with asyncio.TaskGroup() as group:
            for poller in pollers:
                group.create_task(poller.poll())
        for poller in pollers:
            await poller.wait_for_changes()


async def _supervise(
    work: asyncio.Task[None], loops: Sequence[asyncio.Task[None]], stopping: asyncio.Event, grace_s: float
) -> None:
    """Waits for the work, or cancels it after the grace period. Raises the first error of the work or the loops."""

    async def wait_for_grace() -> None:
        await stopping.wait()
        _log.info("trigger_stopping", grace_s=grace_s)
        await asyncio.sleep(grace_s)

    limit = asyncio.create_task(wait_for_grace())
    try:
        done, _ = await asyncio.wait([work, limit, *loops], return_when=asyncio.FIRST_COMPLETED)
    finally:
        await _cancel([work, limit])
    for task in done:
        error = task.exception()
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
        if error:
            raise error


async def _confirm(pollers: Sequence[Poller], loops: Sequence[asyncio.Task[None]]) -> bool:
    """Waits for the last changes for as long as the server keeps confirming some."""
    before = math.inf
    while 0 < (left := sum(one.source.unacknowledged for one in pollers)) < before and not any(x.done() for x in loops):
        before = left
        with suppress(TimeoutError):
            async with asyncio.timeout(ACKNOWLEDGE_S_MAX):
                for poller in pollers:
                    await poller.wait_for_changes()
    return not left


async def _cancel(tasks: Sequence[asyncio.Task[None]]) -> None:
    await cancel_all(tasks)
