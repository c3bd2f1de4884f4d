"""Tells dead-letter queues from ordinary ones, whether they get the dead letters of queues or of subscriptions."""

from cqs.model.queue import Queue
from cqs.service.engine import Engine
from cqs.util.loops import DONE, Loop, Sleep

RELOAD_S = 60.0
"""How long a node may not know of a subscription that was changed through another node."""


def is_dead_letter_queue(engine: Engine, queue: Queue) -> bool:
    """Returns whether another queue or a subscription has this one as its dead-letter queue."""
    return bool(engine.registry.sources(queue, "", 1) or engine.topics.dead_letter_queues.get_topics(queue.key))


def build_loop(engine: Engine) -> Loop:
    """Returns a loop that reads the dead-letter queues of subscriptions. A node without peers reads them once."""

    async def step() -> Sleep | None:
        await engine.topics.dead_letter_queues.reload()
        return DONE if engine.cluster.is_standalone else None

    effect = "The dead letters of subscriptions may raise no alert."
    return Loop("dead-letter queues", effect, step, RELOAD_S, engine.clock, first_s=0)
