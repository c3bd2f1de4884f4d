"""The interface through which the dispatcher decodes requests and encodes replies, whatever the wire protocol."""

import asyncio
from typing import Protocol

from cqs.api.errors import WireError
from cqs.api.operations import Operation
from cqs.api.request import Head, Reply, Request
from cqs.shapes.shape import Shape

TRUNCATED = (b"X-CQS-Truncated", b"true")
"""The header that marks a list as cut short, on routes that have no next page."""
LARGE_FORM = 131_072
"""Forms of this many bytes or more are decoded in a thread: a full message consisting only of escapes takes a
second."""


class Codec(Protocol):
    """Reads requests and writes replies. Stateless."""

    is_form: bool
    """Whether it reads forms."""

    def read(self, request: Request, head: Head) -> tuple[Operation, Shape]:
        """Returns the action and its input. Raises SqsError."""

    def find_action(self, request: Request, head: Head) -> str:
        """Returns the action that the request names, found without decoding the request; "" = none, or an unknown
        one."""

    def write_result(self, operation: Operation, output: Shape | None, request_id: str) -> Reply:
        """Builds the reply to a successful call. `output` is None if the action has none."""

    def write_error(self, entry: WireError, text: str, request_id: str) -> Reply:
        """Builds the reply to a failed call."""


async def read_large(codec: Codec, request: Request, head: Head) -> tuple[Operation, Shape]:
    """Reads a request of any size as `Codec.read` does, without holding up the event loop for long."""
    if codec.is_form and len(request.body) >= LARGE_FORM:
        return await asyncio.to_thread(codec.read, request, head)
    return codec.read(request, head)
