"""The consoles of two nodes of a cluster: each shows and undoes the other's changes, and tells the truth while Redis
does not answer."""

import asyncio
import re
from collections.abc import AsyncIterator
from typing import NamedTuple

import pytest

from cqs.admin.console import About
from cqs.admin.routes import ROUTES, Page
from cqs.admin.state.pending import PendingChanges
from cqs.errors import StoreUnavailable
from cqs.model.identity import Role
from cqs.model.queue import Queue, Redrive
from cqs.node.statistics import Sampler
from cqs.telemetry.changes.log import ChangeQuery
from tests.console.desk import Desk, Seen, make_desk
from tests.console.forms import open_form
from tests.console.message_helpers import there
from tests.console.notices import finish, list_notices
from tests.console.pages import concrete, desk_of
from tests.console.topic_helpers import make_topic
from tests.support.cluster import PLACE, Town, two_nodes
from tests.support.engine import ACCOUNT, Bench
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess
from tests.support.waiting import yield_a_while

SETTINGS = f"/q/{ACCOUNT}/orders/settings"


class Nodes(NamedTuple):
    """Two nodes whose queue `orders` has seven messages. When `over` is set, the time to undo is over."""

    town: Town
    a: Desk
    b: Desk
    orders: Queue
    over: asyncio.Event

    async def beat(self) -> None:
        await yield_a_while()
        await self.town.beat()

    async def purge(self) -> int:
        """Purges through a, and returns the change's number. Node b does not know of it yet."""
        await self.a.post("/queues/purge", chosen="orders", typed="orders")
        return list_notices(self.a)[-1].number

    async def save(self, **changes: str) -> int:
        await self.town.wait_for(self.a.post(SETTINGS, await open_form(self.a, SETTINGS), **changes))
        await self.beat()
        return list_notices(self.a)[-1].number

    async def undo(self, number: int, *beating: str) -> Seen:
        return await self.town.wait_for(self.b.post(f"/undo/{number}"), *beating, is_working=False)

    async def count(self) -> int:
        return (await self.a.bench.counts(self.a.bench.engine.registry.get_newest(self.orders))).ready


@pytest.fixture
async def nodes() -> AsyncIterator[Nodes]:
    town, *benches, orders = await two_nodes()
    over, desks = asyncio.Event(), []
    for bench in benches:
        pending_changes = PendingChanges(town.clock, pause=lambda _: over.wait(), first=1_000 * bench.seed)
        about = About(node=bench.engine.cluster.membership.me.name, nodes=bench.engine.cluster.nodes)
        desks.append(await make_desk(about=about, bench=bench, pending_changes=pending_changes))
    await benches[0].send(orders, *"abcdefg")
    yield Nodes(town, *desks, orders, over)
    for desk in desks:
        await desk.client.close()


@pytest.mark.parametrize("is_known", [True, False])
async def test_a_purge_is_undone_through_another_node(nodes: Nodes, is_known: bool) -> None:
    number = await nodes.purge()
    if is_known:
        await nodes.beat()
        assert f'action="/ADMIN/undo/{number}"' in (await nodes.b.get("/queues")).text

    words = (await nodes.undo(number)).words
    nodes.over.set()

    assert "Cancelled: nothing was done." in words
    assert await finish(nodes.a) == await finish(nodes.b) == []
    assert await nodes.count() == 7
    (line, _), _ = await nodes.a.console.change_log.find(ChangeQuery(action="PurgeQueue"), 10)
    assert line.detail == "not purged, cancelled by local"


async def test_a_drain_acts_on_the_node_that_it_names_and_reports_only_what_that_confirms(nodes: Nodes) -> None:
    name = nodes.a.console.about.node

    async def ask(verb: str, node: str, *beating: str) -> tuple[str, list[bool]]:
        page = await nodes.town.wait_for(nodes.b.post(f"/node/{verb}", node=node), *beating, is_working=False)
        return page.words, [desk.bench.engine.waiters.is_draining for desk in (nodes.a, nodes.b)]

    for verb, node, beating, told, states in (
        ("drain", name, (), f"{name} is draining: /ready answers 503", [True, False]),
        ("resume", name, (), f"{name} is in service.", [False, False]),
        ("drain", "gone", (), "no node named “gone”", [False, False]),
        ("drain", "", (), "Nothing was done", [False, False]),
        ("drain", name, (nodes.b.console.about.node,), f"{name} did not answer", [False, False]),
    ):
        words, found = await ask(verb, node, *beating)
        assert told in words
        assert found == states


async def test_an_undo_needs_no_redis(nodes: Nodes) -> None:
    number = await nodes.purge()
    nodes.town.cut(PLACE)

    assert "Cancelled: nothing was done." in (await nodes.undo(number)).words
    assert list_notices(nodes.a) == []


async def test_an_undo_that_the_purge_overtakes_is_too_late(nodes: Nodes) -> None:
    number = await nodes.purge()
    await nodes.beat()
    nodes.over.set()
    await nodes.town.wait_for(finish(nodes.a), "a")
    assert list_notices(nodes.b)[0].is_undoable

    assert "Too late" in (await nodes.undo(number)).words
    await nodes.beat()
    assert "Done. orders purged." in (await nodes.b.get("/")).words


