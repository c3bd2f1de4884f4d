"""All queues, in memory: a name resolves to a queue without a store read.

A queue can also be found by its uid, which is drawn at its creation, or by a storage id, under which one shard's
messages are stored until the next purge.

In embedded mode the registry is loaded once and is authoritative, since only this process changes queues. With several
nodes the same calls (`put`, `discard`) also apply changes read from the store.

Updates may arrive out of order, since whoever saved a change updates the registry only when it runs again:

    settings                          tags                              deletion
    ────────                          ────                              ────────
    store.save: version 1
                                      store.save: version 2
                                      put(version 2)
                                                                        store.drop, discard
    put(version 1): older, ignored    (a put that comes now: the uid was discarded, ignored)
"""

from bisect import bisect_left, bisect_right, insort
from collections import OrderedDict
from collections.abc import Collection, Iterator, Mapping

from cqs.cache.interface import BackoffRule
from cqs.errors import QueueDoesNotExist
from cqs.model.layout import derive_uid
from cqs.model.queue import GENERATION_BITS, Queue, QueueName, name_of_arn

DISCARDED_MAX = 1_000
"""How many deleted queues are remembered, so that late updates do not bring them back."""
_GENERATION_MASK = (1 << GENERATION_BITS) - 1
_NONE: Mapping[str, Queue] = {}


