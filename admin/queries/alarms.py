"""The alarms of the overview and of a queue's page, most severe first, each with a link to where the problem can be
solved. The rules use only sampled data, so checking 10,000 queues takes a few milliseconds.

Every alert rule about a queue has an alarm here with the same threshold (`tests/console/test_alarms_and_alerts.py`).
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence

import msgspec

from cqs.cache.holds import Hold
from cqs.cache.interface import NO_REDIS, Counts
from cqs.model.jobs.worker_report import QUEUE as WORKERS_QUEUE
from cqs.model.queue import Queue, QueueName
from cqs.node import saturation
from cqs.node.dead_letter_queues import is_dead_letter_queue
from cqs.service.dead_letter_retention import Retention, find_early_expiry
from cqs.service.shards import status as shard_status
from cqs.store.coordination import Node
from cqs.store.election import count_standbys
from cqs.store.interface import MoveStatus, StoreHost
from cqs.telemetry.metrics.declarations import CACHE_TROUBLE
from cqs.telemetry.metrics.depths import Depth
from cqs.telemetry.metrics.timeseries import Ring
from cqs.util.finding import Level

from ..context import RequestContext
from ..render.formats import counted, cut, duration, number, percent
from ..state.probes import LocatedNode
from .consumers import find_consumer_problems
from .flow import describe_holds
from .lasting import GROWTH_MAX, LASTING_MINUTES, RECENT_MINUTES, count_recent, is_old, measure_growth
from .queue_list import get_counts, get_ring
from .statements import is_stalled
from .topics import list_troubled
from .trends import Trend, find_trend

SHOWN_MAX = 12
LABEL_MAX = 100
ERROR_SHARE_MAX = 0.05
ERRORS_MIN = 5
RETENTION_SHARE_MAX = 0.8
PAUSED_RETENTION_SHARE_MAX = 0.5
UNREAD_MS_MAX = 300_000
DEAD_LETTERED_MAX = 10
IN_FLIGHT_SHARE_MAX = 0.8
DANGER, WARNING, NOTICE = 0, 1, 2
_LOSING, _UNDELIVERED = -2e11, -1e11
"""The weights of messages that are being lost, and of those that were not delivered. Both come before a mere backlog,
whose weight is its size or its age in milliseconds."""


class Alarm(msgspec.Struct, frozen=True, order=True):
    """Describes a problem that a page warns of, with a link to where it can be solved. `weight` orders alarms of the
    same level; it is negative, so the largest comes first."""

    level: int
    weight: float
    text: str
    path: str = ""
    where: str = ""

    @property
    def kind(self) -> str:
        return {DANGER: "danger", WARNING: "flight", NOTICE: ""}[self.level]


def find_alarms(context: RequestContext, problem: str, of_cluster: Sequence[Alarm]) -> list[Alarm]:
    """Returns the alarms of the account being viewed, and of the server. `problem`: the result of the health check, ""
    = healthy. The server's alarms name its hosts and count everybody's calls, so other accounts learn only that there
    is a severe one."""
    found = [*_server_alarms(context, problem), *of_cluster]
    if not context.is_server_account:
        is_severe = any(alarm.level == DANGER for alarm in found)
        found = [Alarm(DANGER, -1e18, "The server has a problem: calls may be slow or fail.")] if is_severe else []
    found += _missing_dead_letter_queues(context, lambda _: True)
    found += _missing_archives(context, context.console.engine.registry.list_broken_archives(context.account))
    found += _early_expiries(context, context.console.engine.registry.of_account(context.account))
    held, now_ms = context.console.engine.metrics.depths.held(), context.now_ms
    in_flight_max = int(IN_FLIGHT_SHARE_MAX * context.console.engine.tuning.in_flight_max)
    for depth in held:
        if _is_suspect(depth, now_ms, in_flight_max) and depth.name.account == context.account:
            found += _queue_alarms(context, depth)
    found += _failed_moves(context)
    found += _pauses(context, context.console.engine.registry.of_account(context.account))
    found += _stalls_and_losses(context, lambda name: name.account == context.account)
    found += _failing_messages(context, lambda name: name.account == context.account)
    consumers = context.console.engine.metrics.consumers
    troubled = map(context.console.engine.registry.of_uid, consumers.unpolled.keys() | consumers.not_deleting.keys())
    found += _consumer_alarms(context, [queue for queue in troubled if queue and queue.account == context.account])
    return sorted(found)


async def find_audit_alarms(context: RequestContext) -> list[Alarm]:
    """Finds the alarm of a streaming audit that has seen a violation, or gives no current answer."""
    about, path = context.console.about, context.links.to("/reports")
    if not (about.audit_url and context.is_server_account):
        return []
    live = await context.console.live_audit.get()
    if live.figures is None:
        return [Alarm(WARNING, -1e16, f"The audit {live.problem}.", path, "See")]
    if live.figures.verdict.state == "violated":
        return [Alarm(DANGER, -1e17, "The audit has found a lost message or a broken guarantee.", path, "See")]
    is_behind = live.statement and is_stalled(live.statement, context.now_ms, is_uploaded=bool(about.journal_url))
    if is_behind or live.figures.is_stale(context.now_ms):
        return [Alarm(WARNING, -1e16, "The audit's answer is out of date.", path, "See")]
    return []


def find_queue_alarms(context: RequestContext, queue: Queue) -> list[Alarm]:
    """Returns the alarms of one queue's messages, for its own page."""
    depth = context.console.engine.metrics.depths.get(queue.uid)
    found = list(_stalls_and_losses(context, lambda name: name == queue.key))
    found += _failing_messages(context, lambda name: name == queue.key)
    found += _missing_dead_letter_queues(context, lambda name: name == queue.key)
    found += _missing_archives(context, [queue])
    found += _pauses(context, [queue])
    found += _consumer_alarms(context, [queue])
    found += find_early_expiries(context, queue)
    if trend := find_trend(context.console.engine, queue):
        found += find_trend_alarms(context, [(queue, trend)])
    return sorted([*found, *(_queue_alarms(context, depth) if depth else ())])


