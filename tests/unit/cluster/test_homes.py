"""Two data centres with one store and a cache each: how a queue's home moves, what may be done outside it, and what
happens when both act at once or can't read the home."""

import asyncio
from unittest import mock

import msgspec
import pytest

from cqs.cache.interface import Residency, State
from cqs.cluster import homes as homes_module
from cqs.cluster.homes import AWAY_MS, BELIEVED_MS, CHECK_MS, COVER_MS, GRACE_MS, HOLD_MS, READS_MS, RETURN_MS, Homes
from cqs.coherence.queues.cluster_registry import SYNC_MS
from cqs.errors import CacheUnavailable, OutcomeUnknown, QueueDoesNotExist, ServiceUnavailable, StoreUnavailable
from cqs.model.queue import Queue, QueueName
from cqs.model.sharding.shard import Shard, shard_of
from cqs.service import queues
from cqs.service.delete import delete
from cqs.service.peek import find, oldest, peek
from cqs.service.visibility import change
from cqs.store.coordination import Announcement, Home
from tests.support.cluster import LONG_MS, SECOND_MS, Town, two_datacenters, unserved
from tests.support.engine import Bench


async def test_traffic_that_moves_to_the_other_data_centre_and_back_finds_every_message_once() -> None:
    town, a, b, queue = await two_datacenters()
    expected: set[str] = set()
    got: list[str] = []
    for turn, bench in enumerate((a, b, a)):
        names = [f"{turn}-{number}" for number in range(30)]
        await bench.send(queue, *names[:15])
        expected.update(names)
        taken = await bench.receive(queue, 5)
        got += [delivery.message.body for delivery in taken]
        for delivery in taken:
            await delete(bench.engine, queue, delivery.handle)
        got += await town.move_to(bench, queue)
        await bench.send(queue, *names[15:])
        got += [delivery.message.body for delivery in await bench.receive(queue, 3, visibility_ms=LONG_MS)]

    got += await town.move_to(b, queue)
    assert sorted(got) == sorted(set(got))
    assert set(got) == expected
    assert len(await b.stored(queue)) == 9


async def test_a_data_centre_that_lost_a_home_drops_the_shard_and_says_nothing_of_it() -> None:
    town, a, b, queue = await two_datacenters()
    await a.send(queue, "one", "two")
    assert (await a.cache.state(shard_of(queue))).residency is Residency.READY

    got = await town.move_to(b, queue)

    assert sorted(got) == ["one", "two"]
    assert (await a.cache.state(shard_of(queue))).residency is Residency.ABSENT
    assert await a.bodies(queue) == []


