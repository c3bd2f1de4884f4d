"""Which API calls reach the change log: all that change something, except the traffic of messages.

An action is recorded if its row says `logged`. It notes nothing itself if it writes a queue, a topic, a user or a
key, since those writes do (`cqs.changes.notes`). Refused calls are left out, or any caller could flood the log.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import wraps
from typing import TypeVar

from cqs.action_table import Action
from cqs.api.context import Context

S = TypeVar("S")
T = TypeVar("T")


def with_recording(action: Action, act: Callable[[Context, S], Awaitable[T]]) -> Callable[[Context, S], Awaitable[T]]:
    """The function to call for this action: `act` itself if it is exempt, so that those pay nothing."""
    if action.effect != "logged":
        return act

    @wraps(act)
    async def record(context: Context, request: S) -> T:
        return await context.record(action.name, act(context, request))

    return record
