"""Lets receives wait for messages (long polling), and wakes them. The rule that prevents lost wake-ups: register FIRST,
then look, then sleep. A look is one attempt to take messages from the cache.

    receiver                     sender                     without the rule
    ────────                     ──────                     ────────────────
    looks: empty                                            the message is put between the look and
                                 put, wake(nobody waits)    the registration, and the poller sleeps
    registers, sleeps                                       20 s while it is ready

A receive's first look is an exception. On a busy queue it finds messages, and a waiter would attract wake-ups that it
must pass on. So it only watches for wake-ups that find no waiter, and looks again if there was one:

    receiver                     sender
    ────────                     ──────
    watches
    looks: empty                 put, wake(nobody waits): missed
    has missed one: registers, and looks again. Otherwise it registers and sleeps, in the same step

A receive may skip its first look while the queue is known to be empty: a look has found it so, and each wake-up since
has found a waiter. The receive is then as well off as if it had slept since that look.

    look: empty ──► known ── a look that takes less than it asks for: known for EMPTY_S more
                      └── a wake-up finds no waiter ──► unknown, and the cache may stop notifying this node

One `wake` for n messages wakes n waiters in FIFO order. Each looks again and, if it finds nothing, goes back to sleep.
A wake-up covers one look that begins after it:

    asleep ──wake──► woken ──look──► asleep             woken during a look: it looks once more
       │                 └──leaves without a look──► the wake-up goes to another waiter, on any node
       └──its wait ends──► looks one last time, and nobody counts on it any more

A wake-up is for one shard: the waiter looks there first, and an unused one is passed on there. Otherwise:

    receive W (node B)             shard 1        shard 2                        receive V (node A), asleep
    finds 1 empty, registers ────► m ──────────────────────────────────────────► woken
                                                  n: B is not registered yet
                                                  ◄───────────────────────────── takes n, and leaves
    finds 2 empty, and sleeps while m is ready

A waiter belongs to one incarnation of a queue (uid). When the queue is deleted, all its waiters are woken and return.
"""

import asyncio
import math
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Iterable

import msgspec

from cqs.errors import RequestThrottled
from cqs.model.queue import Queue
from cqs.util.plural import counted, plural

DRAINING_WAIT_MS = 1_000
EMPTY_S = 0.25
"""A queue that was found empty counts as empty for this long, which bounds the delay from a lost wake-up."""
REFRESH_PICKS = 8
"""While some shards are not known to have messages, the cache is asked again after this many picks, so none starves."""


class Waiter:
    """Represents one waiting receive, as an event that can be set repeatedly. It has no task of its own."""

    __slots__ = ("_asleep", "account", "is_over", "is_woken", "on_interrupt", "shard")

    def __init__(self, asleep: OrderedDict[Waiter, None], account: str) -> None:
        self._asleep = asleep
        self.account = account
        self.is_over = False
        self.is_woken = False
        """It has a wake-up that it has not looked for yet."""
        self.shard: int | None = None
        """The number of the shard that its last wake-up was for; None = any."""
        self.on_interrupt: Callable[[Waiter], None] | None = None
        """Set while the receive sleeps. It is called once, in the middle of whatever ends the sleep."""

    def take_wakeup(self) -> bool:
        """Returns whether it has a wake-up for the look that begins now. If so, it can be woken again."""
        if not self.is_woken:
            return False
        self.is_woken = False
        self._asleep[self] = None
        return True

    def wake(self, shard: int | None = None) -> None:
        """Gives it a wake-up for its next look. Idempotent."""
        self.is_woken, self.shard = True, shard
        self.interrupt()

    def end(self) -> None:
        """Ends this wait and all later ones: the queue or the client is gone, or the node hands its receivers over."""
        self.is_over = True
        self.interrupt()

    def interrupt(self) -> None:
        """Ends its sleep, if it sleeps."""
        if (call := self.on_interrupt) is not None:
            self.on_interrupt = None
            call(self)


