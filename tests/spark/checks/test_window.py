"""Audits of a time window: which gaps belong to it, and a night of two running servers, one of them idle."""

import argparse
import gzip
from dataclasses import replace
from pathlib import Path

import pytest
from pyspark.sql import SparkSession

from cqs.model.ids import text_of
from cqs.model.message import Message
from cqs.telemetry.journal.journal import BEAT_MS
from spark_jobs.audit import Audit
from spark_jobs.checks.findings import Kind, Totals
from spark_jobs.checks.verdict import State, format_verdict_line
from spark_jobs.checks.window import Window
from spark_jobs.journal.files import find_lagging_files
from spark_jobs.journal.integrity import FileSummary, GapKind, Integrity, check_integrity
from spark_jobs.journal.pruning import TimeRange
from spark_jobs.stores.live import (
    BadWindow,
    NotFetched,
    WindowOptions,
    check_clock_not_ahead,
    now_ms,
    parse_span,
    parse_time,
    snapshot_store,
)
from tests.spark.golden import Golden, store_rows
from tests.spark.journal.summaries import summary

WINDOW = Window(since_ms=1_000, until_ms=2_000, needed_ms=2_500)
DAY_MS = 86_400_000
NOW_MS = 1_800_000_000_000


def written(until_ms: int, *, begun_ms: int = 10, incarnation: str = "i", predecessor: str = "") -> FileSummary:
    """A file without a closing line, whose server recorded its latest event at that time."""
    file = summary(1, 9, closed=False, incarnation=incarnation)
    return replace(
        file, first_ms=begun_ms, begun_ms=begun_ms, last_ms=until_ms, told_ms=until_ms, predecessor=predecessor
    )


def judged(*files: FileSummary, window: Window = WINDOW) -> Integrity:
    return window.classify_gaps(check_integrity(files))


def test_server_whose_lines_go_on_until_what_is_needed_has_no_gap() -> None:
    whole = judged(written(2_501))

    assert whole.is_whole
    assert (whole.before, whole.after) == ([], [])


def test_server_whose_lines_end_before_what_is_needed_explains_what_looks_wrong() -> None:
    for told_ms in (2_001, 2_500):
        whole = judged(written(told_ms))
        assert whole.is_whole
        assert [gap.kind for gap in whole.after] == [GapKind.NO_END]


def test_server_whose_lines_end_in_the_window_or_before_it_proves_nothing() -> None:
    for told_ms in (500, 1_500, 2_000):
        assert [gap.kind for gap in judged(written(told_ms)).gaps] == [GapKind.NO_END]


def test_killed_server_proves_nothing_until_it_starts_again() -> None:
    def killed(at_ms: int, again_ms: int) -> Integrity:
        return judged(written(at_ms), written(3_000, begun_ms=again_ms, incarnation="again", predecessor="i"))

    assert [gap.until_ms for gap in killed(1_200, 1_300).gaps] == [1_300]
    assert killed(900, 1_000).gaps
    before, after = killed(800, 999), killed(2_100, 2_200)
    assert (before.gaps, [gap.from_ms for gap in before.before]) == ([], [800])
    assert (after.gaps, [gap.from_ms for gap in after.after]) == ([], [2_100])
    assert killed(2_600, 2_700) == replace(killed(2_600, 2_700), gaps=[], before=[], after=[])


def test_file_that_was_just_begun_proves_nothing_that_the_one_before_does_not() -> None:
    """The recorder may lag: earlier events may not be written yet."""
    full = replace(summary(1, 9, ends=False), last_ms=1_900, told_ms=1_500)
    begun = replace(summary(10, 10, closed=False), first_ms=9_000, last_ms=9_000, begun_ms=9_000, told_ms=0)

    [gap] = judged(full, begun).gaps

    assert (gap.kind, gap.from_ms) == (GapKind.NO_END, 1_500)
    assert [gap.kind for gap in judged(full).gaps] == [GapKind.NO_LAST]
    assert [gap.kind for gap in judged(replace(full, told_ms=3_000)).gaps] == []


def test_clock_skew_widens_what_a_gap_touches() -> None:
    skewed = replace(WINDOW, skew_ms=100)

    assert judged(written(2_100), window=skewed).gaps
    assert judged(written(2_600), window=skewed).after
    assert not judged(written(2_601), window=skewed).after


