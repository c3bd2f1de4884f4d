"""Looks after the messages that the store has and can't read. They are set aside: never delivered, and never deleted
before their retention ends, unless an operator does it.

    a read finds m damaged ──► standard queue: out of the cache   ┐  a trouble and a metric, until m is deleted or has
                               FIFO queue: in flight, which stops ┘  expired, or its queue is purged
                               its group (`ReadPath.hold_damaged`)

Nothing of this is stored. After a restart the message is in the cache again, and the next receive finds it.
"""

from collections import Counter
from collections.abc import Sequence

import structlog

from cqs.coherence.retention.expiry import Expiry
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.idle import IdleQueues
from cqs.model import ids
from cqs.model.queue import Queue, QueueName
from cqs.model.sharding.shard import shard_of
from cqs.util.failures import isolate
from cqs.util.loops import Loop
from cqs.util.plural import counted

CHECK_S = 5.0
CHECKED_AT_ONCE = 500
_log = structlog.get_logger("cqs.damage")


class DamagedMessages(Mechanism):
    """Reports the unreadable messages that this node has met, and has them deleted when they expire."""

    expiry: Expiry
    idle: IdleQueues

    def __post_init__(self) -> None:
        super().__post_init__()
        self._logged: set[int] = set()

    def count(self) -> Counter[QueueName]:
        counts: Counter[QueueName] = Counter()
        for storage_id, addresses in self.store.damage.list_addresses().items():
            if (queue := self.registry.of_storage(storage_id)) is not None:
                counts[queue.key] += len(addresses)
        return counts

    def describe_trouble(self) -> str:
        """Tells an operator how many messages are set aside; returns "" if none is. It names no queue, since anybody
        may read /ready."""
        if not (count := self.count().total()):
            return ""
        return (
            f"{counted(count, 'damaged message is', 'damaged messages are')} set aside, and in a FIFO queue the rest "
            "of the group waits. The log names the queue and its account. With a key of that account, `cqs damaged` "
            "lists and deletes such messages."
        )

    def build_loop(self) -> Loop:
        effect = "Damaged messages are not logged, and do not expire."
        return Loop("damaged messages", effect, self.check, CHECK_S, self.clock)

    async def check(self) -> None:
        """Logs newly found damaged messages, has expired ones deleted, and forgets those that are gone."""
        found = self.store.damage.list_addresses()
        self._logged &= {address for addresses in found.values() for address in addresses}
        for storage_id, addresses in found.items():
            if (queue := self.registry.of_storage(storage_id)) is None:
                self.store.damage.forget(storage_id, addresses)
                continue
            self.idle.mark_written(shard_of(queue))  # An export takes an idle queue for empty.
            for start in range(0, len(addresses), CHECKED_AT_ONCE):
                with isolate(f"{storage_id}+{start}"):
                    await self._check(queue, addresses[start : start + CHECKED_AT_ONCE])

    async def _check(self, queue: Queue, addresses: Sequence[int]) -> None:
        stored = await self.store.describe(queue, addresses)
        self.store.damage.forget(queue.storage_id, set(addresses).difference(one.address for one in stored))
        for one in stored:
            if one.address not in self._logged:
                self._logged.add(one.address)
                place = {"account": queue.account, "queue": queue.name, "group": one.group}
                _log.error("message_set_aside", **place, address=ids.text_of(one.address))
        oldest_ms = self.clock.now_ms() - queue.settings.retention_ms
        self.expiry.schedule(queue, [one.address for one in stored if one.sent_ms <= oldest_ms])