def find_trend_alarms(context: RequestContext, trends: Sequence[tuple[Queue, Trend]]) -> Iterator[Alarm]:
    """Yields an alarm for each trend, except the growth of a dead-letter queue, whose messages have their own."""
    for queue, trend in trends:
        if not (trend.is_growing and is_dead_letter_queue(context.console.engine, queue)):
            yield _build_trend_alarm(context, queue, trend)


def _build_trend_alarm(context: RequestContext, queue: Queue, trend: Trend) -> Alarm:
    """Builds the warning of a growing queue, the first among those of queues, or the notice of a shrinking one."""
    level, verb = (WARNING, "is") if trend.is_growing else (NOTICE, "will be")
    change = f"from {number(trend.first)} to {number(trend.last)} in {duration(1_000 * trend.span_s)}"
    text = f"{queue.name} {verb} {trend.describe()}: its ready messages went {change}."
    return Alarm(level, -1e12 - trend.per_minute, text, context.links.queue(queue), "Look")


def _consumer_alarms(context: RequestContext, queues: Sequence[Queue]) -> Iterator[Alarm]:
    """Yields an alarm for each queue that nobody polls, or whose consumers never delete."""
    for queue in queues:
        for text in find_consumer_problems(context, queue):
            yield Alarm(WARNING, -2e13, text, context.links.queue(queue, "consumers"), "See the consumers")


