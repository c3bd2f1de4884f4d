"""Faults of data centres. A queue's home can't move again for 30 s, so these drills take minutes."""

import asyncio
import random
import time

from deploy.cluster.api_node import ApiNode
from tests.drills.datacenters import NAMES, Datacenter, TwoDatacenters, Watch
from tests.drills.faulting import Nemesis, Scale, fault
from tests.drills.history import POPS, History, Uncopied
from tests.drills.load import HELD_S, Run
from tests.drills.node_reports import list_troubles
from tests.drills.place import Place

LOOK_S = 0.5
HOMES_S_MAX = 120.0
"""The time limit for the homes of all queues to follow the traffic."""
STAY_S = 5.0
"""How long traffic stays in a data centre after all homes have moved there."""
SILENT_S_MAX = 90.0
"""The time limit for dc2 to deliver all it has of what dc1 acknowledged: the sweep may have to see a message twice."""
HINTS_S_MAX = 120.0
"""Cassandra flushes hints to files, and looks for files to deliver and to finish, every 10 s each: three rounds."""
REPORT_S_MAX = 60.0
"""The time limit for a node to report that the other data centre is lost, or back."""
TAIL = "in dc1 alone meanwhile"
ALONE = "deleted in dc1 alone"
"""The most messages that may reappear: those that dc1 deletes after dc2's Cassandra node has died."""
EACH = ("--cassandra-writes", "each")
"""A message is acknowledged only once both data centres have it."""
HELD_QUEUE, SENT = "q2", "batch sent"
AGAIN = "came again whose leases were in dc1 alone"
POLLS_END_S = 2.0
"""The readers' long polls last 1 s."""
PADDING_S = 10
"""The time for the drill to see a mark in dc2 and to kill dc1, before the hints that follow the padding arrive."""


async def traffic_moved(place: Place, run: Run, scale: Scale, rng: random.Random) -> None:
    """All traffic moves from dc1 to dc2 and, once all queues have their home there, back. Nothing is stopped."""
    assert isinstance(place, TwoDatacenters)
    await run.reached(0.1)
    for name in reversed(NAMES):
        async with place.watch(name) as watch, fault(run, f"traffic to {name}"):
            place.turn_to(name)
            await _homes_are(watch, name, len(run.urls))
            await run.probe(place.ports())
        await asyncio.sleep(STAY_S)


def datacenter_gone(*, is_behind: bool = False, is_each: bool = False) -> Nemesis:
    """All of dc1 is killed and clients go to dc2. When dc2 has no more to deliver, dc1 is restarted, receives the hints
    for what it missed, and gets the clients back. `is_behind`: dc2's Cassandra node was down before, and dc1 dies
    before it has sent dc2 the hints. So dc2 lacks the leases of that outage, also those of messages that it has.
    `is_each`: the nodes run with EACH, until the operator changes that in dc2 because dc1 is gone; dc2 then refuses
    pops."""

    async def nemesis(place: Place, run: Run, scale: Scale, rng: random.Random) -> None:
        assert isinstance(place, TwoDatacenters)
        near, far = map(place.datacenter, NAMES)
        if is_behind:  # Otherwise dc2 may get the hints up to their last flush, in the seconds before dc1 dies.
            await asyncio.to_thread(near.cassandra.run_nodetool, "pausehandoff")
        await run.reached(0.1)
        if is_behind:  # A fault of its own, since the kill of dc1 takes the leases of its last moment with it.
            down_s = time.monotonic()
            async with fault(run, "dc2's Cassandra node down"):
                await asyncio.to_thread(far.cassandra.kill)
                killed_s = time.monotonic()
                await far.start_cassandra()
        up_s = time.monotonic()
        async with fault(run, "dc1 gone"):
            await near.kill()
            lost_s = time.monotonic()
            if is_behind:
                run.history.told[ALONE] = _deleted(run.history, killed_s)
            if is_each:
                await asyncio.to_thread(_write_locally, far.api)
            await _fail_over_and_back(place, run)
        if is_behind and not is_each:
            run.history.uncopied.append(Uncopied(down_s, up_s, lost_s, time.monotonic()))

    return nemesis


