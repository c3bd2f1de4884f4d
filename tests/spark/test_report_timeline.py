"""The report's section with the audit's time line. It needs PySpark installed, but starts no session."""

import re

from cqs.statement import Statement
from spark_jobs.report.timeline import render_timeline
from tests.statements import LOST_ID, build_month


def test_the_report_links_each_column_to_its_messages():
    html = render_timeline(build_month())
    periods = dict(part.split('"', 1) for part in html.split('<div class="period" id="')[1:])
    [violated] = re.findall(r'class="violated" href="#([^"]+)', html)
    *_, latest = periods.values()

    assert re.findall(r'href="#([^"]+)', html) == list(periods)
    assert LOST_ID in periods[violated] and "&lt;b&gt;not in" in periods[violated] and "is cut" not in periods[violated]
    assert "▲2 the loss of redis-1, 2027-01-01 11:40 UTC" in latest and "is cut" in latest


def test_a_statement_of_no_time_has_no_section():
    assert render_timeline(Statement(text="", from_ms=0, until_ms=0)) == ""
