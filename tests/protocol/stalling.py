"""Holds calls up in the store or at admission."""

import asyncio

from cqs.util.fair_semaphore import Permit


def stall(backend, name, is_affected=lambda _: True):
    """Calls of the method wait for the returned event; the list gets their arguments."""
    call, opened, seen = getattr(backend, name), asyncio.Event(), []

    async def stalled(*arguments, **named):
        if is_affected(arguments[0]):
            seen.append(arguments)
            await opened.wait()
        return await call(*arguments, **named)

    setattr(backend, name, stalled)
    return opened, seen


def occupy(semaphore):
    permit = Permit(semaphore, "others")
    permit.resize(semaphore.capacity)
    return permit