async def hints_partly_delivered(place: Place, run: Run, scale: Scale, rng: random.Random) -> None:
    """Like `datacenter_gone`, but dc1 dies while it delivers the hints for an outage of dc2's Cassandra node. dc2 then
    has the sends of a batch, and not its leases, so it must deliver the batch again before its timeout.

        dc1's hints:   … sends of the batch │ mark │ padding ……………………… │ leases of the batch …
        dc2 gets:      ═══════════════════════════════════╡ dc1 is killed once dc2 has the mark
    """
    assert isinstance(place, TwoDatacenters)
    near, far = map(place.datacenter, NAMES)
    history = run.history
    await run.reached(0.1)
    async with fault(run, "dc2's Cassandra node down"), place.watch(near.name) as watch:
        await asyncio.to_thread(far.cassandra.stop)  # Unlike a kill, this tells dc1, which makes each hint at once.
        with run.without_readers(HELD_QUEUE):
            await asyncio.sleep(POLLS_END_S)
            await run.send_batch(HELD_QUEUE)
            await watch.mark(SENT)
            marked_s = time.monotonic()
            await watch.pad_hints(PADDING_S)
            held = await run.abandon_batch(HELD_QUEUE)
        await _wait_for_leases(watch, len(held))
        await far.start_cassandra()
    up_s = time.monotonic()
    async with place.watch(far.name) as watch:
        await _wait_for_mark(watch, SENT)
        async with fault(run, "dc1 gone"):
            await near.kill()
            lost_s = time.monotonic()
            history.told[ALONE] = _deleted(history, marked_s)
            if copied := await watch.count_leases(HELD_S / 2):
                history.unmet.append(f"not true: dc1 is lost before dc2 has the batch's leases ({copied} arrived)")
            await _fail_over_and_back(place, run)
    history.uncopied.append(Uncopied(marked_s, up_s, lost_s, time.monotonic()))
    history.told[AGAIN] = len(held & {one.message_id for one in history.receives if one.ended_s > lost_s})
    if not held or history.told[AGAIN] < len(held):
        history.unmet.append(f"not true: dc2 delivers the batch of {len(held)} whose leases it lacks")


async def _fail_over_and_back(place: TwoDatacenters, run: Run) -> None:
    """Turns the clients from dc1, which is dead, to dc2. When dc2 has no more to deliver, restarts dc1, and turns them
    back."""
    near, far = map(place.datacenter, NAMES)
    place.turn_to(far.name)
    async with place.watch(far.name) as watch:
        await _homes_are(watch, far.name, len(run.urls.keys() - POPS))
        await run.probe(place.ports(), sorted(run.urls.keys() - POPS))
        run.history.told[TAIL] = await _silent(run)
        await watch.mark()
    await _wait_for_report(far.api, is_lost=True)
    await near.start_cassandra()
    async with place.watch(near.name) as watch:
        await _is_told(watch, far)
        await near.start_servers()
        place.turn_to(near.name)
        await _homes_are(watch, near.name, len(run.urls))
    await _wait_for_report(far.api, is_lost=False)


def _deleted(history: History, since_s: float) -> int:
    """Counts the messages that were deleted since then."""
    return len({(one.queue, one.message_id) for one in history.deletes if one.ended_s > since_s})


def _write_locally(api: ApiNode) -> None:
    """Restarts the node without EACH."""
    api.stop()
    api.arguments[api.arguments.index(EACH[0]) + 1] = "local"
    api.start()


async def _homes_are(watch: Watch, name: str, count: int) -> None:
    """Waits until that many queues have their home there. Raises TimeoutError."""
    async with asyncio.timeout(HOMES_S_MAX):
        while (await watch.homes())[name] < count:  # noqa: ASYNC110
            await asyncio.sleep(LOOK_S)


async def _wait_for_report(api: ApiNode, *, is_lost: bool) -> None:
    """Waits until the node says that a data centre is lost, or no longer does. Raises TimeoutError."""
    async with asyncio.timeout(REPORT_S_MAX):
        while ("Not every data centre" in "".join(await asyncio.to_thread(list_troubles, api))) != is_lost:  # noqa: ASYNC110
            await asyncio.sleep(LOOK_S)


async def _silent(run: Run) -> int:
    """Counts acknowledged messages that were never delivered although all were sent and dc2 had time to find them."""
    await run.reached(1.0)
    give_up_s = time.monotonic() + SILENT_S_MAX
    while run.outstanding and time.monotonic() < give_up_s:  # noqa: ASYNC110
        await asyncio.sleep(LOOK_S)
    return run.outstanding


async def _is_told(near: Watch, far: Datacenter) -> None:
    """Waits until this data centre has all that it missed before `Watch.mark`. Raises TimeoutError."""
    async with asyncio.timeout(HINTS_S_MAX):
        while not await near.is_marked() or far.has_hints:  # noqa: ASYNC110
            await asyncio.sleep(LOOK_S)


async def _wait_for_mark(watch: Watch, name: str) -> None:
    """Waits until this data centre has that mark. Raises TimeoutError."""
    async with asyncio.timeout(HINTS_S_MAX):
        while not await watch.is_marked(name):  # noqa: ASYNC110
            await asyncio.sleep(LOOK_S)


async def _wait_for_leases(watch: Watch, count: int) -> None:
    """Waits until this data centre has that many leases of `Run.abandon_batch`. Raises TimeoutError."""
    async with asyncio.timeout(REPORT_S_MAX):
        while await watch.count_leases(HELD_S / 2) < count:  # noqa: ASYNC110
            await asyncio.sleep(LOOK_S)
