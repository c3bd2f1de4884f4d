"""The console says which limit holds a queue back."""

import pytest

from cqs.service.engine import Tuning
from tests.console.message_helpers import ORDERS
from tests.console.pages import desk_of
from tests.support.engine import make_bench

pytestmark = pytest.mark.slow


async def test_page_shows_the_limits_and_the_one_that_holds(desk):
    queue = await desk.bench.create("orders", {"cqs:rate": "0.25", "cqs:backoff": "10s-15m"})
    await desk.bench.send(queue, "a", "b")
    words = (await desk.get(ORDERS)).words
    assert "rate of 0.25 deliveries a second, back-off of 10 s to 15 min" in words
    assert "Held back" not in words

    await desk.bench.receive(queue)
    assert "Held back by its rate of 0.25 deliveries a second." in (await desk.get(ORDERS)).words
    desk.bench.cache.cut()
    words = (await desk.get(ORDERS)).words
    assert "it delivers less, or nothing" in words and "Held back" not in words


async def test_concurrency_that_a_consumer_never_frees_raises_the_alarm_of_age(desk):
    queue = await desk.bench.create("orders", {"cqs:concurrency": "1"})
    await desk.bench.send(queue, "a", "b")
    await desk.bench.receive(queue, visibility_ms=36_000_000)
    desk.bench.clock.advance_ms(7_200_000)

    words = (await desk.get(ORDERS)).words

    assert "its oldest message is 2 h old" in words
    assert "do not keep up. Held back by its concurrency of 1 message in flight." in words


async def test_alarm_of_age_names_the_rate_and_blames_no_consumer(desk):
    queue = await desk.bench.create("orders", {"cqs:rate": "0.25"})
    await desk.bench.send(queue, "a", "b")
    desk.bench.clock.advance_ms(7_200_000)
    await desk.bench.receive(queue)

    words = (await desk.get(ORDERS)).words

    assert "its oldest message is 2 h old. Held back by its rate of 0.25 deliveries a second." in words
    assert words.count("Consumers") == 1, "only the tab"


@pytest.mark.parametrize(("tags", "is_alarming"), [({}, True), ({"cqs:concurrency": "10"}, False)])
async def test_many_messages_in_flight_are_no_alarm_under_a_concurrency(tags, is_alarming):
    async with desk_of(await make_bench(tuning=Tuning(in_flight_max=10))) as desk:
        queue = await desk.bench.create("orders", tags)
        await desk.bench.send(queue, *"abcdefghi")
        await desk.bench.receive(queue, count_max=10)

        words = (await desk.get(ORDERS)).words

    assert ("9 messages are in flight, close to the limit" in words) == is_alarming
