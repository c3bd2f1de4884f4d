"""Fixtures for the protocol tests."""

import pytest

OFTEN_S = 0.05


@pytest.fixture
def looks_often(monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes the server check every OFTEN_S, instead of every second: deadlines and closing connections."""
    for name in (
        "cqs.api.http.server.PATIENCE_S",
        "cqs.api.http.connections.SWEEP_S_MAX",
    ):
        monkeypatch.setattr(name, OFTEN_S)
