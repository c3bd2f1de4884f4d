"""A narrowed RedriveAllowPolicy keeps dead letters in their source, on every node."""

from cqs.cli.doctor.catalog_checks import check_queues
from cqs.model.queue import Redrive, RedriveAllow, RedrivePermission
from cqs.service import queues, receive
from tests.support.cluster import two_nodes


async def take(node, queue):
    request = receive.ReceiveRequest(10, visibility_ms=0, wait_ms=0)
    return [one.message.body for one in await receive.receive(node.engine, queue, request, lambda: True)]


async def test_no_node_moves_a_dead_letter_once_the_narrowing_is_answered():
    town, a, b, dead = await two_nodes("dead")
    source = await a.create("orders", redrive=Redrive(dead.arn, 1))
    await town.beat()
    await b.send(source, "poison")

    closed = RedriveAllow(RedrivePermission.DENY_ALL)
    await town.wait_for(queues.change_settings(a.engine, dead, {"redrive_allow": closed}))
    assert [await take(node, source) for node in (b, a, b)] == [["poison"]] * 3
    assert any("does not admit it" in one.text for one in check_queues(list(b.engine.registry)))

    await town.wait_for(queues.change_settings(a.engine, dead, {"redrive_allow": None}))
    assert (await take(b, source), await take(a, dead)) == ([], ["poison"])
