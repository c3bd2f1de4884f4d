"""The layout of the audit's time line."""

from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from cqs.telemetry.audit.statement import WINDOW_MS, Statement, Window
from cqs.telemetry.audit.timeline import COLUMNS_MAX, lay_out, select_all, select_period
from tests.support.statements import DAY_MS, HOUR_MS, NOON_MS, build_minute, build_month

MONTH = build_month()


def test_one_bad_minute_of_a_month_fills_a_column_at_every_scale():
    period, lengths = select_all(MONTH), []
    for _ in range(4):
        [period] = [one.period for one in lay_out(MONTH, period) if one.period.verdict == "violated"]
        lengths.append(period.until_ms - period.from_ms)

    assert lengths == [DAY_MS, HOUR_MS, 2 * WINDOW_MS, WINDOW_MS]
    assert period.label == "2026-12-31 16:00 to 16:01 UTC: violated"
    assert period.summary == "500 messages, 498 ended, 2 lost"
    assert not period.is_cut


@given(st.sets(st.integers(1, 3_000) | st.integers(1, 10**20), min_size=1))
def test_every_window_and_the_mark_are_in_exactly_one_of_a_few_columns(minutes):
    windows = [
        Window(from_ms=at * WINDOW_MS, until_ms=(at + 1) * WINDOW_MS, verdict="proven") for at in sorted(minutes)
    ]
    statement = Statement(text="", from_ms=0, until_ms=windows[0].until_ms, windows=tuple(windows))

    columns = lay_out(statement, select_all(statement))

    assert len(columns) <= COLUMNS_MAX
    assert [window for one in columns for window in one.period.windows] == windows
    assert sum(one.mark_percent is not None for one in columns) == 1


def test_a_minute_that_was_merged_leads_to_its_hour():
    period = select_period(MONTH, MONTH.from_ms + WINDOW_MS, MONTH.from_ms + 2 * WINDOW_MS)

    assert [one.period.windows for one in lay_out(MONTH, period)] == [MONTH.windows[:1]]


def test_time_without_a_window_is_idle_only_if_it_is_accounted_for():
    statement = replace(build_minute(), windows=())
    columns = lay_out(statement, select_period(statement, statement.from_ms, NOON_MS + WINDOW_MS))

    assert [one.period.verdict for one in columns] == ["idle", "pending"]


def test_a_loss_shows_where_it_was_found_as_well_as_where_it_was_sent():
    loss = replace(MONTH.examples[0], found_ms=NOON_MS - HOUR_MS)
    statement = replace(MONTH, examples=(loss,))

    sent, found = [one for one in lay_out(statement, select_all(statement)) if one.period.listed == [loss]]

    assert (sent.symbol, found.symbol) == ("✕", "…!")
    assert found.period.summary.endswith("A loss of earlier messages was found")


def test_a_loss_that_was_found_at_no_known_time_does_not_stretch_the_line():
    statement = replace(MONTH, examples=(replace(MONTH.examples[0], found_ms=1 << 62),))

    assert select_all(statement).until_ms == select_all(MONTH).until_ms
