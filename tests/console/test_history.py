"""A message's history shows its whole life to those who may see it, from the node's memory as from the journal."""

import re

import pytest

from cqs.admin.console import About
from cqs.model import ids
from cqs.model.identity import Role
from cqs.model.queue import Redrive
from cqs.model.sharding.shard import shard_of
from cqs.service import delete, queues
from cqs.service.message_rules import MessageInput
from cqs.service.receive import ReceiveRequest, receive
from cqs.service.send import send
from cqs.service.topics import topics
from cqs.telemetry.event_listener import CompositeListener
from tests.console.desk import make_desk
from tests.console.topic_helpers import OTHER, make_topic, write_policy
from tests.support.archives import make_archived, put_away
from tests.support.engine import ACCOUNT, make_bench
from tests.unit.service.moves.dead_letters import carry_out
from tests.unit.telemetry.journal.publishing import Publishing

DENY = write_policy("Deny", "sqs:*")
from_either_source = pytest.mark.parametrize("source", ["memory", "journal"])


@pytest.fixture
def source():
    return "memory"


@pytest.fixture
def run(tmp_path):
    return Publishing(tmp_path)


@pytest.fixture
async def desk(run, source):
    """A console that applies policies, and learns of events only from `source`."""
    listener = CompositeListener()
    about = About(mode="enforced", journal=run.folder if source == "journal" else None)
    made = await make_desk(about=about, bench=await make_bench(clock=run.clock, listener=listener))
    listener.__init__(run.journal if source == "journal" else made.console.recent_events)
    run.engine = made.bench.engine
    await made.log_in_as_administrator()
    yield made
    await made.client.close()


@pytest.fixture
def look(desk, run):
    async def get_page(path):
        run.flush()
        return await desk.get(path)

    return get_page


def list_steps(page):
    return [" ".join(step).strip() for step in re.findall(r"<strong>([^<]+)</strong> ([^<]*)<br>", page.text)]


async def send_one(desk, queue, sender_id=""):
    return (await send(desk.bench.engine, queue, MessageInput("x"), sender_id)).message_id


async def make_source(desk, source_policy="", dead_policy=""):
    dead = await desk.bench.create("dead", policy=dead_policy)
    return await desk.bench.create("orders", policy=source_policy, redrive=Redrive(dead.arn, 1)), dead


async def exhaust(desk, queue, receiver_id=""):
    """Receives the queue's message until it is a dead letter."""
    for _ in range(2):
        await receive(desk.bench.engine, queue, ReceiveRequest(1, 1_000, 0, receiver_id=receiver_id), lambda: True)
        desk.bench.clock.advance_ms(1_000)
        await desk.bench.cache.reveal(shard_of(queue), queue.settings.retention_ms, 100)


async def log_in_as_reader(desk, account=ACCOUNT):
    await desk.add_user("eve", Role.READ_ONLY, account)
    await desk.log_in("eve")


DYING = ["Sent in orders", "Received in orders", "Moved from orders to dead"]


@pytest.mark.parametrize(
    "path",
    [
        "/queues?q={}",
        "/topics?q={}",
        f"/q/{ACCOUNT}/orders/messages?text=+{{}}",
        f"/q/{ACCOUNT}/orders/messages?state=ready&id={{}}",
        f"/q/{ACCOUNT}/dead/dead-letters?text={{}}",
        f"/q/{ACCOUNT}/gone/messages/{{}}",
        f"/q/{ACCOUNT}/gone/messages/{{}}/journal",
    ],
)
async def test_every_search_leads_to_the_history_of_a_message_whose_queue_is_gone(desk, path):
    await make_source(desk)
    gone = await desk.bench.create("gone")
    sent = await send_one(desk, gone)
    await queues.delete(desk.bench.engine, gone)

    page = await desk.get(path.format(sent.upper()))

    assert list_steps(page) == ["Sent in gone", "Queue deleted (gone)"]
    assert "The event journal is off." in page.words


async def test_a_search_that_continues_another_stays_in_its_list_and_offers_the_history(desk):
    await desk.bench.create("orders")
    absent = ids.text_of(desk.bench.engine.addresses.next())

    page = await desk.get(f"/q/{ACCOUNT}/orders/messages?id={absent}&seen=0")

    assert "No matching messages" in page.words
    assert f'/search?id={absent}">Show the history' in page.text


@from_either_source
async def test_a_dead_letter_has_its_life_before_the_move_with_the_names_of_users(desk, look, source):
    orders, dead = await make_source(desk)
    shop, worker = [await desk.accounts.add_user(name, ACCOUNT, Role.OPERATOR) for name in ("shop", "worker")]
    await send_one(desk, orders, shop.user_id)
    await exhaust(desk, orders, worker.user_id)
    (letter,) = await desk.bench.stored(dead)

    page = await look(f"/q/{ACCOUNT}/dead/messages/{ids.text_of(letter.address)}" + "/journal" * (source == "journal"))

    assert list_steps(page) == DYING
    assert re.findall(r"UTC by (\w+)", page.words) == ["shop", "worker"]


