"""A topic's history in the console: its settings, its search, its replays, and who may use them."""

import re
from html import unescape

import pytest

from cqs.admin.console import About
from cqs.model.identity import Role
from cqs.model.topic import TopicName
from cqs.service.topics import subscriptions, topics
from tests.console.dead_letter_helpers import bodies
from tests.console.desk import make_desk
from tests.console.forms import read_form, read_problems
from tests.console.hostile import PLAIN_TEXTS, let_through
from tests.console.topic_helpers import EVENTS, OTHER, RAW, make_topic, write_policy
from tests.support import subscribers
from tests.support.engine import ACCOUNT, make_bench
from tests.unit.service.history import replaying

pytestmark = pytest.mark.slow

HISTORY = f"{EVENTS}/history"


async def find(desk, name="events"):
    return await topics.find(desk.bench.engine, TopicName(ACCOUNT, name))


async def publish(desk, body, colour="red"):
    attribute = {"attribute_name": "colour", "attribute_type": "String", "attribute_value": colour}
    assert (await desk.post(f"{EVENTS}/publish", attribute, body=body, follow=False)).status == 303
    desk.bench.clock.advance_ms(60_000)


async def prepare(desk, **attributes):
    """Publishes three messages a minute apart, and then subscribes `orders`. Returns the subscription's id."""
    await desk.bench.create("orders")
    await replaying.create_with_history(desk.bench, "events")
    for body, colour in (("first", "red"), ("second", "blue"), ("third", "red")):
        await publish(desk, body, colour)
    await desk.post(EVENTS, queue="orders", is_raw="1", **attributes)
    return (await find(desk)).subscriptions[0].id


def follow(page, marker):
    return unescape(re.findall(rf'{marker}[^>]*?href="/ADMIN([^"]+)"', page.text)[0])


@pytest.mark.parametrize(("name", "bad"), [("events", "30s"), ("events.fifo", "12h")])
async def test_a_history_is_switched_on_changed_and_deleted(desk, name, bad):
    path = f"/t/{ACCOUNT}/{name}"
    page = await desk.post("/topics", name=name, is_fifo="1" if "." in name else "")
    assert "keeps no history" in page.words
    for text in (bad, "", "7", "366d", "soon"):
        assert list(read_problems(await desk.post(f"{path}/history/settings", retention=text))) == ["retention"]

    page = await desk.post(f"{path}/history/settings", retention="7d")
    assert re.search(r"Since [-\d]+ [:\d]+ UTC Keeps messages for 7 d Size 0 messages, 0 B", page.words)
    assert list(read_problems(await desk.post(f"{path}/history/settings", retention="1d"))) == ["is_deleting"]
    assert "for 1 d Size" in (await desk.post(f"{path}/history/settings", retention="1d", is_deleting="1")).words

    assert "deleted while it keeps a history" in (await desk.get(f"{path}/delete")).words
    assert "Switch the history off first" in (await desk.post(f"{path}/delete", typed=name)).words
    assert "deleted permanently" in (await desk.get(f"{path}/history/end")).words
    assert "Nothing was done" in (await desk.post(f"{path}/history/end")).words
    assert (await find(desk, name)).history
    assert "keeps no history" in (await desk.post(f"{path}/history/end", typed=name)).words
    assert "No topics yet" in (await desk.post(f"{path}/delete", typed=name)).words


async def test_a_new_subscriber_gets_the_last_minutes(desk):
    subscription_id = await prepare(desk, last="150s")
    assert re.search(r"replay in progress .* Size 3 messages, \d+ B", (await desk.get(EVENTS)).words)
    await replaying.finish_replays(desk.bench)

    assert await bodies(desk, "orders") == ["second", "third"]
    page = await desk.get(f"{EVENTS}/subscription?id={subscription_id}")
    assert "replay completed" in page.words
    assert "2 of 2 handled" in page.words
    assert "paused" not in page.words
    assert list(read_problems(await desk.post(EVENTS, queue="other", last="an hour"))) == ["last"]
    await desk.post(f"{HISTORY}/end", typed="events")
    assert "no earlier messages" in (await desk.post(EVENTS, queue="other", last="1h")).words


