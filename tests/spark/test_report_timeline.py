"""The report's section with the audit's time line. It needs PySpark installed, but starts no session."""

import re
from types import SimpleNamespace

from msgspec.structs import replace

from cqs.telemetry.audit.statement import Statement
from spark_jobs.checks.accounts import Period
from spark_jobs.checks.statement import INCIDENTS_MAX, Ledger, build_statement
from spark_jobs.report.timeline import render_timeline
from tests.support.statements import LOST_ID, build_month


def test_the_report_links_each_column_to_its_messages():
    html = render_timeline(build_month())
    periods = dict(part.split('"', 1) for part in html.split('<div class="period" id="')[1:])
    [violated] = re.findall(r'class="violated" href="#([^"]+)', html)
    *_, latest = periods.values()

    assert re.findall(r'href="#([^"]+)', html) == list(periods)
    assert LOST_ID in periods[violated] and "&lt;b&gt;not in" in periods[violated] and "is cut" not in periods[violated]
    assert "▲2 the loss of redis-1, 2027-01-01 11:40 UTC" in latest and "is cut" in latest
    assert "Messages that ended normally are not listed." in periods[violated]


def test_a_statement_of_no_time_has_no_section():
    assert render_timeline(Statement(text="", from_ms=0, until_ms=0)) == ""


def test_a_finding_has_its_name_in_texts_and_the_time_when_it_was_found():
    month = build_month()
    example = replace(month.examples[0], kind="perhaps ended", found_ms=month.until_ms - 180_000)

    html = render_timeline(replace(month, examples=(example,)))

    assert "undecided loss" in html and "perhaps" not in html and "2027-01-01 11:57" in html


def test_the_report_says_how_many_incidents_it_leaves_out():
    faults = [
        SimpleNamespace(describe=lambda: "a fault", from_ms=at, until_ms=at) for at in range(2, INCIDENTS_MAX + 5)
    ]
    period = Period(1, 60_000, is_final=True, gaps=())

    statement = build_statement(Ledger(), period, SimpleNamespace(faults=faults, counted_ms=0), 60_000)

    assert "leaves out 3 earlier incidents" in render_timeline(statement)
    assert "leaves out" not in render_timeline(build_month())
