"""The overview: problems are described at the top, and figures come from samples."""

import pytest

from cqs.admin.console import About
from cqs.cache.interface import NO_REDIS
from cqs.errors import CacheUnavailable, StoreUnavailable
from cqs.model.identity import Role
from cqs.model.queue import QueueName, Redrive
from cqs.model.sharding.shard import shard_of
from cqs.node.saturation import TROUBLE
from cqs.service import queues, revisibility
from cqs.store.coordination import Node
from cqs.telemetry.metrics.declarations import CACHE_TROUBLE
from tests.console.desk import Desk, make_desk
from tests.console.pages import words
from tests.support.engine import ACCOUNT

pytestmark = pytest.mark.slow


async def test_nothing_needs_attention_when_all_is_well(desk: Desk) -> None:
    assert "Nothing needs attention." in await words(desk)
    assert "There is no queue yet." in await words(desk)


async def test_dead_letters_are_told_with_their_age(desk: Desk) -> None:
    dead = await desk.bench.create("dead")
    await desk.bench.create("orders", redrive=Redrive(dead.arn, 3))
    await desk.bench.send(dead, "one", "two")
    desk.bench.clock.advance_ms(7_200_000)

    assert "dead: 2 dead letters, the oldest 2 h old. Handle them" in await words(desk)


async def test_messages_about_to_be_lost_come_first(desk: Desk) -> None:
    dead = await desk.bench.create("dead")
    await desk.bench.create("source", redrive=Redrive(dead.arn, 3))
    queue = await desk.bench.create("orders", retention_ms=3_600_000)
    await desk.bench.send(dead, "one")
    await desk.bench.send(queue, "one")
    desk.bench.clock.advance_ms(3_000_000)

    told = await words(desk)

    assert told.index("orders: its oldest message expires in 10 min") < told.index("dead: 1 dead letter")


async def test_a_queue_that_nobody_reads_is_told(desk: Desk) -> None:
    queue = await desk.bench.create("orders")
    desk.bench.engine.metrics.queues.meet(queue).sent += 3
    await desk.bench.send(queue, "one")
    await words(desk)
    desk.bench.clock.advance_ms(1_200_000)

    assert "orders: nobody has received from it in the last ten minutes, and 1 message waits." in await words(desk)


async def test_a_consumer_that_is_busy_with_a_long_job_is_not_missed_until_its_lease_ends(desk: Desk) -> None:
    queue = await desk.bench.create("orders", visibility_ms=1_800_000)
    await desk.bench.send(queue, "one")
    await desk.bench.receive(queue)
    await desk.bench.send(queue, "two")
    await words(desk)
    desk.bench.clock.advance_ms(1_200_000)

    assert "Nothing needs attention." in await words(desk)
    desk.bench.clock.advance_ms(1_200_000)
    await revisibility.step(desk.bench.engine)
    assert "orders: nobody has received from it" in await words(desk)


async def test_a_missing_dead_letter_queue_is_told(desk: Desk) -> None:
    dead = await desk.bench.create("dead")
    await desk.bench.create("orders", redrive=Redrive(dead.arn, 3))
    await queues.delete(desk.bench.engine, dead)

    assert "orders: its dead-letter queue is gone" in await words(desk)


async def test_a_store_that_does_not_answer_is_told_first(desk: Desk) -> None:
    desk.bench.store.fail("highest_address", StoreUnavailable("disk gone"), times=10)

    told = await words(desk)

    assert "The store does not answer: disk gone" in told
    assert "unhealthy" in told


async def test_calls_that_fail_are_told(desk: Desk) -> None:
    await words(desk)
    for _ in range(20):
        desk.bench.engine.metrics.calls.record("SendMessage", "InternalError", 1)
    desk.bench.clock.advance_ms(5_000)

    assert "100 % of the calls in the last minute failed (20)." in await words(desk)


async def test_what_a_silent_cache_hides_is_said_to_be_unknown(desk: Desk) -> None:
    queue = await desk.bench.create("orders")
    await desk.bench.send(queue, "one")
    await words(desk)
    for name in ("survey", "state", "peek", "next_vesting_ms"):
        desk.bench.cache.fail(name, CacheUnavailable("no route"), times=1_000)
    desk.bench.clock.advance_ms(5_000)

    sure = "/queues/sure?do=delete&chosen=orders"
    pages = {path: (await desk.get(path)).words for path in ("/", "/queues", f"/q/{ACCOUNT}/orders", sure)}

    assert "The cache does not answer: no route" in pages["/"]
    assert "Unknown: the cache does not answer" in pages["/queues"]
    assert "Counts are unknown; messages are safe in the store." in pages[f"/q/{ACCOUNT}/orders"]
    assert "with an unknown number of messages" in pages[sure]
    assert (await desk.get(f"/q/{ACCOUNT}/orders/messages")).status == 503