def test_pruned_beginning_is_no_gap_of_a_later_window() -> None:
    def kept_from(begun_ms: int) -> Integrity:
        first = replace(summary(501, 600, ends=False), begun_ms=begun_ms)
        return judged(first, replace(summary(601, 700, closed=False), begun_ms=1_200, told_ms=5_000))

    assert [gap.kind for gap in kept_from(900).before] == [GapKind.MISSING]
    assert not kept_from(900).gaps
    assert [gap.kind for gap in kept_from(1_100).gaps] == [GapKind.MISSING]


def test_events_that_are_missing_where_a_clock_was_set_back_lie_between_both_times() -> None:
    """The events 10 to 19 happened in the window, whatever the clock said before and after them."""
    before = replace(summary(1, 9, ends=False), last_ms=2_900, told_ms=2_900)
    after = replace(summary(20, 29, closed=False), first_ms=500, begun_ms=500, last_ms=5_000, told_ms=5_000)

    [gap] = judged(before, after).gaps

    assert (gap.kind, gap.lines, gap.from_ms, gap.until_ms) == (GapKind.MISSING, 10, 500, 2_900)


def test_events_that_were_dropped_are_missing_since_the_last_one_before() -> None:
    """The disk was full for a while; the file that says so was begun afterwards."""
    before = replace(summary(1, 9, closed=False), told_ms=1_500)
    after = replace(summary(10, 20, closed=False), dropped=7, first_ms=3_000, last_ms=3_500, told_ms=3_500)

    [gap] = judged(before, after).gaps

    assert (gap.kind, gap.from_ms, gap.until_ms) == (GapKind.DROPPED, 1_500, 3_500)


def test_unreadable_file_may_be_of_any_time() -> None:
    assert [gap.kind for gap in judged(written(3_000), FileSummary("torn", bad=3)).gaps] == [GapKind.UNREADABLE]


def asked(**options: object) -> WindowOptions:
    told = {
        "since": None,
        "until": None,
        "margin_ms": 30_000,
        "clock_skew_ms": 5_000,
        "retention": 86_400_000,
        "fetch": "",
    }
    found = WindowOptions.of(argparse.Namespace(**told | options))
    assert found is not None
    return found


def test_times_are_dates_with_a_zone_or_so_long_ago() -> None:
    assert parse_time("8h")(NOW_MS) == NOW_MS - 8 * 3_600_000
    assert parse_time("2026-11-29T06:00:00Z")(0) == parse_time("2026-11-29T07:00:00+01:00")(1) == 1_795_932_000_000
    with pytest.raises(argparse.ArgumentTypeError, match="names no time zone"):
        parse_time("2026-11-29T06:00:00")
    for text in ("", "yesterday", "0h", "8 h", "1e3h", "٣h"):
        with pytest.raises(argparse.ArgumentTypeError, match="is not a time such as"):
            parse_time(text)


def test_span_is_a_number_and_a_unit() -> None:
    assert (parse_span("14d"), parse_span("90m")) == (14 * DAY_MS, 5_400_000)
    with pytest.raises(argparse.ArgumentTypeError, match="is not a span such as"):
        parse_span("2026-11-29")


def test_gap_too_early_to_matter_explains_nothing() -> None:
    reached = replace(WINDOW, reach=TimeRange(from_ms=900))
    first = replace(summary(501, 600, closed=False), told_ms=5_000)

    assert [gap.kind for gap in judged(replace(first, begun_ms=900), window=reached).before] == [GapKind.MISSING]
    assert judged(replace(first, begun_ms=899), window=reached).before == []


def test_window_ends_a_margin_before_the_store_is_read_and_needs_a_margin_after() -> None:
    since_ms, until_ms, life_ms = NOW_MS - 8 * 3_600_000, NOW_MS - 3_600_000, DAY_MS + DAY_MS // 2 + 5_000
    whole = asked(since=parse_time("8h")).window(NOW_MS, NOW_MS + 60_000)

    reach = TimeRange(since_ms - life_ms, None, 5_000)
    assert whole == Window(since_ms, NOW_MS - 35_000, NOW_MS + 90_000, 5_000, reach)
    reach = TimeRange(0, until_ms + life_ms, 5_000)
    assert asked(until=parse_time("1h")).window(NOW_MS, None) == Window(0, until_ms, until_ms + 30_000, 5_000, reach)


