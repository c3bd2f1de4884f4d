"""FIFO shards: order within groups, group locks, fairness between groups, and the receive attempt id."""

import pytest
from msgspec.structs import replace

from cqs.cache.interface import Outcome, Refusal
from tests.contract.cache.bench import RETENTION_MS, VISIBILITY_MS, CacheBench, of, tickets


class FifoRules:
    async def test_group_is_taken_in_order_of_sequence_numbers(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, group="a")
        await fifo.put(5, group="a")

        await fifo.put(4, 3, group="a")

        assert of(await fifo.take()) == [1, 2, 3, 4, 5]

    @pytest.mark.parametrize("visibility_ms", [0, VISIBILITY_MS])
    @pytest.mark.parametrize("earlier_receives", [0, 3])
    async def test_groups_that_return_together_keep_their_order(
        self, fifo: CacheBench, visibility_ms: int, earlier_receives: int
    ) -> None:
        await fifo.put(1, group="a")
        for _ in range(earlier_receives):
            await fifo.take(visibility_ms=0)
        await fifo.put(2, 3, group="b")
        await fifo.put(4, group="c")

        assert of(await fifo.take(2, visibility_ms=visibility_ms)) == [1, 2]
        await fifo.run_out()

        assert of(await fifo.take()) == [4, 1, 2, 3]

    async def test_young_message_that_returns_hides_neither_the_age_nor_the_expiry_of_an_old_one(
        self, fifo: CacheBench
    ) -> None:
        age_ms = RETENTION_MS // 2
        await fifo.put(1, 2, group="a", age_ms=age_ms)
        await fifo.put(3, group="b")
        assert of(await fifo.take(1)) == [1]

        assert of(await fifo.take(visibility_ms=0)) == [3]

        assert fifo.is_near((await fifo.counts()).head_ms, fifo.now_ms() - age_ms)
        assert (await fifo.cache.reveal(fifo.shard, age_ms // 2, 10)).expired == [2]

    async def test_nothing_of_a_group_after_its_first_in_flight(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, 3, group="a")
        assert of(await fifo.take(1)) == [1]

        assert of(await fifo.take()) == []

        await fifo.remove(1)
        assert of(await fifo.take()) == [2, 3]

    async def test_sending_to_a_locked_group_does_not_unlock_it(self, fifo: CacheBench) -> None:
        await fifo.put(1, group="a")
        await fifo.take()

        await fifo.put(2, group="a")

        assert of(await fifo.take()) == []

    @pytest.mark.parametrize("is_deleted", [True, False])
    async def test_late_message_with_an_earlier_sequence_number_gives_its_group_no_second_consumer(
        self, fifo: CacheBench, is_deleted: bool
    ) -> None:
        await fifo.put(2, 3, group="a")
        assert of(await fifo.take()) == [2, 3]

        await fifo.put(1, group="a")
        assert of(await fifo.take()) == []
        await fifo.remove(2)
        assert of(await fifo.take()) == []

        await (fifo.remove(3) if is_deleted else fifo.run_out())
        assert of(await fifo.take()) == ([1] if is_deleted else [1, 3])

    async def test_late_message_does_not_come_with_one_that_returns_before_its_group_is_free(
        self, fifo: CacheBench
    ) -> None:
        await fifo.put(1, 3, group="a")
        first, _ = (await fifo.take()).received
        await fifo.hide(first, 0)

        await fifo.put(2, group="a")

        assert of(await fifo.take()) == [1]

    async def test_deleting_part_of_a_batch_keeps_the_group_locked(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, 3, 4, group="a")
        await fifo.take(3)

        await fifo.remove(1, 2)
        assert of(await fifo.take()) == []

        await fifo.remove(3)
        assert of(await fifo.take()) == [4]

    @pytest.mark.parametrize(("extended", "expected"), [(1, []), (2, [1]), (3, [1, 2])])
    async def test_recorded_lock_after_extending_one_of_three(
        self, fifo: CacheBench, extended: int, expected: list[int]
    ) -> None:
        await fifo.put(1, 2, 3, group="a")
        received = (await fifo.take(3)).received
        await fifo.hide(received[extended - 1], VISIBILITY_MS * 2)

        await fifo.run_out()

        assert of(await fifo.take()) == expected

    async def test_returned_messages_keep_their_place_in_the_group(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, 3, group="a")
        first, second = (await fifo.take(2)).received

        await fifo.hide(second, 0)
        assert of(await fifo.take()) == []
        await fifo.hide(first, 0)

        assert of(await fifo.take()) == [1, 2, 3]

    async def test_messages_that_return_together_precede_the_backlog_in_their_order(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, 3, 4, 5, 6, group="a")
        assert of(await fifo.take(3)) == [1, 2, 3]

        await fifo.run_out()

        assert of(await fifo.take()) == [1, 2, 3, 4, 5, 6]

    async def test_place_is_kept_however_often_received(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, group="a")
        for _ in range(4):
            await fifo.hide(await fifo.take_one(), 0)

        assert of(await fifo.take()) == [1, 2]

    async def test_delayed_message_does_not_block_visible_ones(self, fifo: CacheBench) -> None:
        await fifo.put(1, group="a", delay_ms=60_000)
        await fifo.put(2, group="a")

        assert of(await fifo.take()) == [2]

    async def test_due_message_stands_in_its_place(self, fifo: CacheBench) -> None:
        await fifo.put(1, group="a", delay_ms=1_000)
        await fifo.put(2, group="a")

        await fifo.run_out(1_000)

        assert of(await fifo.take()) == [1, 2]

    async def test_as_many_of_one_group_as_possible_then_others(self, fifo: CacheBench) -> None:
        await fifo.put(1, group="a")
        await fifo.put(2, group="b")
        await fifo.put(3, group="a")
        await fifo.put(4, group="b")

        assert of(await fifo.take(3)) == [1, 3, 2]

    async def test_groups_take_turns(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, 3, group="a")
        await fifo.put(11, 12, group="b")

        order = []
        while taken := of(await fifo.take(1)):
            order += taken
            await fifo.remove(*taken)

        assert order == [1, 11, 2, 12, 3]

    async def test_group_of_a_given_back_message_keeps_its_turn(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, group="a")
        await fifo.put(11, group="b")
        taken = await fifo.take(1)

        await fifo.cache.give_back(fifo.shard, tickets(taken))

        assert of(await fifo.take(1)) == [1]

    async def test_giving_back_part_of_a_batch_keeps_what_follows_locked(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, 3, 4, group="a")
        taken = await fifo.take(3)

        await fifo.cache.give_back(fifo.shard, tickets(taken)[:2])

        assert of(await fifo.take()) == [1, 2]
        assert of(await fifo.take()) == []

    async def test_lease_that_ran_out_is_stale(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2)
        unrevealed, revealed = (await fifo.take()).received
        await fifo.hide(revealed, 1_000)
        await fifo.run_out(1_000)
        await fifo.advance(VISIBILITY_MS)

        assert await fifo.hide(revealed, 5_000) is Outcome.STALE
        assert await fifo.hide(unrevealed, 5_000) is Outcome.STALE
        assert await fifo.fence(revealed, unrevealed) == [Outcome.STALE, Outcome.STALE]

    async def test_repeated_attempt_restarts_the_timeout(self, fifo: CacheBench) -> None:
        await fifo.put(1)
        first = await fifo.take(request_id="attempt", replay_ms=300_000)
        await fifo.advance(VISIBILITY_MS - 1_000)

        again = await fifo.take(request_id="attempt", replay_ms=300_000)

        assert (first.is_replay, again.is_replay, again.is_low) == (False, True, False)
        assert fifo.is_near(again.received[0].hidden_until_ms, fifo.now_ms() + VISIBILITY_MS)
        await fifo.run_out(2_000)
        assert await fifo.numbers() == (0, 1, 0)

    @pytest.mark.parametrize("change", ["delete", "extend", "shorten", "run out"])
    async def test_attempt_is_void_once_a_message_was_deleted_changed_or_ran_out(
        self, fifo: CacheBench, change: str
    ) -> None:
        await fifo.put(1, 2, 3)
        one, _ = (await fifo.take(2, request_id="attempt", replay_ms=300_000)).received

        if change == "delete":
            await fifo.remove(1)
        elif change == "run out":
            await fifo.run_out()
        else:
            await fifo.hide(one, 60_000 if change == "extend" else 0)

        again = await fifo.take(1, request_id="attempt", replay_ms=300_000)
        assert of(again) == [3]

    @pytest.mark.parametrize("change", ["delete", "extend", "shorten", "take again", "run out", "count", "timeout"])
    async def test_checked_repeat_that_cannot_be_replayed_is_refused(self, fifo: CacheBench, change: str) -> None:
        await fifo.put(1, 2, 3)
        request = fifo.request(count_max=2, request_id="attempt", replay_ms=300_000, is_checked=True)
        one, two = (await fifo.cache.take(fifo.shard, request)).received
        assert (await fifo.cache.take(fifo.shard, request)).is_replay

        if change == "delete":
            await fifo.remove(1, 2, 3)
        elif change == "run out":
            await fifo.run_out()
        elif change in ("count", "timeout"):
            request = replace(request, count_max=3) if change == "count" else replace(request, visibility_ms=1_234)
        else:
            await fifo.hide(one, 60_000 if change == "extend" else 0)
        if change == "take again":
            await fifo.hide(two, 0)
            assert len((await fifo.take()).received) == 3
        before = await fifo.numbers()

        taken = await fifo.cache.take(fifo.shard, request)

        assert taken.refusal is (Refusal.UNFIT if change in ("run out", "count", "timeout") else Refusal.CHANGED)
        assert (taken.received, await fifo.numbers()) == ([], before)
        assert await fifo.cache.find_ready([fifo.shard], request) == {fifo.shard: True}

    @pytest.mark.parametrize("is_taken_by_another", [False, True])
    async def test_checked_repeat_of_what_was_given_back_is_new(
        self, fifo: CacheBench, is_taken_by_another: bool
    ) -> None:
        await fifo.put(1, 2)
        await fifo.cache.give_back(fifo.shard, tickets(await fifo.take(1, request_id="attempt")))
        if is_taken_by_another:
            await fifo.take(1)

        assert of(await fifo.take(1, request_id="attempt", is_checked=True)) == [2 if is_taken_by_another else 1]

    async def test_given_back_attempt_is_a_new_receive(self, fifo: CacheBench) -> None:
        await fifo.put(1)
        first = await fifo.take(request_id="attempt")
        await fifo.cache.give_back(fifo.shard, tickets(first))

        again = await fifo.take(request_id="attempt")

        assert of(again) == [1]
        assert again.received[0].receive_number > first.received[0].receive_number

    async def test_groups_with_something_in_flight_are_counted(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, group="a")
        await fifo.put(3, group="b")
        await fifo.put(4, group="c")
        await fifo.take(3)
        assert (await fifo.counts()).groups_in_flight == 2

        await fifo.remove(1)
        assert (await fifo.counts()).groups_in_flight == 2
        await fifo.remove(2)
        assert (await fifo.counts()).groups_in_flight == 1

    async def test_in_flight_limit_gives_nothing_more(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2)
        await fifo.take(1, in_flight_max=1)

        assert of(await fifo.take(1, in_flight_max=1)) == []

    async def test_changed_delay_rules_messages_already_sent(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, delay_ms=60_000)
        await fifo.advance(5_000)

        await fifo.cache.redelay(fifo.shard, 10_000)
        await fifo.run_out(5_000)

        assert await fifo.numbers() == (2, 0, 0)

    async def test_delay_shortened_below_the_age_makes_ready(self, fifo: CacheBench) -> None:
        await fifo.put(1, 2, group="a", delay_ms=60_000)
        await fifo.advance(5_000)

        await fifo.cache.redelay(fifo.shard, 0)

        assert await fifo.numbers() == (2, 0, 0)
        assert of(await fifo.take()) == [1, 2]

    async def test_delay_can_be_lengthened(self, fifo: CacheBench) -> None:
        await fifo.put(1, delay_ms=1_000)

        await fifo.cache.redelay(fifo.shard, 5_000)

        await fifo.run_out(1_000)
        assert await fifo.numbers() == (0, 0, 1)
        await fifo.run_out(4_000)
        assert await fifo.numbers() == (1, 0, 0)

    async def test_a_message_put_after_its_delay_does_not_overtake_one_that_is_due(self, fifo: CacheBench) -> None:
        await fifo.put(1, group="a", delay_ms=1_000)
        await fifo.advance(1_000 + fifo.tolerance_ms)
        await fifo.put(2, group="a")

        taken = await fifo.take(1)

        assert of(taken) == [1]
        assert (taken.revealed, of(await fifo.take())) == (1, [])

    async def test_nothing_is_taken_until_all_that_is_due_has_been_revealed(self, fifo: CacheBench) -> None:
        await fifo.put(*range(1, 151), group="a", delay_ms=1_000)
        await fifo.put(151, group="b", delay_ms=1_000)
        await fifo.advance(1_000 + fifo.tolerance_ms)
        assert await fifo.is_named()
        await fifo.put(152, group="b")

        first, second = await fifo.take(2), await fifo.take(2)

        assert (of(first), of(second)) == ([], [151, 152])
        assert (first.is_unfinished, second.is_unfinished) == (True, False)