class Registry:
    """Indexes queues by name, by uid, in order of their names, and by their dead-letter queue and archive. The keys
    are the queues' own fields, so that a queue costs only its slots."""

    def __init__(self) -> None:
        self._by_account: dict[str, dict[str, Queue]] = {}
        self._by_uid: dict[int, Queue] = {}
        self._shards: dict[int, tuple[int, int]] = {}
        """By the uid of each shard above 0: its queue's uid, and its number."""
        self._with_layout: dict[int, None] = {}
        self._names: dict[str, list[str]] = {}
        self._sources: dict[QueueName, list[str]] = {}
        self._archive_sources: dict[QueueName, list[str]] = {}
        self._discarded: OrderedDict[int, int] = OrderedDict()
        self.discard_count = 0

    def __len__(self) -> int:
        return len(self._by_uid)

    def __iter__(self) -> Iterator[Queue]:
        return iter(list(self._by_uid.values()))

    @property
    def uids(self) -> Collection[int]:
        """The uids of all queues, as a live view."""
        return self._by_uid.keys()

    def list_shards(self) -> list[Queue]:
        """Returns every shard of every queue."""
        further = [self._by_uid[uid].with_shard(number) for uid, number in self._shards.values()]
        return [*self._by_uid.values(), *further]

    def list_with_layout(self) -> list[Queue]:
        """Returns the queues that have a layout, which describes their shards."""
        return [self._by_uid[uid] for uid in self._with_layout]

    def get(self, key: QueueName) -> Queue | None:
        return self._by_account.get(key.account, _NONE).get(key.name)

    def has(self, key: QueueName) -> bool:
        return self.get(key) is not None

    def find(self, key: QueueName) -> Queue:
        """Returns the queue of that name; raises QueueDoesNotExist."""
        queue = self._by_account.get(key.account, _NONE).get(key.name)
        if queue is None:
            raise QueueDoesNotExist
        return queue

    def has_uid(self, uid: int) -> bool:
        """Returns whether a queue has this uid, or a recently discarded one had it."""
        return uid in self._by_uid or uid in self._discarded

    def has_shard(self, uid: int) -> bool:
        """Returns whether a shard of an existing queue has this uid."""
        return uid in self._by_uid or uid in self._shards

    def of_arn(self, arn: str) -> Queue | None:
        key = name_of_arn(arn)
        return None if key is None else self.get(key)

    def dead_letter_queue(self, queue: Queue) -> Queue | None:
        """Returns the queue's dead-letter queue. Returns None if it has none configured, that does not exist, is the
        queue itself, or no longer admits it. Its messages then stay where they are."""
        redrive = queue.settings.redrive
        target = None if redrive is None else self.of_arn(redrive.target_arn)
        if target is None or target.uid == queue.uid:
            return None
        allow = target.settings.redrive_allow
        return target if allow is None or allow.admits(queue.key) else None

    def get_receives_max(self, queue: Queue) -> int:
        """Returns after how many receives a message goes to the dead-letter queue; 0 means never."""
        redrive = queue.settings.redrive
        return 0 if redrive is None or self.dead_letter_queue(queue) is None else redrive.receive_count_max

    def build_backoff(self, queue: Queue) -> BackoffRule | None:
        """Returns the queue's back-off as the cache takes it, or None if it has none."""
        if queue.flow is None or queue.flow.backoff is None:
            return None
        return BackoffRule(queue.flow.backoff, self.get_receives_max(queue))

    def get_newest(self, queue: Queue) -> Queue:
        """Returns the newest version of the queue that this node knows; the one given if it is gone."""
        return self._by_uid.get(queue.uid, queue).with_shard(queue.shard)

    def of_uid(self, uid: int) -> Queue | None:
        return self._by_uid.get(uid)

    def of_storage(self, storage_id: int) -> Queue | None:
        """Returns the shard whose current generation has this storage id; None if its queue was purged or deleted."""
        queue = self._by_uid.get(storage_id >> GENERATION_BITS)
        if queue is None and (found := self._shards.get(storage_id >> GENERATION_BITS)):
            queue = self._by_uid[found[0]].with_shard(found[1])
        return queue if queue is not None and queue.generation == storage_id & _GENERATION_MASK else None

    def put(self, queue: Queue) -> None:
        """Adds the queue or replaces the one of that name. Ignored if a newer version of it is known, or it was
        discarded, or holds a topic's history."""
        if queue.uid in self._discarded or queue.is_history:
            return
        by_name = self._by_account.setdefault(queue.account, {})
        old = by_name.get(queue.name)
        if old is None:
            insort(self._names.setdefault(queue.account, []), queue.name)
        elif old.uid == queue.uid and old.version > queue.version:
            return
        else:
            if old.uid != queue.uid:
                self._by_uid.pop(old.uid, None)
            self._forget_source(old)
            self._forget_shards(old)
        by_name[queue.name] = self._by_uid[queue.uid] = queue
        if queue.layout is not None:
            self._with_layout[queue.uid] = None
            self._shards |= {derive_uid(queue.uid, k): (queue.uid, k) for k in range(1, queue.layout.extent)}
        for index, target in self._list_links(queue):
            insort(index.setdefault(target, []), queue.name)

    def discard(self, queue: Queue) -> None:
        """Removes the queue if the one of that name has this uid, and keeps it from coming back."""
        self._discarded[queue.uid] = self.discard_count
        self.discard_count += 1
        if len(self._discarded) > DISCARDED_MAX:
            self._discarded.popitem(last=False)
        old = self.get(queue.key)
        if old is None or old.uid != queue.uid:
            return
        del self._by_account[old.account][old.name]
        self._by_uid.pop(old.uid, None)
        self._forget_source(old)
        self._forget_shards(old)
        names = self._names[queue.account]
        names.pop(bisect_left(names, queue.name))
        if not names:
            del self._names[queue.account], self._by_account[queue.account]

    def readmit(self, queue: Queue, discard_count: int) -> None:
        """Lets `put` accept the queue again, unless it was discarded since `discard_count` had this value."""
        if self._discarded.get(queue.uid, discard_count) < discard_count:
            del self._discarded[queue.uid]

    def list_accounts(self) -> list[str]:
        """Returns the accounts that have queues."""
        return list(self._names)

    def of_account(self, account: str) -> list[Queue]:
        """Returns all queues of the account, in order."""
        return list(map(self._by_account.get(account, _NONE).__getitem__, self._names.get(account, ())))

    def page(self, account: str, prefix: str, after: str, limit: int) -> list[Queue]:
        """Returns up to `limit` queues of the account whose names start with `prefix` and sort above `after`, in
        order."""
        names = self._names.get(account, [])
        start = max(bisect_left(names, prefix), bisect_right(names, after))
        chosen = [name for name in names[start : start + limit] if name.startswith(prefix)]
        return [self._by_account[account][name] for name in chosen]

    def sources(self, target: Queue, after: str, limit: int) -> list[Queue]:
        """Returns up to `limit` queues that have `target` as their dead-letter queue and names above `after`, in
        order."""
        names = self._sources.get(target.key, [])
        start = bisect_right(names, after)
        return [self._by_account[target.account][name] for name in names[start : start + limit]]

    def list_archive_sources(self, archive: Queue) -> list[Queue]:
        """Returns the queues whose deleted messages `archive` keeps, in order."""
        return [self._by_account[archive.account][name] for name in self._archive_sources.get(archive.key, ())]

    def list_origins(self, queue: Queue) -> list[Queue]:
        """Returns the queues to which a redrive returns this one's messages: those that have it as their dead-letter
        queue or their archive."""
        names = {*self._sources.get(queue.key, ()), *self._archive_sources.get(queue.key, ())}
        return [self._by_account[queue.account][name] for name in sorted(names)]

    def is_archive(self, key: QueueName) -> bool:
        """Returns whether the queue is an archive, whose messages nobody is meant to receive. One that also gets dead
        letters does not count, since those need attention."""
        return key in self._archive_sources and key not in self._sources

    def list_broken_archives(self, account: str | None = None) -> list[Queue]:
        """Returns the queues, of this account or of all, whose archive does not exist."""
        return self._list_broken(self._archive_sources, account)

    def list_broken_redrives(self, account: str) -> list[Queue]:
        """Returns queues of the account whose dead-letter queue does not exist."""
        return self._list_broken(self._sources, account)

    def _list_broken(self, index: Mapping[QueueName, list[str]], account: str | None) -> list[Queue]:
        gone = [key for key in index if account in (None, key.account) and not self.has(key)]
        return [self._by_account[key.account][name] for key in gone for name in index[key]]

    def _forget_shards(self, queue: Queue) -> None:
        if queue.layout is not None:
            del self._with_layout[queue.uid]
            for number in range(1, queue.layout.extent):
                del self._shards[derive_uid(queue.uid, number)]

    def _forget_source(self, queue: Queue) -> None:
        for index, target in self._list_links(queue):
            names = index[target]
            names.pop(bisect_left(names, queue.name))
            if not names:
                del index[target]

    def _list_links(self, queue: Queue) -> list[tuple[dict[QueueName, list[str]], QueueName]]:
        """Returns each queue that this one moves messages to, with the index of such queues' sources."""
        links = (self._sources, _target_of(queue)), (self._archive_sources, queue.archive_key)
        return [(index, target) for index, target in links if target is not None]


def _target_of(queue: Queue) -> QueueName | None:
    """Returns the name of its dead-letter queue, if it has one; SQS requires it to be in the queue's own account."""
    redrive = queue.settings.redrive
    target = name_of_arn(redrive.target_arn) if redrive is not None else None
    return target if target is not None and target.account == queue.account else None