class _QueueWaiters:
    """The waiters of one queue. Those `asleep` have no wake-up yet, longest waiting first."""

    __slots__ = ("asleep", "broken", "passed_on", "reserved", "reserving", "timer", "timer_s", "waiters")

    def __init__(self) -> None:
        self.waiters: dict[Waiter, None] = {}
        self.asleep: OrderedDict[Waiter, None] = OrderedDict()
        self.reserved = self.broken = 0
        self.reserving: list[int] = []
        """The shard of each reservation."""
        self.passed_on: dict[int | None, int] = {}
        """How many wake-ups, by shard, were passed to other nodes because this node's waiters were reserved."""
        self.timer: asyncio.TimerHandle | None = None
        self.timer_s = math.inf
        """When `timer` wakes a waiter, by the event loop's clock."""

    @property
    def spare(self) -> int:
        """How many sleepers no call has reserved."""
        return max(0, len(self.asleep) - self.reserved)

    def wake(self, count: int, shard: int | None) -> int:
        woken = min(count, len(self.asleep))
        for _ in range(woken):
            waiter, _none = self.asleep.popitem(last=False)
            waiter.wake(shard)
        return woken

    def set_timer(self, at_s: float) -> None:
        """Wakes one waiter at that time, in place of any other time."""
        if self.timer is not None:
            self.timer.cancel()
        self.timer_s, self.timer = at_s, asyncio.get_running_loop().call_at(at_s, self._ring)

    def _ring(self) -> None:
        self.timer_s, self.timer = math.inf, None
        self.wake(1, None)


class _Watch(msgspec.Struct, gc=False):
    """How many first looks at a queue are in progress, and how many wake-ups have found no waiter meanwhile."""

    looks: int = 0
    missed: int = 0


class Reservation:
    """Sets waiters aside for a cache call that will wake them (`cqs.cache.wakeups`). Until it is released, other
    wake-ups for the queue leave that many asleep and are passed on. On release, wake-ups passed on meanwhile wake
    waiters that the call did not need, since there may have been no other waiters."""

    __slots__ = ("_queue", "_shard", "count")

    def __init__(self, queue: _QueueWaiters, count: int, shard: int) -> None:
        self._queue, self._shard = queue, shard
        self.count = count
        queue.reserved += count
        queue.reserving.append(shard)

    def release(self) -> None:
        """Ends the reservation. Call it once."""
        queue = self._queue
        queue.reserved -= self.count
        queue.reserving.remove(self._shard)
        queue.broken = min(queue.broken, queue.reserved)
        if not queue.reserved:
            passed_on, queue.passed_on = queue.passed_on, {}
            for shard, count in passed_on.items():
                queue.wake(count, shard)


