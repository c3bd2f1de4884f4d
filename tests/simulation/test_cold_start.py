"""A retried receive may miss its messages if all nodes were down between its attempts, and the cache has not loaded
them again. The check reports any other miss among restarts of nodes."""

import asyncio

import pytest

from cqs.cluster.membership import Membership
from cqs.service.receive import ReceiveRequest
from tests.simulation import sdk
from tests.simulation.cache import CacheLink
from tests.simulation.clients import Clients
from tests.simulation.history import NodeLoss
from tests.simulation.plan import STANDARD, Plan
from tests.simulation.world import Simulation, simulate

PLAN = Plan(nodes=2, queues=(STANDARD,))
LOAD_S = 1
WITHHELD = "withheld from a retry"


async def restart(world, *nodes):
    world.history.faults.append(loss := NodeLoss(queue="", began=world.loop.ms))
    for node in nodes:
        node.stop()
    await asyncio.sleep(1)
    await world.start_nodes()
    loss.ended = world.loop.ms


async def restart_all(world):
    await restart(world, *world.nodes.values())


async def restart_one(world):
    await restart(world, world.nodes["dc1-n0"])


async def restart_one_that_feels_alone(world):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Membership, "is_another_serving", lambda _: False)
        await restart_one(world)


async def forget_attempts(world):
    """Stands for a bug: the cache is emptied, and the history knows of no fault."""
    for host in world.hosts["dc1"]:
        host.flush()


async def wait(world):
    await asyncio.sleep(LOAD_S + 3)


def retry_receive(*between, before=wait, after=wait):
    """Sends a message, and receives it with a call whose first answer is lost. Takes the steps `between` before the
    retry. Returns how many messages the retry got, and whether the check reports a miss."""
    call = CacheLink._call

    async def fill_slowly(link, name, *rest):
        if name == "fill":
            await asyncio.sleep(LOAD_S)
        return await call(link, name, *rest)

    class Scripted(Simulation):
        async def play(self):
            await self.start_nodes()
            clients = Clients(self, STANDARD)
            await clients.create_queues()
            await before(self)
            await clients.send_batch(1)
            await wait(self)
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(sdk, "invoke", lose_first_answer)
                patch.setattr(CacheLink, "_call", fill_slowly)
                await clients._receive(STANDARD, ReceiveRequest(count_max=1, visibility_ms=60_000, wait_ms=0))
            await after(self)
            return self._check()

    async def lose_first_answer(world, attempt):
        await attempt(sdk.build_headers(b"call", 1))
        await wait(world)
        for step in between:
            await step(world)
        return await attempt(sdk.build_headers(b"call", 2))

    outcome = simulate(0, PLAN, Scripted)
    (call,) = outcome.world.history.receives
    assert len(call.answered) == 1
    return len(call.heard), WITHHELD in {violation.rule for violation in outcome.violations}


def test_a_retry_may_miss_its_message_while_the_cache_loads_after_all_nodes_were_down():
    assert retry_receive(restart_all) == (0, False)


def test_a_retry_gets_its_message_once_the_cache_has_loaded_it_again():
    assert retry_receive(restart_all, wait) == (1, False)


def test_a_miss_is_reported_once_the_cache_has_loaded_the_message_again():
    assert retry_receive(restart_all, wait, forget_attempts) == (0, True)


def test_a_retry_gets_its_message_if_one_node_kept_serving():
    assert retry_receive(restart_one) == (1, False)


def test_a_miss_is_reported_if_a_starting_node_empties_the_cache_while_another_serves():
    assert retry_receive(restart_one_that_feels_alone) == (0, True)


@pytest.mark.parametrize("when", ["before", "after"])
def test_a_miss_is_reported_if_all_nodes_were_down_at_another_time(when):
    assert retry_receive(forget_attempts, **{when: restart_all}) == (0, True)
