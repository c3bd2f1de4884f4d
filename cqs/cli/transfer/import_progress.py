"""Tracks how far `cqs import` has come, so that an interrupted import can continue from any machine. The server stores
a checkpoint for each queue.

An import is known by the name of its source queue. A checkpoint has the number of messages that are stored, and a
digest of them. A repeated import skips that many messages, but only if they have the same digest. The checkpoints are
removed at the end, so that importing a file again adds its messages again. The first queue's checkpoint is removed
last, and says FINISHED until then.
"""

from collections.abc import Sequence
from hashlib import sha256

from cqs.cli.transfer.destination import Destination
from cqs.cli.transfer.export_format import identify
from cqs.errors import CqsError
from cqs.shapes.extensions import PeekedMessage

FINISHED = "finished"


class OtherInput(CqsError):
    """Raised when the server's checkpoint was not made from these messages."""

    def __init__(self) -> None:
        super().__init__(
            "an interrupted import from the same queue had other messages. Finish that one, or say "
            "--restart, which stores the messages that both have twice"
        )


class Progress:
    """Follows an import into one destination. The constructor raises CqsError."""

    def __init__(self, destination: Destination, *, is_restart: bool) -> None:
        self.destination = destination
        self._count, self._digest = 0, sha256()
        if is_restart:
            destination.save("")
        self.earlier = destination.checkpoint
        """The checkpoint that an earlier run has left, until the input has reached it."""

    @property
    def checkpoint(self) -> str:
        """The count and the digest of the messages that were added so far."""
        return f"{self._count} {self._digest.hexdigest()}"

    def add(self, message: PeekedMessage) -> bool:
        """Takes the next message of the input. Returns whether an earlier run has stored it. Raises OtherInput."""
        self._count += 1
        self._digest.update(identify(message))
        was_stored = bool(self.earlier)
        if self.earlier.partition(" ")[0] == str(self._count):
            if self.earlier != self.checkpoint:
                raise OtherInput
            self.earlier = ""
        return was_stored


def finish(progresses: Sequence[Progress]) -> None:
    """Removes the checkpoints of an import whose input has ended. Raises OtherInput, CallFailed, or CqsError if a queue
    was purged or another import is running."""
    if not progresses:
        return
    mark = f"{FINISHED} {sha256(' '.join(one.checkpoint for one in progresses).encode()).hexdigest()}"
    if any(one.earlier not in ("", mark) for one in progresses):
        raise OtherInput
    progresses[0].destination.save(mark)
    for one in reversed(progresses):
        one.destination.save("")
