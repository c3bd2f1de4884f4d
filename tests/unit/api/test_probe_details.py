"""A probe never waits long to learn who is asking."""

import asyncio
from types import SimpleNamespace

import pytest

from cqs.api.http import probes
from cqs.api.http.site import Site
from cqs.util.disclosure import UNAVAILABLE


async def test_a_hung_lookup_of_the_user_gives_the_public_answer(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(probes, "RECOGNIZE_S_MAX", 0.01)
    hung = SimpleNamespace(recognize=lambda _: asyncio.Event().wait())

    answer = await probes.answer_request(Site(None, lambda: "/data is gone", operators=hung), "/ready", None)

    assert answer == (503, {"status": "unavailable", "reason": UNAVAILABLE})


async def test_a_healthy_server_looks_up_nobody():
    assert await probes.answer_request(Site(None, operators=None), "/ready", None) == (200, {"status": "ok"})
