"""Creates topics with a history, and runs their replays, on a bench of `tests.support.engine`."""

import json

from cqs.model.topic import TopicName
from cqs.service.moves.runner import Mover
from cqs.service.topics import topics
from cqs.service.topics.envelope import format_time
from tests.support.engine import ACCOUNT
from tests.unit.service.topics.publishing import create_topic


async def create_with_history(bench, name="news.fifo", days=1):
    if name.endswith(".fifo"):
        return await create_topic(bench, name, ArchivePolicy=json.dumps({"MessageRetentionPeriod": days}))
    return await topics.create(bench.engine, TopicName(ACCOUNT, name), {}, {"cqs:history": f"{days}d"})


def write_policy(since_ms=0, until_ms=None, **others):
    ending = {"EndingPoint": format_time(until_ms)} if until_ms else {}
    return json.dumps({"PointType": "Timestamp", "StartingPoint": format_time(since_ms), **ending, **others})


async def take_step(bench, mover):
    """Takes a step, and lets its pause pass. Returns whether the task goes on."""
    wait_ms = await mover.step()
    bench.clock.advance_ms(wait_ms or 1)
    return wait_ms is not None


async def finish_replays(bench):
    """Runs all active tasks to their ends, and returns them."""
    handles = [task.handle for task in bench.engine.moves.active()]
    for handle in handles:
        mover = Mover(bench.engine, handle)
        for _ in range(10_000):
            if not await take_step(bench, mover):
                break
    return list(map(bench.engine.moves.get, handles))
