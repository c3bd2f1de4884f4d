"""Runs a cluster node's two periodic loops: its heartbeat, and its work with the other nodes. The heartbeat has its
own, so that slow work does not make the node look dead.

Announcements tell all nodes of a change, such as a new queue. Dirty marks warn them that a cache has missed a write.

    heartbeat    renew membership ──► follow the list of cache servers ──► fail over
    work         send announcements ──► receive and apply them ──► dirty marks ──► take or renew leadership

An unreachable store is logged once per outage. The node keeps its state meanwhile; its leases expire by themselves. A
node that stands by, because a node with another cache serves, only tries to join again (`cqs.cluster.exclusion`).
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import structlog

from cqs.cluster.membership import HEARTBEAT_MS
from cqs.errors import CqsError
from cqs.node import bootstrap
from cqs.service.engine import Engine
from cqs.service.moves import launch
from cqs.util.aio import cancel_all
from cqs.util.failures import report_failure
from cqs.util.loops import Loop, Sleep

UNSETTLED_MS = 250
_log = structlog.get_logger("cqs.heartbeat")


def build_loops(engine: Engine) -> list[Loop]:
    """Returns both loops, the heartbeat first."""
    turns, clock, period_s = _Turns(engine), engine.clock, HEARTBEAT_MS / 1_000
    return [
        Loop("heartbeat", "Other nodes may take this node for dead.", turns.beat, period_s, clock, first_s=0),
        Loop(
            "cluster work",
            "This node misses the changes of other nodes.",
            turns.work,
            period_s,
            clock,
            first_s=0,
            is_urgent=True,
        ),
    ]


@asynccontextmanager
async def keep_beating(engine: Engine) -> AsyncIterator[None]:
    """Sends heartbeats within the block, for long work before the node's loops begin. Without them, the node would lose
    its lease, and its changes would be refused."""
    tasks = [] if engine.cluster.is_standalone else [replace(build_loops(engine)[0], first_s=None).start()]
    try:
        yield
    finally:
        await cancel_all(tasks)


class _Turns:
    """Runs the steps of both loops, whose pace no failure of the store may change."""

    def __init__(self, engine: Engine) -> None:
        self._engine, self._is_beat_failing, self._is_work_failing = engine, False, False

    async def beat(self) -> Sleep:
        """Beats faster while shards are moving or about to. A slow heartbeat shortens the pause, since its lease
        must last until the next one has ended."""
        engine, began_s = self._engine, self._engine.clock.monotonic_s()
        try:
            await beat(engine)
            self._is_beat_failing = False
        except CqsError as error:
            reason = report_failure(error)
            if not self._is_beat_failing:
                _log.warning("cluster_out_of_reach", reason=reason)
            self._is_beat_failing = True
        is_failing_over = engine.cluster.failover is not None and engine.cluster.failover.is_expected
        is_calm = self._is_beat_failing or (engine.cluster.membership.is_settled and not is_failing_over)
        period_s = (HEARTBEAT_MS if is_calm else UNSETTLED_MS) / 1_000
        return Sleep(max(0, period_s - (engine.clock.monotonic_s() - began_s)))

    async def work(self) -> Sleep:
        """Keeps its pace on a slow store too. Once the announcements are late, sends read their queues instead."""
        began_s = self._engine.clock.monotonic_s()
        try:
            await work(self._engine)
            self._is_work_failing = False
        except CqsError as error:
            reason = report_failure(error)
            if not (self._is_work_failing or self._engine.cluster.membership.store_problem):
                _log.warning("cluster_work_postponed", reason=reason)
            self._is_work_failing = True
        return Sleep(max(0, began_s + HEARTBEAT_MS / 1_000 - self._engine.clock.monotonic_s()))


async def step(engine: Engine) -> None:
    """Runs one turn of both loops. Raises StoreUnavailable, OutcomeUnknown."""
    await beat(engine)
    await work(engine)


async def beat(engine: Engine) -> None:
    """Sends one heartbeat, tries to join again if this node stands by, and fails cache servers over. Raises
    StoreUnavailable, OutcomeUnknown."""
    cluster, began_s = engine.cluster, engine.clock.monotonic_s()
    try:
        await cluster.membership.send_heartbeat()
    finally:
        if cluster.membership.exclusion.refusal:
            for uid in engine.waiters.queues():
                engine.waiters.wake_all(uid)
    if cluster.membership.exclusion.standby and not await bootstrap.try_join(engine):
        return
    engine.coherence.record_heartbeat(began_s)
    if cluster.failover is not None:
        await cluster.failover.step(cluster.membership.me, cluster.membership.nodes)


async def work(engine: Engine) -> None:
    """Exchanges announcements, updates the dirty marks, and takes or renews the leader's leases. Raises
    StoreUnavailable, OutcomeUnknown."""
    cluster, coherence = engine.cluster, engine.coherence
    await cluster.announcements.flush()
    if cluster.membership.exclusion.refusal:
        return
    await coherence.send_handoffs()
    await _apply_announcements(engine)
    await coherence.update_marks()
    was_leader = cluster.leadership.is_held
    if not cluster.membership.is_another_better_connected():  # A leader's work needs the caches.
        await cluster.leadership.renew()
        await cluster.maintenance.renew()
    if cluster.leadership.is_held and not was_leader:
        _log.info("became_leader", node=cluster.name)
        await launch.load_all(engine)
        engine.moves.wake_runner()


async def leave(engine: Engine) -> None:
    """Takes this node out of the cluster, once all its calls are answered. First it repairs what its caches did not
    confirm, as far as they respond. A mark left behind would make other nodes drop the shard, and the refill would miss
    the leases of the last moment. Raises StoreUnavailable, OutcomeUnknown."""
    try:
        await engine.coherence.stop()
    finally:
        await engine.cluster.leave()


async def _apply_announcements(engine: Engine) -> None:
    """Receives the new announcements, and applies them. If a step fails, the inbox is kept, and all steps are repeated
    at the next heartbeat."""
    announcements, coherence = engine.cluster.announcements, engine.coherence
    began_s, began_ms = engine.clock.monotonic_s(), engine.clock.now_ms()
    assert coherence.peers, "only a cluster's node has heartbeats"
    await announcements.receive()
    if announcements.has_missed:
        await coherence.peers.reload()
        await launch.load_all(engine)
    await coherence.peers.apply(announcements.inbox, began_s)
    await launch.apply(engine, announcements.inbox)
    await coherence.apply_announcements(announcements.inbox, began_ms)
    announcements.clear_inbox()
