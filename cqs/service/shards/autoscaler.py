"""Adapts the number of each queue's shards to its load.

Every node, and so each worker process, measures its load. The leader adds these up, and lets
`cqs.model.sharding.policy` decide on a new layout, which says which of the queue's shards take sends and which are
read.

    every node    meter ── each period ──► its heartbeat
    the leader    heartbeats ──► one sample for each queue ──► decide ──► one conditional write of the layout

A step is that one write, so a leader that dies leaves none half done. Samples are not stored: the next leader watches
the load for the full time before it acts.

    leader   decides on layout 7 ───────────────────────► saves: 7 is gone, the step is dropped
    other                          saves layout 8, or new tags
"""

from collections import deque
from dataclasses import dataclass, field

import structlog
from msgspec.structs import replace

from cqs.model.layout import Layout
from cqs.model.queue import Queue
from cqs.model.sharding.policy import Sample, decide
from cqs.model.sharding.routing import is_routed_by_group
from cqs.service.engine import Engine
from cqs.service.queue_update import edit
from cqs.service.shards import rules as shard_rules
from cqs.service.shards.status import Reports, read_reports
from cqs.util.failures import isolate
from cqs.util.loops import DONE, Loop, Sleep

PERIOD_S_MIN, PERIOD_S_MAX = 1.0, 5.0
"""The bounds of the period of measurement, which is a twelfth of the time before a scale-out. No report travels faster
than a heartbeat."""
_log = structlog.get_logger("cqs.shards")


def build_loop(engine: Engine) -> Loop:
    """Returns a loop that reports this node's load and runs the autoscaler. It ends on a strict server."""
    scaler, period_s = Autoscaler(engine), min(max(engine.tuning.scaling.out_ms / 12_000, PERIOD_S_MIN), PERIOD_S_MAX)

    async def step() -> Sleep | None:
        if engine.tuning.is_strict:
            return DONE
        report_load(engine)
        await scaler.step()
        return None

    return Loop("autoscaler", "The number of a queue's shards does not follow its load.", step, period_s, engine.clock)


def report_load(engine: Engine) -> None:
    """Ends this node's period of measurement. The other nodes learn its load at the next heartbeat."""
    for queue in engine.registry.list_with_layout():
        if not queue.is_limited:  # More shards would serve none of the receives that wait for a limit.
            engine.meter.count_listeners(queue, engine.waiters.count(queue.uid))
    engine.cluster.membership.report_load(engine.meter.end_period())


@dataclass(eq=False)
class Autoscaler:
    """Keeps the recent load of each sharded queue, and changes its layout when the scaling policy says so."""

    engine: Engine
    _histories: dict[tuple[int, int], deque[Sample]] = field(default_factory=dict)
    """The recent samples of each queue, by its uid and its layout's `changed_ms`."""

    async def step(self) -> None:
        """On the leader, takes a sample of each queue and at most one step for it. Never raises."""
        engine, before, self._histories = self.engine, self._histories, {}
        queues = [queue for queue in engine.registry.list_with_layout() if not is_routed_by_group(queue)]
        if not queues or not engine.cluster.leadership.is_held:
            return
        reports = await read_reports(engine)
        for queue in queues:
            assert queue.layout is not None
            key = queue.uid, queue.layout.changed_ms
            history = self._histories[key] = before.get(key, deque())
            with isolate(queue.arn, "scaling_postponed"):
                await self._adjust(queue, queue.layout, history, reports)

    async def _adjust(self, queue: Queue, layout: Layout, history: deque[Sample], reports: Reports) -> None:
        engine, periods = self.engine, self.engine.tuning.scaling
        sla, sample = shard_rules.read_sla(queue), reports.sample(queue, round(engine.clock.monotonic_s() * 1_000))
        if reports.is_outdated(queue) or queue.is_paused(engine.clock.now_ms()):  # A pause makes all consumers wait.
            history.clear()
            return
        if not (
            history or sample.load.shards or sample.load.listeners or layout.relocated or layout.writable > sla.low
        ):
            return
        history.append(sample)
        while len(history) > 1 and history[1].at_ms <= sample.at_ms - max(periods):
            history.popleft()
        wanted = decide(layout, list(history), sla, periods, engine.clock.now_ms())
        if wanted is None or not engine.cluster.leadership.is_held:
            return

        def change(now: Queue) -> Queue:
            return replace(now, layout=wanted) if (now.layout, now.tags) == (layout, queue.tags) else now

        if (await edit(engine, queue, change)).layout == wanted:
            made = wanted.decisions[-1]
            _log.info(
                "scaling_decided",
                account=queue.account,
                queue=queue.name,
                step=made.step.value,
                before=layout.writable,
                after=made.writable,
                dry_run=made.is_dry_run,
                reason=made.reason,
            )