def _pauses(context: RequestContext, queues: Sequence[Queue]) -> Iterator[Alarm]:
    """Yields a notice for each paused queue, or an alarm if its messages are about to expire during the pause."""
    now_ms = context.now_ms
    for queue in queues:
        if not queue.is_paused(now_ms):
            continue
        path, retention_ms = context.links.queue(queue), queue.settings.retention_ms
        age_ms = now_ms - (get_counts(context.console.engine, queue).oldest_ms or now_ms)
        left_ms = max(0, retention_ms - age_ms)
        if age_ms > PAUSED_RETENTION_SHARE_MAX * retention_ms and not context.console.engine.registry.is_archive(
            queue.key
        ):
            text = f"{queue.name} is still paused: its oldest message expires in {duration(left_ms)}."
            yield Alarm(DANGER if queue.is_paused(now_ms + left_ms) else WARNING, -1e14, text, path, "Resume it")
        else:
            end = f"for another {duration(queue.resumes_ms - now_ms)}" if queue.resumes_ms else "until it is resumed"
            yield Alarm(NOTICE, -1e18, f"{queue.name} is paused {end}, and delivers nothing.", path, "Look")


def _stalls_and_losses(context: RequestContext, is_wanted: Callable[[QueueName], bool]) -> Iterator[Alarm]:
    """Yields an alarm for each queue that this node has seen stall, refuse sends, or lose messages to retention."""
    engine, here = context.console.engine, _describe_scope(context)
    for stats in engine.metrics.queues:
        ago_ms = context.now_ms - stats.refused_ms
        is_recent = stats.refused and ago_ms < RECENT_MINUTES * 60_000
        if (
            is_recent
            and is_wanted(name := QueueName(stats.account, stats.name))
            and (queue := engine.registry.get(name))
        ):
            text = f"{queue.name} has refused messages{here}, the latest {duration(max(1_000, ago_ms))} ago"
            text += ": it was at its cqs:max-messages."
            yield Alarm(DANGER, -1e15, text, context.links.queue(queue), "Look")
    for name, stalled_s in engine.metrics.unserved.measure_stalls(engine.clock.monotonic_s()).items():
        if is_wanted(name) and (queue := engine.registry.get(name)):
            text = f"for {duration(round(stalled_s * 1_000))} its receives{here} have returned no message"
            text = f"{queue.name} is stalled: {text}, although it holds messages that could be delivered."
            yield Alarm(DANGER, -1e16, text, context.links.queue(queue), "Look")
    for uid, loss in context.console.recent_events.list_losses().items():
        if loss.queue.name == WORKERS_QUEUE or engine.registry.is_archive(loss.queue):
            continue
        if is_wanted(loss.queue) and (queue := engine.registry.get(loss.queue)) and queue.uid == uid:
            lost = f"{counted(loss.messages, 'message')} reached the end of its retention period{here}"
            span, ago = (duration(max(1_000, context.now_ms - at_ms)) for at_ms in (loss.first_ms, loss.last_ms))
            text = f"{queue.name} has lost messages: in the last {span}, {lost}, the latest {ago} ago."
            yield Alarm(DANGER, -1e15, text, context.links.queue(queue, "settings"), "Change it")


def _failing_messages(context: RequestContext, is_wanted: Callable[[QueueName], bool]) -> Iterator[Alarm]:
    """Yields an alarm for each queue in which this node has found damaged messages, or dead-lettered many, or
    whose messages keep failing."""
    engine = context.console.engine
    for uid in engine.metrics.redeliveries.failing:
        if (queue := engine.registry.of_uid(uid)) and is_wanted(queue.key) and not queue.is_paused(context.now_ms):
            yield _build_redelivery_alarm(context, queue)
    for name, count in engine.coherence.damaged.count().items():
        if is_wanted(name) and (queue := engine.registry.get(name)):
            text = f"{queue.name} holds {counted(count, 'damaged message')}, which can't be delivered."
            yield Alarm(DANGER, -1e16, text, context.links.queue(queue), "Look")
    for stats in engine.metrics.queues:
        if stats.dead_lettered > DEAD_LETTERED_MAX and is_wanted(name := QueueName(stats.account, stats.name)):
            count = count_recent(stats.ring, "dead_lettered", context.now_ms)
            if count > DEAD_LETTERED_MAX and (queue := engine.registry.get(name)):
                text = f"{queue.name} has moved {counted(count, 'message')} to its dead-letter queue"
                text += f" in the last ten minutes{_describe_scope(context)}."
                yield Alarm(DANGER, -float(count), text, context.links.queue(queue), "Look")


