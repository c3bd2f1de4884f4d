"""Records which servers ran when, so that the audit notices a missing journal even if no line of it has arrived.

A run is one server's time from its start to its end. In a pair, a term is the numbered period for which one server is
active.

The record is a checkpoint in the store, one for each data centre. The first server with a journal creates it. From then
on each server enters its run before it serves, and copies all entries into its journal, if it has one.

                  a dead server's run is ended by          a server without an entry is known by
    one server    the next start                           its journal's directory alone
    a pair        the next term                            a gap in the numbers of the recorded terms
    a cluster     a node that no longer sees it            its heartbeats

A node that was only paused or cut off is taken for dead too. Whoever first sees its heartbeat again records its run as
not ended. A server that can't write the record serves all the same, and tries again later. A node without a journal has
no entry if it started before the record was created.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial

import msgspec
import structlog
from msgspec.structs import replace

from cqs.cluster.cluster import Cluster
from cqs.errors import CqsError, StoreUnavailable
from cqs.store.coordination import Node
from cqs.store.interface import Store
from cqs.telemetry.audit.runs import Run, decode_runs, encode_runs, keep_latest
from cqs.telemetry.journal.journal import Journal
from cqs.util.loops import DONE, Loop, Sleep

LOOK_S = 1
"""How often the heartbeats are compared with the record, both in memory."""
READ_S = 10
ABSENT_LOOKS = 15
"""A node is dead when it is missed this many times in a row. After an outage of the store, all nodes are missed for a
moment."""
RENEW_MS = 60_000
"""How often the active server of a pair notes that its term lasts: an unrecorded term began after that."""
REPEAT_S = 600
"""How often the journal is told again of recent runs, for a reader that has only some of its files."""
RECENT_MS = 3_600_000
ENDED_KEPT = 200
_TERMS_MAX = 10
_ATTEMPTS = 5
_WAIT_S = 2
_log = structlog.get_logger("cqs.journal")
_Runs = dict[str, Run]


class RunRecorder:
    """Keeps the store's record of when each server ran, and copies it into the journal. It serves one server,
    or the active one of a pair, so nobody else writes the record meanwhile. Belongs to one event loop. `name` is the
    server's, in case it has no journal."""

    def __init__(self, store: Store, cluster: Cluster, journal: Journal | None, name: str) -> None:
        self._store, self._cluster, self._clock, self._journal = store, cluster, cluster.clock, journal
        me = cluster.membership.me
        self._me = Run(
            id=self._name_run(name),
            node=journal.node if journal else name,
            began_ms=me.started_ms,
            is_off=journal is None,
            term=cluster.election.takeovers if cluster.election else 0,
        )
        self._runs: _Runs | None = None
        """This data centre's runs as last read, or None before the first read."""
        self._journaled: set[Run] = set()
        self._repeated_s = self._clock.monotonic_s()
        if journal is not None:
            journal.run = self._me.id

    def _name_run(self, name: str) -> str:
        return f"{name} {self._cluster.membership.me.started_ms}"

    async def begin(self) -> None:
        """Adds this server's run to the record, or leaves that to the loop if the store fails or is slow."""
        with suppress(CqsError, TimeoutError):
            async with asyncio.timeout(_WAIT_S):
                await self.step()
        if self._runs is None:
            self._write_runs([self._me])

    def build_loop(self) -> Loop:
        """Returns the loop that keeps the record up to date. It ends if there is neither a journal nor a record."""
        effect = "An audit may overlook a server whose journal is missing."
        return Loop("runs", effect, self._take_turn, LOOK_S, self._clock, first_s=self._choose_pause_s())

    async def _take_turn(self) -> Sleep:
        if self._runs == {}:
            return DONE
        await self.step()
        return Sleep(self._choose_pause_s())

    def _choose_pause_s(self) -> float:
        return RENEW_MS / 1_000 if self._runs else LOOK_S

    async def end(self) -> None:
        """Notes that this server does nothing more. If that fails, another one will end the run."""
        if self._runs:
            with suppress(CqsError, TimeoutError):
                async with asyncio.timeout(_WAIT_S):
                    await self._update(self._stop)

    async def step(self) -> None:
        """Brings the record and the journal up to date. Raises StoreUnavailable, OutcomeUnknown."""
        now_s = self._clock.monotonic_s()
        await self._revise()
        if now_s - self._repeated_s >= REPEAT_S:
            self._repeated_s = now_s
            self._journaled = {run for run in self._journaled if 0 < run.ended_ms < self._clock.now_ms() - RECENT_MS}
            self._write_all_runs()

    async def _revise(self) -> None:
        """Brings the record up to date with what this server knows."""
        if self._runs is None or (self._runs and self._follow_predecessors(self._runs) != self._runs):
            await self._update(self._follow_predecessors)

    async def _update(self, revise: Callable[[_Runs], _Runs]) -> None:
        name = _name_record(self._cluster.datacenter)
        for _ in range(_ATTEMPTS):
            text = await self._store.read_checkpoint(name)
            old = _parse(text)
            new = _trim(revise(old)) if text or self._journal else old
            if new == old or await self._store.replace_checkpoint(name, text, encode_runs(new.values())):
                self._runs = new
                self._write_all_runs()
                return
        raise StoreUnavailable("Other servers keep changing the record of runs.")

    def _follow_predecessors(self, old: _Runs) -> _Runs:
        """Adds this run and ends all others, since this server has the store to itself."""
        me = self._me
        if mine := old.get(me.id):
            is_stale = me.term and self._clock.now_ms() - mine.noted_ms >= RENEW_MS
            return old | {me.id: self._note(mine)} if is_stale else old
        runs = list(old.values())
        if runs and (last := max(runs, key=lambda run: run.term)).term:
            runs += [
                Run(id=f"term {term}", node="", began_ms=last.noted_ms, is_observed=True, term=term)
                for term in range(last.term + 1, me.term)[:_TERMS_MAX]
            ]
        return {run.id: self._close(run) for run in runs} | {me.id: self._note(me)}

    def _stop(self, old: _Runs) -> _Runs:
        mine = old.get(self._me.id, self._me)
        return old | {mine.id: self._close(replace(mine, ended_ms=0, is_stopped=True))}

    def _close(self, run: Run) -> Run:
        return run if run.ended_ms else self._note(replace(run, ended_ms=max(self._clock.now_ms(), run.began_ms)))

    def _note(self, run: Run) -> Run:
        return replace(run, noted_ms=max(self._clock.now_ms(), run.noted_ms + 1))

    def _write_all_runs(self) -> None:
        self._write_runs([*(self._runs or {}).values()])

    def _write_runs(self, runs: list[Run]) -> None:
        if self._journal is not None:
            self._journal.record_runs([run for run in runs if run not in self._journaled])
        self._journaled = set(runs)


