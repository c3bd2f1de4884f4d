"""Implements ContinueImport, which lets an interrupted import resume without duplicates. It stores a batch of messages
and advances the import's checkpoint, as if in one step. A checkpoint is a text in which the client notes how far it has
got.

The store has one record for each unfinished import and queue. It changes only by conditional writes:

    checkpoint A ──► A, with the batch's addresses ──► the batch is stored ──► checkpoint B
                          │                      ▲
                          └─► the node fails ────┴── the next call deletes these addresses, and stores the batch anew

A batch that was stored in part is thus not completed out of order. The next call changes the record before it deletes.
So a node that was only slow can't reach B any more, and its late append loses to the delete.

The record's name has the queue's storage id, which changes at each purge, so after a purge an import begins anew.
"""

from collections.abc import Sequence

import msgspec

from cqs.errors import OutcomeUnknown
from cqs.model import ids
from cqs.model.queue import Queue
from cqs.service import import_messages
from cqs.service.engine import Engine
from cqs.service.import_messages import Imported


class _Record(msgspec.Struct, frozen=True, omit_defaults=True):
    """Holds an import's progress, in a format that is stored. `pending` has the addresses of a batch that does not
    count yet, by shard."""

    checkpoint: str = ""
    pending: dict[int, list[str]] = {}
    takeovers: int = 0

    def encode(self) -> str:
        return "" if self == _Record() else msgspec.json.encode(self).decode()


async def advance(
    engine: Engine, queue: Queue, import_id: str, old: str, new: str, imports: Sequence[Imported], sender_id: str
) -> str:
    """If the import's checkpoint is `old`, stores the checked messages and makes it `new`. Returns the checkpoint as it
    is then, or "" if there is none. Safe to repeat. Raises as `import_messages.store`."""
    name = f"import {queue.storage_id} {import_id}"
    text = await engine.store.read_checkpoint(name)
    record = msgspec.json.decode(text or "{}", type=_Record)
    if record.checkpoint != old or new == old:
        return record.checkpoint

    async def save(following: _Record) -> None:
        nonlocal text
        if not await engine.store.replace_checkpoint(name, text, text := following.encode()):
            raise OutcomeUnknown("Another call is storing messages of the same import. Repeat this one.")

    if record.pending:
        await save(msgspec.structs.replace(record, takeovers=record.takeovers + 1))
        for shard, addresses in record.pending.items():
            await _undo(engine, queue.with_shard(shard), [ids.parse(one) or 0 for one in addresses])
    if imports:
        parts = import_messages.place(engine, queue, imports, sender_id)
        await save(_Record(old, {part.shard.shard: ids.texts_of(part.addresses) for part in parts}))
        await import_messages.append(engine, parts)
    await save(_Record(new))
    return new


async def _undo(engine: Engine, shard: Queue, addresses: Sequence[int]) -> None:
    """Deletes the messages of a batch that was not completed. Only messages that were stored are reported as deleted. A
    slow node may yet report the others as sent."""
    write_path, stored = engine.coherence.write_path, await engine.store.filter_stored(shard, addresses)
    if stored:
        await write_path.delete(shard, sorted(stored))
    if others := [one for one in addresses if one not in stored]:
        await write_path.delete_unreported(shard, others)