async def test_an_undo_that_the_other_node_does_not_answer_is_not_called_done(nodes: Nodes) -> None:
    number = await nodes.purge()
    await nodes.beat()

    words = (await nodes.undo(number, "b")).words

    assert "did not answer, so it may not have been undone" in words
    assert "Cancelled" not in words


async def test_a_node_that_has_not_heard_of_a_change_says_where_to_undo_it(nodes: Nodes) -> None:
    nodes.a.console.pending_changes.share = None

    words = (await nodes.undo(await nodes.purge())).words

    assert "Nothing was undone" in words
    assert "the node that accepted it" in words


async def test_a_purge_that_waits_on_another_node_refuses_a_second(nodes: Nodes) -> None:
    await nodes.purge()
    await nodes.beat()

    assert "A purge is already waiting." in (await nodes.b.post("/queues/purge", chosen="orders", typed="orders")).words


async def test_settings_are_restored_through_another_node_which_tells_why_that_failed(nodes: Nodes) -> None:
    number = await nodes.save(visibility_ms="2 m")
    nodes.town.store.fail("save", StoreUnavailable("the disk is full"))

    assert "the disk is full" in (await nodes.undo(number)).words
    assert "The settings were restored." in (await nodes.undo(number)).words
    assert (await nodes.town.store.find(nodes.orders.key)).settings == nodes.orders.settings


async def test_another_node_checks_the_rights_of_who_undoes(nodes: Nodes) -> None:
    number = await nodes.purge()
    await nodes.b.add_user("root", Role.ADMINISTRATOR)
    await nodes.b.add_user("stranger", Role.ADMINISTRATOR, "111122223333")
    await nodes.b.log_in("stranger")

    assert "Too late" in (await nodes.undo(number)).words
    await nodes.beat()
    assert list_notices(nodes.a)[0].is_undoable


async def fill(desk: Desk, orders: Queue, *known_to: Bench) -> list[str]:
    """Adds queues of each kind with messages, and a topic. Returns the paths of all pages about them."""
    bench = desk.bench
    dead = await bench.create("dead", known_to=known_to)
    await bench.send(dead, "x", "y", "z")
    await bench.create("mails", known_to=known_to, redrive=Redrive(dead.arn, 1))
    await bench.send(await bench.create("jobs", {"cqs:pool": "true"}, known_to=known_to), "job", group="acme/a")
    await bench.send(await bench.create("line.fifo", known_to=known_to), "first")
    topic = await make_topic(bench.engine, "events", {"orders": {}})
    message_id = (await there(desk, orders))[0].message.message_id
    queries = {
        "/queues/sure": "?chosen=orders",
        "/search": f"?id={message_id}",
        "/t/": f"?id={topic.subscriptions[0].id}",
        "/q/": "?tenant=acme&kind=depth",
    }
    paths = {
        concrete(route.path.replace("{queue}", name), message_id)
        for route in ROUTES
        for name in ("orders", "dead", "jobs", "line.fifo")
        if isinstance(route, Page)
    }
    return [path + next((text for start, text in queries.items() if path.startswith(start)), "") for path in paths]


async def check_pages(desk: Desk, paths: list[str]) -> None:
    """Checks that each page answers, and that none takes the queues for empty."""
    await Sampler(desk.bench.engine).sample()
    seen = {path.partition("?")[0]: await asyncio.wait_for(desk.get(path), 30) for path in sorted(paths)}

    assert not {path: page.status for path, page in seen.items() if page.status not in (200, 404, 503)}
    assert not [path for path, page in seen.items() if re.search(r"Ready 0|\b0 messages|No messages", page.words)]
    assert re.search("[45] queues could not be counted", seen["/"].words)
    assert "Unknown: the cache does not answer" in seen["/queues"].words
    assert f"orders,{ACCOUNT},standard,,,,," in seen["/queues.csv"].text
    assert "an unknown number of messages" in seen["/queues/sure"].words
    assert seen[f"/q/{ACCOUNT}/orders/messages"].status == 503


@pytest.mark.parametrize("is_known", [True, False])
async def test_every_page_answers_while_redis_is_out_of_reach(nodes: Nodes, is_known: bool) -> None:
    paths = await fill(nodes.a, nodes.orders)
    await nodes.town.beat()
    nodes.town.cut(PLACE, is_known=is_known)

    await check_pages(nodes.b, paths)

    nodes.town.mend()
    await Sampler(nodes.b.bench.engine).sample()
    assert "could not be counted" not in (await nodes.b.get("/")).words


@needs("redis-server")
@pytest.mark.extended
async def test_every_page_answers_while_redis_is_frozen() -> None:
    with RedisProcess() as redis:
        async with Town(redis).running(2, timeout_s=1.0) as (a, b), desk_of(a) as here, desk_of(b) as other:
            orders = await a.create("orders", known_to=[b])
            await a.send(orders, "one")
            paths = await fill(here, orders, b)
            await Sampler(b.engine).sample()
            redis.pause()
            try:
                await check_pages(other, paths)
            finally:
                redis.resume()
