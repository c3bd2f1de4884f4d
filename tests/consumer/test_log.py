"""The log of `cqs work`."""

import pytest
import structlog

from cqs.consumer import App, Job
from cqs.consumer.log import set_up_structlog
from cqs.consumer.outcomes import judge


@pytest.mark.parametrize("is_terminal", [False, True])
def test_a_long_exception_is_logged_with_its_start_and_its_end(capsys, caplog, monkeypatch, request, is_terminal):
    before = structlog.get_config()
    request.addfinalizer(lambda: structlog.configure(**before))
    monkeypatch.setattr("sys.stderr.isatty", lambda: is_terminal)
    set_up_structlog()

    judge(App().task(lambda: None)._handler, Job("id", "zone", 1), ValueError(f"first{'x' * 1_000_000}last"))

    log = capsys.readouterr().err
    assert len(log) < 40_000 and "ValueError: first" in log and "xlast" in log
    assert len(caplog.messages[-1]) < 2_000