class Waiters:
    """Keeps this node's waiting receives by queue uid, and wakes them in the order in which they fell asleep."""

    def __init__(self, account_max: int | None = None) -> None:
        """Starts with no waiters. `account_max` limits how many receives of one account may wait at the same time."""
        self._queues: dict[int, _QueueWaiters] = {}
        self._watches: defaultdict[int, _Watch] = defaultdict(_Watch)
        self._empty_s: dict[int, float] = {}
        """When a look last found or left each queue empty, if no wake-up was missed since this node registered."""
        self._by_account: Counter[str] = Counter()
        self._account_max = account_max
        self._is_closed = False
        self.is_draining = False
        """Whether this node hands its receivers over to others; see `drain`."""
        self.ready_shards = ReadyShards()
        """Where a woken receive looks first."""

    def __len__(self) -> int:
        return sum(len(queue.waiters) for queue in self._queues.values())

    def __bool__(self) -> bool:
        return bool(self._queues)

    def queues(self) -> set[int]:
        """Returns the uids of queues with receives that wait or watch."""
        return {*self._queues, *self._watches}

    def is_idle(self) -> bool:
        """Returns whether no long poll looks for messages or is about to."""
        waiters = (waiter for queue in self._queues.values() for waiter in queue.waiters)
        return not self._watches and all(waiter.on_interrupt for waiter in waiters)

    def count(self, queue_uid: int) -> int:
        queue = self._queues.get(queue_uid)
        return 0 if queue is None else len(queue.waiters)

    def asleep(self, queue_uid: int) -> int:
        """Returns how many of the queue's waiters have not been woken."""
        queue = self._queues.get(queue_uid)
        return 0 if queue is None else len(queue.asleep)

    def is_known_empty(self, queue_uid: int, now_s: float) -> bool:
        """Returns whether a receive that registers in this step may sleep without a look."""
        return now_s - self._empty_s.get(queue_uid, -math.inf) < EMPTY_S

    def record_empty(self, queue_uid: int, now_s: float) -> None:
        """Notes that a watched look has found nothing, missed no wake-up, and registered this node for the next."""
        self._empty_s[queue_uid] = now_s

    def record_drained(self, queue_uid: int, now_s: float) -> None:
        """Notes that a look has taken less than it asked for. Such a look does not register this node."""
        if queue_uid in self._empty_s:
            self._empty_s[queue_uid] = now_s

    def forget_empty(self, queue_uid: int | None = None) -> None:
        """Makes the next receive of this queue, or of every queue, look before it sleeps."""
        if queue_uid is None:
            self._empty_s.clear()
        else:
            self._empty_s.pop(queue_uid, None)

    def watch(self, queue_uid: int) -> int:
        """Starts counting wake-ups that find no waiter; call it before a receive's first look. Returns the mark for
        `unwatch`, which must follow once."""
        watch = self._watches[queue_uid]
        watch.looks += 1
        return watch.missed

    def unwatch(self, queue_uid: int, mark: int) -> bool:
        """Ends a `watch`, and returns whether a waiter that had registered in its place could have been woken."""
        watch = self._watches[queue_uid]
        watch.looks -= 1
        if not watch.looks:
            del self._watches[queue_uid]
        return watch.missed != mark

    def _miss(self, queue_uid: int) -> None:
        self._empty_s.pop(queue_uid, None)
        if queue_uid in self._watches:
            self._watches[queue_uid].missed += 1

    def register(self, queue_uid: int, account: str = "") -> Waiter:
        """Adds a waiter to the queue for a receive of `account`, and returns it. Raises RequestThrottled if too many
        receives of the account wait already."""
        if self._account_max is not None and self._by_account[account] >= self._account_max:
            raise RequestThrottled(
                f"Rate exceeded: {counted(self._account_max, 'receive')} of account {account} "
                f"{plural(self._account_max, 'waits', 'wait')} for messages already."
            )
        self._by_account[account] += 1
        queue = self._queues.get(queue_uid) or self._queues.setdefault(queue_uid, _QueueWaiters())
        waiter = Waiter(queue.asleep, account)
        waiter.is_over = self._is_closed
        queue.waiters[waiter] = queue.asleep[waiter] = None
        return waiter

    def retire(self, queue_uid: int, waiter: Waiter) -> None:
        """Gives no more wake-ups to a waiter whose time is up. It looks one last time, and later messages are for
        others."""
        queue = self._queues.get(queue_uid)
        if queue is not None:
            queue.asleep.pop(waiter, None)

    def leave(self, queue_uid: int, waiter: Waiter) -> set[int]:
        """Removes a waiter. Idempotent. The caller must pass on its unused wake-up (`is_woken`). If calls have now
        reserved more waiters than are left, returns their shards, for which a wake-up must be passed on too."""
        queue = self._queues.get(queue_uid)
        if queue is None or waiter not in queue.waiters:
            return set()
        del queue.waiters[waiter]
        queue.asleep.pop(waiter, None)
        if not queue.waiters:
            del self._queues[queue_uid]
            if queue.timer is not None:
                queue.timer.cancel()
        self._by_account[waiter.account] -= 1
        if not self._by_account[waiter.account]:
            del self._by_account[waiter.account]
        is_broken = len(queue.asleep) < queue.reserved - queue.broken
        queue.broken += is_broken
        return set(queue.reserving if is_broken else ())

    def wake(self, queue_uid: int, count: int, shard: int | None = None) -> int:
        """Wakes up to `count` sleeping waiters of the queue, for messages of this shard; returns how many."""
        queue = self._queues.get(queue_uid)
        woken = 0 if queue is None else queue.wake(count, shard)
        if woken < count:
            self._miss(queue_uid)
        return woken

    def wake_within(self, queue_uid: int, pause_s: float) -> None:
        """Wakes one of the queue's waiters within this time, for a queue whose messages nothing announces. The waiters
        share one timer, so the queue is polled at the same pace however many they are."""
        queue, at_s = self._queues.get(queue_uid), asyncio.get_running_loop().time() + pause_s
        if queue is not None and at_s < queue.timer_s:
            queue.set_timer(at_s)

    def reserve(self, queue_uid: int, count_max: int, shard: int = 0) -> Reservation | None:
        """Reserves up to `count_max` sleepers that no other call has reserved; None if there are none."""
        queue = self._queues.get(queue_uid)
        count = 0 if queue is None else min(count_max, queue.spare)
        return Reservation(queue, count, shard) if queue is not None and count else None

    def wake_spare(self, queue_uid: int, count: int, shard: int | None = None) -> int:
        """Wakes up to `count` waiters that no call has reserved; returns how many."""
        queue = self._queues.get(queue_uid)
        woken = 0 if queue is None else queue.wake(min(count, queue.spare), shard)
        if woken < count:
            self._miss(queue_uid)
        if queue is not None and (passed_on := min(count - woken, queue.reserved)):
            queue.passed_on[shard] = queue.passed_on.get(shard, 0) + passed_on
        return woken

    def wake_all(self, queue_uid: int) -> None:
        """Makes all waiters of a queue look again, for example after it was changed or refilled."""
        self.wake(queue_uid, self.count(queue_uid))
        self._miss(queue_uid)

    def end_queue(self, queue_uid: int) -> None:
        """Ends the waits of all receives on a queue that is gone."""
        self.ready_shards.forget(queue_uid)
        self.forget_empty(queue_uid)
        queue = self._queues.get(queue_uid)
        for waiter in list(queue.waiters) if queue is not None else ():
            waiter.end()

    def drain(self) -> None:
        """Answers all waiters now, and limits later waits to DRAINING_WAIT_MS, for a node that is taken out of service.
        Not 0, or clients that no load balancer moves away would poll in a busy loop. Idempotent."""
        self.is_draining = True
        for queue_uid in list(self._queues):
            self.end_queue(queue_uid)

    def resume(self) -> None:
        """Lets receives wait for their full time again after a `drain`. Idempotent."""
        self.is_draining = False

    def limit_wait_ms(self, wanted_ms: int) -> int:
        """Returns how long a receive that asks for `wanted_ms` may wait now."""
        if self._is_closed:
            return 0
        return min(wanted_ms, DRAINING_WAIT_MS) if self.is_draining else wanted_ms

    def end_all(self) -> None:
        """Answers all waiters now and keeps later receives from waiting, for a server that stops."""
        self._is_closed = True
        for queue_uid in list(self._queues):
            self.end_queue(queue_uid)