def _build_redelivery_alarm(context: RequestContext, queue: Queue) -> Alarm:
    """Builds the alarm of a queue whose messages keep failing. It is severe if the queue gets nothing done, which only
    a node that serves all its calls can tell."""
    engine, now_ms = context.console.engine, context.now_ms
    failing = engine.metrics.redeliveries.failing[queue.uid]
    first, ring = failing[0], get_ring(engine, queue)
    received, deleted = (count_recent(ring, field, now_ms) for field in ("received", "deleted"))
    since = f"{counted(first.receive_count, 'time')} in {duration(max(0, now_ms - first.first_receive_ms))}"
    at_least = "at least " if len(failing) > 1 else ""
    if queue.settings.is_fifo:
        text = f"{queue.name} has {at_least}{counted(len(failing), 'blocked group')}: the first message of"
        text += f" “{cut(first.group or '', LABEL_MAX)}” was received {since}."
    else:
        count = at_least + counted(len(failing), "message")
        text = f"{queue.name}: consumers keep failing on {count}. One was received {since}."
    is_futile = bool(received and not deleted)
    if is_futile:
        text += f" In ten minutes{_describe_scope(context)}, the queue had {counted(received, 'receive')}"
        text += " and no delete."
    level = DANGER if is_futile and context.console.about.nodes is None else WARNING
    return Alarm(level, -1e13 - len(failing), text, context.links.queue(queue), "Look")


def _describe_scope(context: RequestContext) -> str:
    return "" if context.console.about.nodes is None else " on this node"


def _is_suspect(depth: Depth, now_ms: int, in_flight_max: int) -> bool:
    """Returns whether anything might be wrong with a queue. Called for each queue that holds messages, so it must cost
    next to nothing."""
    counts = depth.counts
    age_ms = now_ms - counts.oldest_ms if counts.oldest_ms else 0
    return (
        age_ms > UNREAD_MS_MAX
        or age_ms > RETENTION_SHARE_MAX * depth.retention_ms
        or counts.in_flight > in_flight_max
        or counts.ready > GROWTH_MAX
        or (depth.is_dead_letter and counts.ready > 0)
    )


def _server_alarms(context: RequestContext, problem: str) -> Iterator[Alarm]:
    if problem:
        yield Alarm(DANGER, -1e18, problem)
    for trouble in context.console.about.troubles():
        if trouble != saturation.TROUBLE:  # The cluster's alarms have one for all such nodes.
            yield Alarm(DANGER, -1e17, trouble, context.links.to("/nodes"), "See")
    if context.console.engine.waiters.is_draining:
        text = "This node is draining: it tells load balancers to send requests to other nodes."
        yield Alarm(WARNING, -1e18, text, context.links.to("/nodes"), "See")
    failed, calls = _failures(context.console.engine.metrics.ring, context.now_ms)
    if failed >= ERRORS_MIN and failed > ERROR_SHARE_MAX * calls:
        text = f"{percent(failed / calls)} of the calls in the last minute failed ({number(failed)})."
        yield Alarm(WARNING, -1e17, text, context.links.to("/nodes"), "See which")


def _missing_dead_letter_queues(context: RequestContext, is_wanted: Callable[[QueueName], bool]) -> Iterator[Alarm]:
    broken = context.console.engine.registry.list_broken_redrives(context.account)
    for queue in (one for one in broken if is_wanted(one.key)):
        text = f"{queue.name}: its dead-letter queue is gone, so failing messages are redelivered until they expire."
        yield Alarm(WARNING, _UNDELIVERED, text, context.links.queue(queue, "settings"), "Choose another")


def _missing_archives(context: RequestContext, queues: Sequence[Queue]) -> Iterator[Alarm]:
    for queue in queues:
        if (key := queue.archive_key) and not context.console.engine.registry.has(key):
            text = f"{queue.name}: its archive {key.name} is gone, so deleted messages are not kept."
            yield Alarm(DANGER, _LOSING, text, context.links.queue(queue, "settings"), "Choose another")