async def test_a_silent_cache_does_not_look_like_a_queue_without_dead_letters(desk: Desk) -> None:
    dead = await desk.bench.create("dead")
    await desk.bench.create("orders", redrive=Redrive(dead.arn, 3))
    await desk.bench.send(dead, "one")
    desk.bench.cache.fail("peek", CacheUnavailable("no route"), times=1_000)

    for path in ("dead-letters", "dead-letters.csv"):
        seen = await desk.get(f"/q/{ACCOUNT}/dead/{path}")
        assert seen.status == 503
        assert "no route" in seen.words


async def test_what_the_cache_has_lost_is_said_to_be_unknown_until_it_is_filled(desk: Desk) -> None:
    queue = await desk.bench.create("orders")
    await desk.bench.send(queue, "one", "two")
    paths = ("/queues", f"/q/{ACCOUNT}/orders", "/queues/sure?do=delete&chosen=orders")

    await desk.bench.cache.drop(shard_of(queue))
    desk.bench.cache.fail("begin_fill", CacheUnavailable("full"), times=100)

    told = []
    for path in paths:
        told.append((await desk.get(path)).words)
        await desk.bench.engine.background.drain()
    del desk.bench.cache.begin_fill
    filled = (await desk.get(paths[-1])).words

    assert "orders not in the cache Standard Unknown" in told[0]
    assert "This queue is not in the cache. Counts are unknown until it is loaded" in told[1]
    assert "with an unknown number of messages" in told[2]
    assert "with 2 messages" in filled


async def test_an_idle_queue_is_listed_as_empty_and_stays_out_of_the_cache(desk: Desk) -> None:
    queue = await desk.bench.create("orders")
    await desk.bench.cache.drop(shard_of(queue))

    words = (await desk.get("/queues")).words
    await desk.bench.engine.background.drain()

    assert "orders Standard 0 0 0" in words
    assert not (await desk.bench.cache.state(shard_of(queue))).epoch


async def test_figures_are_of_what_was_sampled(desk: Desk) -> None:
    queue = await desk.bench.create("orders")
    await desk.bench.send(queue, "one", "two", "three")
    await desk.bench.receive(queue, 1)

    told = await words(desk)

    assert "Ready 2 In flight 1 Delayed 0" in told
    assert "Fullest queues" in told
    assert "orders 2 1" in told


async def test_the_health_of_store_and_cache_is_asked_seldom(desk: Desk) -> None:
    asked = 0

    async def counted() -> int:
        nonlocal asked
        asked += 1
        return 0

    desk.bench.store.highest_address = counted  # type: ignore[method-assign]
    for _ in range(5):
        await desk.get("/")

    assert asked == 1


async def test_whoever_has_no_queue_yet_is_shown_how_to_make_one(desk: Desk) -> None:
    page = await desk.get("/")

    assert "Welcome to CQS" in page.words
    assert "Create a queue" in page.words
    for command in ("cqs create", "aws --endpoint-url", "sqs.create_queue(", "AmazonSQS.CreateQueue"):
        assert command in page.words
    await desk.bench.create("hello")
    assert "Welcome to CQS" not in (await desk.get("/")).words


async def test_what_the_node_stands_on_is_told_when_it_is_in_trouble() -> None:
    async def nodes() -> list[Node]:
        return [
            Node(name="api-1", started_ms=1, beat_ms=1),
            Node(name="api-2", started_ms=1, beat_ms=1, lost=("10.0.0.2:6379", "10.0.0.3:6379")),
        ]

    desk = await make_desk(about=About(nodes=nodes))
    desk.bench.engine.metrics.watch(CACHE_TROUBLE, lambda: 2)
    told = await words(desk)
    desk.bench.engine.metrics.watch(CACHE_TROUBLE, lambda: 1)
    of_one = await words(desk)
    await desk.client.close()

    assert "2 cache servers are unhealthy: the affected queues are served from the store, which is slower." in told
    assert "Node api-2 can't reach 10.0.0.2:6379, 10.0.0.3:6379." in told
    assert "Store and cache unhealthy Nodes 2" in told
    assert "1 cache server is unhealthy" in of_one


