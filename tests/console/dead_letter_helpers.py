"""Redrives dead letters through the console."""

from cqs.store.interface import MoveTask
from tests.console.desk import Desk, Seen
from tests.console.message_helpers import there
from tests.support.engine import ACCOUNT
from tests.unit.service.moves.dead_letters import carry_out

DEAD = f"/q/{ACCOUNT}/dead"


async def bodies(desk: Desk, name: str) -> list[str]:
    queue = next(one for one in desk.bench.engine.registry if one.name == name)
    return sorted(one.message.body for one in await there(desk, queue))


async def move_ended(desk: Desk) -> MoveTask:
    """Runs the one move task that has been started, and returns it."""
    (task,) = desk.bench.engine.moves.active()
    await carry_out(desk.bench)
    return desk.bench.engine.moves.get(task.handle)


async def post_redrive(desk: Desk, which: str, **fields: str | list[str]) -> Seen:
    return await desk.post(f"{DEAD}/redrive", {"which": which, **fields})
