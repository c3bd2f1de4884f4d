"""An empty receive says why only to a caller who asks."""

import json

from cqs.service import tags
from tests.protocol.world import STANDARD, make_world


async def test_only_a_caller_who_asks_is_told_what_holds_messages_back():
    world = await make_world()
    await tags.tag(world.bench.engine, world.standard, {"cqs:rate": "1"})

    async def receive(*names):
        return json.loads((await world.json("ReceiveMessage", QueueUrl=STANDARD, MessageAttributeNames=names)).body)

    assert await receive("cqs.explain-empty") == {}
    await world.bench.send(world.standard, "a", "b")
    assert (await receive("cqs.explain-empty")).keys() == {"Messages"}
    assert await receive("cqs.explain-empty") == {"HeldBack": "rate"}
    assert await receive("All") == {}
    reply = await world.query("ReceiveMessage", QueueUrl=STANDARD, **{"MessageAttributeName.1": "cqs.explain-empty"})
    assert b"<HeldBack>rate</HeldBack>" in reply.body
