"""A node goes on with what the nodes of a release have left in Redis (`tests.compat.redis_sample`)."""

import pytest

from cqs.cache import sends
from cqs.cache.sends import Copy, Stage
from cqs.model.invocation import Invocation
from tests.compat.redis_sample import ABANDONED_KEY, KEY, build_send, open_sample
from tests.contract.cache.attempts import attempt
from tests.contract.cache.bench import of
from tests.contract.cache.window import begin_top_up, end_top_up, put
from tests.support.needs import needs

pytestmark = [pytest.mark.extended, needs("redis-server")]
each_sample = pytest.mark.parametrize("name", ["e4c2cfa9", "ab082752"])


@each_sample
async def test_a_retried_send_finds_the_copies_of_earlier_attempts(name):
    keys = [*(Invocation(KEY).for_entry(index).key for index in range(3)), KEY[::-1]]
    async with open_sample(name) as (bench, _):
        retries = [build_send(bench, 9, Invocation(key, 3)) for key in keys]

        found = await bench.cache.record_sends(bench.shard, sends.encode(bench.shard, retries, Stage.STORED), False)

    assert list(map(sends.decode, found)) == [
        [Copy(1, 1, Stage.STORED, 0, 0)],
        [Copy(1, 2, Stage.STORED, 0, 0), Copy(2, 4, Stage.WITHDRAWN, 0, 0, 25)],
        [],
        [Copy(1, 3, Stage.STORED, 0, 7)],
    ]


@each_sample
async def test_a_retried_receive_takes_over_the_leases_of_its_first_attempt(name):
    async with open_sample(name) as (bench, _):
        again = await bench.take(2, invocations=attempt(2))

        assert [(one.address, one.receive_count) for one in again.received] == [(1, 1), (2, 1)]
        assert of(await bench.take()) == [3]


@each_sample
async def test_a_partial_shard_counts_a_send_that_was_loaded_before_its_put_and_is_drained(name):
    async with open_sample(name) as (_, partial):
        await put(partial, 4)
        (summary,) = await partial.cache.survey([partial.shard])

        assert (summary.window.overflow.start, summary.window.overflow.count) == (5, 1)
        assert of(await partial.take()) == [1, 2, 3, 4]
        await end_top_up(partial, await begin_top_up(partial), 5)
        assert of(await partial.take()) == [5]


async def test_a_repeat_whose_sender_gave_up_is_known_as_abandoned():
    async with open_sample("ab082752") as (bench, _):
        keyed = sends.encode(bench.shard, [build_send(bench, 9, Invocation(ABANDONED_KEY, 3))], Stage.STORED)

        (found,) = await bench.cache.record_sends(bench.shard, keyed, False)

    assert [(one.address, one.is_abandoned) for one in sends.decode(found)] == [(5, False), (6, True)]