async def test_a_fifo_subscriber_catches_up(desk):
    await desk.bench.create("orders.fifo")
    await replaying.create_with_history(desk.bench, "events.fifo")
    await desk.post(f"{EVENTS}.fifo/publish", body="early", group="g")
    await desk.post(f"{EVENTS}.fifo", queue="orders.fifo", is_raw="1", last="1h")
    assert "to orders.fifo running" in (await desk.get("/moves")).words
    await replaying.finish_replays(desk.bench)

    assert await bodies(desk, "orders.fifo") == ["early"]
    assert "replay completed raw" in (await desk.get(f"{EVENTS}.fifo")).words


async def test_a_replay_to_a_webhook_shows_no_password():
    desk = await make_desk(bench=await make_bench(tuning=subscribers.LOOPBACK))
    topic = await replaying.create_with_history(desk.bench, "events")
    await publish(desk, "early")
    await subscribers.subscribe(desk.bench.engine, topic, subscribers.URL)
    path = f"{EVENTS}/replay?id={(await find(desk)).subscriptions[0].id}"

    pages = [await desk.get(f"{path}&since=1h"), await desk.post(path, since="1h")]
    await replaying.finish_replays(desk.bench)
    pages.append(await desk.get("/moves"))

    assert f"History of events to {subscribers.MASKED} done 1 of 1" in pages[-1].words
    assert not any(subscribers.PASSWORD in one.text for one in pages)
    await desk.client.close()


async def test_a_replay_is_counted_first_and_takes_what_was_counted(desk):
    subscription_id = await prepare(desk, FilterPolicy='{"colour": ["red"]}')
    path = f"{EVENTS}/replay?id={subscription_id}"
    for query, field in (("", "since"), ("x", "since"), ("9999-01-01", "since"), ("1m&until=1h", "until")):
        assert list(read_problems(await desk.get(f"{path}&since={query}"))) == [field]
    assert list(read_problems(await desk.post(path, since="1h", rate="0"))) == ["rate"]

    page = await desk.get(f"{path}&since=1h&rate=5")
    assert "2 messages will be replayed" in page.words
    assert "leaves out 1 more" in page.words
    assert 'name="since" type="text" value="1h"' in (await desk.get(f"{path}&since=1h&edit=1")).text
    desk.bench.clock.advance_ms(1_000)
    await publish(desk, "live")
    confirmed = read_form(page, 'id="replay"')
    started = await desk.post(path, confirmed)
    assert "Maximum rate 5 per second" in started.words
    assert "A replay of this subscription is already running" in (await desk.post(path, confirmed)).words
    for other in ("/", "/dead-letters", "/queues", "/topics", "/changes"):
        assert (await desk.get(other)).status == 200
    await replaying.finish_replays(desk.bench)

    assert await bodies(desk, "orders") == ["first", "live", "third"]
    assert "History of events to orders done 3 of 3 3 of 3 1 filtered out" in (await desk.get("/moves")).words
    task = started.path.removeprefix("/ADMIN")
    page = await desk.get(task)
    assert f"/ADMIN{EVENTS}/subscription?id={subscription_id}" in page.text
    assert "/q/history" not in page.text
    await desk.post(f"{HISTORY}/end", typed="events")
    await desk.post(f"{EVENTS}/delete", typed="events")
    assert "History of events to a subscriber" in (await desk.get(task)).words


async def test_an_ending_point_pauses_a_subscription_until_it_is_resumed(desk):
    subscription_id = await prepare(desk)
    policy = {"ReplayPolicy": replaying.write_policy(0, desk.bench.clock.now_ms() - 150_000)}
    await subscriptions.set_attributes(desk.bench.engine, await find(desk), subscription_id, policy)
    await replaying.finish_replays(desk.bench)
    await publish(desk, "missed")

    assert "replay completed paused Its ReplayPolicy has an ending point" in (await desk.get(EVENTS)).words
    assert "paused" not in (await desk.post(f"{EVENTS}/resume?id={subscription_id}")).words
    await publish(desk, "new")
    assert await bodies(desk, "orders") == ["first", "new"]


