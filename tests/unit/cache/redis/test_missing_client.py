"""If the Redis client is not installed, one line says what to do, wherever it is needed."""

from __future__ import annotations

import tomllib
from importlib import util
from importlib.machinery import ModuleSpec

import pytest
from packaging.requirements import Requirement

import cqs.cache.redis
from cqs.clock import SystemClock
from cqs.config import load
from cqs.doctor.examine import examine
from cqs.errors import CannotStart
from tests.unit.sources import ROOT


@pytest.mark.parametrize("place", ["spawn", "redis://127.0.0.1:1"])
async def test_doctor_says_what_the_server_says(place: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def missing(name: str) -> ModuleSpec | None:
        return None if name == "hiredis" else util.find_spec(name)

    monkeypatch.setattr(cqs.cache.redis, "find_spec", missing)
    loaded = load({"redis": place}, {})

    with pytest.raises(CannotStart, match=r"pip install .*'hiredis>="):
        await examine(loaded, SystemClock())


@pytest.mark.parametrize("version", ["5.0.1", "5.2.1", "6.4.0"])
def test_an_upgrade_without_extras_installs_redis_py_and_keeps_a_version_that_celery_pins(version: str) -> None:
    declared = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]

    (needed,) = [one for one in map(Requirement, declared) if one.name == "redis"]

    assert version in needed.specifier
