"""The node's own statistics: samples for charts, snapshots for scrapes, and health.

A depth is a queue's message counts. A ring is the buffer of samples behind a chart. A queue "has series" if the metrics
report it under its own name; the others are summed as `_other`.

    every 5 s    count the active queues ──► depths ──► rings (node, and each queue with traffic or messages)
    a scrape     recount the queues with series ──► snapshot ──► text, in a thread

Queues are counted SURVEYED_MAX at a time, with one cache call each time. A pass is spread over SPREAD_S, so that other
work never waits for more than one such call. With more queues than QUEUES_MAX, or than can be counted in PASS_S_MAX,
each pass continues where the last one ended, and the totals lag accordingly. In a large cluster that also
holds for all nodes but the one that reports depths: they spread a round over several passes, so that together they
count no more than a few nodes would (`cqs.cluster.roster`). At 70 nodes and 1,000 queues, their totals are up to 85
seconds old.

Each round also counts IDLE_MAX of all queues in turn, for backlogs that this node does not know of
(`cqs.coherence.queues.activity`). With peers, the first round counts all queues.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from operator import add, length_hint
from typing import NamedTuple

from msgspec.structs import replace

from cqs.cache.holds import find_holds
from cqs.cache.interface import SURVEYED_MAX, Counts, Residency, ShardState, ShardSummary
from cqs.cluster.home_status import read_homes, served_elsewhere
from cqs.errors import CacheUnavailable, CqsError, ServiceUnavailable
from cqs.model.action_table import SQS
from cqs.model.queue import Queue, QueueName
from cqs.model.sharding.server_list import ServerState
from cqs.model.sharding.shard import shard_of
from cqs.model.topic import INTERNAL_ACCOUNTS
from cqs.node import dead_letter_queues, kept_counts, largest_tenants, stalls
from cqs.node.ages import AgeFinder
from cqs.node.consumer_watch import ConsumerWatch
from cqs.node.failing import FailureFinder
from cqs.service.counts import add_counts, complete_age
from cqs.service.engine import Engine
from cqs.service.shards import status as shard_status
from cqs.telemetry.metrics import declarations as d
from cqs.telemetry.metrics import histogram, tenants
from cqs.telemetry.metrics.depths import Depth, age_s
from cqs.telemetry.metrics.node import ring_of
from cqs.telemetry.metrics.queues import OTHER
from cqs.telemetry.metrics.snapshot import Snapshot
from cqs.telemetry.metrics.timeseries import NODE_SUMS, QUEUE_SUMS, SAMPLE_S, Ring
from cqs.util.failures import report_failure
from cqs.util.loops import Loop, Sleep

PAUSED_SERIES_MAX = FAILING_SERIES_MAX = 20
DEAD_LETTER_WEIGHT = 100
"""How many more messages a dead-letter queue counts as holding when queues compete for series: one raises an alert."""
SENDS = tuple(name for name, one in SQS.items() if one.permission == "SendMessage")
QUEUES_MAX, IDLE_MAX = 10_000, 200
"""Queues counted in one pass; idle ones in one round over the active ones."""
SPREAD_S, PASS_S_MAX = 3.0, 4.0
"""How long a pass takes normally, and at most on an overloaded machine: charts get a sample every SAMPLE_S."""
QUEUES_A_TURN = 50
"""Queues sampled before other tasks get a turn."""
SAMPLES_A_HOUSEKEEPING = 12
LAG_PERIOD_S = 0.25
HEALTH_S_MAX = 5.0


class Totals(NamedTuple):
    """Holds the number of queues, their messages, and the receives that wait on this node."""

    queues: int
    depth: Counts
    """The message counts of these queues, as last sampled."""
    waiting: int
    """The number of long polls that wait on this node."""


def compute_totals(engine: Engine) -> Totals:
    """Adds up the queues that users can list. Those that hold the copies of topics are shown with their
    subscriptions. The messages of archives wait for nobody, so they do not count."""
    hidden = {queue.uid for account in INTERNAL_ACCOUNTS for queue in engine.registry.of_account(account)}
    waiting = len(engine.waiters) - sum(map(engine.waiters.count, hidden))
    depth = engine.metrics.depths.totals(without=hidden | {one.uid for one in engine.metrics.depths.list_archives()})
    return Totals(len(engine.registry) - len(hidden), depth, waiting)


def build_loops(engine: Engine, failure_finder: FailureFinder) -> list[Loop]:
    """Returns the loops that take samples, measure the event loop's lag, look for stalled queues and for old or
    failing messages, watch consumers, count kept copies, rank tenants and find the dead-letter queues of
    subscriptions."""
    return [
        Sampler(engine).build_loop(),
        _build_lag_probe(engine),
        stalls.build_loop(engine),
        failure_finder.build_loop(),
        ConsumerWatch(engine).build_loop(),
        kept_counts.build_loop(engine),
        dead_letter_queues.build_loop(engine),
        largest_tenants.build_loop(engine, partial(_reports_depths, engine)),
        AgeFinder(engine, partial(depth_of, engine)).build_loop(),
    ]


class Sampler:
    """Counts the messages of the active queues, and adds samples to the charts."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._due: deque[Queue] = deque()
        """What is left of the current round of counts."""
        self._share = 0
        """How many of this round's queues one pass counts, on a node that does not report depths."""
        self._in_turn: Iterator[Queue] = iter(())
        self._is_first_round = not engine.coherence.activity.knows_backlogs_at_start
        self._samples = 0
        self._sends, self._cache_calls, self._store_calls = (
            histogram.IntervalHistogram(metric) for metric in (d.REQUEST_SECONDS, d.CACHE_SECONDS, d.STORE_SECONDS)
        )

    def build_loop(self) -> Loop:
        """Returns a loop that takes a sample every SAMPLE_S, the first one at once."""
        clock = self._engine.clock

        async def step() -> Sleep:
            await self.sample(SPREAD_S if self._samples else 0.0)
            return Sleep(SAMPLE_S - clock.now_ms() / 1_000 % SAMPLE_S)

        return Loop("statistics", "Charts and metrics show old counts of messages.", step, SAMPLE_S, clock, first_s=0)

    async def sample(self, spread_s: float = 0.0) -> None:
        """Counts queues over a time of `spread_s`, and adds one sample to the charts. If the cache is unavailable,
        depths keep their last values, which `cqs.node.ages` corrects."""
        engine, metrics = self._engine, self._engine.metrics
        uids = engine.registry.uids
        await self._count(spread_s)
        metrics.depths.sampled_ms = metrics.topics.now_ms = engine.clock.now_ms()
        if len(metrics.depths) > len(uids) or self._samples % SAMPLES_A_HOUSEKEEPING == 0:
            metrics.depths.keep_only(uids)
        self._samples += 1
        metrics.fold()
        _admit(engine)
        await self._draw()

    async def _count(self, spread_s: float) -> None:
        """Counts some of the queues, SURVEYED_MAX at a time, from where the last pass ended; other tasks run in
        between."""
        engine, now_s = self._engine, self._engine.clock.monotonic_s
        if not self._due:
            stride = 1 if self._is_first_round else engine.cluster.membership.roster.stride
            self._due = deque(self._choose())
            self._share = max(SURVEYED_MAX, math.ceil(len(self._due) / stride))
        due, count_max = self._due, QUEUES_MAX if _reports_depths(engine) else min(QUEUES_MAX, self._share)
        begun_s, done, wanted = now_s(), 0, min(count_max, len(due))
        while done < wanted and now_s() - begun_s < PASS_S_MAX:
            batch = [due.popleft() for _ in range(min(SURVEYED_MAX, wanted - done))]
            try:
                await survey(engine, [now for queue in batch if (now := engine.registry.get(queue.key)) is not None])
            except Exception as error:
                report_failure(error)
            done += len(batch)
            await engine.clock.sleep(max(0.0, begun_s + spread_s * done / wanted - now_s()))

    def _choose(self) -> Sequence[Queue]:
        """Returns the queues of the next round."""
        engine, activity = self._engine, self._engine.coherence.activity
        if self._is_first_round:
            self._is_first_round = False
            return list(engine.registry)
        if not length_hint(self._in_turn):
            self._in_turn = iter(engine.registry)
        held = [engine.registry.get(depth.name) for depth in engine.metrics.depths.held()]  # Purged ones, too.
        chosen = (*activity.list_active(), *filter(None, held), *islice(self._in_turn, IDLE_MAX))
        return list({queue.uid: queue for queue in chosen}.values())

    async def _draw(self) -> None:
        engine, metrics = self._engine, self._engine.metrics
        now_ms = engine.clock.now_ms()
        totals = compute_totals(engine)
        sums = [metrics.queues.total(field) for field in QUEUE_SUMS]
        sums += metrics.calls.totals()
        assert len(sums) == len(NODE_SUMS)
        _add(metrics.ring, now_ms, sums, [*_peaks(totals.depth, now_ms), totals.waiting, *self._latencies()])
        for index, stats in enumerate(metrics.queues):
            if index % QUEUES_A_TURN == 0:
                await asyncio.sleep(0)
            queue = engine.registry.get(QueueName(stats.account, stats.name))
            depth = metrics.depths.get(queue.uid) if queue is not None else None
            ring = ring_of(stats, depth.messages if depth is not None else 0)
            if ring is not None:
                counts = depth.counts if depth is not None else Counts()
                peaks = [*_peaks(counts, now_ms), *stats.look_at_times()]
                peaks += stats.waits.take_longest_s(), stats.processing.take_longest_s()
                _add(ring, now_ms, [getattr(stats, field) for field in QUEUE_SUMS], peaks)

    def _latencies(self) -> list[float]:
        """Returns the latencies since the last sample, in the order of NODE_PEAKS. Of API calls only sends count: how
        long a receive takes is up to the client."""
        metrics = self._engine.metrics
        by_action = metrics.calls.by_action
        self._sends.look(by_action[name].duration for name in SENDS if name in by_action)
        self._cache_calls.look(call.duration for call in metrics.cache.by_call.values())
        self._store_calls.look(call.duration for call in metrics.store.by_call.values())
        sends = [self._sends.quantile_ms(share) for share in (0.5, 0.99)]
        return [*sends, self._cache_calls.quantile_ms(0.99), self._store_calls.quantile_ms(0.99)]