class _Turns:
    __slots__ = ("numbers", "picks", "refreshes")

    def __init__(self) -> None:
        self.numbers: dict[int, None] = {}
        """The numbers of the shards that probably have messages, in the order of their turns."""
        self.picks = self.refreshes = 0


class ReadyShards:
    """Remembers which shards of a queue probably have messages, and gives them to receives in turn. Only sharded queues
    (those with a layout) have an entry.

    Its entries are hints from what this node has seen: a wrong one costs a cache call, and a missing one is found by
    `QueueCache.find_ready`.
    """

    def __init__(self) -> None:
        self._queues: dict[int, _Turns] = {}

    def add(self, shard: Queue) -> None:
        """Records that the shard probably has messages. It keeps its turn, if it has one."""
        if shard.layout is not None:
            self._get(shard).numbers.setdefault(shard.shard)

    def discard(self, shard: Queue) -> None:
        self._get(shard).numbers.pop(shard.shard, None)

    def pick(self, queue: Queue) -> int | None:
        """Returns the number of the shard whose turn it is, or None if the cache must be asked."""
        turns = self._get(queue)
        if not turns.numbers or (turns.picks >= REFRESH_PICKS and len(turns.numbers) < queue.readable_count):
            return None
        turns.picks += 1
        number = next(iter(turns.numbers))
        del turns.numbers[number]
        turns.numbers[number] = None
        return number

    def list_in_turn(self, queue: Queue) -> list[int]:
        """Returns all readable shards, in the order in which to ask them: first those that wait for their turn."""
        turns, count = self._get(queue), queue.readable_count
        turns.picks, turns.refreshes = 0, turns.refreshes + 1
        rotated = [(turns.refreshes + offset) % count for offset in range(count)]
        return [number for number in dict.fromkeys((*turns.numbers, *rotated)) if number < count]

    def replace(self, queue: Queue, numbers: Iterable[int]) -> None:
        self._get(queue).numbers = dict.fromkeys(numbers)

    def forget(self, queue_uid: int) -> None:
        self._queues.pop(queue_uid, None)

    def _get(self, queue: Queue) -> _Turns:
        return self._queues.get(queue.uid) or self._queues.setdefault(queue.uid, _Turns())
