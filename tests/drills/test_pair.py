"""Drills of a pair on PostgreSQL, and the proof that they notice a missing fence."""

from dataclasses import replace

import pytest

from tests.drills import pair_faults
from tests.drills.checking import TIMEOUT_S, check, drills
from tests.drills.drills import DRILLS
from tests.drills.pair import PairPlace
from tests.drills.place import Kind
from tests.drills.result import perform
from tests.support.needs import needs

pytestmark = [pytest.mark.timeout(TIMEOUT_S), needs("pg_ctlcluster")]
BY_FAULT = {drill.nemesis: replace(drill, load=replace(drill.load, drain_s_max=5)) for drill in DRILLS}


@pytest.mark.parametrize("drill", drills(Kind.PAIR))
async def test_pair(drill, seed, record):
    await check(drill, seed, record)


@pytest.mark.extended
async def test_without_the_fence_of_writes_a_message_is_stored_that_nobody_delivers(seed):
    async def nemesis(place, *others):
        # Heartbeats keep their fence, so that the pair goes on and the verdict alone has to notice.
        source = await place.ask("SELECT pg_get_functiondef('cqs.write_messages'::regproc)")
        assert "PERFORM fence(p_token);" in source
        await place.ask(source.replace("PERFORM fence(p_token);", ""))
        await pair_faults.paused_in_commit(place, *others)

    result = await perform(replace(BY_FAULT[pair_faults.paused_in_commit], nemesis=nemesis), seed)

    print(result)
    assert result.verdict.stuck
    assert result.broken


@pytest.mark.extended
async def test_without_the_lease_a_deleted_message_returns(seed, monkeypatch):
    monkeypatch.setattr(PairPlace, "module", "tests.drills.unleased")

    result = await perform(BY_FAULT[pair_faults.woken_cut_off], seed)

    print(result)
    assert result.verdict.resurrected
    assert result.broken