def _add(ring: Ring, now_ms: int, sums: Sequence[int], peaks: Iterable[float]) -> None:
    grown = [now - before for now, before in zip(sums, ring.last, strict=True)]
    ring.last = tuple(sums)
    ring.add(now_ms // 1_000, [*grown, *peaks])


def _peaks(counts: Counts, now_ms: int) -> list[float]:
    return [counts.ready, counts.in_flight, counts.delayed, age_s(counts.oldest_ms, now_ms)]


def _admit(engine: Engine) -> None:
    """Gives series to the queues that hold messages and, if there is room, to all."""
    table, registry = engine.metrics.queues, engine.registry
    held = {one.name: one.messages + DEAD_LETTER_WEIGHT * one.is_dead_letter for one in engine.metrics.depths.held()}
    if table.has_room_for(len(registry)):
        for queue in registry:
            table.offer(queue.key, registry.has)
    table.review(held, registry.has, engine.clock.now_ms())
    for name in held:
        if table.is_full:
            break
        if table.get(name) is None and (full := registry.get(name)) is not None:
            table.meet(full)


async def survey(engine: Engine, queues: Sequence[Queue]) -> list[ShardSummary | None]:
    """Counts these queues now, each over its readable shards, and records their depths and holds. Returns a summary for
    each, or None if the cache of one of its shards is unreachable. A queue of which the cache has lost a shard is
    absent, and keeps its last depth. An empty one has a depth only if it has series."""
    shards = [shard for queue in queues for shard in queue.list_shards()]
    try:
        summaries, lost = await _survey_shards(engine, shards)
    except CacheUnavailable:
        summaries, lost = dict.fromkeys(shard.storage_id for shard in shards), set()
    found: list[ShardSummary | None] = []
    for queue in queues:
        readable = queue.list_readable()
        own = [summary for shard in readable if (summary := summaries[shard.storage_id]) is not None]
        is_reached, is_lost = len(own) == len(readable), any(shard.storage_id in lost for shard in readable)
        is_counted = is_reached and not (is_lost or any(one.state.residency is Residency.INITIALIZING for one in own))
        found.append((own[0] if len(own) == 1 else _combine(own, is_lost)) if is_reached else None)
        _record_holds(engine, queue, own if is_counted else None)
        if not is_counted:
            engine.metrics.depths.uncounted.add(queue.uid)
            continue
        engine.metrics.depths.uncounted.discard(queue.uid)
        if (
            any(shard in engine.coherence.activity for shard in readable)
            or engine.metrics.queues.get(queue.key) is not None
        ):
            engine.metrics.depths.put(depth_of(engine, queue, [summary.counts for summary in own]))
        else:
            engine.metrics.depths.forget(queue.uid)
    return found


def _record_holds(engine: Engine, queue: Queue, shards: Sequence[ShardSummary] | None) -> None:
    if holds := find_holds(queue, shards, engine.clock.now_ms()):
        engine.metrics.depths.holds[queue.uid] = holds
    else:
        engine.metrics.depths.holds.pop(queue.uid, None)


async def _survey_shards(engine: Engine, shards: Sequence[Queue]) -> tuple[dict[int, ShardSummary | None], set[int]]:
    """Returns, by storage id, what the cache has of each shard and which it has lost; those are refilled. Records
    activity, and epochs, which saves the next send a lookup."""
    coherence = engine.coherence
    seen = list(zip(shards, await coherence.idle.survey(list(map(shard_of, shards))), strict=True))
    absent = [shard for shard, summary in seen if summary and summary.state.residency is Residency.ABSENT]
    # Only a shard that is known to be at home here counts as lost.
    await read_homes(engine.cluster.homes, [shard for shard in absent if shard in coherence.activity])
    lost = []
    for shard, summary in seen:
        if summary is not None and coherence.filler.is_lost(shard, summary.state.residency):
            lost.append(shard)
        elif summary is not None:
            if summary.state.epoch:
                coherence.filler.record_epoch(shard_of(shard), summary.state.epoch)
            coherence.activity.record(shard, summary)
    coherence.filler.start_lost(lost)
    summaries = {
        shard.storage_id: summary and _mark_uncounted(complete_age(engine, shard, summary)) for shard, summary in seen
    }
    return summaries, {one.storage_id for one in lost}


def _mark_uncounted(summary: ShardSummary) -> ShardSummary:
    """Shows a partial shard as being filled until its overflow is counted."""
    if summary.window is None or summary.is_counted:
        return summary
    return ShardSummary(ShardState(Residency.INITIALIZING, summary.state.epoch), summary.counts)


def _combine(shards: Sequence[ShardSummary], is_lost: bool) -> ShardSummary:
    """Adds up several shards' summaries to one, without an epoch. Those that are absent and not lost are taken for
    empty."""
    present = set() if is_lost else {one.state.residency for one in shards}
    residency = next((one for one in (Residency.INITIALIZING, Residency.READY) if one in present), Residency.ABSENT)
    counts = add_counts([one.counts for one in shards])
    return ShardSummary(ShardState(residency, 0), counts, sum(one.stranded for one in shards))


def depth_of(engine: Engine, queue: Queue, shards: Sequence[Counts]) -> Depth:
    """Returns the queue's depth in the form that metrics keep, from the counts of its readable shards."""
    is_dead_letter = dead_letter_queues.is_dead_letter_queue(engine, queue)
    return Depth(
        name=queue.key,
        uid=queue.uid,
        counts=shards[0] if len(shards) == 1 else add_counts(shards),
        shards=tuple(shards),
        retention_ms=queue.settings.retention_ms,
        is_dead_letter=is_dead_letter,
        is_archive=engine.registry.is_archive(queue.key) and not is_dead_letter,
        is_pool=queue.pool is not None,
        paused_tenants=sum(bool(own.is_paused) for own in queue.pool.tenants.values()) if queue.pool else 0,
    )


async def snapshot(engine: Engine, *, is_public: bool = False) -> Snapshot:
    """Collects a scrape's figures in the event loop: queues with series are counted now, the others as last sampled.
    With `is_public`, the snapshot is for a stranger (`cqs.util.disclosure`), who learns no tenant's name."""
    metrics = engine.metrics
    is_leader = metrics.is_leader()
    depths = await admitted_depths(engine, _list_paused_without_series(engine)) if _reports_depths(engine) else None
    now_ms = engine.clock.now_ms()
    values: dict[d.Metric, float] = {
        d.QUEUES: len(engine.registry),
        d.MOVE_TASKS: len(engine.moves.active()),
        d.WAITERS: len(engine.waiters),
        d.DIRTY: engine.coherence.count_dirty(),
        d.MARKED: engine.coherence.count_marked(),
        d.HIT_RATIO: metrics.hit_ratio(now_ms // 1_000),
        d.QUEUE_SERIES: len(metrics.queues),
        d.NODES: len(engine.cluster.membership.nodes),
        d.LEADER: is_leader,
    }
    values |= metrics.watched()
    reported = {metric: value for metric, value in values.items() if is_leader or metric.scope is d.Scope.NODE}
    router = engine.cluster.router
    troubles = metrics.list_public_troubles() if is_public else metrics.list_troubles()
    gauges: dict[d.Metric, Mapping[tuple[str, ...], float]] = {
        d.CACHE_SERVERS: _count_cache_servers(engine),
        d.CACHE_MEMORY: {(name,): server.memory_ratio for name, server in router.servers.items()} if router else {},
        d.TROUBLE: {(reason,): 1 for reason in troubles},
        d.QUEUE_STALLED: _measure_stalls(engine),
        d.QUEUE_FAILING: _label(engine, {uid: len(one) for uid, one in metrics.redeliveries.failing.items()}),
        d.QUEUE_UNPOLLED: _label(engine, metrics.consumers.unpolled, max),
        d.QUEUE_NOT_DELETING: _label(engine, {uid: len(one) for uid, one in metrics.consumers.not_deleting.items()}),
        d.QUEUE_DAMAGED: _count_damaged(engine),
    }
    if depths is not None:
        gauges[d.TOPIC_KEPT] = {(key.account, key.name): count for key, count in metrics.kept_copies.items()}
        for place, gauge in enumerate(d.TOPIC_HISTORY):
            gauges[gauge] = {(key.account, key.name): size[place] for key, size in metrics.history_sizes.items()}
        queues = filter(None, (engine.registry.of_uid(depth.uid) for depth in depths))
        gauges[d.QUEUE_PAUSED] = {(one.account, one.name): one.is_paused(now_ms) for one in queues}
        gauges[d.QUEUE_HELD_BACK] = {
            (depth.name.account, depth.name.name, hold.value): is_held
            for depth in depths
            for hold, is_held in metrics.depths.holds.get(depth.uid, {}).items()
        }
        gauges |= tenants.build_gauges(depths, {} if is_public else metrics.rankings, now_ms)
    return Snapshot(now_ms=now_ms, depths=depths, watched=reported, gauges=gauges, topics=metrics.topics.list_all())


def _count_cache_servers(engine: Engine) -> dict[tuple[str, ...], int]:
    router = engine.cluster.router
    if router is None:
        return {}
    return {(state.value,): len(router.list.select(state)) for state in (ServerState.IN, ServerState.OUT)}


def _measure_stalls(engine: Engine) -> dict[tuple[str, ...], float]:
    """Returns how long each stalled queue has been so. Of the queues without series of their own, `_other` has the
    longest."""
    found = engine.metrics.unserved.measure_stalls(engine.clock.monotonic_s())
    return {
        (key.account, key.name) if engine.metrics.queues.get(key) else ("", OTHER): found[key]
        for key in sorted(found, key=found.__getitem__)
    }


def _label(
    engine: Engine, values: Mapping[int, float], combine: Callable[[float, float], float] = add
) -> dict[tuple[str, ...], float]:
    """Labels the values of troubled queues, which are by uid. Of the queues without series of their own, the first are
    named, and the rest are combined as `_other`."""
    counts: dict[tuple[str, ...], float] = {}
    unplaced = 0
    for uid, value in values.items():
        if queue := engine.registry.of_uid(uid):
            is_placed = engine.metrics.queues.get(queue.key) is not None
            unplaced += not is_placed
            labels = (queue.account, queue.name) if is_placed or unplaced <= FAILING_SERIES_MAX else ("", OTHER)
            counts[labels] = combine(counts.get(labels, 0), value)
    return counts


def _count_damaged(engine: Engine) -> dict[tuple[str, ...], float]:
    counts: dict[tuple[str, ...], float] = {}
    for key, count in engine.coherence.damaged.count().items():
        labels = (key.account, key.name) if engine.metrics.queues.get(key) else ("", OTHER)
        counts[labels] = counts.get(labels, 0) + count
    return counts


def _reports_depths(engine: Engine) -> bool:
    """Returns whether this node's metrics include the depths of queues. Of several data centres each counts the queues
    that it is home to, so one node of each reports them."""
    cluster = engine.cluster
    return engine.metrics.is_leader() if cluster.homes is None else cluster.maintenance.is_held


def _list_paused_without_series(engine: Engine) -> list[Queue]:
    """Lists the paused queues beyond `queue_series` that need the alert on a forgotten pause soonest."""
    metrics, now_ms, expiries = engine.metrics, engine.clock.now_ms(), []
    for depth in metrics.depths.held():
        queue = engine.registry.of_uid(depth.uid)
        if queue is not None and queue.is_paused(now_ms) and metrics.queues.get(depth.name) is None:
            expiries.append(((depth.counts.oldest_ms or now_ms) + depth.retention_ms, queue))
    return [queue for _, queue in sorted(expiries, key=lambda pair: pair[0])[:PAUSED_SERIES_MAX]]


async def admitted_depths(engine: Engine, also: Sequence[Queue] = ()) -> list[Depth]:
    """Returns the depth of each queue that has series or is in `also`, then the sum of the others, named `_other`.
    A shard that another data centre serves counts as empty."""
    metrics = engine.metrics
    found = [engine.registry.get(QueueName(stats.account, stats.name)) for stats in metrics.queues]
    queues = [*filter(None, found), *also]
    await survey(engine, queues)
    full = [queue for queue in queues if (depth := metrics.depths.get(queue.uid)) is not None and depth.messages]
    for shard in await served_elsewhere(engine.cluster.homes, [one for queue in full for one in queue.list_readable()]):
        if (depth := metrics.depths.get(shard.uid)) is not None:
            here = [Counts() if number == shard.shard else one for number, one in enumerate(depth.shards)]
            metrics.depths.put(depth_of(engine, shard, here))
    scales = await shard_status.assess_all(engine, queues)
    own = [depth for queue in queues if (depth := metrics.depths.get(queue.uid)) is not None]
    own = [replace(depth, scale=scales[depth.uid]) if depth.uid in scales else depth for depth in own]
    rest = metrics.depths.totals(without={depth.uid for depth in own})
    other = Depth(name=QueueName("", OTHER), uid=-1, counts=rest, retention_ms=0, is_dead_letter=False)
    return [*own, other]


async def check_health(engine: Engine) -> None:
    """Checks that store and cache answer. Raises ServiceUnavailable, naming the part that does not."""
    await _probe("store", engine.store.highest_address())
    await _probe("cache", engine.cache.next_vesting_ms())


async def _probe(part: str, work: Coroutine[object, object, object]) -> None:
    probe = asyncio.ensure_future(work)
    await asyncio.wait((probe,), timeout=HEALTH_S_MAX)
    if not probe.done():
        probe.cancel()
        raise ServiceUnavailable(f"The {part} does not answer within {HEALTH_S_MAX:g} s.")
    try:
        probe.result()
    except CqsError as error:
        raise ServiceUnavailable(f"The {part} does not answer: {error}") from error


def _build_lag_probe(engine: Engine) -> Loop:
    clock, due_s = engine.clock, math.inf

    def measure() -> None:
        nonlocal due_s
        if due_s < math.inf:
            engine.metrics.loop_lag.observe(max(0, round((clock.monotonic_s() - due_s) * 1e9)))
        due_s = clock.monotonic_s() + LAG_PERIOD_S

    return Loop("lag probe", "The metrics do not show an overloaded server.", measure, LAG_PERIOD_S, clock, first_s=0)
