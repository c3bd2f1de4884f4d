"""A queue's rate and back-off, and the lock that shares its limits among shards."""

from cqs.cache.interface import REVEALED_MAX, BackoffRule, Outcome, State
from cqs.cache.pace import compute_interval_us
from cqs.model.flow import Backoff
from tests.contract.cache.bench import LIMIT, VISIBILITY_MS, of

FIXED = BackoffRule(Backoff(10_000, 10_000))
SLOW = compute_interval_us(0.1)


async def time_out(bench, rule=FIXED, for_ms=VISIBILITY_MS):
    await bench.advance(for_ms + bench.tolerance_ms)
    return await bench.cache.reveal(bench.shard, bench.retention_ms, LIMIT, rule)


class FlowRules:
    async def test_rate_allows_one_delivery_for_each_interval_and_says_when(self, bench):
        await bench.put(1, 2, 3)
        assert of(await bench.take(interval_us=SLOW)) == [1]

        held = await bench.take(interval_us=SLOW)
        assert (of(held), held.is_over_limit) == ([], True)
        assert bench.is_near(held.wait_ms, 10_000)

        await bench.advance(10_000)
        assert of(await bench.take(interval_us=SLOW)) == [2]

    async def test_pause_saves_no_deliveries_up(self, bench):
        await bench.put(1, 2, 3)
        await bench.take(interval_us=SLOW)
        await bench.advance(100_000)

        assert of(await bench.take(interval_us=SLOW)) == [2]

    async def test_slot_that_another_shard_has_used_counts(self, bench):
        await bench.put(1)

        assert of(await bench.take(interval_us=SLOW, paced_us=bench.now_ms() * 1_000)) == []

    async def test_shard_that_was_filled_anew_has_no_slot_for_an_interval_and_at_least_a_second(self, absent):
        epoch = await absent.cache.begin_fill(absent.shard, absent.retention_ms, is_partial=True)
        await absent.cache.fill(absent.shard, epoch, [absent.entry(1)], is_last=True)

        assert absent.is_near((await absent.take(interval_us=100_000)).wait_ms, 1_000)
        assert absent.is_near((await absent.take(interval_us=SLOW)).wait_ms, 10_000)
        await absent.advance(10_000)
        assert of(await absent.take(interval_us=SLOW)) == [1]

    async def test_survey_has_the_last_slot(self, bench):
        await bench.put(1)
        await bench.take(interval_us=SLOW)

        (summary,) = await bench.cache.survey([bench.shard])
        assert bench.is_near(summary.paced_us // 1_000, bench.now_ms())

    async def test_replay_needs_no_slot(self, fifo):
        await fifo.put(1, 2)
        await fifo.take(interval_us=SLOW, request_id="a")

        assert of(await fifo.take(interval_us=SLOW, request_id="a")) == [1]

    async def test_message_is_delayed_after_its_timeout_and_takes_no_place_in_flight(self, bench):
        await bench.put(1, 2)
        await bench.take(1)

        assert (await time_out(bench)).backed_off == 1
        assert await bench.numbers() == (1, 0, 1)
        assert of(await bench.take(in_flight_max=1)) == [2]
        await time_out(bench, for_ms=10_000)
        assert of(await bench.take()) == [1]

    async def test_lease_that_is_ended_early_or_never_begun_backs_off_too(self, bench):
        await bench.put(1, 2)
        first = await bench.take_one()

        assert await bench.cache.hide(bench.shard, first.ticket, bench.now_ms() - 1, backoff=FIXED) is Outcome.DONE
        assert of(await bench.take(visibility_ms=0, backoff=FIXED)) == [2]

        assert await bench.peek(State.DELAYED) == [1, 2]
        assert await bench.hide(first, 5_000) is Outcome.STALE

    async def test_last_receive_is_followed_by_no_delay(self, bench):
        await bench.put(1)
        await bench.take()

        await time_out(bench, BackoffRule(FIXED.backoff, receives_max=1))

        assert of((await bench.take(receive_count_max=1)).dead) == [1]

    async def test_lease_that_ends_on_its_way_into_the_cache_backs_off(self, absent):
        await absent.open(absent.leased(1, for_ms=-1_000, receive_number=7))

        await time_out(absent, for_ms=0)

        assert await absent.peek(State.DELAYED) == [1]

    async def test_message_that_backs_off_holds_up_its_group_until_it_is_removed(self, fifo):
        await fifo.put(1, 2, group="a")
        await fifo.take(1)
        await time_out(fifo)
        await fifo.cache.redelay(fifo.shard, 0)
        assert of(await fifo.take()) == []

        await fifo.remove(1)

        assert of(await fifo.take()) == [2]

    async def test_fifo_take_backs_off_any_number_of_ended_leases(self, fifo):
        count = 2 * REVEALED_MAX + 1
        await fifo.put(*range(1, count + 1))
        await fifo.take(count)
        await fifo.put(999, delay_ms=VISIBILITY_MS + 1_000)
        await fifo.advance(VISIBILITY_MS + 2_000)

        assert of(await fifo.take(backoff=FIXED)) == [999]
        assert await fifo.numbers() == (0, 1, count)

    async def test_lock_has_one_holder_who_learns_of_its_loss(self, absent):
        def lock(token, hold_ms):
            return absent.cache.lock(absent.shard, token, hold_ms)

        assert await lock(1, 5_000)
        assert not await lock(2, 5_000)
        await absent.advance(5_000)
        assert await lock(2, 5_000)

        assert not await lock(1, 0)
        assert await lock(2, 0)
