"""The console finds a message by any id that a client was given, and replays a part of an archive."""

import re
from datetime import UTC
from urllib.parse import urlencode

import pytest
from msgspec.structs import replace

from cqs.admin.console import About
from cqs.admin.state.journal_search import search
from cqs.admin.state.user_names import KnownUsers
from cqs.events import VERSION, EventName, Line
from cqs.model import ids
from cqs.model.identity import Mode, Role
from cqs.model.queue import QueueName
from cqs.model.topic import Notification
from cqs.service import peek, queues
from cqs.service.topics.publish import Origin, publish
from cqs.service.topics.registry import CompiledTopic
from cqs.telemetry.event_listener import CompositeListener
from cqs.telemetry.journal.files import build_name
from cqs.telemetry.journal.lines import encode_line
from cqs.util.moment import write_moment
from tests.console.dead_letter_helpers import move_ended
from tests.console.desk import make_desk
from tests.console.forms import read_form
from tests.console.message_helpers import ids as listed_ids
from tests.console.topic_helpers import OTHER, RAW, make_topic, write_policy
from tests.support.archives import MINUTE_MS, archive_all, list_bodies, make_archived, put_away
from tests.support.engine import ACCOUNT, make_bench

pytestmark = pytest.mark.slow
NEWS = f"arn:aws:sns:us-east-1:{ACCOUNT}:news"
ARCHIVE = f"/q/{ACCOUNT}/archive"


@pytest.fixture
async def desk():
    """A console that applies policies, and hears of its engine's events."""
    listener = CompositeListener()
    made = await make_desk(about=About(mode="enforced"), bench=await make_bench(listener=listener))
    listener.__init__(made.console.recent_events)
    await made.log_in_as_administrator()
    yield made
    await made.client.close()


def list_places(page):
    return re.findall(r'/messages/[0-9a-f-]+">([^<]+ in [^<]+)</a>', page.text)


def forget_events(desk):
    desk.console.recent_events.__init__(desk.bench.clock)


@pytest.mark.parametrize("is_remembered", [True, False])
async def test_the_search_field_leads_to_an_archived_message(desk, is_remembered):
    billing, _ = await make_archived(desk.bench)
    (sent,) = await put_away(desk.bench, billing, "order 7")
    if not is_remembered:
        forget_events(desk)

    page = await desk.get(f"/queues?q={sent.upper()}")

    assert f"Where it is now Ready in archive {sent}" in page.words
    assert ("Archived from billing to archive" in page.words) is is_remembered
    assert "order 7" in (await desk.get(re.search(r'href="/ADMIN([^"]+)">Ready', page.text)[1])).words


@pytest.mark.parametrize("which", ["all", "matching"])
async def test_the_first_id_leads_through_a_redrive_and_then_to_the_time_line(desk, which):
    billing, _ = await make_archived(desk.bench)
    (sent,) = await put_away(desk.bench, billing, "order 7")
    await desk.post(f"{ARCHIVE}/redrive", which=which, text="order")
    await move_ended(desk)

    assert list_places(await desk.get(f"/search?id={sent}")) == ["Ready in billing"]

    (again,) = await desk.bench.stored(billing)
    await desk.bench.store.delete(billing, [again.address])
    await desk.bench.engine.coherence.transfer.updates.remove(billing, [again.address])
    gone = await desk.get(f"/search?id={sent}")
    assert "No message with this id was found in a queue. Recent events Sent in billing" in gone.words
    assert "The event journal is off." in gone.words
    assert "in this account. The messages" in gone.words


@pytest.mark.parametrize(("is_remembered", "raw"), [(True, ["Ready in raw"]), (False, [])])
async def test_the_id_of_a_publish_leads_to_its_copies(desk, is_remembered, raw):
    billing, _ = await make_archived(desk.bench)
    await desk.bench.create("raw")
    topic = CompiledTopic(await make_topic(desk.bench.engine, "events", {"billing": {}, "raw": RAW}))
    (published,) = await publish(desk.bench.engine, topic, [Notification(message="x")], Origin(Mode.OPEN, "http://x"))
    await archive_all(desk.bench, billing)
    if not is_remembered:
        forget_events(desk)

    assert sorted(list_places(await desk.get(f"/search?id={published.message_id}"))) == ["Ready in archive", *raw]


async def test_a_job_is_found_by_its_own_id_and_an_unfinished_search_says_so(desk, monkeypatch):
    jobs = await desk.bench.create("jobs", {"cqs:pool": "true"})
    await desk.bench.send(jobs, "other", '{"task": "t", "cqs.id": "Nightly<1>"}')
    assert "/search?id=Nightly%3C1%3E" in (await desk.get("/find?q=Nightly<1>", HX_Request="true")).text

    assert list_places(await desk.get("/search?id=Nightly<1>")) == ["Ready in jobs"]
    assert len(listed_ids(await desk.get(f"/q/{ACCOUNT}/jobs/messages?id=Nightly<1>"))) == 1

    monkeypatch.setattr(peek, "SCAN_MAX", 1)
    page = await desk.get("/search?id=Nightly<1>")
    assert "The search stopped early in 1 queue. Search further in jobs" in page.words
    assert "Nightly<1>" not in page.text


