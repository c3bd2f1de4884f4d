"""The console warns of changes that succeed, but leave messages with nowhere to go."""

import json

from cqs.model.queue import Redrive
from tests.console.desk import Desk
from tests.console.forms import open_form, read_fields
from tests.console.topic_helpers import EVENTS, make_topic
from tests.support.engine import ACCOUNT


async def test_deleting_a_queue_names_what_uses_it(desk: Desk) -> None:
    dead, _ = await desk.bench.create("dead"), await desk.bench.create("kept")
    await desk.bench.create("orders", {"cqs:archive": "kept"}, redrive=Redrive(dead.arn, 3))
    policy = {"RedrivePolicy": json.dumps({"deadLetterTargetArn": dead.arn})}
    await make_topic(desk.bench.engine, "events", {"orders": policy})

    used = (await desk.get("/queues/sure?do=delete&chosen=dead&chosen=kept")).words
    together = (await desk.get("/queues/sure?do=delete&all=1")).words

    assert "dead is the dead-letter queue of orders." in used
    assert "kept is the archive of orders." in used
    assert "dead is the dead-letter queue of a subscription to events." in used
    assert "orders is subscribed to events." in together
    assert "of orders" not in together
    assert "dead-letter queue of" not in (await desk.get("/queues/sure?do=purge&chosen=dead")).words


async def test_subscribing_says_which_queues_do_not_exist(desk: Desk) -> None:
    await make_topic(desk.bench.engine, "events", {})
    await desk.bench.create("orders")

    missing = (await desk.post(EVENTS, queue="odrers", dead_letter="daed")).words
    present = (await desk.post(EVENTS, queue="orders")).words

    assert "But the queue odrers does not exist, so it gets no messages until it is created." in missing
    assert "Also, the dead-letter queue daed does not exist" in missing
    assert "The queue was subscribed." in present
    assert "But the" not in present


async def test_a_queue_that_is_its_own_dead_letter_queue_says_so(desk: Desk) -> None:
    await desk.bench.create("orders")
    path, warning = f"/q/{ACCOUNT}/orders/settings", "This queue is its own dead-letter queue"
    assert warning not in (await desk.get(path)).words

    saved = await desk.post(path, await open_form(desk, path), dead_letter="orders", receive_count_max="3")
    new = read_fields(await desk.get("/queues/new"), "/queues/create")
    created = await desk.post("/queues/create", new, name="mails", dead_letter="mails", receive_count_max="3")

    assert warning in saved.words
    assert warning in created.words