async def test_the_history_is_searched_in_pages(desk, monkeypatch):
    monkeypatch.setattr("cqs.admin.views.topic_history.ROWS_PER_STEP", 2)
    await prepare(desk)

    def found(page):
        return re.findall(r"\b(first|second|third) [-\d]+ [:\d]+ UTC", page.words)

    page = await desk.get(HISTORY)
    assert (found(page), found(await desk.get(follow(page, 'rel="next"')))) == (["first", "second"], ["third"])
    assert found(await desk.get(f"{HISTORY}?text=colour%3Dred")) == ["first", "third"]
    assert found(await desk.get(f"{HISTORY}?since=150s&until=90s")) == ["second"]
    refused = await desk.get(f"{HISTORY}?since=noon")
    assert (list(read_problems(refused)), found(refused)) == (["since"], [])

    message = follow(page, 'class="body-cell"><a')
    assert "first Attributes Name Type Value colour String red Publish" in (await desk.get(message)).words
    assert (await desk.get(f"{message}/body")).raw == b"first"
    desk.bench.clock.advance_ms(86_400_000 - 150_000)
    assert "has no message with this id" in (await desk.get(message)).words
    assert await bodies(desk, "orders") == []


async def test_published_texts_stay_texts(desk):
    await replaying.create_with_history(desk.bench, "events")
    for text in PLAIN_TEXTS:
        await publish(desk, text, text)
    page = await desk.get(HISTORY)
    messages = re.findall(r'id="m-([^"]+)"', page.text)

    assert len(messages) == len(PLAIN_TEXTS)
    for shown in (page, *[await desk.get(f"{HISTORY}/messages/{one}") for one in messages]):
        assert not let_through(shown.text)


async def test_only_who_may_subscribe_reads_and_only_the_account_stops_a_replay(alice):
    replay = f"{EVENTS}/replay?id={await prepare(alice)}"
    message = follow(await alice.get(HISTORY), 'class="body-cell"><a')
    await alice.post(replay, since="1h")
    (task,) = alice.bench.engine.moves.active()

    for name, role, account, status in (("rita", Role.READ_ONLY, ACCOUNT, 403), ("otto", Role.OPERATOR, OTHER, 404)):
        await alice.add_user(name, role, account)
        await alice.log_in(name)
        for path in (HISTORY, message, f"{message}/body", f"{replay}&since=1h", f"{HISTORY}/settings"):
            assert (await alice.get(path)).status == status, path
        assert ("History of events" in (await alice.get("/moves")).words) == (account == ACCOUNT)
        await alice.post("/moves/task/stop", handle=task.handle)
        await alice.post(f"{HISTORY}/end", typed="events")
        assert alice.bench.engine.moves.get(task.handle) == task
        assert (await find(alice)).history

    await alice.add_user("olga", Role.OPERATOR)
    await alice.log_in("olga")
    assert "0 messages were replayed so far" in (await alice.post("/moves/task/stop", handle=task.handle)).words
    await replaying.finish_replays(alice.bench)
    assert "to orders stopped" in (await alice.get("/moves")).words


async def test_the_policy_of_the_topic_applies():
    desk = await make_desk(about=About(mode="enforced"))
    await desk.add_user("olga", Role.OPERATOR)
    await desk.log_in("olga")
    policy = write_policy("Deny", ["sns:Subscribe", "sns:SetTopicAttributes"])
    topic = await make_topic(desk.bench.engine, "events", {"orders": RAW}, Policy=policy)
    await topics.tag(desk.bench.engine, topic, {"cqs:history": "1d"})
    replay = f"{EVENTS}/replay?id={topic.subscriptions[0].id}"

    assert [(await desk.get(path)).status for path in (EVENTS, HISTORY, replay)] == [200, 403, 403]
    await desk.post(replay, since="1h")
    assert not list(desk.bench.engine.moves.active())
    await desk.post(f"{HISTORY}/end", typed="events")
    await desk.post(f"{HISTORY}/settings", retention="1m", is_deleting="1")
    assert (await find(desk)).tags == {"cqs:history": "1d"}
    await desk.client.close()
