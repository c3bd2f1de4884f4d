"""Performs a drill: its verdict, its figures, and which guarantees were broken."""

import asyncio
import os
import random
import statistics
import time
from dataclasses import dataclass
from math import inf

from tests.drills.datacenter_faults import ALONE, TAIL
from tests.drills.datacenters import TwoDatacenters
from tests.drills.drills import Drill
from tests.drills.faulting import LONG, SHORT
from tests.drills.history import POPS, Call, History
from tests.drills.load import PROBE_S_MAX, Run
from tests.drills.memory import GROWN, GROWN_MAX
from tests.drills.node_reports import (
    count_from_store,
    count_pipelined,
    list_stalled,
    read_bugs,
    read_stalls,
    read_withheld,
)
from tests.drills.pair import PairPlace
from tests.drills.place import Kind, Place
from tests.drills.progress import find_stalls
from tests.drills.refusals import REFUSED_S_MAX, faulty
from tests.drills.sentinel import SentinelPlace
from tests.drills.verdict import Cause, Verdict, judge, recovery_s
from tests.support.cassandra_server import Ring

SWEEP_S = 180.0
REST = "s more until the sweep had found the rest"
POPPED, LOST_IN_POPS = "popped", "lost in interrupted pops"


@dataclass
class Result:
    """`broken`: the broken guarantees, in words; [] = the drill passed. `wrong`: these, and the messages concerned."""

    drill: Drill
    is_long: bool
    seed: int
    run: Run
    verdict: Verdict
    duration_s: float

    @property
    def history(self) -> History:
        return self.run.history

    @property
    def duplicates_max(self) -> int:
        return self.drill.duplicates_max(self.verdict.attempted, len(self.history.faults))

    @property
    def _hidden_duplicates_max(self) -> int:
        return self.drill.hidden_duplicates_max(self.verdict.attempted, len(self.history.faults))

    @property
    def _bounded(self) -> int:
        """Duplicates that count against the bound. A short version shares two cores with all other tests, so without a
        fault calls may time out, and a reader may come to its deletes after its leases: the duplicates this causes
        (`copy`, `delete`, `late`) are reported but not bounded."""
        causes = self.verdict.causes
        slow = () if self.is_long else (Cause.COPY, Cause.DELETE, Cause.LATE)
        return self.verdict.duplicated - sum(causes[cause] for cause in slow)

    @property
    def _resurrected_max(self) -> int:
        if not self.drill.is_replica_lost:
            return 0
        return max(self.duplicates_max, self.history.told.get(ALONE, 0))

    @property
    def broken(self) -> list[str]:
        verdict, refused_s_max = self.verdict, REFUSED_S_MAX if self.is_long else inf
        bounds = {
            "lost": (verdict.lost, 0),
            "unexpected": (verdict.unexpected, 0),
            "resurrected": (verdict.resurrected, self._resurrected_max),
            "popped again": (verdict.repeated, 0),
            "stuck": (verdict.stuck, 0),
            "hidden too short": (verdict.hidden_too_short, 0),
            "miscounted": (verdict.miscounted, 0),
            "overdue": (verdict.overdue, 0),
            "out of order": (verdict.out_of_order, 0),
            "groups shared": (verdict.shared_groups, 0),
            "duplicated": (self._bounded, self.duplicates_max),
            "duplicated while hidden": (verdict.causes[Cause.FAULT], self._hidden_duplicates_max),
            "duplicated and not explained": (verdict.causes[Cause.UNEXPLAINED], 0),
            GROWN: (self.history.told.get(GROWN, 0), GROWN_MAX),
            **{name: (count, 0) for name, count in faulty(self.history, refused_s_max).items()},
            TAIL: (self.history.told.get(TAIL, 0), verdict.attempted if self.drill.is_replica_lost else 0),
        }
        exceeded = [f"{count} {name}, at most {most}" for name, (count, most) in bounds.items() if count > most]
        return exceeded + find_stalls(self.history) + self.history.unmet

    @property
    def wrong(self) -> list[str]:
        return self.broken + self.verdict.problems if self.broken else []

    @property
    def _writes(self) -> list[Call]:
        return [call for call in self.history.calls if call.action in ("SendMessageBatch", "DeleteMessageBatch")]

    def percentiles_ms(self) -> tuple[float, float]:
        """p50 and p99 of the sends and deletes that succeeded; 0.0 if fewer than two did."""
        took_ms = [(call.ended_s - call.started_s) * 1000 for call in self._writes if call.is_done]
        if len(took_ms) < 2:
            return 0.0, 0.0
        cuts = statistics.quantiles(took_ms, n=100)
        return cuts[49], cuts[98]

    def slowest_s(self) -> float:
        """The longest attempt of a send or delete, refused ones included."""
        return max((call.ended_s - call.started_s for call in self._writes), default=0.0)

    def recovery_s(self) -> float:
        return recovery_s(self.history)

    def __str__(self) -> str:
        verdict, (p50_ms, p99_ms) = self.verdict, self.percentiles_ms()
        causes = ", ".join(f"{cause} {count}" for cause, count in sorted(verdict.causes.items())) or "none"
        failed = sum(not call.is_done for call in self.history.calls)
        told = "".join(f", {what} {count}" for what, count in self.history.told.items())
        named = "".join(f"\n  lost in a pop: {message}" for message in verdict.lost_in_pops)
        return (
            f"{self.drill.name}: seed {self.seed}, {self.duration_s:.1f} s, attempted {verdict.attempted}, "
            f"acknowledged {verdict.acknowledged}, lost {verdict.lost}, duplicated {verdict.duplicated} ({causes}), "
            f"redelivered {verdict.redelivered}, recovered {verdict.recovered}, resurrected {verdict.resurrected}, "
            f"stuck {verdict.stuck}, out of order {verdict.out_of_order}, faults {len(self.history.faults)}, "
            f"failed calls {failed}, p50 {p50_ms:.1f} ms, p99 {p99_ms:.1f} ms, slowest {self.slowest_s():.2f} s, "
            f"recovery {self.recovery_s():.2f} s{told}{named}"
        )


