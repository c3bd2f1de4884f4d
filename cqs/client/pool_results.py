"""What the client reads of the pool actions' responses."""

from __future__ import annotations

from cqs.api.shapes.shape import Output


class ChangeLeasesResultEntry(Output, frozen=True, kw_only=True, gc=False):
    """`dropped`: the message was deleted, for want of a dead-letter queue."""

    id: str
    dropped: bool = False


class CancelMessagesResultEntry(Output, frozen=True, kw_only=True, gc=False):
    id: str
    outcome: str
