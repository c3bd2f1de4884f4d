"""Fills archives for the tests that search and replay them."""

from cqs.cache.interface import State
from cqs.service import peek
from cqs.service.message_rules import MessageInput
from cqs.service.send import send

MINUTE_MS = 60_000


async def make_archived(bench, name="billing", archive_name="archive", **tags):
    """Returns a queue and its archive."""
    suffix = ".fifo" if name.endswith(".fifo") else ""
    archive = await bench.create(archive_name + suffix)
    return await bench.create(name, {"cqs:archive": archive.name, **tags}), archive


async def archive_all(bench, queue):
    """Deletes the queue's ready messages, which moves them to its archive."""
    found, _ = await peek.collect(bench.engine, queue, [State.READY])
    for one in found:
        await bench.engine.coherence.archive.delete(queue.with_shard(one.shard), [one.message.address])


async def put_away(bench, queue, *bodies, attributes=()):
    """Sends and archives each body in the group of its first letter, and lets a minute pass. Returns the ids."""
    sent = []
    for body in bodies:
        dedup_id = body if queue.settings.is_fifo else None
        sent.append(
            await send(bench.engine, queue, MessageInput(body, attributes, None, None, body[0], dedup_id), "me")
        )
    await archive_all(bench, queue)
    bench.clock.advance_ms(MINUTE_MS)
    return [one.message_id for one in sent]


async def list_bodies(bench, queue):
    """Returns the stored bodies in the order of delivery."""
    stored = await bench.stored(queue)
    return [one.body for one in sorted(stored, key=lambda one: (queue.settings.is_fifo * one.sequence, one.address))]


async def lose_archive(bench, archive):
    """Deletes an archive that is in use, as release 0.10.0 could."""
    await bench.store.drop(archive, bench.clock.now_ms())
    await bench.engine.coherence.registry_sync.forget(archive)
