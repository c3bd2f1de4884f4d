"""Which times the files that the stream has read cover: its watermark and its gaps. Pure arithmetic, without Spark.

A gap can hide the end of a message that was last seen before the gap ended, and of no other:

    ── sent a ──┬── sent b ──┬── sent c ──── all three are gone ────►     a, b: perhaps ended     c: lost
                └─── gap ────┘

So every gap gets an end, except that of a server which is on record as running:

    a server whose run is recorded     when the record says that it ended
    one that the record has lost       when no journal has named it for UNNAMED_MS_MAX, as after a restore
    another that falls silent          a delay after its last line
    a file that shows no time          a delay after the stream noticed it
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from posixpath import basename
from urllib.parse import unquote

import msgspec

from cqs.runs import Run, decode_runs, encode_runs
from spark_jobs.checks.loss import NEVER_MS
from spark_jobs.journal.integrity import FileSummary, Gap, GapKind, check_integrity, condense, find_run_ids
from spark_jobs.stream.checkpoint import StateMetadata

REMEMBERED_MS = 30 * 86_400_000
"""How long an incarnation that ended without a gap is known. A file of it that comes again later has late lines."""
AHEAD_MS_MAX = 60_000
"""How far a server's clock may be ahead of the audit's, besides the skew that is allowed for."""
UNNAMED_MS_MAX = 1_500_000
"""In this time every journal names each running server twice (`cqs.node.runs.REPEAT_S`)."""


@dataclass(frozen=True, slots=True)
class Delays:
    """`delay_ms`: how long after its event a line may arrive. `skew_ms`: how far clocks may differ. Both may change at
    a restart."""

    delay_ms: int
    skew_ms: int = 0

    def limit_ms(self, clock_ms: int) -> int:
        """The latest time that a line can truly have when the audit's clock shows this one."""
        return clock_ms + self.skew_ms + AHEAD_MS_MAX


def select_unread(known: Sequence[FileSummary], new: Sequence[FileSummary]) -> list[FileSummary]:
    """Without the files of which every line was read before."""
    paths = {file.path for file in new if not any(_contains(one, file) for one in known)}
    return [file for file in new if file.path in paths]


def _contains(known: FileSummary, file: FileSummary) -> bool:
    is_same = (known.node, known.incarnation) == (file.node, file.incarnation)
    return known.node != "" and is_same and known.first <= file.first and file.last <= known.last


def advance(
    then: StateMetadata,
    new: Sequence[FileSummary],
    delays: Delays,
    clock_ms: int,
    find_gaps: Callable[[int], Sequence[Gap]],
) -> StateMetadata:
    """The metadata after these files. One with a time in the future does not move the mark, which never goes back and
    would make every later line late."""
    limit_ms = delays.limit_ms(clock_ms)
    latest_ms = max([then.latest_ms, *(file.last_ms for file in new if file.last_ms <= limit_ms)])
    noticed_ms = min(latest_ms + delays.delay_ms, clock_ms) if latest_ms else clock_ms
    new = _clamp_runs(then.files, new, clock_ms, limit_ms)
    files = [_clamp(file, clock_ms) if file.last_ms > limit_ms else file for file in (*then.files, *new)]
    files = [file if file.node or file.last_ms else replace(file, last_ms=noticed_ms) for file in files]
    now = replace(then, files=condense(files, then.settled_ms - REMEMBERED_MS), latest_ms=latest_ms)
    now = replace(now, named_ms=_note_named_runs(now, new))
    now = _move_mark(now, delays, may_wait=bool(then.files))
    now = replace(now, unread=_list_unread(now, new, find_gaps(now.mark_ms), noticed_ms, delays.delay_ms))
    return now.with_skew(max((file.last_ms for file in new), default=0) - clock_ms, limit_ms - clock_ms)


def rewind(then: StateMetadata, delays: Delays, clock_ms: int) -> StateMetadata:
    """The same metadata, unless its times are in the future: a clock was ahead when it was written."""
    if then.latest_ms <= delays.limit_ms(clock_ms):
        return then
    mark_ms = clock_ms - delays.delay_ms
    then = replace(then, latest_ms=clock_ms, mark_ms=mark_ms, settled_ms=mark_ms - delays.skew_ms)
    return replace(then, doubted_ms=clock_ms, skewed_ms=clock_ms, waiting_since_ms=0)


def _clamp(file: FileSummary, clock_ms: int) -> FileSummary:
    """A file from the future was written by now, but does not show until when its server's journal is complete."""
    first_ms, last_ms, begun_ms = (min(one, clock_ms) for one in (file.first_ms, file.last_ms, file.begun_ms))
    return replace(file, told_ms=0, first_ms=first_ms, last_ms=last_ms, begun_ms=begun_ms)


