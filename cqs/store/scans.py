"""The optional scans and reads that only some stores provide, with defaults for the others.

In a replicated store a write can arrive late, or reach only some replicas. A store that one node owns has neither case,
so the defaults find nothing more and confirm every message.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.store.interface import Lease, Stored

FilterConfirmed = Callable[[Queue, Sequence[int]], Awaitable[set[int]]]
ReadUnderreplicated = Callable[[Queue, Sequence[int]], Awaitable[list[Message]]]


class DeepScan(Protocol):
    """Yields a queue's messages in pages, also those in the ranges that ordinary scans skip as empty."""

    def __call__(self, queue: Queue, /, *, end: int = ids.END) -> AsyncIterator[list[Stored]]: ...


async def _scan_nothing(_: Queue, *, end: int = ids.END) -> AsyncIterator[list[Stored]]:
    pages: list[list[Stored]] = []
    for page in pages:
        yield page


async def _confirm_all(_: Queue, addresses: Sequence[int]) -> set[int]:
    return set(addresses)


async def _read_nothing(_: Queue, __: Sequence[int]) -> list[Message]:
    return []


@dataclass(frozen=True, slots=True)
class StoreScans:
    """Holds the functions that find the messages which an ordinary read misses, and that rule out those in doubt."""

    deep_scan: DeepScan = _scan_nothing
    """Yields all of a queue's stored messages. When repeated, it also finds those that arrived in a range that other
    scans skip as empty."""
    filter_confirmed: FilterConfirmed = _confirm_all
    """Returns which of a FIFO queue's stored messages may be delivered. If a send's outcome was unknown, a retry may
    still replace its message, so that is left out until the store has settled which one counts. Raises
    StoreUnavailable, OutcomeUnknown."""
    read_underreplicated: ReadUnderreplicated = _read_nothing
    """Returns messages that count as sent and that `read` did not find because few replicas have them. Never raises."""
    scan_in_flight: Callable[[Queue, int], AsyncIterator[list[Stored]]] | None = None
    """Yields the messages that are in flight at a time (ms). It is None if the store finds them no faster than all
    others."""
    incremental_scan: DeepScan | None = None
    """A deep scan that may leave out what this node's earlier ones have found. None = the store has no such scan."""
    filter_on_all_replicas: Callable[[Queue, Sequence[int]], Awaitable[set[int]]] = _confirm_all
    """Returns which of these stored messages no replica has deleted. Raises StoreUnavailable unless all answer."""
    scan_acknowledged: Callable[[Queue, int, int], AsyncIterator[list[Stored]]] | None = None
    """Yields the messages between two addresses in order, among them all that this data centre has acknowledged, even
    if they were late or have expired. None = the ordinary scan does that."""
    quick_scan: Callable[[Queue, int, int], AsyncGenerator[list[Stored]]] | None = None
    """A cheaper `scan` between two addresses, for a caller that repeats it. It may miss a slowly written message for
    some seconds. None = the store has no such scan."""
    recent_scan: Callable[[Queue, int], AsyncGenerator[list[Stored]]] | None = None
    """A much cheaper `scan` of a queue that was empty at a recent time (ms). It may miss messages that were written
    slowly, or sent in a burst. None = the store has no such scan."""
    exhaustive_scan: Callable[[Queue, int, int], AsyncIterator[list[Stored]]] | None = None
    """Yields all messages between two addresses in order, even if they were replicated late or have expired. It reads
    past all that were deleted. None = the ordinary scan does that."""
    find_leases: Callable[[Queue, Sequence[int]], Awaitable[list[Lease | None]]] | None = None
    """A cheaper `leases`, which may also return those of deleted messages. None = the store has none."""
    recheck_leases: Callable[[Queue, Sequence[Lease]], Awaitable[list[Lease | None]]] | None = None
    """Like `find_leases` but cheaper, to check unexpired leases that were written just after it. Returns each lease, or
    the concurrent one that has replaced it. It may miss one whose timeout no other lease of the queue has."""
    measure_saturation: Callable[[], float] | None = None
    """Returns the share of the recent time in which requests waited for the store. None = the store does not tell."""