def test_window_that_ends_too_late_is_refused() -> None:
    with pytest.raises(BadWindow, match=r"--until .* is too late"):
        asked(until=parse_time("34s")).window(NOW_MS, None)
    with pytest.raises(BadWindow, match=r"--since .* is too late"):
        asked(since=parse_time("34s")).window(NOW_MS, None)
    with pytest.raises(BadWindow, match=r"--until -\d+ ms"):
        asked(until=parse_time("999999d")).window(NOW_MS, None)
    with pytest.raises(BadWindow, match="is after --until"):
        asked(since=parse_time("1h"), until=parse_time("2h")).window(NOW_MS, None)
    assert asked(until=parse_time("35s")).window(NOW_MS, None).until_ms == NOW_MS - 35_000


def test_what_a_process_has_not_written_yet_is_waited_for(tmp_path: Path) -> None:
    golden = Golden(tmp_path, seed=4)
    served, dead = golden.journals
    queue = golden.queue("orders")
    for journal in golden.journals:
        journal.sent(queue, [golden.message(queue)])
        journal.flush()
    golden.tick(10)
    now = golden.clock.now_ms()
    dead.writing.abandon()

    late = find_lagging_files([str(tmp_path), "s3://journals"], now)
    served.revealed(queue, 1)
    served.flush()

    assert [name.partition(".")[0] for name in late] == ["node-a"]
    assert find_lagging_files([str(tmp_path)], now) == []
    assert len(find_lagging_files([str(tmp_path)], now + 1)) == 1


def test_journals_that_do_not_come_are_told(tmp_path: Path) -> None:
    options = asked(until=parse_time("1h"), margin_ms=0, clock_skew_ms=0)

    with pytest.raises(NotFetched, match="ended with 3"):
        snapshot_store(lambda: None, options, [str(tmp_path)], str(tmp_path / "stage"), "exit 3")
    assert snapshot_store(lambda: None, options, [str(tmp_path)], str(tmp_path / "stage"), "true")[0] is None


def test_journals_are_fetched_of_servers_that_run_only() -> None:
    with pytest.raises(BadWindow, match="--fetch requires --since or --until"):
        WindowOptions.of(argparse.Namespace(since=None, until=None, fetch="true"))


def test_window_begins_when_there_is_a_journal() -> None:
    assert str(WINDOW.begun_with(1_500)) == "from 1970-01-01T00:00:01Z until 1970-01-01T00:00:02Z"
    assert [WINDOW.begun_with(began_ms).since_ms for began_ms in (500, 1_500, 9_000)] == [1_000, 1_500, 2_000]


def test_clock_of_a_node_that_is_ahead_is_told() -> None:
    check_clock_not_ahead(now_ms() + 50_000, 60_000)
    with pytest.raises(BadWindow, match="ahead of this one"):
        check_clock_not_ahead(now_ms() + 60_000, 10_000)


def test_what_waits_is_told_beside_what_was_lost_of_earlier_sends() -> None:
    lost = Totals(acknowledged=10, deleted=7, found={Kind.LOST.value: 3}, lost_older=2)

    assert Window(0, 1_000, 2_000).describe(lost).endswith(": 10 messages sent, 7 ended, 2 not settled yet")


def test_a_move_is_no_send() -> None:
    text = WINDOW.describe(Totals(acknowledged=64, moved_in=3, deleted=60, ended_otherwise=3))

    assert text.endswith(": 61 messages sent and 3 moved in from another queue, 63 ended, 1 not settled yet")


def test_an_empty_window_says_that_later_messages_are_not_judged() -> None:
    text = Window(0, 1_000, 2_000).describe(Totals())

    assert text.endswith("until 1970-01-01T00:00:01Z: 0 messages sent; those sent after that need a later audit")


SENT, DELETED, DELETED_LATER = 20, 11, 3


