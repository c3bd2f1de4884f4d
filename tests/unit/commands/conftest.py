import pytest

from cqs.commands import retrying


@pytest.fixture(autouse=True)
def pauses(monkeypatch):
    """Commands repeat their calls at once. Returns the pauses that they asked for."""
    asked = []
    monkeypatch.setattr(retrying, "sleep", asked.append)
    monkeypatch.setattr(retrying, "monotonic", lambda: sum(asked))
    return asked
