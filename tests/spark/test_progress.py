"""A running audit shows its stage and the share done, on standard error alone."""

import io
import re
import sys
import time
from types import SimpleNamespace

import pytest

from cqs.util.progress import ERASE, showing_progress
from spark_jobs.common import progress
from spark_jobs.common.progress import Stage, enter_stage, showing_stages
from tests.support.waiting import wait_until


@pytest.mark.extended
def test_the_stage_and_the_share_of_the_running_job_are_shown(spark, capsys, monkeypatch):
    monkeypatch.setattr(progress, "TERMINAL_EVERY_S", 0.1)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)

    with showing_stages(spark):
        enter_stage(Stage.JUDGING)
        spark.sparkContext.parallelize([0, 0, 0, 4], 4).foreach(time.sleep)

    out, err = capsys.readouterr()
    assert re.search(r"audit: \d+:\d\d stage 2 of 4, judging the messages: Spark job \d+ is 75 % done\r", err), err
    assert err.endswith(ERASE) and "\n" not in err and not out


def test_a_log_gets_whole_lines(capsys, monkeypatch):
    monkeypatch.setattr(progress, "LOG_EVERY_S", 0.01)
    idle = SimpleNamespace(statusTracker=lambda: SimpleNamespace(getActiveJobsIds=list))
    monkeypatch.setattr(sys, "stderr", log := io.StringIO())

    with showing_stages(SimpleNamespace(sparkContext=idle)):
        wait_until(lambda: log.getvalue().endswith("\n"), within_s=20)

    assert re.fullmatch(r"(audit: 0:\d\d preparing\n)+", log.getvalue()) and not capsys.readouterr().out


def test_a_short_audit_logs_no_progress(capsys):
    with showing_stages(None):
        enter_stage(Stage.READING)

    assert capsys.readouterr() == ("", "")


def test_another_line_erases_the_progress_first(capsys, monkeypatch):
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)

    with showing_progress() as show:
        show("a long text")
        print("short", file=sys.stderr)

    assert capsys.readouterr().err == f"{ERASE}a long text\r{ERASE}short\n{ERASE}"