class Night:
    """Plays the night. `stored`: what the store contains when it is read, some time after the window."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        golden = self.golden = Golden(folder, seed=9)
        served, quiet = golden.journals
        golden.journals = [served]
        queue = self.queue = golden.queue("orders")
        self.before = golden.send(queue, 4)
        self.ended_before = golden.send(queue, 1)
        golden.consume(queue, *self.ended_before)
        golden.tick(60_000)
        since_ms = golden.clock.now_ms()
        golden.tick()
        golden.receive(queue, self.before[0])
        self.within = golden.send(queue, SENT)
        golden.consume(queue, *self.within[:DELETED])
        golden.tick()
        until_ms = golden.clock.now_ms()
        golden.tick(60_000)
        golden.consume(queue, *self.within[DELETED : DELETED + DELETED_LATER])
        self.after = golden.send(queue, 2)
        self.stranger = golden.message(queue)
        self.window = Window(since_ms, until_ms, golden.clock.now_ms() + 30_000)
        for _ in range(5):
            golden.tick(BEAT_MS)
            served.beat()
            quiet.beat()
        served.flush()
        quiet.flush()

    @property
    def stored(self) -> list[Message]:
        return [*self.before, *self.within[DELETED + DELETED_LATER :], *self.after]

    def audited(self, spark: SparkSession, output: Path, stored: list[Message]) -> Audit:
        from spark_jobs.audit import Rules, audit

        there = store_rows(spark, [(self.queue, one) for one in stored])
        return audit(spark, [str(self.folder)], str(output), Rules(has_all_nodes=True, window=self.window), there)


@pytest.fixture(scope="module")
def night(tmp_path_factory: pytest.TempPathFactory) -> Night:
    return Night(tmp_path_factory.mktemp("night") / "journal")


@pytest.mark.extended
def test_night_of_servers_that_run_is_proven_a_quiet_one_among_them(
    spark: SparkSession, tmp_path: Path, night: Night
) -> None:
    found = night.audited(spark, tmp_path, night.stored)

    assert (found.verdict.state, found.verdict.lost) == (State.PROVEN, 0), found.verdict.reasons
    assert found.totals.acknowledged == SENT
    assert (found.totals.received, found.totals.deleted) == (DELETED + DELETED_LATER, DELETED + DELETED_LATER)
    assert found.verdict.reasons[-1].endswith(": 20 messages sent, 14 ended, 6 not settled yet")
    assert found.integrity.is_whole
    [queue] = found.tables["queues"]
    assert (queue["acknowledged"], queue["receives"], queue["loss_rate"]) == (SENT, 2, 0)


def test_losses_of_the_night_are_found_and_later_ones_are_not_counted(
    spark: SparkSession, tmp_path: Path, night: Night
) -> None:
    """Missing: a message of the night, one received in it, one sent before it and one sent after it. Wrongly there: a
    message that ended before, one that nobody sent and, after the night, another one that nobody sent."""
    heard, earlier, *rest = night.stored
    lost, later = night.within[-1], night.after[0]
    there = [one for one in rest if one.address not in (lost.address, later.address)]
    there += [*night.ended_before, night.stranger]

    found = night.audited(spark, tmp_path, there)

    assert found.store is not None
    assert (found.store.lost, found.store.still_stored, found.store.orphans) == (2, 1, 0)
    assert found.totals.found == {
        "lost": 2,
        "not received": 5,
        "ended but still stored": 1,
        "open before the window": 1,
    }
    assert (found.verdict.state, found.verdict.lost) == (State.VIOLATED, 2)
    told = {(row["kind"], row["address"]) for row in found.tables["findings"]}
    assert {("lost", text_of(one.address)) for one in (heard, lost)} < told
    assert ("open before the window", text_of(earlier.address)) in told
    assert found.verdict.reasons[-1].endswith(": 20 messages sent, 14 ended, 5 not settled yet")


@pytest.mark.extended
def test_night_in_which_a_server_was_killed_is_unproven(spark: SparkSession, tmp_path: Path) -> None:
    """Its file, which the next server finishes, ends in the night."""
    night = Night(tmp_path / "journal")
    [quiet] = [path for path in night.folder.iterdir() if path.name.startswith("node-b")]
    opened = quiet.read_bytes().splitlines(keepends=True)[0]
    quiet.with_suffix(".gz").write_bytes(gzip.compress(opened))
    quiet.unlink()

    found = night.audited(spark, tmp_path / "audit", night.stored)

    assert [(gap.kind, gap.node) for gap in found.integrity.gaps] == [(GapKind.NO_END, "node-b")]
    assert found.verdict.state is State.UNPROVEN
    assert " lost unproven " in format_verdict_line(found.totals, found.verdict, "r")
