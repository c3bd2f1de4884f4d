import pytest
import structlog

from cqs.cli.commands import retrying
from tests.support.moves import finish_awaited_tasks


@pytest.fixture(autouse=True)
def pauses(monkeypatch):
    """Commands repeat their calls at once. Returns the pauses that they asked for."""
    asked = []
    monkeypatch.setattr(retrying, "sleep", asked.append)
    monkeypatch.setattr(retrying, "monotonic", lambda: sum(asked))
    return asked


@pytest.fixture(autouse=True)
def _keep_changes_out_of_the_output(monkeypatch: pytest.MonkeyPatch) -> None:
    """A server in this process would log them to the standard output of the command under test."""
    monkeypatch.setattr("cqs.telemetry.changes.log._log", structlog.wrap_logger(structlog.ReturnLogger()))


@pytest.fixture(autouse=True)
def _run_awaited_moves(monkeypatch):
    finish_awaited_tasks(monkeypatch)
    monkeypatch.setattr("cqs.service.moves.runner._log", structlog.wrap_logger(structlog.ReturnLogger()))