def find_early_expiries(context: RequestContext, queue: Queue) -> list[Alarm]:
    """Returns the alarms of dead letters that expire early: the queue's own, and those that it gets."""
    return list(_early_expiries(context, [queue, *context.console.engine.registry.sources(queue, "", SHOWN_MAX)]))


def _early_expiries(context: RequestContext, queues: Sequence[Queue]) -> Iterator[Alarm]:
    for queue in queues:
        target = context.console.engine.registry.dead_letter_queue(queue)
        if target and (found := find_early_expiry(Retention.of(queue), Retention.of(target))):
            yield Alarm(WARNING, -1.0, f"{found.problem}.", context.links.queue(target, "settings"), "Raise it")


def find_cluster_alarms(context: RequestContext, all_nodes: Sequence[LocatedNode]) -> Iterator[Alarm]:
    """Yields the alarms of cache servers, hosts of the store and other nodes, as far as known without querying them."""
    metrics, path = context.console.engine.metrics, context.links.to("/nodes")
    troubled = int(metrics.watched().get(CACHE_TROUBLE, 0))
    if troubled and not any(one.startswith(NO_REDIS) for one in context.console.about.troubles()):
        whose = counted(troubled, "cache server is", "cache servers are")
        text = f"{whose} unhealthy: the affected queues are served from the store, which is slower."
        yield Alarm(DANGER, -1e17, text, path, "See")
    report = metrics.store_report()
    yield from _host_alarms(report.hosts, path)
    if report.repair and (level := report.repair.assess(context.now_ms)) is not Level.OK:
        yield Alarm(
            DANGER if level is Level.ERROR else WARNING, -1e17, report.repair.describe(context.now_ms), path, "See"
        )
    if report.servers and not count_standbys(report.servers):
        yield Alarm(WARNING, -1e17, "No server stands by: if this one fails, nothing is served.", path, "See")
    if report.is_unreplicated:
        text = "PostgreSQL has no synchronous replica: if it fails over, the last acknowledged messages are lost."
        yield Alarm(WARNING, -1e17, text, path, "See")
    for datacenter, node in all_nodes:
        if node is None:
            yield Alarm(WARNING, -1e18, f"Data centre {datacenter}: no heartbeat from any of its nodes.", path, "See")
        elif node.lost:
            text = f"Node {_name_node(datacenter, node)} can't reach {', '.join(node.lost)}."
            yield Alarm(WARNING, -1e17, text, path, "See")
    cluster = context.console.engine.cluster
    yield from _saturation_alarms([*all_nodes, LocatedNode(cluster.datacenter, cluster.membership.me)], path)


def _saturation_alarms(nodes: Sequence[LocatedNode], path: str) -> Iterator[Alarm]:
    """Yields one alarm for all nodes that the store limits. A node may be listed twice."""
    names = sorted({_name_node(datacenter, node) for datacenter, node in nodes if node and node.is_store_saturated})
    if names:
        text = f"{saturation.TROUBLE} This affects {counted(len(names), 'node')}: {cut(', '.join(names), LABEL_MAX)}."
        yield Alarm(DANGER, -1e17, text, path, "See")


def _name_node(datacenter: str, node: Node) -> str:
    return f"{node.name} ({datacenter})" if datacenter else node.name


async def find_topic_alarms(context: RequestContext) -> list[Alarm]:
    """Returns an alarm for each subscription that can't deliver, or holds messages that its subscriber has refused."""
    found = []
    for topic, label, problem in await list_troubled(context):
        name, problem = cut(label, LABEL_MAX), problem.removesuffix(".")
        text = f"can't deliver: {name} {problem}" if problem else f"keeps copies that {name} has refused"
        link = (context.links.topic(topic), "Look") if context.viewer.sees(topic.account) else ("", "")
        found.append(Alarm(WARNING, _LOSING, f"Topic {topic.name} {text}.", *link))
    return found


