"""An action on many messages touches those that it has shown, no faster than asked, and none after Stop."""

import json
import re
from html import unescape

import pytest

from cqs.service import tags
from cqs.service.message_rules import MessageInput
from cqs.service.send import send_batch
from cqs.store.interface import MoveStatus
from tests.console.dead_letter_helpers import DEAD, bodies, move_ended, post_redrive
from tests.console.forms import read_form
from tests.console.message_helpers import ORDERS, ids
from tests.console.topic_helpers import make_topic
from tests.support.engine import ACCOUNT
from tests.support.moves import step
from tests.unit.service.moves.dead_letters import bury, one_pair

pytestmark = pytest.mark.slow
SILENT, FAILED = '{"error": ""}', '{"error": "timeout"}'


@pytest.fixture
async def dead(desk):
    """Holds three groups of one shape: two of `orders` without an error, nine with one, and one sent directly."""
    orders, queue = await one_pair(desk.bench, SILENT, SILENT)
    await bury(desk.bench, orders, *[FAILED] * 9)
    await desk.bench.send(queue, SILENT)
    await desk.get("/queues")
    return queue


async def open_group(desk, place):
    links = re.findall(r'class="mono break"><a href="/ADMIN([^"]*)"', (await desk.get(f"{DEAD}/dead-letters")).text)
    return await desk.get(unescape(links[place]))


@pytest.mark.parametrize(("place", "count"), [(0, 9), (1, 2), (2, 1)])
async def test_a_group_is_listed_exported_counted_and_moved_alone(desk, dead, place, count):
    await desk.bench.create("elsewhere")
    group = await open_group(desk, place)
    assert len(ids(group)) == count
    exported = await desk.get(group.path.removeprefix("/ADMIN").replace("dead-letters", "dead-letters.csv"))
    assert len(exported.text.splitlines()) == 1 + count

    asked = await desk.post(f"{DEAD}/redrive", read_form(group, "data-select"), preview="matching", target="elsewhere")
    assert re.search(rf"{count} messages? will be moved to elsewhere", asked.words)
    assert await bodies(desk, "elsewhere") == []
    await desk.bench.send(dead, SILENT)
    await desk.post(f"{DEAD}/redrive", read_form(asked, 'id="redrive"'))

    task = await move_ended(desk)
    assert (task.moved, task.total, len(await bodies(desk, "elsewhere"))) == (count, count, count)


async def test_an_empty_field_still_matches_any(desk, dead):
    assert len(ids(await desk.get(f"{DEAD}/dead-letters?from=&shape=&error=&text="))) == 12

    await post_redrive(desk, "matching", error="", **{"from": "orders"})

    assert (await move_ended(desk)).moved == 11


async def test_a_filter_that_can_not_be_read_moves_nothing(desk, dead):
    assert "without: it must be" in (await post_redrive(desk, "matching", without="eror")).words
    assert len(await bodies(desk, "dead")) == 12


async def test_no_return_is_offered_for_what_was_sent_directly(desk, dead):
    asked = await desk.post(f"{DEAD}/redrive", preview="matching", without="from")

    assert (asked.status, "1 message will stay" in asked.words) == (200, True)
    assert 'id="retarget"' in asked.text and 'id="redrive"' not in asked.text


async def test_redrive_of_all_says_that_it_uses_no_filter(desk, dead):
    assert "The filter has no effect" in (await post_redrive(desk, "all", error="timeout")).words


@pytest.mark.parametrize("limit", ["BYTES_MAX", "PAGES_MAX"])
async def test_counting_is_bounded_and_says_so(desk, dead, monkeypatch, limit):
    monkeypatch.setattr("cqs.service.peek.PAGE_BYTES_MAX", 1)
    monkeypatch.setattr(f"cqs.service.matches.{limit}", 1)

    asked = await desk.get(f"{DEAD}/redrive?which=matching&from=orders")
    assert "At least 1 message will be moved" in asked.words
    assert "after 1 of 12 ready messages" in asked.words
    await desk.post(f"{DEAD}/redrive", read_form(asked, 'id="redrive"'))

    assert (await move_ended(desk)).moved == 11


