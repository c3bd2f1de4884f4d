"""Collects the body of a call within the limits on size and memory. Its connection watches the time."""

from cqs.api.errors import RequestEntityTooLarge, RequestShed
from cqs.api.http.framing import RequestHead, frame_body
from cqs.api.http.limits import HttpLimits
from cqs.api.http.memory_budget import Reservation


class CallBody:
    """Collects a body that is large, chunked, or arrives in parts. It holds its reservation until `release`."""

    def __init__(self, head: RequestHead, limits: HttpLimits, reservation: Reservation) -> None:
        self._frame = frame_body(head, limits.header_bytes_max, is_decoded=True)
        self._bytes_max = limits.body_bytes_max
        self._reservation = reservation
        self._content = bytearray()
        self.size = 0
        """How many bytes of the content have arrived."""

    def read(self, received: bytearray) -> bytes | None:
        """Removes the body's bytes from `received`. Returns the content once it is complete. Raises HttpError."""
        self._content += self._frame.take(received)
        self.size = len(self._content)
        if self.size > self._bytes_max:
            raise RequestEntityTooLarge(self._bytes_max)
        if not self._reservation.grow_to(self.size):
            raise RequestShed
        if not self._frame.is_complete:
            return None
        self._reservation.pin()
        content, self._content = self._content, bytearray()
        return bytes(content)

    def release(self) -> None:
        """Returns the body's memory to the budget. Idempotent."""
        self._reservation.release()