async def find_shard_alarms(context: RequestContext) -> list[Alarm]:
    """Returns the alarms of queues whose load needs more shards or Redis servers. Only the server's own account can add
    servers, so it alone is told, of all queues that the viewer may see."""
    engine, found = context.console.engine, []
    queues = [queue for queue in engine.registry.list_with_layout() if context.viewer.sees(queue.account)]
    scales = await shard_status.assess_all(engine, queues)
    for queue in queues:
        scale = scales[queue.uid]
        if scale.is_at_cap and queue.account == context.account:
            text = f"{queue.name}: it is at its cap of {counted(scale.writable, 'shard')}, and its load needs more."
            found.append(Alarm(WARNING, -float(scale.wanted), text, context.links.queue(queue), "Look"))
        if scale.needs_servers and context.is_server_account:
            name = queue.name if queue.account == context.account else f"{queue.name} ({queue.account})"
            text = f"{name}: more Redis servers would help, since its load needs more shards than there are servers."
            found.append(Alarm(WARNING, -float(scale.wanted), text, context.links.to("/nodes"), "See"))
    return found


def _host_alarms(hosts: Sequence[StoreHost], path: str) -> Iterator[Alarm]:
    """Yields one alarm for a data centre that is completely unreachable, else one per host."""
    number_of = Counter(host.datacenter for host in hosts)
    lost = [host for host in hosts if host.is_up is False]
    lost_of = Counter(host.datacenter for host in lost)
    whole = {datacenter: count for datacenter, count in lost_of.items() if count == number_of[datacenter] > 1}
    for datacenter, count in whole.items():
        text = f"Data centre {datacenter}: none of its {count} Cassandra hosts can be reached."
        yield Alarm(DANGER, -1e18, text, path, "See")
    for host in lost:
        if host.datacenter not in whole:
            text = f"Cassandra host {host.address} ({host.datacenter}) can't be reached."
            yield Alarm(WARNING, -1e18, text, path, "See")


def _queue_alarms(context: RequestContext, depth: Depth) -> Iterator[Alarm]:
    counts = depth.counts
    if not (counts.ready or counts.in_flight):
        return
    queue = context.console.engine.registry.get(depth.name)
    if queue is None or queue.uid != depth.uid or depth.is_archive:
        return
    age_ms = context.now_ms - counts.oldest_ms if counts.oldest_ms else 0
    if depth.is_dead_letter and counts.ready:
        yield _dead_letters(context, queue, counts, age_ms)
    if age_ms > RETENTION_SHARE_MAX * depth.retention_ms:
        left_ms = max(0, depth.retention_ms - age_ms)
        text = f"{queue.name}: its oldest message expires in {duration(left_ms)}, when its retention ends."
        yield Alarm(DANGER, _LOSING + left_ms, text, context.links.queue(queue, "messages"), "Look")
    is_waiting = counts.head_ms is not None and context.now_ms - counts.head_ms > UNREAD_MS_MAX
    ring, is_paused = get_ring(context.console.engine, queue), queue.is_paused(context.now_ms)
    is_failing = queue.uid in context.console.engine.metrics.redeliveries.failing  # Its alarm explains the age.
    is_unpolled = queue.uid in context.console.engine.metrics.consumers.unpolled  # Likewise.
    should_drain = not (depth.is_dead_letter or is_paused or is_failing or is_unpolled)
    if should_drain and is_old(ring, counts, context.now_ms):
        text = f"{queue.name}: its oldest message is {duration(age_ms)} old. {_explain_age(context, queue, counts)}"
        yield Alarm(WARNING, -float(age_ms), text, context.links.queue(queue), "Look")
    elif should_drain and is_waiting and not counts.in_flight and not _is_read(context, queue):
        left = counted(counts.ready, "message waits", "messages wait")
        text = f"{queue.name}: nobody has received from it in the last ten minutes, and {left}."
        yield Alarm(WARNING, -float(age_ms) / 1e3, text, context.links.queue(queue), "Look")
    if not is_paused and (growth := measure_growth(ring, context.now_ms)):
        trend = find_trend(context.console.engine, queue)
        if trend is None or not trend.is_growing:  # A steady growth has its own alarm.
            text = f"{queue.name} is growing by {counted(growth, 'message')} in {LASTING_MINUTES} min."
            yield Alarm(WARNING, -growth, text, context.links.queue(queue), "Look")
    has_own_limit = queue.flow is not None and queue.flow.concurrency
    if not has_own_limit and counts.in_flight > IN_FLIGHT_SHARE_MAX * context.console.engine.tuning.in_flight_max:
        text = f"{queue.name}: {counted(counts.in_flight, 'message is', 'messages are')} in flight, close to the limit."
        yield Alarm(
            DANGER, -float(counts.in_flight), text, context.links.queue(queue, "messages", state="in_flight"), "Look"
        )


