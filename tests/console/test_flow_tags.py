"""The console's forms set the tags of flow control, and its pages tell of a full queue."""

import pytest

from cqs.admin.forms.queue import write_tags
from cqs.model.queue import QueueName
from tests.console.forms import read_fields
from tests.console.message_helpers import ORDERS
from tests.support.engine import ACCOUNT
from tests.support.flow import FLOW, INVALID, TAGS


@pytest.mark.parametrize("is_new", [False, True])
async def test_the_forms_set_the_tags_and_explain_an_invalid_value(desk, is_new):
    await desk.bench.create("kept")
    path, more = ("/queues/new", {"name": "orders"}) if is_new else (f"{ORDERS}/settings", {})
    action = "/queues/create" if is_new else path
    if not is_new:
        await desk.bench.create("orders")
    form = read_fields(await desk.get(path), action)

    for name, value in INVALID.items():
        page = await desk.post(action, form, tags=f"{name} = {value}", **more)
        assert f"{name} is " in page.words
    await desk.post(action, form, tags=write_tags(TAGS), **more)

    assert desk.bench.engine.registry.find(QueueName(ACCOUNT, "orders")).flow == FLOW


async def test_a_full_queue_refuses_lines_and_has_an_alarm_for_ten_minutes(desk):
    queue = await desk.bench.create("orders", {"cqs:max-messages": "2"})
    alarm, path = "orders has refused messages, the latest", f"{ORDERS}/send"
    assert alarm not in (await desk.get("/")).words

    page = await desk.post(path, lines="first\nsecond\nthird")

    assert "The queue orders is full" in page.words and "third" in page.words and "second" not in page.words
    assert len(await desk.bench.stored(queue)) == 2
    assert alarm in (await desk.get("/")).words and alarm in (await desk.get(ORDERS)).words
    desk.bench.clock.advance_ms(600_000)
    assert alarm not in (await desk.get("/")).words


async def test_a_message_that_backs_off_is_not_called_visible(desk):
    queue = await desk.bench.create("orders", {"cqs:backoff": "30s"})
    await desk.bench.send(queue, "one")
    await desk.bench.receive(queue)
    address = (await desk.bench.stored(queue))[0].message_id
    path = f"{ORDERS}/messages/{address}"
    assert "End the timeout now" in (await desk.get(path)).words

    first, again = [(await desk.post(f"{ORDERS}/messages/chosen", do="reveal", chosen=address)).words for _ in range(2)]
    hidden = (await desk.post(f"{ORDERS}/messages/chosen", {"do": "hide", "for": "1 h"}, chosen=address)).words

    assert "1 message will become visible after the queue's back-off." in first
    assert all("1 message was not changed, since a back-off has begun." in words for words in (again, hidden))
    assert "made visible" not in first + again
    assert "when its back-off ends" in (await desk.get(path)).words
    assert "1 message sent now." in (await desk.post(f"{ORDERS}/messages/chosen", do="hasten", chosen=address)).words
    assert await desk.bench.bodies(queue) == ["one"]
