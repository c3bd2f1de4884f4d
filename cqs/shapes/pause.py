"""The extensions PauseQueue and ResumeQueue, and the pauses in GetQueueAttributes."""

from cqs.model.queue import UNTIL_RESUMED
from cqs.shapes.queues import GetQueueAttributesRequest, GetQueueAttributesResult
from cqs.shapes.shape import Output, Shape


class PauseQueueRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Stops a queue's deliveries for this many seconds, or until it is resumed. Sends and retention go on."""

    queue_url: str
    seconds: int | None = None
    untagged: bool = True
    """Has no effect, since a pause never sets a tag. The client sends it."""


class PauseQueueResult(Output, frozen=True, kw_only=True, gc=False):
    """Holds the queue's retention in seconds, and for a timed pause its end in Unix milliseconds."""

    message_retention_period: int
    paused_until: int | None = None
    untagged: bool = False
    """Whether no change of tags can end the pause."""


class ResumeQueueRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Lets a paused queue deliver again."""

    queue_url: str


class ResumeQueueResult(Output, frozen=True, kw_only=True, gc=False):
    """Tells whether there was a pause to end."""

    was_paused: bool


class QueuePause(Output, frozen=True, kw_only=True, gc=False):
    """Describes a pause that is not over. A timed one has its end in Unix milliseconds."""

    paused_until: int | None = None
    untagged: bool = False

    @classmethod
    def ending(cls, until_ms: int, *, untagged: bool = False) -> QueuePause:
        """Returns the pause for a value of `Queue.paused_until_ms`."""
        return cls(paused_until=None if until_ms == UNTIL_RESUMED else until_ms, untagged=untagged)


class GetQueueAttributesExtendedRequest(GetQueueAttributesRequest, frozen=True, kw_only=True, gc=False):
    """Adds CQS's own member to the input of AWS's GetQueueAttributes."""

    include_pauses: bool = False


class GetQueueAttributesExtendedResult(GetQueueAttributesResult, frozen=True, kw_only=True, gc=False):
    """Adds a queue's pauses to its attributes: none, or one of each kind at most."""

    pauses: list[QueuePause]