async def test_redrive_of_all_is_counted_first_with_what_stays(desk, dead):
    await desk.bench.receive(dead, 4)

    asked = await desk.post(f"{DEAD}/redrive", preview="all", rate="3")

    assert "7 messages will be moved" in asked.words and "1 message will stay" in asked.words
    assert "4 in flight" in asked.words
    assert 'name="rate" type="text" value="3"' in asked.text
    assert not desk.bench.engine.moves.active()


@pytest.mark.parametrize("name", ["dead", "orders"])
async def test_a_pause_is_told(desk, dead, name):
    await desk.post(f"/q/{ACCOUNT}/{name}/pause")

    assert f"{name} is paused" in (await desk.get(f"{DEAD}/redrive")).words
    assert f"{name} is paused" in (await post_redrive(desk, "matching", error="timeout")).words
    assert (await move_ended(desk)).moved == 9


async def test_a_redrive_of_matches_keeps_its_rate_and_begins_nothing_after_stop(desk, dead):
    await post_redrive(desk, "matching", rate="1", **{"from": "orders"})
    (task,) = desk.bench.engine.moves.active()

    assert await step(desk.bench.engine, task.handle) > 900
    await desk.post("/moves/task/stop", handle=task.handle)

    assert (await move_ended(desk)).status is MoveStatus.CANCELLED
    assert len(await bodies(desk, "orders")) == 1


@pytest.mark.parametrize("is_pool", [False, True])
async def test_messages_without_a_group_are_found_and_counted_for_the_download(desk, is_pool):
    queue = await desk.bench.create("orders")
    if is_pool:
        await tags.tag(desk.bench.engine, queue, {"cqs:pool": "true"})
        queue = desk.bench.engine.registry.get(queue.key)
    await desk.bench.send(queue, "alone")
    await desk.bench.send(queue, "one", "two", group="g")

    assert "Download 1 message as CSV" in (await desk.get(f"{ORDERS}/messages?group=(no group)")).words
    assert "Download 3 messages as CSV" in (await desk.get(f"{ORDERS}/messages?group=")).words
    if is_pool:
        for query in ("tenant=", "kind=zone&zone="):
            assert "1 message now" in (await desk.get(f"{ORDERS}/tenant/purge?{query}")).words
        await desk.post(f"{ORDERS}/tenant/purge?kind=zone&zone=", typed="(no group)")
        assert await bodies(desk, "orders") == ["one", "two"]


async def test_only_the_dead_letters_of_a_subscription_are_counted(desk):
    _, dead = await one_pair(desk.bench, "of a queue")
    attributes = {"RawMessageDelivery": "true", "RedrivePolicy": json.dumps({"deadLetterTargetArn": dead.arn})}
    topic = await make_topic(desk.bench.engine, "events", {"orders": attributes})
    await send_batch(desk.bench.engine, dead, [MessageInput("one"), MessageInput("two")], ACCOUNT)
    query = f"?id={topic.subscriptions[0].id}"
    await desk.post(f"{ORDERS}/pause")

    assert "Redrive 2 dead letters" in (await desk.get(f"/t/{ACCOUNT}/events/kept{query}")).words
    done = await desk.post(f"/t/{ACCOUNT}/events/redrive{query}&source=dead-letters")
    assert "The move has started. orders is paused" in done.words
    assert (await move_ended(desk)).moved == 2


async def test_messages_that_arrive_after_the_count_are_not_moved(desk):
    orders, _ = await one_pair(desk.bench, *"abcde")
    page = await desk.get(f"{DEAD}/redrive")
    for _ in range(2):
        await bury(desk.bench, orders, *["later"] * 10)

    await desk.post(f"{DEAD}/redrive", read_form(page, "redrive"))

    task = await move_ended(desk)
    assert "Redrive 5 messages" in page.words
    assert (task.status, task.total, await bodies(desk, "orders")) == (MoveStatus.COMPLETED, 5, list("abcde"))