def _clamp_runs(
    known: Sequence[FileSummary], new: Sequence[FileSummary], clock_ms: int, limit_ms: int
) -> list[FileSummary]:
    """The new files, in which a run that is dated in the future has the time at which that entry was first read."""
    entries = {(run.id, run.noted_ms): run for file in known for run in decode_runs(file.runs)}

    def clamp(run: Run) -> Run:
        ahead = {name: clock_ms for name in ("began_ms", "ended_ms") if getattr(run, name) > limit_ms}
        return entries.get((run.id, run.noted_ms), msgspec.structs.replace(run, **ahead)) if ahead else run

    return [replace(file, runs=encode_runs(map(clamp, decode_runs(file.runs)))) for file in new]


def _note_named_runs(now: StateMetadata, new: Sequence[FileSummary]) -> dict[str, int]:
    named = {file.run for file in new} | {run.id for file in new for run in decode_runs(file.runs)}
    ended = {run.id for file in now.files for run in decode_runs(file.runs) if run.ended_ms}
    times = now.named_ms | dict.fromkeys(named, now.latest_ms)
    return {run: time_ms for run, time_ms in times.items() if run and run not in ended}


def _move_mark(now: StateMetadata, delays: Delays, *, may_wait: bool) -> StateMetadata:
    """The mark waits one more delay for files that are overdue. After an outage of the storage, the first server to
    deliver would otherwise make the lines of all others late."""
    mark_ms = max(now.mark_ms, now.latest_ms - delays.delay_ms)
    overdue = [
        gap.from_ms
        for gap in check_integrity(now.files).gaps
        if gap.until_ms is None or gap.kind is GapKind.MISSING
        if gap.from_ms is not None and now.mark_ms < gap.from_ms <= mark_ms
    ]
    since_ms = now.waiting_since_ms or now.latest_ms
    if may_wait and overdue and mark_ms < since_ms:
        mark_ms = min(overdue) - 1
    else:
        since_ms = 0
    settled_ms = max(now.settled_ms, mark_ms - delays.skew_ms)
    return replace(now, mark_ms=mark_ms, settled_ms=settled_ms, waiting_since_ms=since_ms)


def _list_unread(
    now: StateMetadata, new: Sequence[FileSummary], found: Sequence[Gap], noticed_ms: int, delay_ms: int
) -> list[Gap]:
    """The gaps of files that gave no line. Spark tries a file once, so an unreadable one stays a gap when it is mended
    or removed, until a file of its name is read. An open file is none if its server's finished files reach as far."""
    read, last_ms = {_name(file.path) for file in new}, _find_last_times(now.files)
    ends = {gap.path: gap.until_ms for gap in now.unread}
    gaps = {gap.path: gap for gap in now.unread if gap.kind is GapKind.UNREADABLE and _name(gap.path) not in read}
    for gap in found:
        if last_ms.get((gap.node, gap.incarnation), 0) <= (gap.from_ms or 0):
            until_ms = gap.from_ms + delay_ms if gap.from_ms else ends.get(gap.path, noticed_ms)
            gaps[gap.path] = replace(gap, until_ms=gap.until_ms or until_ms)
    return list(gaps.values())


def _name(path: str) -> str:
    return unquote(basename(path)).lstrip("._")


def _find_last_times(files: Sequence[FileSummary]) -> dict[tuple[str, str], int]:
    in_order = sorted(files, key=lambda file: file.last_ms)
    return {(file.node, file.incarnation): file.last_ms for file in in_order if file.node}


def list_gaps(now: StateMetadata, delay_ms: int) -> list[Gap]:
    """All gaps. What a running server has not delivered is one once it has been silent for the whole delay."""
    certain = set(check_integrity(now.files, is_running=True).gaps)
    due_ms, last_ms = max(now.mark_ms, now.latest_ms - delay_ms), _find_last_times(now.files)
    recorded = find_run_ids(now.files)

    def find_end(gap: Gap) -> int | None:
        writer = gap.node, gap.incarnation
        if writer in last_ms and writer not in recorded:
            return last_ms[writer] + delay_ms
        until_ms = now.named_ms.get(recorded.get(writer, gap.incarnation), NEVER_MS) + UNNAMED_MS_MAX
        return until_ms if until_ms <= now.mark_ms else None

    gaps = [gap for gap in check_integrity(now.files).gaps if gap in certain or (gap.from_ms or 0) <= due_ms]
    return [*(replace(gap, until_ms=gap.until_ms or find_end(gap)) for gap in gaps), *now.unread]


def select_settled(gaps: Sequence[Gap], now: StateMetadata) -> list[Gap]:
    """Those that began early enough to explain what is settled."""
    return [gap for gap in gaps if (gap.from_ms or 0) <= now.settled_ms]


def find_doubted_ms(gaps: Sequence[Gap], now: StateMetadata) -> int:
    """The time until which events may be missing: in these gaps, by sampling, or by other signs."""
    sampled = [file.last_ms for file in now.files if file.sampled > 1]
    return max([now.doubted_ms, *sampled, *(gap.until_ms or NEVER_MS for gap in gaps)])