async def test_the_loss_of_every_redis_server_is_told_once() -> None:
    desk = await make_desk(about=About(troubles=lambda: [f"{NO_REDIS} Redis a: no answer."]))
    desk.bench.engine.metrics.watch(CACHE_TROUBLE, lambda: 1)
    told = await words(desk)
    await desk.client.close()

    assert told.count(NO_REDIS) == 1 and "cache server is unhealthy" not in told


@pytest.mark.parametrize("is_here_too", [False, True])
async def test_one_line_names_all_nodes_that_cassandra_limits(is_here_too: bool) -> None:
    async def nodes() -> list[Node]:
        others = [Node(name=f"api-{n}", started_ms=1, beat_ms=1, is_store_saturated=n > 1) for n in (1, 2, 3)]
        return [*others, membership.me]

    desk = await make_desk(about=About(nodes=nodes, troubles=lambda: [TROUBLE] * is_here_too))
    membership = desk.bench.engine.cluster.membership
    membership.report_saturation(is_here_too)
    told = await words(desk)
    await desk.client.close()

    assert told.count("Cassandra is the limit") == 1
    assert f"This affects {2 + is_here_too} nodes: " in told
    assert "api-2, api-3" in told and "api-1" not in told


async def test_parts_that_are_well_are_not_told_of(desk: Desk) -> None:
    desk.bench.engine.metrics.watch(CACHE_TROUBLE, lambda: 0)

    told = await words(desk)

    assert "Nothing needs attention." in told
    assert "Store and cache healthy" in told
    assert "Store and cache healthy Nodes" not in told


async def test_another_account_sees_its_own_totals_and_nothing_of_the_server(desk: Desk) -> None:
    other = "111122223333"
    await desk.bench.send(await desk.bench.create("orders"), *"abcdefg")
    await desk.bench.send(await queues.create(desk.bench.engine, QueueName(other, "own"), {}, {}), "one", "two")
    await desk.add_user("root", Role.ADMINISTRATOR)
    await desk.add_user("stranger", Role.ADMINISTRATOR, other)
    desk.bench.store.fail("highest_address", StoreUnavailable("10.0.0.7 is gone"), times=10)
    await desk.log_in("stranger")

    told = await words(desk)

    assert "Ready 2 In flight 0" in told and "Queues 1 " in told
    assert "The server has a problem" in told
    assert [text for text in ("10.0.0.7", "Failed calls", "Cache hit ratio", "per second") if text in told] == []
    assert (await desk.get("/chart?kind=depth")).status == 403


async def test_an_account_without_queues_is_welcomed_though_others_have_some(desk: Desk) -> None:
    await desk.bench.create("orders")
    await desk.add_user("stranger", Role.ADMINISTRATOR, "111122223333")
    await desk.log_in("stranger")

    assert "There is no queue yet." in await words(desk)


async def test_the_worst_alarms_come_first_and_a_link_leads_to_the_rest(desk: Desk) -> None:
    for number in range(110):
        await desk.bench.send(await desk.bench.create(f"old-{number}"), "one")
    desk.bench.clock.advance_ms(7_200_000)
    dead = await desk.bench.create("dead")
    await desk.bench.create("orders", redrive=Redrive(dead.arn, 3))
    await desk.bench.send(dead, "one")

    assert "Needs attention 111 dead: 1 dead letter" in await words(desk)
    assert '<a href="/ADMIN/?alarms=all">Show 99 more</a>' in (await desk.get("/")).text
    pages = [await desk.get(f"/?alarms=all&page={number}") for number in (1, 2)]
    assert [page.words.count("its oldest message is") for page in pages] == [99, 11]


async def test_the_message_that_expires_soonest_comes_first(desk: Desk) -> None:
    await desk.bench.send(await desk.bench.create("older", retention_ms=36_000_000), "one")
    desk.bench.clock.advance_ms(30_000_000)
    await desk.bench.send(await desk.bench.create("sooner", retention_ms=60_000), "one")
    desk.bench.clock.advance_ms(55_000)

    told = await words(desk)

    assert told.index("sooner: its oldest message expires") < told.index("older: its oldest message expires")


async def test_the_fullest_queues_show_their_delayed_messages(desk: Desk) -> None:
    await desk.bench.send(await desk.bench.create("later", delay_ms=60_000), "one", "two")

    told = await words(desk)

    assert "Ready In flight Delayed Oldest" in told
    assert "later 0 0 2 " in told
