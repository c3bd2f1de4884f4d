"""A topic's messages are listed, grouped and searched by what was published."""

import json

import pytest

from cqs.model.envelopes import unwrap
from cqs.model.queue import Redrive
from tests.console.hostile import let_through
from tests.console.message_helpers import ORDERS, ids
from tests.console.topic_helpers import make_topic
from tests.support.engine import ACCOUNT

pytestmark = pytest.mark.slow
EVENTS = f"/t/{ACCOUNT}/events"
BODY = '{"order": 7, "error": "declined"}'


@pytest.fixture
async def orders(desk):
    """A subscribed queue with one published message."""
    dead = await desk.bench.create("dead")
    queue = await desk.bench.create("orders", redrive=Redrive(dead.arn, 1))
    await make_topic(desk.bench.engine, "events", {"orders": {}})
    await desk.post(f"{EVENTS}/publish", body=BODY)
    return queue


async def test_the_list_shows_the_message_and_its_page_also_the_envelope(desk, orders):
    listed = await desk.get(f"{ORDERS}/messages")
    page = await desk.get(f"{ORDERS}/messages/{ids(listed)[0]}")

    assert f"{BODY} topic events" in listed.words
    assert page.words.index('"order": 7') < page.words.index('"Type": "Notification"')


async def test_a_json_path_matches_the_message_or_the_envelope(desk, orders):
    for path, count in (("order=7", 1), ("Type=Notification", 1), ("order=8", 0)):
        assert len(ids(await desk.get(f"{ORDERS}/messages?json={path}"))) == count


async def test_dead_letters_are_grouped_by_the_message(desk, orders):
    await desk.post(f"{EVENTS}/publish", body="plain")
    for _ in range(2):
        await desk.bench.receive(orders, visibility_ms=0)

    page = await desk.get(f"/q/{ACCOUNT}/dead/dead-letters")

    assert "orders {error, order} declined 1" in page.words
    assert f"{BODY} topic events declined" in page.words


async def test_a_kept_copy_shows_the_message(desk):
    topic = await make_topic(desk.bench.engine, "events", {"missing": {}})
    await desk.post(f"{EVENTS}/publish", body=BODY)

    assert BODY in (await desk.get(f"{EVENTS}/kept?id={topic.subscriptions[0].id}")).words


async def test_the_members_of_an_envelope_are_shown_as_text(desk):
    markup = "<script>alert(1)</script>\x1b"
    body = json.dumps({"Type": "Notification", "TopicArn": markup, "Message": markup})
    await desk.bench.send(await desk.bench.create("orders"), body)

    listed = await desk.get(f"{ORDERS}/messages")
    for page in (listed, await desk.get(f"{ORDERS}/messages/{ids(listed)[0]}")):
        assert "topic <script>" in page.words
        assert let_through(page.text) == []
        assert "\x1b" not in page.text


def test_what_only_resembles_an_envelope_stays_whole():
    for body in (
        '"Notification"',
        '{"Type": "Notification", "Message": "no topic"}',
        '{"Type": "Notification", "TopicArn": "a", "Message": 1}',
        '{"Type": "Notification", "TopicArn": "a", "Message": "\\ud800"}',
        '{"Type": "Notification", "deep": ' + "[" * 100_000,
    ):
        assert unwrap(body) == body
