"""The dead-letter page: why messages are there, which are similar, and how they are redriven, in FIFO order too."""

import pytest

from cqs.admin.queries.dead_letters import explain
from cqs.admin.views import dead_letters
from cqs.model.letter_kind import Kind, classify, describe_shape
from cqs.model.message import Attribute, Message
from cqs.model.queue import Queue, Redrive
from cqs.service.message_rules import MessageInput
from cqs.service.moves import runner as move_runner
from cqs.service.send import send_batch
from cqs.store.interface import MoveStatus
from tests.console.dead_letter_helpers import DEAD, bodies, move_ended, post_redrive
from tests.console.desk import Desk
from tests.console.message_helpers import there
from tests.support.engine import ACCOUNT
from tests.support.waiting import yield_until
from tests.unit.service.moves.dead_letters import bury, one_pair

pytestmark = pytest.mark.slow


@pytest.fixture
async def dead(desk: Desk) -> Queue:
    """A dead-letter queue with three messages of `orders` and one of `mails`."""
    queue = await desk.bench.create("dead")
    orders = await desk.bench.create("orders", redrive=Redrive(queue.arn, 1))
    mails = await desk.bench.create("mails", redrive=Redrive(queue.arn, 2))
    await send_batch(desk.bench.engine, orders, [MessageInput('{"order": 1}', (_error("no such customer"),))], "s")
    await desk.bench.send(orders, '{"order": 2}', "not json")
    await desk.bench.send(mails, '{"to": "ada", "error": "bounced"}')
    for source, count in ((orders, 2), (mails, 3)):
        for _ in range(count):
            await desk.bench.receive(source, visibility_ms=0)
    await desk.get("/queues")
    return queue


def _error(text: str) -> Attribute:
    return Attribute("ErrorMessage", "String", text.encode())


async def test_the_list_of_dead_letter_queues_says_whose_they_are(desk: Desk, dead: Queue) -> None:
    page = await desk.get("/dead-letters")

    row = page.words.partition("Move in progress")[2]
    assert row.split()[:2] == ["dead", "4"]
    assert "mails, orders" in row.replace(" ,", ",")


async def test_each_letter_says_why_it_is_there(desk: Desk, dead: Queue) -> None:
    page = await desk.get(f"{DEAD}/dead-letters")

    for why in ("no such customer", "Received once before it left orders.", "bounced"):
        assert why in page.words


async def test_letters_that_are_alike_are_counted_together_and_shown_alone(desk: Desk, dead: Queue) -> None:
    page = await desk.get(f"{DEAD}/dead-letters")
    alone = await desk.get(f"{DEAD}/dead-letters?from=orders&shape=%7Border%7D")

    assert "orders {order} no such customer 1 orders {order} – 1" in page.words
    assert alone.text.count("data-row") == 2
    assert "not json" not in alone.words


async def test_chosen_letters_go_back_to_where_each_came_from(desk: Desk, dead: Queue) -> None:
    letters = {one.message.body: one.address for one in await there(desk, dead)}

    page = await post_redrive(
        desk, "chosen", chosen=[letters["not json"], letters['{"to": "ada", "error": "bounced"}']]
    )

    task = await move_ended(desk)
    assert "The move has started." in page.words
    assert (task.status, task.moved, task.total) == (MoveStatus.COMPLETED, 2, 2)
    assert await bodies(desk, "orders") == ["not json"]
    assert await bodies(desk, "mails") == ['{"to": "ada", "error": "bounced"}']
    assert len(await bodies(desk, "dead")) == 2


async def test_all_that_match_go_to_a_chosen_queue(desk: Desk, dead: Queue) -> None:
    await desk.bench.create("elsewhere")

    await post_redrive(desk, "matching", text="ORDER", target="elsewhere", **{"from": "orders"})

    task = await move_ended(desk)
    assert task.moved == 2
    assert await bodies(desk, "elsewhere") == ['{"order": 1}', '{"order": 2}']
    assert await bodies(desk, "dead") == ["not json", '{"to": "ada", "error": "bounced"}']


async def test_a_redrive_leads_back_to_the_filtered_list(desk: Desk, dead: Queue) -> None:
    page = await post_redrive(desk, "matching", text="ORDER")

    assert '/dead/dead-letters?text=ORDER">Back to the dead letters' in page.text


async def test_a_wrong_target_and_a_wrong_rate_are_shown_together(desk: Desk, dead: Queue) -> None:
    back = f"/ADMIN/q/{dead.account}/dead/dead-letters"

    page = await post_redrive(desk, "all", target="nowhere", rate="fast", back=back)

    assert 'id="e-target"' in page.text
    assert 'id="e-rate"' in page.text


async def test_everything_goes_back_by_a_move_task_with_its_own_page(desk: Desk, dead: Queue) -> None:
    page = await post_redrive(desk, "all", rate="10")

    assert page.path.startswith("/ADMIN/moves/task?handle=")
    assert "0 of 4 moved" in page.words
    assert "10 per second" in page.words
    running = move_runner.build_loop(desk.bench.engine).start()
    await yield_until(lambda: not desk.bench.engine.moves.active())
    running.cancel()
    assert len(await bodies(desk, "orders")) == 3
    assert "done" in (await desk.get("/moves")).words


