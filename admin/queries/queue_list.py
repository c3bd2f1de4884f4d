"""Filters and sorts the queue list by the last metrics sample, which takes a few milliseconds for 10,000 queues.

Only the visible page gets current counts. The options are in the URL, so a list can be linked to and bookmarked.
"""

from collections.abc import Callable, Iterable
from heapq import nlargest
from operator import attrgetter

import msgspec

from cqs.cache.interface import Counts
from cqs.model.queue import Queue, QueueName
from cqs.model.sharding.shard import shard_of
from cqs.node.dead_letter_queues import is_dead_letter_queue
from cqs.service.engine import Engine
from cqs.telemetry.metrics.depths import Depth
from cqs.telemetry.metrics.timeseries import QUEUE_SUMS, SAMPLE_S, Ring

from ..context import RequestContext

PER_PAGE = 50
ORDERS = ("backlog", "name", "ready", "in_flight", "delayed", "oldest", "in", "out")
RATES = ("in", "out")
_EMPTY = Counts()
_SENT, _DELETED = QUEUE_SUMS.index("sent"), QUEUE_SUMS.index("deleted")


class QueueListOptions(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the filter and the order of the queue list."""

    text: str = ""
    kind: str = ""
    """The kind of queue to list, as a key of KINDS, or "" for all kinds."""
    tag: str = ""
    """The tag that a listed queue must have, as `key` or `key=value`."""
    server: str = ""
    """The cache server that must hold a shard of a listed queue."""
    is_full_only: bool = False
    """Whether only queues that hold messages are listed."""
    order: str = "backlog"
    is_up: bool = False
    """Whether the order is ascending."""

    @property
    def is_filtering(self) -> bool:
        return bool(self.text or self.kind or self.tag or self.server or self.is_full_only)


KINDS = {
    "standard": "Standard",
    "fifo": "FIFO",
    "pool": "Pools",
    "dead_letter": "Dead-letter queues",
    "source": "With a dead-letter queue",
}


COLUMNS = {
    "ready": "Ready",
    "in_flight": "In flight",
    "delayed": "Delayed",
    "oldest": "Oldest",
    "in": "In/s",
    "out": "Out/s",
    "lately": "30 minutes",
    "dead": "Dead letters",
}
"""Optional columns; the name is always shown."""
COLUMNS_COOKIE = "cqs_columns"


def read_columns(context: RequestContext) -> list[str]:
    """Returns the columns to show: from the URL, else from the browser's cookie, else all."""
    wanted = context.request.query.getall("cols", []) or context.request.cookies.get(COLUMNS_COOKIE, "").split(".")
    return [name for name in COLUMNS if name in wanted] or list(COLUMNS)


def read_options(context: RequestContext) -> QueueListOptions:
    """Reads the filter and the order from the URL, and ignores invalid values. Raises AccessDenied if it names a
    cache server, which other accounts than the server's own may not see."""
    if server := context.query("server"):
        context.check_server_account()
    sort = context.query("sort")
    order = sort.removeprefix("-")
    kind = context.query("kind")
    is_known = order in ORDERS
    return QueueListOptions(
        text=context.query("q").strip(),
        kind=kind if kind in KINDS else "",
        tag=context.query("tag").strip(),
        server=server,
        is_full_only=context.query("full") == "1",
        order=order if is_known else "backlog",
        is_up=(not sort.startswith("-")) if is_known else False,
    )


def find(engine: Engine, account: str, choice: QueueListOptions) -> list[Queue]:
    """Returns all queues of the account that match, in order."""
    own = engine.registry.of_account(account)
    found = [queue for queue in own if _fits(engine, queue, choice)] if choice.is_filtering else own
    if choice.order != "name":
        return _by_number(engine, found, account, choice)
    if not choice.is_up:
        found.reverse()
    return found


def _by_number(engine: Engine, found: list[Queue], account: str, choice: QueueListOptions) -> list[Queue]:
    """Sorts the queues by a number that is 0 for most queues: only the others are sorted. Ties stay in order of
    name."""
    numbers = _rates(engine, account, choice.order) if choice.order in RATES else _depths(engine, account, choice.order)
    some = [queue for queue in found if queue.uid in numbers]
    some.sort(key=lambda queue: numbers[queue.uid], reverse=not choice.is_up)
    rest = [queue for queue in found if queue.uid not in numbers]
    return rest + some if choice.is_up else some + rest


def _rates(engine: Engine, account: str, order: str) -> dict[int, float]:
    """Returns the send or delete rates by uid, for the queues that have charts; those without traffic are omitted."""
    now_ms, place = engine.clock.now_ms(), RATES.index(order)
    found: dict[int, float] = {}
    for stats in engine.metrics.queues:
        if stats.account == account and stats.ring is not None and (rate := compute_rates(stats.ring, now_ms)[place]):
            queue = engine.registry.get(QueueName(account, stats.name))
            if queue is not None:
                found[queue.uid] = rate
    return found


def _depths(engine: Engine, account: str, order: str) -> dict[int, float]:
    """Returns the figures to sort on, by uid, for the queues that hold messages; zeros are omitted."""
    number = _sort_key(engine, order)
    held = engine.metrics.depths.held()
    return {depth.uid: value for depth in held if depth.name.account == account and (value := number(depth))}


def _sort_key(engine: Engine, order: str) -> Callable[[Depth], float]:
    if order == "backlog":
        return attrgetter("messages")
    if order == "oldest":
        now_ms = engine.clock.now_ms()
        return lambda depth: now_ms - (depth.counts.oldest_ms or now_ms)
    return attrgetter(f"counts.{order}")


def fullest(engine: Engine, account: str, limit: int) -> list[Queue]:
    """Returns the queues of the account with the most messages in the last sample, in descending order. Archives
    are left out."""
    held = [depth for depth in engine.metrics.depths.held() if depth.name.account == account and not depth.is_archive]
    sizes = [depth.messages for depth in held]
    least = min(nlargest(limit, sizes), default=0)
    full = [depth for depth, size in zip(held, sizes, strict=True) if size >= least]
    full.sort(key=lambda depth: (-depth.messages, depth.name.name))
    return [queue for depth in full[:limit] if (queue := engine.registry.get(depth.name)) is not None]


def get_counts(engine: Engine, queue: Queue) -> Counts:
    """Returns the queue's counts as last sampled; zeros for a queue that was not sampled yet."""
    depth = engine.metrics.depths.get(queue.uid)
    return depth.counts if depth is not None else _EMPTY


def get_ring(engine: Engine, queue: Queue) -> Ring | None:
    """Returns the ring buffer of the queue's recent metrics, or None if it has none."""
    stats = engine.metrics.queues.get(queue.key)
    return stats.ring if stats is not None else None


def compute_rates(ring: Ring | None, now_ms: int) -> tuple[float, float]:
    """Returns the messages sent and deleted per second, over the last minute."""
    if ring is None:
        return 0.0, 0.0
    sent, deleted = ring.series((_SENT, _DELETED), 60, now_ms // 1_000 - SAMPLE_S)
    seconds = SAMPLE_S * max(sum(value is not None for value in sent), 1)
    return _sum(sent) / seconds, _sum(deleted) / seconds


def build_sparklines(ring: Ring | None, now_ms: int) -> tuple[list[float | None], list[float | None]]:
    """Counts the messages sent and deleted in each of the last thirty whole minutes: a minute in progress would look
    like a drop."""
    if ring is None:
        return [], []
    sent, deleted = ring.series((_SENT, _DELETED), 1_860, now_ms // 1_000)
    return sent[:-1], deleted[:-1]


def _sum(values: Iterable[float | None]) -> float:
    return sum(value for value in values if value is not None)


def _fits(engine: Engine, queue: Queue, choice: QueueListOptions) -> bool:
    if choice.text and choice.text.casefold() not in queue.name.casefold():
        return False
    if choice.kind and not _is_of_kind(engine, queue, choice.kind):
        return False
    if choice.server and all(engine.cluster.locate(shard_of(one)) != choice.server for one in queue.list_readable()):
        return False
    if choice.tag:
        key, has_value, value = choice.tag.partition("=")
        if key not in queue.tags or (has_value and queue.tags[key] != value):
            return False
    return not choice.is_full_only or _backlog(get_counts(engine, queue)) > 0


def _is_of_kind(engine: Engine, queue: Queue, kind: str) -> bool:
    if kind == "dead_letter":
        return is_dead_letter_queue(engine, queue)
    if kind == "source":
        return queue.settings.redrive is not None
    if kind == "pool":
        return queue.pool is not None
    return queue.settings.is_fifo == (kind == "fifo")


def _backlog(counts: Counts) -> int:
    return counts.ready + counts.in_flight + counts.delayed
