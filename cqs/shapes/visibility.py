"""The input of ChangeMessageVisibility, which has no output."""

from cqs.shapes.shape import Int32, Shape


class ChangeMessageVisibilityRequest(Shape, frozen=True, kw_only=True, gc=False):
    """Asks to keep a received message hidden for this many seconds from now."""

    queue_url: str
    receipt_handle: str
    visibility_timeout: Int32
