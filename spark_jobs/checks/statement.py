"""Builds the audit's statement (`cqs.telemetry.audit.statement`), which says until when every message is accounted for,
and gives a verdict on each window. A window is the minute in which messages were sent. This module runs no Spark
job."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec

from cqs.telemetry.audit.statement import WINDOW_MS, Example, Incident, Sighting, Statement, Status, Window
from cqs.util.plural import counted, plural
from spark_jobs.checks.accounts import COUNTS, EXAMPLES_A_STATUS, SIGHTINGS_A_SERVER, Period
from spark_jobs.checks.evidence import Evidence
from spark_jobs.checks.figures import HOUR_MS
from spark_jobs.checks.findings import LOSSES, Kind, Tally
from spark_jobs.checks.window import format_utc

DAY_MS = 24 * HOUR_MS
SHOWN_MS = 30 * DAY_MS
INCIDENTS_MAX = 200
_CAUSES_NAMED, _QUEUES_NAMED = 2, 5
_CENSUS_LAG_MS = 900_000
"""The answer says so if the census is further behind."""
RECENT_MS = 300_000
"""An open message needs evidence of this age at most: an event, or a round of its store's census that did not fail. A
large backlog takes many rounds, but its count may not be over a day behind."""


@dataclass(frozen=True, slots=True)
class Ledger:
    """Holds the running counts of all queues together, from which the statement is built. It grows only with the number
    of faults that have caused findings."""

    windows: dict[int, dict[str, int]] = field(default_factory=dict)
    """Counts by the start of their window or, after a day, their hour. Those at 0 are too old to be shown."""
    tallies: list[Tally] = field(default_factory=list)
    examples: list[Example] = field(default_factory=list)
    sightings: list[Sighting] = field(default_factory=list)

    def add(self, rows: Mapping[str, list[dict[str, Any]]], latest_ms: int) -> Ledger:
        """Returns the ledger with these results added. The rows under `windows` and `tallies` are changes of counts.
        The rows under `examples` replace the examples of the messages under `judged`. Pending tallies, open examples
        and `sightings` are always replaced."""
        tallies: dict[tuple[object, ...], Tally] = {}
        settled = [one for one in self.tallies if one.status is not Status.PENDING]
        for one in (*settled, *msgspec.convert(rows["tallies"], list[Tally])):
            if known := tallies.get(key := (one.status, one.kind, one.cause, one.cause_ms)):
                one = msgspec.structs.replace(
                    one, count=known.count + one.count, last_ms=max(known.last_ms, one.last_ms)
                )
            tallies[key] = one
        judged = {row["address"] for row in rows.get("judged", ())}
        kept = [one for one in self.examples if one.status is not Status.OPEN and one.address not in judged]
        examples = sorted([*msgspec.convert(rows["examples"], list[Example]), *kept], key=lambda one: -one.window_ms)
        return Ledger(
            _add_windows([*self.windows.items(), *((row["window_ms"], row) for row in rows["windows"])], latest_ms),
            [one for one in tallies.values() if one.count > 0],
            [one for status in Status for one in [e for e in examples if e.status is status][:EXAMPLES_A_STATUS]],
            msgspec.convert(rows.get("sightings", []), list[Sighting]),
        )

    def count(self, name: str) -> int:
        """Returns the sum of one of the counts over all windows."""
        return sum(counts[name] for counts in self.windows.values())

    def find_period(self, evidence: Evidence, from_ms: int, complete_ms: int, *, is_running: bool) -> Period:
        """Returns the time that is accounted for. It ends with the journals, or before the first pending finding.
        Without the store, it covers an open message only as far as the judged records show that it still waits."""
        pending = [one.first_ms - 1 for one in self.tallies if one.status is Status.PENDING]
        gaps = [doubt for doubt in evidence.doubts if doubt.is_gap]
        judged_ms = min([complete_ms, *pending])
        waiting = [window_ms for window_ms, counts in self.windows.items() if counts["open"]]
        waiting += [complete_ms // WINDOW_MS * WINDOW_MS] * is_running  # Or the next send would set the time back.
        unseen = []
        if waiting and not (evidence.has_store or evidence.is_drained):
            complete_ms = min(complete_ms, max(min(waiting), min(evidence.recorded_ms, evidence.counted_ms)))
            for one in self.sightings:
                round_ms, counted_ms = evidence.stores.find_census(
                    one.incarnation, (one.account, one.queue), one.seen_ms
                )
                seen_ms = max(one.seen_ms, counted_ms)
                complete_ms = min(complete_ms, seen_ms)
                if max(seen_ms, round_ms) < judged_ms - RECENT_MS or seen_ms < judged_ms - DAY_MS:
                    unseen.append(msgspec.structs.replace(one, seen_ms=seen_ms))
        unseen.sort(key=lambda one: (one.seen_ms, one.account, one.queue))
        is_final = not (is_running or pending or unseen)
        return Period(from_ms, min(complete_ms, judged_ms), is_final, gaps, judged_ms, unseen[:SIGHTINGS_A_SERVER])


def _measure_window(from_ms: int, latest_ms: int) -> int:
    return WINDOW_MS if from_ms // HOUR_MS >= (latest_ms - DAY_MS) // HOUR_MS else HOUR_MS


def _add_windows(parts: Iterable[tuple[int, Mapping[str, int]]], latest_ms: int) -> dict[int, dict[str, int]]:
    sums: dict[int, dict[str, int]] = defaultdict(lambda: dict.fromkeys(COUNTS, 0))
    for from_ms, counts in parts:
        from_ms -= from_ms % _measure_window(from_ms, latest_ms)
        for name in COUNTS:
            sums[from_ms if from_ms > latest_ms - SHOWN_MS else 0][name] += counts.get(name, 0)
    return dict(sorted(sums.items()))


def build_statement(ledger: Ledger, period: Period, evidence: Evidence, latest_ms: int, popped: int = 0) -> Statement:
    """Builds the audit's statement: its text, the verdict of each window, and the incidents. `latest_ms` is the time of
    the last event, and `popped` counts the messages that single delivery has cost."""
    shown_ms = max(period.from_ms, latest_ms - SHOWN_MS)
    spans = [(one.text, one.from_ms, one.until_ms, True) for one in period.gaps]
    spans += [(one.describe(), one.from_ms, one.until_ms, False) for one in evidence.faults]
    incidents = [
        Incident(text=text, from_ms=max(from_ms, shown_ms), until_ms=min(until_ms, latest_ms), is_gap=is_gap)
        for text, from_ms, until_ms, is_gap in sorted(spans, key=lambda span: span[1])
        if shown_ms < until_ms and from_ms <= latest_ms
    ]
    omitted, incidents = len(incidents[:-INCIDENTS_MAX]), incidents[-INCIDENTS_MAX:]
    gaps, windows = [one for one in incidents if one.is_gap], []
    empty = {time_ms for gap in gaps for time_ms in (*range(gap.from_ms, gap.until_ms, WINDOW_MS), gap.until_ms)}
    for from_ms, counts in _add_windows([*ledger.windows.items(), *((ms, {}) for ms in empty)], latest_ms).items():
        length_ms = _measure_window(from_ms, latest_ms)
        verdict = period.judge(from_ms, counts["lost"] + counts["violations"], counts["undecided"], length_ms)
        if from_ms:
            windows.append(Window(from_ms=from_ms, until_ms=from_ms + length_ms, verdict=verdict, **counts))
    until_ms = period.until_ms if period.until_ms > period.from_ms else 0
    sentences = list(_describe(ledger, gaps, until_ms, popped))
    if period.unseen:
        since = format_minute(period.unseen[0].seen_ms)
        sentences.append(f"No census has shown the open messages of {_count_queues(period)} since {since}.")
    elif period.judged_ms - max(period.until_ms, period.from_ms, evidence.counted_ms) > _CENSUS_LAG_MS:
        sentences.append(f"The census is behind: the events are judged until {format_minute(period.judged_ms)}.")
    return Statement(
        text=" ".join(sentences),
        from_ms=shown_ms,
        until_ms=until_ms,
        judged_ms=period.judged_ms if period.judged_ms > period.from_ms else 0,
        windows=tuple(windows),
        incidents=tuple(incidents),
        omitted_incidents=omitted,
        examples=tuple(ledger.examples),
        unseen=tuple(period.unseen),
        **{name: ledger.count(name) for name in COUNTS},
    )


def describe_unseen(period: Period) -> tuple[str, ...]:
    """Names the queues whose open messages lack recent evidence, in a sentence. There is none without such a queue."""
    names = list(dict.fromkeys(f"{one.account}/{one.queue}" for one in period.unseen))
    named = ", ".join(names[:_QUEUES_NAMED]) + ", …" * (len(names) > _QUEUES_NAMED)
    text = f"no census shows whether the open messages of {_count_queues(period)} are waiting or lost ({named})"
    return (f"{text}: run a batch audit against the store",) if names else ()


def _count_queues(period: Period) -> str:
    count = len({(one.account, one.queue) for one in period.unseen})
    return "at least " * (len(period.unseen) == SIGHTINGS_A_SERVER) + counted(count, "queue")


def _describe(ledger: Ledger, gaps: Sequence[Incident], until_ms: int, popped: int) -> Iterable[str]:
    """Yields the sentences of the answer."""
    yield f"Accounted for until {format_minute(until_ms)} UTC." if until_ms else "No time is accounted for yet."
    yield ", ".join(f"{ledger.count(name):,} {name}" for name in ("ended", "open", "lost")) + "."
    of = {status: [one for one in ledger.tallies if one.status is status] for status in Status}
    if count := ledger.count("violations"):
        kinds = sorted({one.kind for one in of[Status.VIOLATION] if one.kind not in LOSSES})
        yield f"{count:,} {plural(count, 'violation', 'violations')}: {', '.join(kinds)}."
    causes = {status: [(one.cause_ms, one.cause) for one in tallies if one.cause] for status, tallies in of.items()}
    early: Counter[Status] = Counter()
    for one in ledger.tallies:
        early[one.status] += one.count if one.kind in (Kind.HIDDEN_TOO_SHORT, Kind.RESURRECTED, Kind.DUPLICATE) else 0
    if count := early[Status.EXPLAINED]:
        named = _name(causes[Status.EXPLAINED], until_ms)
        yield f"{count:,} {plural(count, 'duplicate', 'duplicates')}, explained by {named}."
    if (count := ledger.count("duplicates") - early.total()) > 0:
        yield f"{count:,} delivered again after a visibility timeout."
    if popped:
        yield f"{popped:,} ended by a pop that a fault interrupted."
    if count := ledger.count("undecided"):
        named, partly = _name(causes[Status.UNDECIDED], until_ms), not all(one.cause for one in of[Status.UNDECIDED])
        yield f"{count:,} undecided{f', some in {named}' if named and partly else f', in {named}' if named else ''}."
    recent = {(gap.from_ms, gap.text) for gap in gaps if gap.until_ms > until_ms - DAY_MS}
    if others := recent - set(causes[Status.UNDECIDED]):
        yield f"Events may be missing in {_name(others, until_ms)}."


def _name(causes: Iterable[tuple[int, str]], today_ms: int) -> str:
    """Names the latest of these causes, with the date of those from another day."""
    today = format_minute(today_ms)[:11]
    texts = (f"{text} at {format_minute(ms).removeprefix(today)}" if ms else text for ms, text in sorted(causes))
    names = list(dict.fromkeys(texts))
    return " and ".join(names[-_CAUSES_NAMED:]) + f", and {len(names) - _CAUSES_NAMED} more" * (
        len(names) > _CAUSES_NAMED
    )


def format_minute(ms: int) -> str:
    """Formats a time in UTC: 2026-09-21 22:40."""
    return format_utc(ms)[:16].replace("T", " ")