async def test_what_is_received_here_is_not_handed_out_there_while_both_get_traffic() -> None:
    town, a, b, queue = await two_datacenters()
    await a.send(queue, *(f"{number}" for number in range(20)))
    got: list[str] = []
    for _ in range(2 * HOLD_MS // SECOND_MS):
        for bench in (a, b):
            got += [delivery.message.body for delivery in await bench.receive(queue, 1)]
        await town.pass_ms(SECOND_MS)

    assert sorted(got, key=int) == [f"{number}" for number in range(20)]


async def test_what_was_deleted_past_its_home_does_not_return() -> None:
    town, a, b, queue = await two_datacenters()
    await a.send(queue, "one")
    (one,) = await a.receive(queue, visibility_ms=5 * SECOND_MS)

    await delete(b.engine, queue, one.handle)
    await town.pass_ms(10 * SECOND_MS)

    assert await a.bodies(queue) == []
    assert await b.bodies(queue) == []


async def test_what_the_returning_home_kept_of_deleted_messages_is_dropped() -> None:
    town, a, b, queue = await two_datacenters()
    await a.send(queue, "one", "two")
    stale = town.nodes.pop("a")
    await town.pass_ms(10 * SECOND_MS)
    assert sorted(await town.move_to(b, queue)) == ["one", "two"]
    assert (await stale.cache.state(shard_of(queue))).residency is Residency.READY

    again = await town.node("a", "dc1")
    await town.beat()
    assert await again.bodies(queue) == []
    assert await town.move_to(again, queue) == []


async def test_what_is_sent_past_its_home_is_handed_out_there_after_the_next_beats() -> None:
    town, a, b, queue = await two_datacenters()
    await b.send(queue, "one")
    await town.beat("b")
    await town.beat("a")

    assert await a.bodies(queue) == ["one"]
    await town.pass_ms(2 * GRACE_MS)
    assert await b.bodies(queue) == []


async def test_what_is_told_before_it_is_replicated_is_waited_for() -> None:
    town, a, b, queue = await two_datacenters()
    await b.send(queue, "one")
    await town.beat("b")
    read = town.store.describe

    async def not_yet(*_: object) -> list[object]:
        return []

    town.store.describe = not_yet  # type: ignore[method-assign, assignment]
    await town.beat("a")
    assert await a.bodies(queue) == []
    town.store.describe = read  # type: ignore[method-assign]
    await town.beat("a")

    assert await a.bodies(queue) == ["one"]


async def test_what_can_t_be_read_when_it_is_told_stops_no_beat_and_is_put_later() -> None:
    town, a, b, queue = await two_datacenters()
    await b.send(queue, "one")
    await town.beat("b")
    town.store.fail("describe", StoreUnavailable("its partition has no quorum"))
    await town.beat("a")
    assert a.engine.cluster.announcements.inbox == []
    await town.beat("a")

    assert await a.bodies(queue) == ["one"]


async def test_a_changed_timeout_holds_in_both_data_centres() -> None:
    town, a, b, queue = await two_datacenters()
    await a.send(queue, "one")
    (one,) = await a.receive(queue, visibility_ms=5 * SECOND_MS)

    await change(b.engine, queue, one.handle, 60 * SECOND_MS)
    await town.pass_ms(10 * SECOND_MS)

    assert await a.bodies(queue) == []
    assert await b.bodies(queue) == []


async def test_a_home_stays_for_a_while() -> None:
    _, _, b, queue = await two_datacenters()
    homes = b.engine.cluster.homes
    assert homes is not None
    await b.receive(queue)
    await b.engine.background.drain()

    home = await homes.read(shard_of(queue))
    assert home is not None
    assert home.datacenter == "dc1"


async def test_a_shard_that_was_idle_is_checked_before_it_is_used() -> None:
    town, a, b, queue = await two_datacenters()
    await a.send(queue, "one")
    town.clock.advance_ms(HOLD_MS + BELIEVED_MS)
    await town.beat("b")
    assert await b.engine.cache.begin_fill(shard_of(queue), queue.settings.retention_ms) is None
    town.clock.advance_ms(GRACE_MS)

    assert await a.bodies(queue) == []


def homes_of(bench: Bench) -> Homes:
    homes = bench.engine.cluster.homes
    assert homes is not None
    return homes


async def test_what_is_sent_after_a_purge_through_another_data_centre_is_kept() -> None:
    town, a, b, queue = await two_datacenters()
    await a.send(queue, "before")

    await town.wait_for(queues.purge(b.engine, queue))
    await a.send(a.engine.registry.find(queue.key), "after")

    assert await a.bodies(a.engine.registry.find(queue.key)) == ["after"]


async def test_a_home_that_was_stopped_acknowledges_nothing_sent_after_a_purge_that_it_has_not_heard_of() -> None:
    town, a, b, queue = await two_datacenters()

    await town.wait_for(queues.purge(b.engine, queue), "b", is_working=False)
    with pytest.raises(ServiceUnavailable, match="purged"):
        await a.send(queue, "lost")
    await a.send(a.engine.registry.find(queue.key), "again")

    assert await a.bodies(a.engine.registry.find(queue.key)) == ["again"]


async def test_a_home_that_was_stopped_looks_at_the_queue_once_and_not_for_each_send(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    town, a, _, queue = await two_datacenters()
    looks: list[QueueName] = []
    find = a.store.find

    async def watched(key: QueueName) -> Queue | None:
        looks.append(key)
        return await find(key)

    monkeypatch.setattr(a.store, "find", watched)
    town.clock.advance_ms(SYNC_MS)
    for body in ("one", "two", "three"):
        await a.send(queue, body)

    assert looks == [queue.key]


async def test_what_is_sent_to_a_queue_created_anew_after_a_deletion_through_another_data_centre_is_kept() -> None:
    town, a, b, queue = await two_datacenters()

    await town.wait_for(queues.delete(b.engine, queue))
    new = await b.create(queue.name)
    with pytest.raises(QueueDoesNotExist):
        a.engine.registry.find(queue.key)
    await a.send(await a.engine.coherence.registry_sync.find(queue.key), "after")

    assert [message.body for message in await b.stored(new)] == ["after"]


async def test_of_two_data_centres_that_take_a_first_home_at_one_moment_one_lets_go_at_the_next_beat() -> None:
    town, a, b, queue = await unserved()
    shard = shard_of(queue)
    assert await homes_of(a).take(shard)
    assert await homes_of(a).is_here(shard)

    town.shared.homes.clear()
    assert await homes_of(b).take(shard)
    await town.beat()

    assert not await homes_of(a).is_here(shard)
    assert await homes_of(b).is_here(shard)


async def test_a_home_that_was_not_replicated_yet_is_looked_for_again_when_news_tell_of_it() -> None:
    town, a, b, queue = await unserved()
    shard = shard_of(queue)
    assert await homes_of(b).read(shard) is None

    await homes_of(a).take(shard)
    await town.beat("b")

    assert await homes_of(b).read(shard) == town.shared.homes[queue.uid, 0]


async def test_of_two_changes_that_made_the_same_version_all_nodes_know_the_one_that_stayed() -> None:
    town, a, b, queue = await two_datacenters()
    mine = await queues.change_settings(a.engine, queue, {"visibility_ms": 5_000})
    theirs = msgspec.structs.replace(mine, settings=msgspec.structs.replace(mine.settings, visibility_ms=7_000))
    b.engine.registry.put(theirs)

    await town.beat()

    assert a.engine.registry.find(queue.key) == b.engine.registry.find(queue.key) == mine


async def test_homes_in_use_are_checked_side_by_side() -> None:
    town = Town()
    a = await town.node("a", "dc1")
    for number in range(8):
        queue = await a.create(f"orders-{number}")
        await a.send(queue, "one")
    await town.beat()
    coordination, all_ask = a.engine.cluster.coordination, asyncio.Barrier(8)
    home, checked = coordination.home, set()

    async def together(queue_uid: int, shard: int) -> Home | None:
        await all_ask.wait()
        checked.add(queue_uid)
        return await home(queue_uid, shard)

    coordination.home = together  # type: ignore[method-assign]
    town.clock.advance_ms(CHECK_MS)
    async with asyncio.timeout(60):
        await town.beat()

    assert len(checked) == 8


async def test_nothing_is_remembered_of_homes_of_queues_that_are_gone() -> None:
    town, a, b, queue = await two_datacenters()
    await a.send(queue, "one")
    await b.receive(queue)
    await queues.delete(b.engine, queue)
    await town.pass_ms(CHECK_MS + BELIEVED_MS + 2 * SECOND_MS)

    assert not homes_of(a).count
    assert not homes_of(b).count


async def test_what_a_home_took_before_it_heard_that_it_is_none_any_more_keeps_its_place() -> None:
    town, a, b, queue = await two_datacenters("orders.fifo")
    await a.send(queue, "one", "two")
    with pytest.MonkeyPatch.context() as patched:
        await cut_off(a, queue, patched)
        await draw_home(town, b, queue)
        (one,) = await a.receive(queue, 1)
        await delete(a.engine, queue, one.handle)
        await a.send(queue, "three")
        town.clock.advance_ms(1)
        await b.send(queue, "four")
    await town.pass_ms(2 * SECOND_MS)
    b.engine.coherence.filler.start(queue)
    await town.pass_ms(SECOND_MS)

    assert await b.drain(queue) == ["two", "three", "four"]


async def cut_off(bench: Bench, queue: Queue, patched: pytest.MonkeyPatch) -> None:
    """Cuts the node's data centre off from the other one."""
    coordination, known = bench.engine.cluster.coordination, await homes_of(bench).read(shard_of(queue))

    async def home(*_: object) -> Home | None:
        return known

    async def news() -> list[Announcement]:
        return []

    patched.setattr(coordination, "home", home)
    patched.setattr(coordination, "read_announcements", news)


async def draw_home(town: Town, bench: Bench, queue: Queue) -> None:
    """Asks for the queue, like receives that get nothing, until the node's data centre is its home and its cache is
    filled."""
    await town.pass_ms(HOLD_MS)
    for _ in range(3 * GRACE_MS // SECOND_MS):
        bench.engine.coherence.filler.start(queue)
        await town.pass_ms(SECOND_MS)
    assert (await bench.cache.state(shard_of(queue))).residency is Residency.READY


async def home_of(bench: Bench, name: str) -> str:
    """Returns the data centre that is home to the queue, as the node knows it."""
    queue = next(one for one in bench.engine.registry if one.name == name)
    homes = bench.engine.cluster.homes
    assert homes is not None
    home = await homes.read(shard_of(queue))
    return home.datacenter if home is not None else ""


@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
async def test_looking_from_elsewhere_leaves_a_queue_with_its_senders(name: str) -> None:
    town, a, b, queue = await two_datacenters(name)
    await town.pass_ms(HOLD_MS)

    for _ in range(HOLD_MS // SECOND_MS):
        await a.send(queue, "x")
        assert (await peek(b.engine, queue, State.READY)).found
        assert (await oldest(b.engine, queue, State.READY, 10))[0]
        assert (await b.counts(queue)).ready == len(await a.stored(queue))
        await town.pass_ms(SECOND_MS)

    assert await home_of(a, name) == await home_of(b, name) == "dc1"
    assert (await a.cache.state(shard_of(queue))).residency is Residency.READY


async def lost() -> tuple[Town, Bench, str]:
    """Returns a node of the second data centre, after the loss of the first with a message in its queue, and its id."""
    town, a, b, queue = await two_datacenters()
    await a.send(queue, "one")
    (message,) = (await peek(a.engine, queue, State.READY)).found
    await town.pass_ms(HOLD_MS)
    await town.kill("a")
    return town, b, message.message.message_id


async def test_of_a_lost_data_centre_a_queue_is_taken_by_looking_at_it() -> None:
    town, b, message_id = await lost()
    queue = next(iter(b.engine.registry))

    await peek(b.engine, queue, State.READY)
    await town.pass_ms(5 * SECOND_MS)

    assert await home_of(b, "orders") == "dc2"
    assert (await find(b.engine, queue, message_id)).message.body == "one"


async def test_only_the_home_of_a_fifo_queue_hands_out_and_takes_messages() -> None:
    town, a, b, queue = await two_datacenters("orders.fifo")
    await a.send(queue, "one", "two")

    assert await b.bodies(queue) == []
    with pytest.raises(ServiceUnavailable):
        await b.send(queue, "three")
    (one,) = await a.receive(queue, 1)
    with pytest.raises(ServiceUnavailable):
        await delete(b.engine, queue, one.handle)
    await delete(a.engine, queue, one.handle)

    assert await town.move_to(b, queue) == ["two"]
    await b.send(queue, "three", "four")
    assert await b.bodies(queue) == ["three", "four"]
    with pytest.raises(ServiceUnavailable):
        await a.send(queue, "five")
    assert await a.bodies(queue) == []


async def test_a_node_that_was_frozen_is_home_to_no_fifo_queue_until_it_has_heard_what_it_missed() -> None:
    town, a, _, queue = await two_datacenters("orders.fifo")
    standard = await a.create("orders")
    await a.send(queue, "one")

    town.clock.advance_ms(AWAY_MS)
    with pytest.raises(ServiceUnavailable):
        await a.send(queue, "waited in the socket")
    assert await a.bodies(queue) == []
    await a.send(standard, "two")
    assert await a.bodies(standard) == ["two"]
    await town.pass_ms(RETURN_MS - SECOND_MS)
    with pytest.raises(ServiceUnavailable):
        await a.send(queue, "heard, not settled")

    await town.pass_ms(2 * SECOND_MS)
    await a.send(queue, "three")
    assert await a.bodies(queue) == ["one", "three"]


async def test_a_mark_that_is_over_lets_the_home_fill_anew() -> None:
    town, a, b, queue = await two_datacenters()
    await a.send(queue, "one")
    (one,) = await a.receive(queue)
    await delete(b.engine, queue, one.handle)
    assert len(await a.engine.cluster.coordination.dirty_marks()) == 1
    town.clock.advance_ms(COVER_MS)
    await town.pass_ms(2 * SECOND_MS)

    assert await a.engine.cluster.coordination.dirty_marks() == []
    assert await a.bodies(queue) == []
    await a.engine.background.drain()
    await a.send(queue, "two")
    assert await a.bodies(queue) == ["two"]


async def test_a_node_that_restarts_draws_no_home() -> None:
    town, a, _, queue = await two_datacenters()
    await a.send(queue, "one")
    town.clock.advance_ms(HOLD_MS)
    again = await town.node("b", "dc2")

    homes = again.engine.cluster.homes
    assert homes is not None
    home = await homes.read(shard_of(queue))
    assert home is not None
    assert home.datacenter == "dc1"
    assert await a.bodies(queue) == ["one"]


async def test_a_home_that_can_t_be_read_costs_no_message() -> None:
    town, a, _, queue = await two_datacenters()
    town.clock.advance_ms(BELIEVED_MS)
    coordination = a.engine.cluster.coordination

    async def away(*_: object) -> None:
        raise StoreUnavailable("by the test")

    home, coordination.home = coordination.home, away  # type: ignore[method-assign, assignment]
    await a.send(queue, "one")
    coordination.home = home  # type: ignore[method-assign]
    await town.pass_ms(2 * SECOND_MS)

    assert await a.bodies(queue) == ["one"]


async def test_a_cluster_of_one_data_centre_asks_for_no_home() -> None:
    town = Town()
    a = await town.node("a")
    queue = await a.create("orders")
    await a.send(queue, "one")
    await town.beat()

    assert a.engine.cluster.homes is None
    assert a.engine.cache is town.links["a"]
    assert await a.bodies(queue) == ["one"]
    assert town.shared.homes == {}


async def test_a_delay_that_the_home_has_changed_has_its_fifo_queue_filled_anew_by_nobody() -> None:
    town, a, b, queue = await two_datacenters("orders.fifo")
    await b.receive(queue)
    before = (await a.cache.state(shard_of(queue))).epoch

    await queues.change_settings(a.engine, queue, {"delay_ms": SECOND_MS})
    await town.pass_ms(10 * SECOND_MS)

    assert b.engine.registry.find(queue.key).settings.delay_ms == SECOND_MS
    assert (await a.cache.state(shard_of(queue))).epoch == before


TICK_MS = 250


async def held() -> tuple[Town, Bench, Bench, Bench, Queue]:
    """Node a in dc1, b and c in dc2; dc1 has been home to a FIFO queue for so long that dc2 may take it."""
    town, a, b, queue = await two_datacenters("orders.fifo")
    c = await town.node("c", "dc2")
    await a.send(queue, "one")
    for _ in range(HOLD_MS // SECOND_MS + 1):
        await a.bodies(queue)
        await town.pass_ms(SECOND_MS)
    return town, a, b, c, queue


async def take(bench: Bench, shard: Shard) -> None:
    assert await homes_of(bench).may_take(shard)
    assert await homes_of(bench).take(shard)


async def watch(town: Town, shard: Shard, until_ms: int, *, silent: str = "", silent_ms: int = 0) -> list[str]:
    """Looks at each node's opinion until then; all beat each second, except one that is silent for a while. Returns the
    nodes of the new home at the end."""
    at_home: list[str] = []
    for at_ms in range(0, until_ms, TICK_MS):
        at_home = [name for name, bench in town.nodes.items() if await homes_of(bench).is_here(shard)]
        where = {town.nodes[name].engine.cluster.datacenter for name in at_home}
        assert len(where) < 2, f"after {at_ms} ms: {at_home}"
        town.clock.advance_ms(TICK_MS)
        if at_ms % SECOND_MS == 0:
            await town.beat(*[name for name in town.nodes if name != silent or at_ms > silent_ms])
    return at_home


@pytest.mark.parametrize("silent_ms", range(0, 8 * SECOND_MS, SECOND_MS))
async def test_a_home_whose_beats_are_late_ends_before_the_next_one_begins(silent_ms: int) -> None:
    town, _, b, _, queue = await held()
    await take(b, shard_of(queue))

    at_home = await watch(town, shard_of(queue), RETURN_MS, silent="a", silent_ms=silent_ms)

    assert at_home == ["b", "c"]


async def test_a_home_taken_by_a_node_that_died_before_it_could_tell_begins_when_the_former_one_has_ended() -> None:
    town, a, b, _, queue = await held()
    coordination = b.engine.cluster.coordination
    announce = coordination.announce

    async def lost(news: Announcement) -> None:
        if news.subject.startswith(f"{queue.uid}/0/dc2/2"):
            raise OutcomeUnknown("lost")
        await announce(news)

    coordination.announce = lost  # type: ignore[method-assign]
    with pytest.raises(OutcomeUnknown):
        await take(b, shard_of(queue))
    del town.nodes["b"]
    for bench in town.nodes.values():
        await homes_of(bench).read(shard_of(queue))

    at_home = await watch(town, shard_of(queue), RETURN_MS)

    assert at_home == ["c"]
    assert not await homes_of(a).is_here(shard_of(queue))


async def test_what_is_lost_with_a_home_is_the_shard_of_the_queue_as_it_was_last_purged() -> None:
    town, a, b, _, queue = await held()

    await town.wait_for(queues.purge(a.engine, queue))
    purged = a.engine.registry.find(queue.key)
    await a.bodies(purged)
    await take(b, shard_of(purged))
    await town.beat("b")
    lost: list[Shard] = []
    pop_lost = homes_of(a).pop_lost

    def watched() -> list[Shard]:
        lost.extend(pop_lost())
        return lost

    homes_of(a).pop_lost = watched  # type: ignore[method-assign]
    await town.beat("a")

    assert lost == [shard_of(purged)]


class Unread:
    """From now on the homes of these queues can't be read by the node, which takes `takes_ms` each time."""

    def __init__(self, town: Town, bench: Bench, *queues: Queue, takes_ms: int = 0) -> None:
        self._town, self._takes_ms = town, takes_ms
        self.uids = {queue.uid for queue in queues}
        self._home = bench.engine.cluster.coordination.home
        bench.engine.cluster.coordination.home = self  # type: ignore[method-assign]
        self.asked: list[int] = []

    async def __call__(self, queue_uid: int, shard: int) -> Home | None:
        self.asked.append(queue_uid)
        if queue_uid in self.uids:
            self._town.clock.advance_ms(self._takes_ms)
            raise StoreUnavailable("its partition has no quorum")
        return await self._home(queue_uid, shard)


async def two_queues(monkeypatch: pytest.MonkeyPatch) -> tuple[Town, Bench, Queue, Queue]:
    """A node that uses the homes of two queues, which are due to be read again, one after the other."""
    monkeypatch.setattr(homes_module, "READS", 1)
    town, a, _, one = await two_datacenters()
    two_ = await a.create("other")
    for queue in (one, two_):
        await homes_of(a).read(shard_of(queue))
    town.clock.advance_ms(CHECK_MS)
    return town, a, one, two_


async def test_a_home_that_can_t_be_read_ends_no_beat_and_no_reading_of_others(monkeypatch: pytest.MonkeyPatch) -> None:
    town, a, one, other = await two_queues(monkeypatch)
    unread = Unread(town, a, one)

    await town.beat("a")
    assert unread.asked == [one.uid, other.uid]
    await town.beat("a")

    assert unread.asked == [one.uid, other.uid, one.uid]


async def test_homes_that_are_slow_to_fail_stop_a_beat_for_a_while_and_come_last_in_the_next(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    town, a, one, other = await two_queues(monkeypatch)
    unread = Unread(town, a, one, takes_ms=READS_MS)

    await town.beat("a")
    assert unread.asked == [one.uid]
    await town.beat("a")

    assert unread.asked == [one.uid, other.uid, one.uid]


async def test_a_home_that_moved_away_and_can_t_be_read_is_owned_up_to_at_a_later_beat() -> None:
    town, a, _, queue = await two_datacenters("orders.fifo")
    homes, shard = homes_of(a), shard_of(queue)
    homes.left.add(shard)
    unread = Unread(town, a, queue)
    await town.beat("a")
    assert homes.left == {shard}
    assert unread.asked

    unread.uids.clear()
    await town.beat("a")

    assert homes.left == set()


async def test_a_fifo_send_whose_node_is_suspended_before_it_claims_stores_nothing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    town, a, _, queue = await two_datacenters("orders.fifo")
    claim = town.store.claim

    async def claim_late(*arguments: object) -> object:
        town.clock.advance_ms(HOLD_MS)
        return await claim(*arguments)

    monkeypatch.setattr(town.store, "claim", claim_late)

    with pytest.raises(ServiceUnavailable):
        await a.send(queue, "retried in the other data centre meanwhile")
    assert await a.stored(queue) == []


async def test_a_repair_while_the_home_is_in_doubt_leaves_no_cache_that_lacks_the_message() -> None:
    town, a, _, queue = await two_datacenters()
    a.cache.fail("put", CacheUnavailable("lost"))
    await a.send(queue, "one")

    with mock.patch.object(a.engine.cluster.homes, "is_here", mock.AsyncMock(return_value=False)):
        await a.engine.coherence.repair.step()
    await town.pass_ms(5 * SECOND_MS)

    assert await a.bodies(queue) == ["one"]


async def test_a_node_that_hears_late_of_its_new_home_keeps_the_cache_up_to_date() -> None:
    town, _, b, queue = await two_datacenters()
    late = await town.node("late", "dc2")
    await town.pass_ms(HOLD_MS)
    await late.engine.cluster.homes.read(shard_of(queue))
    assert await b.engine.cluster.homes.take(shard_of(queue))
    await town.pass_ms(GRACE_MS)
    await b.send(queue, "first")
    await b.drain(queue)
    await b.engine.background.drain()
    await b.send(queue, "deleted")
    (one,) = await b.receive(queue, visibility_ms=0)
    assert not await late.engine.cluster.homes.is_here(shard_of(queue))

    await delete(late.engine, queue, one.handle)
    await late.send(queue, "sent")

    assert await b.bodies(queue) == ["sent"]