@pytest.mark.parametrize("account", [ACCOUNT, OTHER])
async def test_a_user_finds_nothing_in_a_queue_that_is_denied_or_of_another_account(desk, account):
    policy = write_policy("Deny", "sqs:*") if account == ACCOUNT else ""
    queue = await desk.bench.create("secret", policy=policy)
    await desk.bench.send(queue, "x")
    (message,) = await desk.bench.stored(queue)
    await desk.add_user("eve", Role.READ_ONLY, account)
    await desk.log_in("eve")

    page = await desk.get(f"/search?id={message.message_id}&account={ACCOUNT}")

    assert ("No message with this id" in page.words, "secret" in page.text) == (True, False)


async def test_the_journal_leads_from_a_publish_through_moves_that_the_node_has_not_seen(tmp_path):
    desk = await make_desk(about=About(journal=tmp_path))
    billing = await desk.bench.create("billing")
    first, copy, dead, other = map(ids.text_of, desk.bench.engine.addresses.take(4))
    await desk.bench.send(billing, "x")
    (now,) = await desk.bench.stored(billing)
    events = [
        (EventName.PUBLISHED, "billing", copy, {"publish_id": first, "topic": NEWS, "outcome": "delivered"}),
        (EventName.MOVED, "billing", copy, {"to_queue": "dead", "to_address": dead}),
        (EventName.MOVED, "dead", dead, {"to_queue": "billing", "to_address": now.message_id}),
        (EventName.SENT, "billing", other, {}),
    ]
    head = {"v": VERSION, "node": "n1", "incarnation": "a", "at_ms": 1, "account": ACCOUNT}
    lines = [Line(**head, number=n, event=e, queue=q, address=a, **more) for n, (e, q, a, more) in enumerate(events)]
    (tmp_path / build_name("n1", "0123456789abc", 1, 1)).write_bytes(b"".join(encode_line(x) + b"\n" for x in lines))

    page = await desk.get(f"/search?id={first}")

    await desk.client.close()
    assert search(tmp_path, {first}, ACCOUNT).lines == lines[:3]
    assert list_places(page) == ["Ready in billing"]
    assert "Moved from dead to billing" in page.words
    assert "This node’s journal folder was searched: 1 file." in page.words


async def test_a_range_of_an_archive_is_listed_counted_and_replayed(desk):
    billing, _ = await make_archived(desk.bench, "billing.fifo")
    for bodies in (["a0"], ["a1", "b1", "a2"], ["a3"]):
        await put_away(desk.bench, billing, *bodies)
    until = write_moment(desk.bench.clock.now_ms() - MINUTE_MS, UTC)
    query = urlencode({"since": "150s", "until": until, "from": "billing.fifo"})

    assert len(listed_ids(await desk.get(f"{ARCHIVE}.fifo/messages?{query}"))) == 3
    page = await desk.get(f"{ARCHIVE}.fifo/dead-letters?{query}")
    assert (len(listed_ids(page)), "Archive of billing.fifo" in page.words, "(UTC)" in page.words) == (3, True, True)
    desk.bench.clock.advance_ms(MINUTE_MS)
    asked = await desk.post(f"{ARCHIVE}.fifo/redrive", read_form(page, "data-select"), preview="matching")
    assert "3 messages will be moved" in asked.words
    await desk.post(f"{ARCHIVE}.fifo/redrive", read_form(asked, 'id="redrive"'))

    await move_ended(desk)
    assert await list_bodies(desk.bench, billing) == ["a1", "b1", "a2"]


@pytest.mark.parametrize(
    ("fields", "told"), [({"since": "noon"}, "since needs a time"), ({"since": "1m", "until": "2m"}, "is after")]
)
async def test_times_that_select_nothing_sensible_move_nothing(desk, fields, told):
    billing, _ = await make_archived(desk.bench)
    await put_away(desk.bench, billing, "a")

    assert told in (await desk.post(f"{ARCHIVE}/redrive", fields, which="matching")).words
    assert desk.bench.engine.moves.newest() == []


@pytest.mark.parametrize("path", ["/search?id=none", "/queues?q=orders", "/find?q=orders"])
async def test_only_an_administrator_of_the_server_is_offered_other_accounts(desk, path):
    await queues.create(desk.bench.engine, QueueName(OTHER, "orders"), {}, {})
    await desk.add_user("root", Role.ADMINISTRATOR)
    await desk.add_user("olga", Role.OPERATOR)

    for user, is_offered in (("root", True), ("olga", False)):
        await desk.log_in(user)
        assert (f"account={OTHER}" in (await desk.get(path)).text) == is_offered
        await desk.post("/log-out")


async def test_a_role_and_a_deleted_user_keep_their_names_even_after_a_restart(desk):
    queue = await desk.bench.create("orders")
    user = await desk.accounts.add_user("billing", ACCOUNT, Role.OPERATOR)
    await desk.bench.send(queue, "x")
    (one,) = await desk.bench.receive(queue)
    desk.console.recent_events.sent(queue, [replace(one.message, sender_id=f"{user.user_id}:pod/7")])
    path = f"/search?id={ids.text_of(one.message.address)}"
    assert "by billing as pod/7" in (await desk.get(path)).words

    await desk.post("/users/billing/drop", typed="billing")

    assert "by billing (deleted) as pod/7" in (await desk.get(path)).words
    for account, name in ((ACCOUNT, "billing (deleted)"), (OTHER, "")):
        names = await KnownUsers().read_names(await desk.accounts.identities(), desk.console.change_log, account.__eq__)
        assert names.get(user.user_id) == name