def _explain_age(context: RequestContext, queue: Queue, counts: Counts) -> str:
    """Returns a sentence on why a queue's oldest message stays, as far as this node's recent traffic shows it."""
    ring, here = get_ring(context.console.engine, queue), _describe_scope(context)
    holds = describe_holds(context.console.engine, queue)
    if cause := holds.get(Hold.CACHE) or holds.get(Hold.RATE):
        return cause
    if ring is not None and counts.in_flight and not count_recent(ring, "received", context.now_ms):
        held = counted(counts.in_flight, "message is", "messages are")
        return f"A consumer may hang: {held} in flight, and none was received in ten minutes{here}."
    if not _is_read(context, queue):
        return "Consumers may be gone: nobody has received from it in the last ten minutes."
    return f"Consumers fail, hang or do not keep up. {holds.get(Hold.CONCURRENCY, '')}".rstrip()


def _failed_moves(context: RequestContext) -> Iterator[Alarm]:
    """Yields the alarms of queues whose latest move failed and which still hold messages."""
    engine = context.console.engine
    for task in engine.moves.newest():
        queue = engine.registry.get(task.source)
        if task.status is MoveStatus.FAILED and queue is not None and queue.account == context.account:
            depth = engine.metrics.depths.get(queue.uid)
            if depth is not None and (depth.counts.ready or depth.counts.in_flight):
                path = context.links.to("/moves/task", handle=task.handle)
                text = f"{queue.name}: the last move of its messages failed."
                yield Alarm(WARNING, _UNDELIVERED, text, path, "See why")


def _dead_letters(context: RequestContext, queue: Queue, counts: Counts, age_ms: int) -> Alarm:
    what = counted(counts.ready, "dead letter")
    since = f", the oldest {duration(age_ms)} old" if age_ms else ""
    path = context.links.queue(queue, "dead-letters")
    return Alarm(WARNING, _UNDELIVERED - counts.ready, f"{queue.name}: {what}{since}.", path, "Handle them")


def _is_read(context: RequestContext, queue: Queue) -> bool:
    """Returns whether somebody received from it recently, or is waiting to. Unknown counts as read: with a shared
    cache, other nodes may receive, and a new queue or server has not been watched for long enough."""
    if context.console.engine.metrics.build.cache not in ("", "memory"):
        return True
    if context.console.engine.waiters.count(queue.uid) or Hold.RATE in describe_holds(context.console.engine, queue):
        return True
    ring = get_ring(context.console.engine, queue)
    if ring is None or context.now_ms - queue.created_ms < RECENT_MINUTES * 60_000:
        return True
    (minutes,) = ring.series([ring.fields.index("received")], 3_600, context.now_ms // 1_000)
    if all(sample is None for sample in minutes[: -RECENT_MINUTES - 1]):
        return True
    recent = ring.recent(context.now_ms // 1_000)
    return bool(recent["received"] or recent["empty_receives"])


def _failures(ring: Ring, now_ms: int) -> tuple[float, float]:
    """Counts failed calls and all calls in the last minute."""
    chart = ring.chart(60, now_ms // 1_000)
    calls, errors = (chart.fields.index(name) for name in ("calls", "errors"))
    total = sum(row[calls] or 0 for row in chart.rows)
    return sum(row[errors] or 0 for row in chart.rows), total
