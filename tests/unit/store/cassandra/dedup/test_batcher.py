"""The slower Cassandra is, the more FIFO claims share a conditional write."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from cqs.errors import OutcomeUnknown, StoreBehind
from cqs.store.cassandra.dedup import window
from cqs.store.cassandra.dedup.batcher import CLAIMS_MAX, ClaimBatcher
from cqs.store.cassandra.dedup.rows import Call
from cqs.store.cassandra.driver.congestion import WINDOW_MAX
from cqs.store.cassandra.driver.scheduler import Line, Scheduler
from cqs.store.cassandra.statements import Decision
from cqs.store.cassandra.write_batcher import WAIT_S_MAX
from cqs.testing.clock import ManualClock
from tests.contract.store.home import Maker
from tests.support.waiting import yield_a_while
from tests.unit.store.cassandra.scheduling import fall_behind


class Claims:
    """A queue whose claims get no turn until `busy` ends."""

    async def start(self):
        self.now_s, self._make = 0.0, Maker(ManualClock())
        scheduler = Scheduler(now_s=lambda: self.now_s)
        self.session = Mock(scheduler=scheduler, decide=AsyncMock(return_value=Decision(True, [])))
        self._batcher, self._queue = ClaimBatcher(self.session, None, ManualClock()), self._make.fifo()
        self.busy = await scheduler.wait_for_turn(Line.CLAIMS, "other", 0, 0, lambda: WINDOW_MAX)
        return self

    async def add(self, *names):
        task = asyncio.create_task(self._batcher.claim(Call(self._queue, list(map(self._make.wanted, names)), 1_000)))
        await yield_a_while()
        return task


@pytest.mark.parametrize(("count", "writes"), [(CLAIMS_MAX - 2, 1), (CLAIMS_MAX - 1, 2)])
async def test_claims_join_a_batch_until_its_turn_comes_or_it_is_full(count, writes):
    claims = await Claims().start()
    calls = [await claims.add("a"), await claims.add("b"), await claims.add(*map(str, range(count)))]
    claims.session.decide.assert_not_called()

    claims.busy.scheduler.release(claims.busy)

    sequences = [claim.sequence for answer in await asyncio.gather(*calls) for claim in answer]
    assert sequences == sorted(set(sequences)) and len(sequences) == count + 2
    assert claims.session.decide.call_count == writes


async def test_a_claim_is_refused_at_once_while_earlier_ones_are_behind():
    claims = await Claims().start()
    early = await claims.add("a")
    await fall_behind(claims, claims.session.scheduler)

    assert isinstance((await claims.add("b")).exception(), StoreBehind)

    claims.busy.scheduler.release(claims.busy)
    assert (await early)[0].is_new


async def test_claims_that_pile_up_behind_a_slow_write_are_refused_before_they_are_made():
    claims, answer = await Claims().start(), asyncio.Future()

    async def decide(_):
        return await answer

    claims.session.decide.side_effect = decide
    claims.busy.scheduler.release(claims.busy)
    first, second = await claims.add("a"), await claims.add("b")
    await fall_behind(claims, claims.session.scheduler, WAIT_S_MAX)

    assert isinstance((await claims.add("c")).exception(), StoreBehind)
    answer.set_result(Decision(True, []))
    assert (await first)[0].is_new
    with pytest.raises(StoreBehind):
        await second
    assert claims.session.decide.call_count == 1


async def test_a_claim_ages_from_its_write_and_not_from_the_wait_for_its_turn():
    waiting, clock = await Claims().start(), ManualClock()
    claims, make = window.Claims(waiting.session, None, clock), Maker(clock)
    claiming = asyncio.create_task(claims.claim(make.fifo(), [make.wanted("a")], 300_000))
    await yield_a_while()
    clock.advance_ms(window.APPEND_MS_MAX)
    waiting.busy.scheduler.release(waiting.busy)
    (claim,) = await claiming

    clock.advance_ms(window.APPEND_MS_MAX)
    assert claims.begin_append([claim.address])
    clock.advance_ms(1)
    with pytest.raises(StoreBehind):
        claims.begin_append([claim.address])


async def test_messages_that_are_stored_late_together_share_one_check_and_each_gets_its_own_verdict():
    waiting, clock, resolver = await Claims().start(), ManualClock(), AsyncMock()
    claims, make = window.Claims(waiting.session, resolver, clock), Maker(clock)
    waiting.busy.scheduler.release(waiting.busy)
    queue = make.fifo()
    kept, fenced = [one.address for one in await claims.claim(queue, [make.wanted("a"), make.wanted("b")], 300_000)]
    resolver.certain.return_value = {kept}
    clock.advance_ms(window.PENDING_MS)

    ends = await asyncio.gather(claims.end_append([kept]), claims.end_append([fenced]), return_exceptions=True)

    assert ends[0] is None and isinstance(ends[1], OutcomeUnknown)
    resolver.certain.assert_awaited_once_with(queue, [kept, fenced])
