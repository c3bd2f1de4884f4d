"""The extensions PauseQueue and ResumeQueue."""

from __future__ import annotations

from cqs.shapes.shape import Output, Shape


class PauseQueueRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Stops a queue's deliveries for so many seconds, or until it is resumed. Sends and retention go on."""

    queue_url: str
    seconds: int | None = None


class PauseQueueResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the queue's retention in seconds, and for a timed pause its end in Unix milliseconds."""

    message_retention_period: int
    paused_until: int | None = None


class ResumeQueueRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Lets a paused queue deliver again."""

    queue_url: str


class ResumeQueueResult(Output, frozen=True, kw_only=True, gc=False):
    """Tells whether there was a pause to end."""

    was_paused: bool
