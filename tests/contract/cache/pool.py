"""Pools: turns, weights, limits, priorities and keys."""

import random
from collections import Counter

import pytest
from msgspec.structs import replace

from cqs.cache.interface import RESERVATION_MS, Backlog, KeyClaim, Outcome, State, Ticket
from cqs.model.pool import Selection, TenantLimits, pack_sequence, tenant_of
from tests.contract.cache.bench import CacheBench, of


async def configure(bench: CacheBench, **settings) -> None:
    bench.pool = replace(bench.pool, version=bench.pool.version + 1, **settings)
    assert await bench.cache.configure(bench.shard, bench.pool)


async def put(bench: CacheBench, number: int, zone: str, priority=5, key=None, **options) -> None:
    entry = bench.entry(number, group=zone, **options)
    entry.sequence = pack_sequence(priority, key)
    await bench.cache.put(bench.shard, [entry])


class PoolRules:
    @pytest.mark.parametrize("weight", [1, 3])
    async def test_between_two_turns_of_a_tenant_every_other_waiting_one_has_one(self, pool, weight):
        rng, names = random.Random(weight), "abcde"
        await configure(pool, tenants=dict.fromkeys(names, TenantLimits(weight=weight)))
        waiting, owed, turns = Counter(), {}, 0
        for number in range(1, 150):
            if rng.random() < 0.55:
                name = rng.choice("aaaa" + names)
                await put(pool, number, f"{name}/{rng.randrange(20 if name == 'a' else 2)}")
                waiting[name] += 1
                continue
            for one in (await pool.take(rng.randint(1, 2))).received:
                name = tenant_of(one.group)
                assert not owed.get(name), (name, owed)
                turns += name in owed
                waiting[name] -= 1
                owed = {other: due - {name} for other, due in owed.items()}
                owed[name] = {other for other in +waiting if other != name}
        assert turns > 50

    async def test_weights_three_to_one_give_three_to_one(self, pool):
        await configure(pool, tenants={"a": TenantLimits(weight=3)})
        await pool.put(*range(1, 41), group="a")
        await pool.put(*range(41, 81), group="b")

        assert Counter(one.group for one in (await pool.take(40)).received) == {"a": 30, "b": 10}

    async def test_zones_of_a_tenant_take_turns_of_dequeue_max(self, pool):
        await configure(pool, dequeue_max=2)
        await pool.put(1, 2, 3, group="a/1")
        await pool.put(4, 5, 6, group="a/2")
        await pool.put(7)

        assert of(await pool.take()) == [1, 2, 7, 4, 5, 3, 6]

    async def test_zone_is_served_by_priority_and_then_by_vesting_time(self, pool):
        await put(pool, 1, "a", delay_ms=1_000)
        await put(pool, 2, "a", priority=9)
        await put(pool, 3, "a")
        await put(pool, 4, "a", priority=0)
        await pool.run_out(1_000)

        assert of(await pool.take()) == [4, 3, 1, 2]

    async def test_limits_hold_back_only_their_zone_and_tenant(self, pool):
        await configure(pool, zone_concurrency=1, tenants={"b": TenantLimits(concurrency=1)})
        for number, zone in enumerate(["a/1", "a/1", "a/2", "b/1", "b/2"], 1):
            await put(pool, number, zone)

        assert of(await pool.take()) == [1, 4, 3]
        await pool.remove(1, 4)
        assert of(await pool.take()) == [2, 5]

    async def test_raised_limit_and_resume_take_effect_at_once(self, pool):
        await configure(pool, zone_concurrency=1, tenants={"b": TenantLimits(is_paused=True)})
        await pool.put(1, 2, group="a")
        await pool.put(3, group="b")
        assert of(await pool.take()) == [1]

        await configure(pool, zone_concurrency=0, tenants={})

        assert sorted(of(await pool.take())) == [2, 3]

    async def test_rate_outlives_an_emptied_tenant(self, pool):
        await configure(pool, tenant_rate=2)
        await pool.put(1, group="a")
        await pool.remove(*of(await pool.take()))
        await pool.put(2, 3, 4, group="a")
        held = await pool.take()
        assert of(held) == []
        assert pool.is_near(held.wait_ms, 500)

        await pool.advance(500)
        assert of(await pool.take()) == [2]
        await pool.run_out(5_000)
        assert of(await pool.take()) == [3]

    async def test_blocked_zones_are_not_in_line(self, pool):
        await configure(pool, zone_concurrency=1, tenants={"paused": TenantLimits(is_paused=True)})
        await pool.put(1, 2, group="limited")
        await pool.put(3, group="emptied")
        await pool.take()
        await pool.remove(3)
        await pool.put(4, group="later", delay_ms=60_000)
        await pool.put(5, group="paused")
        await pool.put(6, group="free")

        assert (await pool.counts()).ready_tenants == 1
        listed = await pool.cache.list_backlogs(pool.shard, Selection(), None, 10, False)
        assert [replace(one, oldest_ms=None) for one in listed] == [
            Backlog("free", 1),
            Backlog("later", delayed=1),
            Backlog("limited", 1, 1),
            Backlog("paused", 1),
        ]

    async def test_requeued_message_is_delayed_and_holds_no_slot(self, pool):
        await configure(pool, zone_concurrency=1)
        await pool.put(1, 2, group="a")
        one = await pool.take_one()

        assert await pool.cache.postpone(pool.shard, one.ticket, pool.now_ms() + 60_000, False) is Outcome.DONE

        assert (await pool.peek(State.DELAYED), of(await pool.take())) == ([1], [2])
        assert (await pool.hide(one, 0), await pool.fence(one)) == (Outcome.STALE, [Outcome.STALE])
        assert await pool.cache.postpone(pool.shard, Ticket(2, 0), pool.now_ms()) is Outcome.STALE
        assert (await pool.cache.lookup(pool.shard, [1]))[0].receive_count == 0

    async def test_key_is_taken_while_its_message_is_there(self, pool):
        def reserve(zone, address):
            return pool.cache.reserve_keys(pool.shard, [KeyClaim(zone, pack_sequence(5, "k"), address)])

        assert [await reserve("a", 1), await reserve("a", 2), await reserve("b", 3)] == [[1], [1], [3]]
        await put(pool, 1, "a", key="k")
        await pool.take()
        assert await reserve("a", 4) == [1]
        await pool.remove(1)
        assert await reserve("a", 5) == [5]

    async def test_reservation_without_a_message_ends(self, pool):
        claim = KeyClaim("a", pack_sequence(5, "k"), 1)
        await pool.cache.reserve_keys(pool.shard, [claim])

        await pool.run_out(RESERVATION_MS)

        assert await pool.cache.reserve_keys(pool.shard, [replace(claim, address=0)]) == [0]

    async def test_take_with_newer_settings_or_of_the_other_kind_takes_nothing(self, pool):
        await pool.put(1)
        for settings in replace(pool.pool, version=2), None:
            pool.pool = settings
            assert (await pool.take()).is_outdated
        assert not await pool.cache.configure(pool.shard, None)
