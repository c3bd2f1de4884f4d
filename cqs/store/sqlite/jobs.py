"""The jobs that the store gives to the writer, the thread or process that commits to SQLite. Within a commit they are
done by kind, not one by one:

appends ──► leases ──► deletes ──► everything else          a delete in the same commit as the append or lease of
                                                            its message wins, whichever was submitted first
"""

import sqlite3
from collections.abc import Callable, Sequence

import msgspec

from cqs.errors import CqsError, StoreUnavailable
from cqs.model.invocation import SendRow
from cqs.model.message import Message
from cqs.model.queue import QueueName
from cqs.store.interface import Held, Key, Lease, Move

WORK_PAGES = 4


class Append(msgspec.Struct, frozen=True):
    """Inserts messages, with their deduplication claims or their row of the recent sends."""

    parts: Sequence[tuple[int, Sequence[Message]]]
    """Messages by storage id."""
    claims: Sequence[tuple[Key, Held]] = ()
    sends: SendRow | None = None


class Delete(msgspec.Struct, frozen=True):
    """Deletes messages of any queue, with their leases."""

    addresses: Sequence[int]


class Leases(msgspec.Struct, frozen=True):
    """Stores leases, except where a message has one with a higher receive number."""

    leases: Sequence[Lease]


class Work(msgspec.Struct, frozen=True):
    """Runs any other write inside the commit, and is rolled back alone when it raises a CqsError. `run` must be a
    module-level function or a `partial` of one: it may run in another process."""

    run: Callable[[sqlite3.Connection], object]
    wal_pages: int = WORK_PAGES
    """Roughly how many pages it writes."""
    unleased: Sequence[int] = ()
    """The ids whose lease rows it deletes."""


class Relocate(msgspec.Struct, frozen=True):
    """Moves the messages that are still in one queue to the other. Result: those that are now in the target. Fails with
    TargetGone when the target has another storage id by now or none, with OutcomeUnknown when a new address is used by
    another message."""

    source_id: int
    target: QueueName
    target_id: int
    moves: Sequence[Move]

    @property
    def wal_pages(self) -> int:
        """Roughly how many pages the move writes, without the messages' own. The writer counts those when it has
        encoded them."""
        return WORK_PAGES + len(self.moves)


class Checkpoint(msgspec.Struct, frozen=True):
    """After the commit, copies the rest of the WAL into the file, so that the WAL starts over. Result: whether nothing
    is left. If it `shrinks`, the WAL's file is then cut, unless a reader still uses it."""

    shrinks: bool = False


class Trim(msgspec.Struct, frozen=True):
    """After the commit and in its own transaction, returns up to `pages` free pages to the disk."""

    pages: int


Job = Append | Delete | Leases | Work | Relocate | Checkpoint | Trim


class WalAlarm(msgspec.Struct, frozen=True):
    """Asks the writer to call `ring`, in any thread, after each commit that leaves this many pages in the WAL."""

    pages: int
    ring: Callable[[], object]


def run_batch[AnyJob, Result](
    run: Callable[[Sequence[AnyJob]], Sequence[Result | Exception]], jobs: Sequence[AnyJob], report: Callable[[], None]
) -> Sequence[Result | Exception]:
    """Returns the results of `run(jobs)`. If that raises, the exception is every job's error; `report` is called while
    an unexpected one is being handled."""
    try:
        return run(jobs)
    except CqsError as error:
        return [error] * len(jobs)
    except Exception as error:
        report()
        failure = StoreUnavailable(f"The store failed unexpectedly: {error}")
        failure.__cause__ = error
        return [failure] * len(jobs)
