"""An intent log in memory, which also notices a message that is added or ended without an open intent."""

from contextlib import nullcontext

from cqs.events import Found, Write
from tests.support.engine import make_bench

EVENTS = {
    Write.ADD: {"sent"},
    Write.DELETE: {"deleted"},
    Write.POP: {"deleted"},
    Write.EXPIRE: {"expired"},
    Write.MOVE: {"moved"},
    Write.PURGE: {"purged", "queue_deleted"},
}


class MemoryLog:
    """Implements `IntentLog`. `faults` lists the writes without an intent, and those closed without a report."""

    def __init__(self):
        self.open, self.orphans, self.records, self.missing, self.faults, self.written = [], [], [], [], [], []
        self.listener = None

    def begin(self, intents):
        self.open.append(intents)

    def end(self, intents):
        self.open.remove(intents)
        self.faults += [one for one in intents if one in self.written and not self._is_reported(one)]

    def _is_reported(self, intent):
        reports = [addresses for name, _, addresses in self.listener.heard if name in EVENTS[intent.write]]
        reports += [addresses for write, _, addresses in self.records if write is intent.write]
        if intent.write is Write.ADD:
            reports += [[new.address for _, new in pairs] for _, _, pairs in self.listener.moves]
        return reports and set(intent.addresses) <= set().union(*reports)

    def record_intent(self, intent, found):
        self.records.append((intent.write, found, list(intent.addresses)))

    def record_missing(self, queue, addresses):
        self.missing += addresses

    def changing_leases(self, queue, receipts):
        return nullcontext()

    def take_orphans(self):
        orphans, self.orphans = self.orphans, []
        return orphans

    def list_outcomes(self):
        return [(write, found) for write, found, _ in self.records if found is not Found.UNREAD]

    def guard(self, store, name, writes):
        """Checks each call of a method through which a memory store changes its messages."""
        change = getattr(store, name)

        def check(queue, *items):
            addresses = {getattr(one, "address", one) for some in items for one in some}
            intents = [one for some in self.open for one in some if one.write in writes]
            intents = [one for one in intents if one.queue.storage_id == queue.storage_id]
            if not intents or addresses.difference(*(one.addresses for one in intents)):
                self.faults.append((name, queue.name))
            self.written += intents
            change(queue, *items)

        setattr(store, name, check)


async def make_guarded_bench(**parts):
    log = MemoryLog()
    bench = await make_bench(intent_log=log, **parts)
    log.listener = bench.listener
    log.guard(bench.store, "_insert", {Write.ADD})
    log.guard(bench.store, "_delete", {Write.DELETE, Write.POP, Write.EXPIRE, Write.MOVE})
    log.guard(bench.store, "_forget", {Write.PURGE})
    return bench, log


async def remove_rows(bench, queue, count):
    """Makes the oldest messages vanish from the store, and returns their addresses."""
    addresses = [one.address for one in await bench.stored(queue)][:count]
    type(bench.store)._delete(bench.store, queue, addresses)
    return addresses