def why_not(drill: Drill) -> str:
    """Why this machine can't run the drill; "" = it can."""
    if drill.is_small_disk and os.geteuid() != 0:
        return "mounts a small disk, which only root may"
    if drill.needs is not None and not drill.needs.exists():
        return f"needs {drill.needs}: apt-get install libfaketime"
    return ""


def _place_of(drill: Drill, rng: random.Random, ring: Ring | None) -> Place:
    if drill.kind is Kind.TWO_DATACENTERS:
        assert ring is not None
        return TwoDatacenters(rng, ring, drill.flags)
    if drill.kind is Kind.PAIR:
        return PairPlace(rng, drill.flags)
    if drill.has_sentinel:
        return SentinelPlace(rng, ring, drill.nodes, drill.flags)
    return Place(
        drill.kind,
        rng,
        nodes=drill.nodes,
        ring=ring,
        is_small_disk=drill.is_small_disk,
        is_linked=drill.is_linked,
        is_balanced=drill.is_balanced,
        servers=drill.servers,
        flags=drill.flags,
    )


async def perform(
    drill: Drill,
    seed: int,
    *,
    ring: Ring | None = None,
    messages: int = 0,
    run_type: type[Run] = Run,
    place: Place | None = None,
) -> Result:
    """Performs the drill. `messages` > 0: the long version with that many messages. `place`: instead of the drill's."""
    rng = random.Random(seed)
    load, scale = (drill.load.larger(messages), LONG) if messages else (drill.load, SHORT)
    started_s = time.monotonic()
    async with place or _place_of(drill, rng, ring) as place:
        run = run_type(load, place.ports, rng.getrandbits(32))
        await run.create()
        reading = asyncio.ensure_future(run.read())
        try:
            await asyncio.gather(run.write(), drill.nemesis(place, run, scale, rng))
            await demand_full_service(place, run)
            await run.finish()
            await reading
        finally:
            reading.cancel()
            run.close()
        if place.ring is not None and not run.outstanding:
            await find_the_rest(place, run, list(run.urls))
        await demand_no_stall(place, run)
        if place.ring is not None and not await asyncio.to_thread(count_pipelined, place.nodes):
            run.history.unmet.append("not true: calls are served in groups")
        await place.stop_nodes()
        if not run.history.faults and (stalled := read_stalls(node.log for node in place.nodes)):
            run.history.unmet.append(f"reported as stalled without a fault: {sorted(stalled)}")
        run.history.withheld += read_withheld(node.log for node in place.nodes)
        run.history.unmet += read_bugs(node.log for node in place.nodes)
        run.history.left = await place.rows_left(list(run.urls))
    verdict = judge(run.history, drill.settle_s, drill.fifo_copies)
    if POPS.keys() & run.urls:
        popped = sum(receive.queue in POPS for receive in run.history.receives)
        run.history.told |= {POPPED: popped, LOST_IN_POPS: len(verdict.lost_in_pops)}
    return Result(drill, bool(messages), seed, run, verdict, time.monotonic() - started_s)


async def demand_full_service(place: Place, run: Run) -> None:
    """Returns when every node that has traffic has served every queue while none delivered from the store."""
    give_up_s = time.monotonic() + PROBE_S_MAX
    while time.monotonic() < give_up_s:
        before = await asyncio.to_thread(count_from_store, place.nodes)
        await run.probe(place.ports())
        if await asyncio.to_thread(count_from_store, place.nodes) == before:
            return
    run.history.unmet.append("not true: the cache serves again after the fault")


async def demand_no_stall(place: Place, run: Run) -> None:
    """The queues are empty now. A node that has delivered nothing since a stall learns that by its next check."""
    give_up_s = time.monotonic() + PROBE_S_MAX
    while stalled := {name for node in place.nodes for name in await asyncio.to_thread(list_stalled, node)}:
        if time.monotonic() >= give_up_s:
            run.history.unmet.append(f"still reported as stalled at the end: {sorted(stalled)}")
            return
        await asyncio.sleep(1)


async def find_the_rest(place: Place, run: Run, names: list[str]) -> None:
    """Polls for messages the store still has, until it has none or SWEEP_S have passed. All acknowledged messages were
    deleted before, so these are sends without a response: a node was killed between store and Redis, or only a minority
    of the replicas has them until hints are delivered. Only the sweep finds them: soon after a node was killed,
    otherwise when it sees them a second time, 60 s after a pass that may have just missed them
    (docs/guides/cluster.md)."""
    began_s = time.monotonic()
    while time.monotonic() - began_s < SWEEP_S and any((await place.rows_left(names)).values()):
        await run.ask_all()
        run.history.told[REST] = round(time.monotonic() - began_s)
