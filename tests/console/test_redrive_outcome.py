"""A queue has one redrive at a time, on all nodes, and its page says what it has really moved."""

import asyncio

import pytest

from cqs.errors import InvalidParameterValue
from cqs.service.moves import tasks
from tests.console.dead_letter_helpers import DEAD, bodies, move_ended, post_redrive
from tests.console.desk import make_desk
from tests.console.message_helpers import there
from tests.support.moves import step
from tests.unit.service.moves.dead_letters import bury, carry_out, one_pair, with_dead_letters

pytestmark = pytest.mark.slow
LETTERS = [f"letter {number}" for number in range(8)]
KINDS = ["all", "matching", "chosen"]


@pytest.fixture
async def nodes():
    """The town, the consoles of its leader and of another node, and their dead-letter queue."""
    town, a, b, _, dead = await with_dead_letters(*LETTERS)
    desks = await make_desk(bench=a), await make_desk(bench=b)
    yield town, *desks, dead
    for desk in desks:
        await desk.client.close()


async def redrive(desk, dead, which, **fields):
    chosen = [one.address for one in await there(desk, dead)]
    return await post_redrive(desk, which, chosen=chosen, text="letter", **fields)


async def reload(desk, page):
    return await desk.get(page.path.removeprefix("/ADMIN"))


@pytest.mark.parametrize(("first", "second"), [*zip(KINDS, KINDS[1:] + KINDS[:1], strict=True), ("matching",) * 2])
async def test_a_running_redrive_refuses_another_on_every_node(nodes, first, second):
    _, leader, other, dead = nodes
    await redrive(leader, dead, first, rate="1")
    (task,) = leader.bench.engine.moves.active()
    await step(leader.bench.engine, task.handle)

    for desk in (leader, other):
        assert "A redrive of dead is already running" in (await redrive(desk, dead, second)).words
        with pytest.raises(InvalidParameterValue, match="already a task running"):
            await tasks.start(desk.bench.engine, dead.arn, "", 0)

    await carry_out(leader.bench)
    assert await bodies(leader, "orders") == LETTERS


async def test_of_two_redrives_at_the_same_moment_one_starts(nodes):
    town, leader, other, dead = nodes

    pages = await asyncio.gather(*(redrive(desk, dead, "matching") for desk in (leader, other)))
    await town.beat()
    await carry_out(leader.bench)

    assert sorted("is already running" in page.words for page in pages) == [False, True]
    assert await bodies(leader, "orders") == LETTERS


async def test_another_node_shows_a_redrive_until_it_ends(nodes):
    town, leader, other, dead = nodes
    started = await redrive(leader, dead, "matching")
    await town.beat()

    for page in ("", "/messages", "/dead-letters", "/redrive"):
        assert "A redrive is running 0 of 8 moved" in (await other.get(DEAD + page)).words
    await carry_out(leader.bench)

    assert "A redrive is running" not in (await other.get(DEAD)).words
    assert "8 of 8 moved done" in (await reload(other, started)).words


@pytest.mark.parametrize("which", KINDS)
@pytest.mark.parametrize(("held", "told"), [(8, "0 of 8 moved failed"), (3, "5 of 8 moved failed")])
async def test_a_redrive_that_finds_too_little_is_not_done(desk, which, held, told):
    _, dead = await one_pair(desk.bench, *LETTERS)
    started = await redrive(desk, dead, which)
    await desk.bench.receive(dead, held)

    await move_ended(desk)

    page, listed = await reload(desk, started), await desk.get("/moves")
    assert told in page.words
    assert f"{held} messages stayed. A redrive takes no message that is in flight" in page.words
    assert "badge good" not in page.text + listed.text


async def test_a_redrive_says_that_its_messages_were_deleted_first(desk):
    _, dead = await one_pair(desk.bench, *LETTERS)
    started = await redrive(desk, dead, "all")
    await desk.bench.engine.coherence.write_path.delete(dead, [(await desk.bench.stored(dead))[0].address])

    await move_ended(desk)

    assert "7 of 8 moved partly moved" in (await reload(desk, started)).words


async def test_a_letter_without_a_source_is_named_and_the_others_go(desk, monkeypatch):
    monkeypatch.setattr("cqs.service.moves.runner.BATCH_MAX", 2)
    orders, dead = await one_pair(desk.bench, *LETTERS[:3])
    await desk.bench.send(dead, "direct")
    await bury(desk.bench, orders, *LETTERS[3:])
    started = await post_redrive(desk, "all")

    await move_ended(desk)

    (left,), words = await there(desk, dead), (await reload(desk, started)).words
    assert await bodies(desk, "orders") == LETTERS
    assert f"Message {left.message.message_id} was sent directly to dead" in words
    assert "1 message stayed. Name a destination to move it." in words
    assert "CouldNot" not in words