async def test_a_move_is_stopped(desk: Desk, dead: Queue) -> None:
    await post_redrive(desk, "all")
    handle = desk.bench.engine.moves.active()[0].handle

    page = await desk.post("/moves/task/stop", {"handle": handle})

    assert "Stopping. 0 messages were moved so far." in page.words


@pytest.mark.parametrize(
    ("fields", "told"),
    [
        ({"which": "chosen"}, "Choose 1 to 100 messages."),
        ({"which": "all", "rate": "501"}, "Messages per second: a whole number from 1 to 500"),
        ({"which": "all", "rate": "0"}, "Messages per second: a whole number from 1 to 500"),
        ({"which": "all", "target": "nowhere"}, "Redrive to: there is no such queue."),
        ({"which": "all", "target": "dead"}, "Redrive to: that is the queue itself."),
        ({"which": "all", "target": "a b"}, "is not a valid queue name"),
        ({"which": "everything"}, "Which: it must be one of"),
    ],
)
async def test_what_makes_no_sense_is_refused(desk: Desk, dead: Queue, fields: dict[str, str], told: str) -> None:
    page = await desk.post(f"{DEAD}/redrive", fields)

    assert told in page.words
    assert len(await bodies(desk, "dead")) == 4


async def test_a_queue_without_dead_letters_says_what_it_has(desk: Desk, dead: Queue) -> None:
    await desk.bench.create("plain")

    assert "No dead-letter queue" in (await desk.get(f"/q/{ACCOUNT}/plain/dead-letters")).words
    assert "which holds 4" in (await desk.get(f"/q/{ACCOUNT}/orders/dead-letters")).words


@pytest.mark.parametrize(
    ("body", "shape"),
    [
        ('{"b": 1, "a": 2}', "{a, b}"),
        ("[1]", "JSON list"),
        ("{broken", "broken JSON"),
        ("<a/>", "XML"),
        ("hello", "text"),
        ("", "text"),
        ("[" * 100_000, "broken JSON"),
        ('{"1":1,"2":1,"3":1,"4":1,"5":1,"6":1,"7":1,"8":1}', "{1, 2, 3, 4, 5, 6 +2}"),
    ],
)
def test_shapes(body: str, shape: str) -> None:
    assert describe_shape(body) == shape


async def test_what_a_letter_tells_is_found_out_once(desk: Desk, dead: Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    read: list[str] = []

    def counted(message: Message) -> Kind:
        read.append(message.body)
        return classify(message)

    monkeypatch.setattr(dead_letters, "classify", counted)
    monkeypatch.setattr("cqs.admin.state.result_cache.TTL_FACTOR", 1e9)

    await desk.get(f"{DEAD}/dead-letters?shape=text")
    await desk.get(f"{DEAD}/dead-letters?shape=text", HX_Request="true")

    assert len(read) == 4


async def test_a_message_that_was_sent_to_the_dead_letter_queue_says_so(desk: Desk, dead: Queue) -> None:
    await desk.bench.send(dead, "by hand")

    message = (await there(desk, dead))[-1].message
    assert explain(desk.bench.engine, dead, message) == "It was sent directly to this queue."


async def test_letters_are_told_apart_by_the_error_that_they_tell_of(desk: Desk, dead: Queue) -> None:
    for body in (
        '{"error": "timeout after 31 s"}',
        '{"error": "timeout after 7 s"}',
        '{"error": "no such user 5f-3a"}',
    ):
        await desk.bench.send(dead, body)

    page = await desk.get(f"{DEAD}/dead-letters")
    alone = await desk.get(f"{DEAD}/dead-letters?error=timeout+after+%23+s")

    assert "sent directly {error} timeout after # s 2" in page.words
    assert "sent directly {error} no such user # 1" in page.words
    assert ("after 31 s" in alone.words, "after 7 s" in alone.words, "no such user 5f" in alone.words) == (
        True, True, False,
    )  # fmt: skip


@pytest.fixture
async def orders(desk: Desk) -> Queue:
    """Its dead letters are a1 and a2 of the group a, and b1 and b2 of b."""
    queue, _ = await one_pair(desk.bench, suffix=".fifo")
    for group in "ab":
        await bury(desk.bench, queue, f"{group}1", f"{group}2", group=group)
    return queue


async def test_they_go_in_the_order_of_their_groups(desk: Desk, orders: Queue) -> None:
    await desk.post(f"{DEAD}.fifo/redrive", which="matching")

    assert (await move_ended(desk)).moved == 4
    assert sorted(await desk.bench.bodies(orders), key=lambda body: body[0]) == ["a1", "a2", "b1", "b2"]


async def test_redrive_does_not_search_again_for_a_letter_that_it_has_found(desk, dead, monkeypatch):
    monkeypatch.setattr("cqs.service.peek.search", None)

    await post_redrive(desk, "matching", text="bounced")

    assert (await move_ended(desk)).moved == 1


async def test_a_dead_letter_queue_is_red_only_while_it_has_messages(desk: Desk) -> None:
    queue = await desk.bench.create("dead")
    await desk.bench.create("orders", redrive=Redrive(queue.arn, 1))

    empty = (await desk.get("/queues")).text.partition("<tbody>")[2]
    await desk.bench.send(queue, "failed")
    full = (await desk.get("/queues")).text.partition("<tbody>")[2]

    assert "dead-letter queue" in empty
    assert 'class="dead"' not in empty
    assert (empty.count("badge danger"), full.count("badge danger")) == (0, 1)
