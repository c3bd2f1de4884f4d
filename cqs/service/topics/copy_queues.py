"""Creates the internal queues in which a topic's copies wait: kept copies, and the backlogs of webhooks."""

from msgspec.structs import replace

from cqs.model import limits
from cqs.model.queue import Queue, QueueName
from cqs.model.topic import Topic
from cqs.service import queues
from cqs.service.engine import Engine
from cqs.service.queue_update import edit

RETENTION_MS = limits.RETENTION_S_MAX * 1_000


async def find_or_create(
    engine: Engine, topic: Topic, key: QueueName, tags: dict[str, str], subscriber: Queue | None = None
) -> Queue:
    """Returns the queue of this name, which is created at its first use. It is encrypted if the topic or the subscribed
    queue asks for that, and stays so if that queue is deleted. One of an earlier release gets the tags that it lacks.
    Raises as `queues.create`."""
    queue = engine.registry.get(key)
    if queue is None:
        async with engine.topics.locks[key]:
            tags = {"account": topic.account, "topic": topic.name, **tags}
            queue = engine.registry.get(key) or await queues.create(engine, key, {"retention_ms": RETENTION_MS}, tags)
    elif not tags.keys() <= queue.tags.keys():
        queue = await edit(engine, queue, lambda current: replace(current, tags=tags | current.tags))
    if queue.settings.kms_key_id != topic.kms_key_id:
        queue = await queues.change_settings(engine, queue, {"kms_key_id": topic.kms_key_id})
    if subscriber and subscriber.settings.asks_for_encryption and not queue.settings.asks_for_encryption:
        queue = await queues.change_settings(engine, queue, {"is_sse_managed": True})
    return queue
