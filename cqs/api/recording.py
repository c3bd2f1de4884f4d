"""Which API calls reach the change log: all that change something, except the traffic of messages.

An action is recorded unless it is exempted here. It notes nothing itself if it writes a queue, a topic, a user or a
key, since those writes do (`cqs.changes.notes`). Refused calls are left out, or any caller could flood the log.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import wraps
from typing import TypeVar

from cqs.api.context import Context

S = TypeVar("S")
T = TypeVar("T")

READING = ("Count", "Describe", "Export", "Get", "HealthCheck", "List", "Peek")
"""Prefixes of the actions that change nothing."""
TRAFFIC = frozenset(
    {
        *("SendMessage", "SendMessageBatch", "ResendMessage", "ImportMessages", "Publish", "PublishBatch"),
        *("ReceiveMessage", "PopMessages", "DeleteMessage", "DeleteMessageBatch", "CancelMessages"),
        *("ChangeMessageVisibility", "ChangeMessageVisibilityBatch", "ChangeLeases", "ContinueImport"),
    }
)
"""What producers and consumers do. The event journal records that."""


def with_recording(name: str, act: Callable[[Context, S], Awaitable[T]]) -> Callable[[Context, S], Awaitable[T]]:
    """The function to call for this action: `act` itself if it is exempt, so that those pay nothing."""
    if name in TRAFFIC or name.startswith(READING):
        return act

    @wraps(act)
    async def record(context: Context, request: S) -> T:
        return await context.record(name, act(context, request))

    return record
