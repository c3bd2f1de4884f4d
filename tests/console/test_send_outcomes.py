"""The forms that send, resend and publish work with their defaults, and say what was stored."""

import pytest

from cqs.model.queue import QueueName, Redrive
from cqs.service import queues
from tests.console.forms import open_form, read_fields, read_problems
from tests.console.message_helpers import there
from tests.support.engine import ACCOUNT

LINE = f"/q/{ACCOUNT}/line.fifo"


async def test_a_fifo_duplicate_is_not_reported_as_sent(desk):
    queue = await desk.bench.create("line.fifo", is_content_dedup=True)

    many = await desk.post(f"{LINE}/send", lines="a\na\na", lines_group="g")
    one = await desk.post(f"{LINE}/send", body="a", group="g")
    again = await desk.post(f"{LINE}/send", lines="a\nb", lines_group="g")

    assert "1 message sent. 2 were not stored" in many.words and 'class="note flight"' in many.text
    assert "was sent with the same body in the last 5 minutes" in read_problems(one)["dedup_id"]
    assert "1 message sent. 1 was not stored" in again.words
    assert len(await desk.bench.stored(queue)) == 2


async def test_a_fifo_queue_needs_only_a_group(desk):
    queue = await desk.bench.create("line.fifo")

    assert list(read_problems(await desk.post(f"{LINE}/send", lines="a"))) == ["lines_group"]
    await desk.post(f"{LINE}/send", body="a", group="g")
    await desk.post(
        f"{LINE}/send", lines='{"body": "a"}\n{"body": "a", "group": "own"}', format="json", lines_group="g"
    )
    path = f"{LINE}/messages/{(await there(desk, queue))[0].message.message_id}/edit"
    page = await desk.post(path, await open_form(desk, path), body="edited")

    assert "The original was deleted." in page.words
    found = sorted((one.message.body, one.message.group) for one in await there(desk, queue))
    assert found == [("a", "g"), ("a", "own"), ("edited", "g")]


async def test_a_message_is_copied_from_a_standard_queue_to_a_fifo_queue(desk):
    orders, line = await desk.bench.create("orders"), await desk.bench.create("line.fifo")
    await desk.bench.send(orders, "one")
    path = f"/q/{ACCOUNT}/orders/messages/{(await there(desk, orders))[0].message.message_id}/edit"
    form = read_fields(await desk.get(f"{path}?copy=1"), path)

    assert list(read_problems(await desk.post(path, form))) == ["target"]
    refused = await desk.post(path, form, target="line.fifo", delay="5")
    assert list(read_problems(refused)) == ["delay", "group"]
    await desk.post(path, read_fields(refused, path), group="g", delay="")

    assert (await desk.bench.bodies(line), await desk.bench.bodies(orders)) == (["one"], ["one"])


async def test_an_edited_dead_letter_goes_to_its_source_and_stays(desk):
    dead = await desk.bench.create("dead")
    orders = await desk.bench.create("orders", redrive=Redrive(dead.arn, 1), visibility_ms=0)
    await desk.bench.send(orders, "brokne")
    for _ in range(2):
        await desk.bench.receive(orders)
    (letter,) = await there(desk, dead)
    path = f"/q/{ACCOUNT}/dead/messages/{letter.message.message_id}/edit"

    await desk.post(path, await open_form(desk, path), body="mended")

    assert await desk.bench.bodies(orders) == ["mended"]
    assert [one.message for one in await there(desk, dead)] == [letter.message]


async def test_a_full_queue_says_how_many_lines_it_stored(desk):
    queue = await queues.create(desk.bench.engine, QueueName(ACCOUNT, "small"), {}, {"cqs:max-messages": "2"})
    path = f"/q/{ACCOUNT}/small/send"

    some, none = await desk.post(path, lines="a\nb\nc\nd\ne"), await desk.post(path, lines="c\nd\ne")

    assert "2 of 5 were sent. The form now holds only the 3 other lines. The queue small is full" in some.words
    assert "0 of 3 were sent." in none.words
    assert "\nc\nd\ne</textarea>" in some.text
    assert len(await desk.bench.stored(queue)) == 2


@pytest.mark.parametrize("is_fifo", ["", "1"])
async def test_a_publish_leads_to_a_page_that_can_be_reloaded(desk, is_fifo):
    orders = await desk.bench.create("orders")
    await desk.post("/topics", name="events", is_fifo=is_fifo)
    topic = f"/t/{ACCOUNT}/events{'.fifo' if is_fifo else ''}"
    await desk.post(topic, queue="orders", is_raw="1")

    answer = await desk.post(f"{topic}/publish", body="x", group="g", follow=False)
    path = answer.headers["Location"].removeprefix("/ADMIN")
    first, reloaded = await desk.get(path), await desk.get(path)

    assert "1 of 1 copy delivered." in first.words
    assert "orders delivered in orders" in reloaded.words
    assert await desk.bench.bodies(orders) == ["x"]