@from_either_source
async def test_any_id_leads_through_many_redrives_to_the_purge_that_ended_the_message(desk, look):
    orders, dead = await make_source(desk)
    await queues.purge(desk.bench.engine, dead)
    first = await send_one(desk, orders)
    for _ in range(3):
        await exhaust(desk, orders)
        await desk.post(f"/q/{ACCOUNT}/dead/redrive", which="all")
        await carry_out(desk.bench)
    (last,) = await desk.bench.stored(orders)
    for queue in (orders, dead, orders):
        desk.bench.clock.advance_ms(60_000)
        await queues.purge(desk.bench.engine, desk.bench.engine.registry.find(queue.key))
    await queues.delete(desk.bench.engine, orders)

    life = ["Sent in orders", *[*DYING[1:], "Moved from dead to orders"] * 3, "Queue purged (orders)"]
    for wanted in (first, last.message_id):
        assert list_steps(await look(f"/search?id={wanted}")) == life


@from_either_source
async def test_a_later_purge_is_no_part_of_the_life_of_a_deleted_message(desk, look):
    orders = await desk.bench.create("orders")
    sent = await send_one(desk, orders)
    (delivery,) = await desk.bench.receive(orders)
    await delete.delete(desk.bench.engine, orders, delivery.handle)
    await queues.purge(desk.bench.engine, orders)

    assert list_steps(await look(f"/search?id={sent}")) == [*DYING[:2], "Deleted in orders"]


@from_either_source
async def test_an_archived_message_is_followed_until_it_expires(desk, look):
    billing, archive = await make_archived(desk.bench)
    (sent,) = await put_away(desk.bench, billing, "a")
    (kept,) = await desk.bench.stored(archive)
    await desk.bench.engine.coherence.expiry.delete(archive, [kept.address])

    steps = list_steps(await look(f"/search?id={sent}"))

    assert steps == ["Sent in billing", "Deleted in billing", "Archived from billing to archive", "Expired in archive"]


@from_either_source
@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize(
    ("secret", "steps"),
    [
        ("dead", [*DYING[:2], "Moved from orders to another queue"]),
        ("orders", ["Moved from another queue to dead"]),
    ],
)
async def test_a_denied_queue_is_not_named_at_either_end_of_a_move(desk, look, secret, steps, is_deleted):
    orders, dead = await make_source(desk, DENY * (secret == "orders"), DENY * (secret == "dead"))
    sent = await send_one(desk, orders)
    await exhaust(desk, orders)
    if is_deleted:
        await queues.delete(desk.bench.engine, orders if secret == "orders" else dead)
        await desk.bench.create(secret)
    await log_in_as_reader(desk)

    assert list_steps(await look(f"/search?id={sent}")) == steps


@from_either_source
@pytest.mark.parametrize("account", [ACCOUNT, OTHER])
async def test_a_reader_sees_a_deleted_queue_of_the_own_account_while_its_policy_is_known(desk, look, source, account):
    orders = await desk.bench.create("orders")
    sent = await send_one(desk, orders)
    await queues.delete(desk.bench.engine, orders)
    await log_in_as_reader(desk, account)

    page = await look(f"/search?id={sent}&account={ACCOUNT}")

    assert ("orders" in page.words) is (source == "memory" and account == ACCOUNT)
    assert "Those of a deleted one may be shown only to administrators." in page.words


@pytest.mark.parametrize("source", ["journal"])
@pytest.mark.parametrize("state", ["readable", "denied", "deleted"])
async def test_a_reader_learns_nothing_of_a_denied_or_deleted_topic_or_a_denied_subscriber(desk, look, run, state):
    await desk.bench.create("orders")
    policy = {} if state == "readable" else {"Policy": write_policy("Deny", "sns:*")}
    topic = await make_topic(run.engine, "news", {"orders": {}, "secret": {}}, **policy)
    published = await run.publish("news")
    await desk.bench.create("secret", policy=DENY)
    if state == "deleted":
        await topics.delete(run.engine, topic)
    await log_in_as_reader(desk)

    page = await look(f"/search?id={published.message_id}")

    assert "Sent in orders" in list_steps(page)
    assert ("news" in page.words, "secret" in page.words) == (state == "readable", False)


async def test_the_page_says_what_the_journal_leaves_out(tmp_path):
    desk = await make_desk(about=About(journal=tmp_path, is_journal_sampled=True))

    page = await desk.get(f"/search?id={ids.text_of(desk.bench.engine.addresses.next())}")

    await desk.client.close()
    assert "the folders of other nodes were not searched. The journal records only a sample" in page.words