class ClusterRunRecorder(RunRecorder):
    """Keeps the record together with the other nodes of a cluster, and follows their heartbeats."""

    def __init__(self, store: Store, cluster: Cluster, journal: Journal | None, name: str) -> None:
        super().__init__(store, cluster, journal, name)
        self._remote_runs: _Runs = {}
        self._remote_nodes: list[Node] = []
        """The live nodes of other data centres that keep no record."""
        self._absences: dict[str, int] = {}
        self._read_s = self._repeated_s

    def _name_run(self, name: str) -> str:
        return self._cluster.membership.me.incarnation

    def _choose_pause_s(self) -> float:
        return LOOK_S

    async def _revise(self) -> None:
        now_s = self._clock.monotonic_s()
        is_due = self._runs is None or now_s - self._read_s >= READ_S
        if is_due:
            await self._read_remote()
        revise = partial(self._follow_heartbeats, self._look())
        if is_due or (self._runs and revise(self._runs) != self._runs):
            await self._update(revise)
            self._read_s = now_s

    async def _read_remote(self) -> None:
        runs: _Runs = {}
        nodes: list[Node] = []
        for datacenter in self._cluster.remote_datacenters:
            runs |= (found := _parse(await self._store.read_checkpoint(_name_record(datacenter))))
            if not found:
                nodes += await self._cluster.coordination.nodes(datacenter)
        self._remote_runs, self._remote_nodes = runs, nodes

    def _look(self) -> list[Node]:
        """Counts who is absent, and returns who is alive. A node whose own heartbeat has lapsed knows neither."""
        membership = self._cluster.membership
        if membership.store_problem or not membership.exclusion.is_leased:
            self._absences = {}
            return []
        nodes = [*membership.nodes, *self._remote_nodes]
        absent = {run.id for run in (self._runs or {}).values() if not run.ended_ms}
        absent -= {node.incarnation for node in nodes}
        self._absences = {key: self._absences.get(key, 0) + 1 for key in absent}
        return nodes

    def _follow_heartbeats(self, nodes: Iterable[Node], old: _Runs) -> _Runs:
        runs = {key: run for key, run in old.items() if not (run.is_observed and key in self._remote_runs)}
        if (mine := runs.get(self._me.id)) is None or mine.is_observed:
            runs[self._me.id] = self._note(replace(self._me, noted_ms=mine.noted_ms if mine else 0))
        for node in nodes:
            key = node.incarnation
            if (run := runs.get(key)) is None:
                runs[key] = self._note(Run(id=key, node=node.name, began_ms=node.started_ms, is_observed=True))
            elif run.ended_ms and not run.is_stopped:
                runs[key] = self._note(replace(run, ended_ms=0))
        for key, looks in self._absences.items():
            if looks >= ABSENT_LOOKS and key in runs:
                runs[key] = self._close(runs[key])
        return runs

    def _write_all_runs(self) -> None:
        self._write_runs([*(self._runs or {}).values(), *self._remote_runs.values()])


def _name_record(datacenter: str) -> str:
    return f"runs of {datacenter}" if datacenter else "runs"


def _parse(text: str) -> _Runs:
    """Decodes the record of runs. A damaged record counts as empty, and so is begun again."""
    try:
        return keep_latest(decode_runs(text))
    except msgspec.DecodeError as error:
        _log.warning("journal_runs_damaged", reason=str(error))
        return {}


def _trim(runs: _Runs) -> _Runs:
    ended = sorted((run for run in runs.values() if run.ended_ms), key=lambda run: run.ended_ms)
    dropped = {run.id for run in ended[:-ENDED_KEPT]}
    return {key: run for key, run in runs.items() if key not in dropped}
