"""Runs move tasks step by step, without the runner's loop and its pauses."""

from cqs.service.moves import tasks
from cqs.service.moves.runner import Mover

_last = None, "", None


async def step(engine, handle):
    """Takes one step of a task. As in the runner, the task's mover goes on from its last step, unless that failed."""
    global _last
    mover, _last = _last[2] if _last[0] is engine and _last[1] == handle else Mover(engine, handle), (None, "", None)
    wait_ms = await mover.step()
    _last = engine, handle, mover
    return wait_ms


async def finish(engine, handle):
    """Returns the task once it has ended."""
    while await step(engine, handle) is not None:
        pass
    return engine.moves.get(handle)


def finish_awaited_tasks(monkeypatch):
    """Lets a call that waits for a task run it, in an engine that has no runner."""
    monkeypatch.setattr(tasks, "wait", lambda engine, handle, _: finish(engine, handle))


async def redrive(recovery, **options):
    """Redrives a subscription's copies, and returns the ended task."""
    return await finish(recovery.engine, await recovery.redrive(**options))
