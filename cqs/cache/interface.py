"""The contract of the cache, which tracks the ready, delayed and in-flight messages of each shard (part of a queue).

A take chooses ready messages for a receive, and hides each under a lease until its visibility timeout ends. A fill
loads a shard from the store, and is identified by a random epoch. A shard is partial if the cache holds only its first
messages, the window. The rest is its overflow, from which a top-up loads more. In a pool, a zone is a message group,
and its tenant is the group id up to the first `/`.

`cqs.cache.memory.cache` is the readable specification and the embedded backend; the Redis scripts are tested against
it. Every backend passes the suite in `tests/contract/cache`.

Each call is ONE atomic step (on Redis a large call is one step per page) and idempotent: `put`, `remove` and `fill` by
address, `hide` and `give_back` by receive number, `take` by its request id (the answer is kept for `replay_ms` and
replayed). Time is the cache's own (the memory backend's clock, Redis' TIME), so the clocks of API nodes do not matter.
Every call raises `CacheUnavailable`, never a driver's error, when the cache can't be reached or sends an invalid
answer.

Order. A standard shard is almost first-in first-out: `put` appends; a message that returns (timeout, visibility 0,
released) goes to the front again or, once received RECEIVES_BEFORE_BACK times, to the back (SQS). Delayed messages join
the back when due. Messages that return in one step keep their order (due time, then address). A FIFO shard keeps each
group in sequence number order. While a group has messages in flight, the shard delivers only ready messages that
precede those and have been taken before. It delivers as many of one group as it can, then of the next. A group that
has had its turn goes to the end. Groups whose messages return in one step go there in the order of those messages. A
pool is a standard shard that serves its tenants and their zones in turns (`cqs.cache.memory.pointers`), and a zone's
messages by priority, vesting time (when they became ready) and address.

Back-off. The calls that end leases take a `BackoffRule`. With one, a message whose lease ends is delayed first, and on
a FIFO shard it goes on holding up its group.
"""

from collections.abc import Sequence
from enum import Enum, StrEnum
from typing import Protocol

import msgspec

from cqs.cache.overflow import Overflow
from cqs.model.flow import Backoff
from cqs.model.invocation import Invocation
from cqs.model.message import Message
from cqs.model.pool import Pool, Selection
from cqs.model.sharding.shard import Shard


class Counts(msgspec.Struct, frozen=True, kw_only=True):
    """Holds a shard's approximate message counts and ages, for attributes and metrics."""

    ready: int = 0
    in_flight: int = 0
    delayed: int = 0
    oldest_ms: int | None = None
    """Sent time of the oldest message that is ready or in flight; None when there is none. A cache keeps no order by
    age, so unless `ShardSummary.is_age_exact` it only has a sample, which `cqs.node.ages` completes from the store."""
    head_ms: int | None = None
    """Sent time of roughly the ready message that has waited longest."""
    groups_in_flight: int = 0
    noisy_groups: int = 0
    ready_tenants: int = 0
    """How many of a pool's tenants wait for their turn."""
    ready_zones: int = 0
    """How many of a pool's zones have a ready message and are below their own limit."""


class State(StrEnum):
    """Says whether a message can be received, waits for its delay to end, or is held by a receiver."""

    READY = "ready"
    DELAYED = "delayed"
    IN_FLIGHT = "in_flight"


class Entry(msgspec.Struct, gc=False):
    """Describes one message as the cache stores it. A backend may keep the object passed to `put` or `fill`, and
    changes only the fields below the line."""

    address: int
    sent_ms: int
    group: str | None = None
    sequence: int = 0
    # ---- changed by the cache
    message: Message | None = None
    """The content, if it fits the cache's byte budget; otherwise only the store has it. Only a take is sure to
    return it."""
    visible_ms: int = 0
    """When a delayed or in-flight message becomes visible; 0 when ready."""
    receive_count: int = 0
    first_receive_ms: int = 0
    receive_number: int = 0
    """Number of the last receive, the fencing token of its lease; 0 = never received."""
    state: State = State.READY


class Page(msgspec.Struct, frozen=True):
    """Holds one page of a listing of a shard's messages. `after` is the cursor of the next page, or None on the last
    one. `afters` has the cursor behind each entry; if it is empty, the entries' addresses are those cursors."""

    entries: list[Entry]
    after: int | None
    afters: list[int] = []

    def after_entry(self, place: int) -> int:
        """Returns the cursor that continues the listing behind entry number `place`."""
        return self.afters[place] if self.afters else self.entries[place].address


RECEIVES_BEFORE_BACK = 3
"""A standard message that was received this often returns to the back of its shard, not to the front."""


class Residency(StrEnum):
    """Says whether a shard's messages are in this cache. The CQS paper calls it Q.STATE."""

    ABSENT = "absent"
    INITIALIZING = "initializing"
    READY = "ready"


class ShardState(msgspec.Struct, frozen=True):
    """Says whether a shard is in the cache, and which fill put it there."""

    residency: Residency
    epoch: int
    """The random id of the fill, or 0 if the shard is absent. A fill page with another epoch is refused."""


class Ticket(msgspec.Struct, frozen=True, gc=False):
    """Identifies one lease on a message, by the address and receive number from a receipt handle."""

    address: int
    receive_number: int


class BackoffRule(msgspec.Struct, frozen=True):
    """Says how long a message is delayed when its lease ends. One that was received `receives_max` times is not
    delayed, since its next take moves it to the dead-letter queue; 0 = no such queue."""

    backoff: Backoff
    receives_max: int = 0

    def compute_delay_ms(self, receive_count: int, receive_number: int) -> int:
        if not receive_count or 0 < self.receives_max <= receive_count:
            return 0
        return self.backoff.compute_delay_ms(receive_count, receive_number)


class TakeRequest(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Describes what a receive asks of the cache. An empty `request_id` turns replays off. On a FIFO shard it is the
    ReceiveRequestAttemptId: a repeat within `replay_ms` returns the same messages and receive numbers and restarts
    their visibility timeout. If one of them was deleted or changed or has timed out since, it is a new receive, unless
    `is_checked`. An empty answer is not kept."""

    count_max: int
    visibility_ms: int
    retention_ms: int
    receive_count_max: int = 0
    """Messages already received this often are returned as `dead` instead; 0 = no dead-letter queue."""
    in_flight_max: int = 120_000
    request_id: str = ""
    replay_ms: int = 10_000
    is_checked: bool = False
    """A repeat that can't be replayed, or has another count or timeout, gets a `Refusal` and takes nothing. If a
    message of the answer was given back, nobody has got that answer, so the repeat is a new receive."""
    is_waiting: bool = False
    """The receive is long polling: if nothing is taken, its node is notified of messages that become ready from then on
    (`cqs.cache.wakeups`)."""
    pool_version: int = 0
    """The version of the pool's settings that the caller knows, or 0 if the queue is no pool."""
    invocations: tuple[Invocation | None, ...] = ()
    """The calls that get equal shares of `count_max`, in order. They need a visibility timeout and no `request_id`. A
    retry comes alone, and gets only what an earlier attempt still holds, if any (`cqs.cache.memory.attempts`)."""
    interval_us: int = 0
    """The time between two deliveries under the queue's rate (`cqs.cache.pace`), or 0 if it has none."""
    paced_us: int = 0
    """The last slot of that rate that the queue's other shards, or its purge, have used."""
    backoff: BackoffRule | None = None

    @property
    def retry(self) -> Invocation | None:
        """The call, if it is a retry."""
        first = self.invocations[0] if self.invocations else None
        return first if first is not None and first.attempt > 1 else None


class Received(msgspec.Struct, frozen=True, gc=False):
    """Describes a message that a receive has taken, and its lease."""

    address: int
    sent_ms: int
    group: str | None
    sequence: int
    message: Message | None
    receive_count: int
    first_receive_ms: int
    receive_number: int
    received_ms: int
    hidden_until_ms: int
    is_pop: bool = False
    """The receive has deleted the message (`cqs.coherence.paths.pop_path`); never set by a cache."""
    replaced_number: int = 0
    """The receive number of the lease that a retry has taken over from an earlier attempt, or 0."""
    is_recorded: bool = False
    """It lacks its content only for want of room: its put has recorded its send, and has met no later attempt."""

    @property
    def ticket(self) -> Ticket:
        return Ticket(self.address, self.receive_number)


class Refusal(Enum):
    """Says why the repeat of a take is refused."""

    CHANGED = "changed"
    """One of its messages was deleted, had its visibility changed, or was received again."""
    UNFIT = "unfit"
    """It has another count or timeout, or the leases have run out."""


class Taken(msgspec.Struct, frozen=True, gc=False):
    """Holds the result of a take: the messages to deliver, the dead and expired ones, or why there are none."""

    received: list[Received]
    dead: list[Received] = []
    """Messages received too often. They are now in flight for DEAD_LEASE_MS and the receive is not counted: the caller
    can move them, and if it dies they become visible again."""
    expired: list[int] = []
    """Addresses of messages found past their retention: removed from the cache, still to be deleted from the store."""
    residency: Residency = Residency.READY
    """If not READY, nothing was taken and the store has to answer."""
    is_over_limit: bool = False
    """`in_flight_max` messages are in flight, or the queue's rate allows no delivery yet; nothing was taken."""
    wait_ms: int | None = None
    """If nothing was received although messages are ready, and the queue's or a tenant's rate may be the cause: when to
    take again. Nothing announces that time."""
    is_outdated: bool = False
    """The shard has older settings than `pool_version`, or disagrees on whether it is a pool; nothing was taken."""
    is_low: bool = False
    """The shard is partial, and nothing was received or fewer than LOW_WATER messages are ready."""
    revealed: int = 0
    """How many due messages of a FIFO shard became ready first."""
    is_replay: bool = False
    """It repeats the answer to an earlier take with the same `request_id`."""
    superseded: Sequence[int] = ()
    """Addresses that were taken for an attempt whose retry has come. The caller gives back those among `received`."""
    refusal: Refusal | None = None

    @property
    def is_unfinished(self) -> bool:
        """Whether the take was busy with expired or due messages, so that another may find what this one did not."""
        return bool(self.expired) or self.revealed >= REVEALED_MAX


REVEALED_MAX = 100
"""The most due messages that one take of a FIFO shard makes ready."""
DEAD_LEASE_MS = 30_000
DEAD_BATCH_MAX = 100


class Outcome(Enum):
    """Says whether an operation on a lease took effect, or why it did not."""

    DONE = "done"
    GONE = "gone"
    """No such message."""
    STALE = "stale"
    """A newer lease exists, or (FIFO) this one has run out."""


class Revealed(msgspec.Struct, frozen=True):
    """Holds the result of `reveal`: how many messages became ready, which had expired, and when the shard has work
    next, if ever."""

    visible: int
    expired: list[int]
    next_ms: int | None
    unblocked: int = 0
    """How many messages of a pool a rate no longer holds back, at most."""
    is_check_due: bool = False
    """The shard is partial, and CHECK_MS have passed or a put has just begun its overflow."""
    backed_off: int = 0
    """How many messages have left flight for a back-off."""


class KeyClaim(msgspec.Struct, frozen=True):
    """Asks for a message key, which only one message of a pool's zone may hold. `sequence` contains the key's digest
    (`cqs.model.pool`). The message at `address` wants the key, and takes it away from the one at `replaced`. An address
    of 0 means no message."""

    zone: str | None
    sequence: int
    address: int = 0
    replaced: int = 0


class Backlog(msgspec.Struct, frozen=True):
    """Counts the messages of a pool's tenant or zone. `oldest_ms` is the earliest vesting time of a ready message. For
    a tenant it is sampled from the first zone by name, and from the SAMPLED_ZONES_MAX zones that have waited longest
    for their turn."""

    name: str
    ready: int = 0
    in_flight: int = 0
    delayed: int = 0
    oldest_ms: int | None = None


class Window(msgspec.Struct, frozen=True):
    """Describes a partial shard: the messages in the cache, and the overflow that only the store has. While the cache
    is short of memory, `capacity` is how many ready messages, and how many hidden ones, a shard should hold; otherwise
    it is None."""

    cached: Counts
    overflow: Overflow
    capacity: int | None
    grouped: int = 0
    """How many ready messages of a fair queue have a group. They count towards the capacity, but not towards the
    window's size, or a flood would keep the messages without a group out of the cache, and all that follow them."""

    def add_overflow(self) -> Counts:
        """Returns the counts of the whole shard, which never looks empty."""
        cached, count = self.cached, max(0 if self.cached.ready else 1, self.overflow.count)
        delayed = min(count, self.overflow.notes.delayed)
        return msgspec.structs.replace(cached, ready=cached.ready + count - delayed, delayed=cached.delayed + delayed)


class ShardSummary(msgspec.Struct, frozen=True):
    """Holds a snapshot of a shard's state and counts, for people and metrics."""

    state: ShardState
    counts: Counts
    stranded: int = 0
    """A lower bound on the ready messages that can't be delivered, because the shard's ready queue lacks them. No known
    case makes it more than 0."""
    window: Window | None = None
    """The window of a partial shard, or None for a whole shard. Once a partial shard is ready, `counts` include its
    overflow."""
    paced_us: int = 0
    """The last slot of its queue's rate that the shard has used (`cqs.cache.pace`), or 0."""

    @property
    def is_counted(self) -> bool:
        """Whether `counts` are of all the shard's messages."""
        is_uncounted = self.window is not None and not self.window.overflow.is_counted
        return self.state.residency is Residency.READY and not is_uncounted

    @property
    def is_age_exact(self) -> bool:
        """Whether `counts.oldest_ms` takes all the counted messages into account."""
        aging = self.counts.ready + self.counts.in_flight
        return self.window is None and (not aging or aging + self.counts.delayed <= AGE_SAMPLE)

    def with_overflow(self, overflow: Overflow, capacity: int | None, grouped: int) -> ShardSummary:
        window = Window(self.counts, overflow, capacity, grouped)
        counts = window.add_overflow() if self.state.residency is Residency.READY else self.counts
        return ShardSummary(self.state, counts, self.stranded, window, self.paced_us)


class QueueCache(Protocol):
    """Tracks which messages of each shard are ready, delayed or in flight, and hands them to receives. The module's
    docstring says what holds for every call."""

    async def state(self, shard: Shard) -> ShardState:
        """Returns the residency and epoch of the shard."""

    async def begin_fill(
        self, shard: Shard, retention_ms: int, pool: Pool | None = None, is_partial: bool = False
    ) -> int | None:
        """Makes an absent shard Initializing, with this retention, and returns its new epoch. Returns None when another
        caller is filling or has filled the shard. With `pool`, the shard is a pool until it is dropped. With
        `is_partial`, the fill may end with a `rest`."""

    async def begin_top_up(self, shard: Shard) -> tuple[int, Overflow] | None:
        """Starts loading more of a partial shard, and returns a token and the overflow. `fill` accepts the token in
        place of the epoch, until the last page or the next top-up. Returns None if the shard is not ready or not
        partial, or another top-up holds its lease."""

    async def fill(
        self, shard: Shard, epoch: int, entries: Sequence[Entry], *, is_last: bool, rest: Overflow | None = None
    ) -> bool:
        """Adds entries read from the store (ready, delayed or, with a lease, in flight); the last page makes the shard
        ready. Skips addresses that are known or have been removed. Returns False if the epoch is not this fill's, and
        nothing was done. Entries come in address order (FIFO: any order, but in sequence if the shard is partial).

        On a partial shard, the last page says what is left: `rest`, or None = nothing. Puts that were skipped meanwhile
        are added to that, and entries that were loaded are taken off its count, unless its start is ids.END. If nothing
        is left and few puts were skipped, they are entered and the shard is whole."""

    async def put(self, shard: Shard, entries: Sequence[Entry], epoch: int | None = None, window: int = 0) -> Residency:
        """Adds messages as ready, delayed (`visible_ms` in the future) or, with a lease, in flight; returns the
        residency. Skips known and removed addresses: of two leases of a message the first wins, and later takes get
        higher numbers than both. Works while Initializing. Does nothing on an absent shard (the fill will find the
        message) or on one with another `epoch` (None = any), where it returns ABSENT. Here and in `fill`, a lease that
        has ended on the way is left to `reveal`, which knows the back-off.

        Messages go to the overflow while the shard has `window` ready ones or is at its capacity, or while older ones
        wait there (`cqs.cache.memory.overflow`). If `window` is 0, they go there only behind older messages, and are
        not counted. Otherwise a send also counts if a top-up has loaded it before its put. The window is larger by
        `Window.grouped`.

        The record of a `SentEntry` is added in any case (see `record_sends`). If a later attempt is known, the entry
        loses its content. Either all entries are of that type, or none."""

    async def find_bodiless(self, shard: Shard, start: int, count: int) -> tuple[int, list[int]]:
        """Looks at `count` positions from `start` on in a standard shard's order of delivery, and returns the epoch and
        the addresses of the ready messages there that lack their content. Finds none in a FIFO shard or a pool, in a
        shard that is not ready, and while no content would be kept. Changes nothing."""

    async def add_contents(self, shard: Shard, epoch: int, messages: Sequence[Message]) -> int:
        """Gives these contents to the ready messages that lack theirs, as far as `put` would keep them, and returns how
        many it kept. Never adds a message. Does nothing on a shard with another epoch."""

    async def take(self, shard: Shard, request: TakeRequest) -> Taken:
        """Puts up to `count_max` ready messages in flight and returns them; counts and numbers each receive. With
        `visibility_ms` 0 the messages are counted and become ready again at once.

        A FIFO shard with delayed messages first reveals what is due, or one that was put after its delay would
        overtake them. If those are REVEALED_MAX, there may be more, and nothing is taken.

        Each received message uses a slot of the rate, if there is one. Replays, dead and expired messages use none.
        The end of a fill that was begun with `is_partial` uses a slot, and no other follows for a second."""

    async def take_chosen(self, shard: Shard, addresses: Sequence[int], hold_ms: int) -> list[int | None] | None:
        """Puts the ready ones of these messages (at least one) in flight for `hold_ms`, whatever their place and the
        queue's limits, and counts the receive. Returns for each message the number of its lease, 0 if it was hidden
        already, or None if the shard lacks it. Returns None if the shard is not ready. It is not idempotent."""

    async def lock(self, shard: Shard, token: int, hold_ms: int) -> bool:
        """Takes the lock that is kept with this shard for `hold_ms`, and returns False if another token has it. With
        `hold_ms` 0 it releases the lock, and returns whether no other token has had it meanwhile. The lock stops no
        other call, and the shard need not be present."""

    async def forget_takes(self, shard: Shard, invocations: Sequence[Invocation]) -> None:
        """Forgets what these calls of one take have got, since they deliver none of it. Their next take would otherwise
        look like that of another call with the same key. Changes no lease."""

    async def find_ready(self, shards: Sequence[Shard], request: TakeRequest) -> dict[Shard, bool]:
        """Finds those of a queue's shards on which this take would do or report something, or that can't be reached.
        They come in their order, with True for one that would replay or refuse it. On the others, the take would
        come back empty; a waiting request is registered there as it would be. One step for each cache server; takes
        nothing."""

    async def hide(
        self, shard: Shard, ticket: Ticket, until_ms: int, may_shorten: bool = True, backoff: BackoffRule | None = None
    ) -> Outcome:
        """Changes when the lease of an in-flight message ends; `until_ms` ≤ now ends it at once. On a standard shard
        the newest lease may do so even after it has expired (SQS); STALE for an older lease, for a delayed message, and
        on a FIFO shard for any expired lease. Voids the replay of the take that gave the ticket. Unless `may_shorten`,
        a message that is hidden for longer stays so."""

    async def adopt(self, shard: Shard, leased: Entry, number: int) -> Outcome:
        """Puts a message in flight under a lease that was given from the store. STALE unless its receive number is
        still `number`, and for a delayed message or a FIFO shard. Later takes get higher numbers than the lease's."""

    async def fence(self, shard: Shard, tickets: Sequence[Ticket], hold_ms: int) -> list[Outcome]:
        """Checks each ticket, and returns DONE for a current lease. Such a lease is extended to at least `hold_ms` from
        now, so that it can't expire while a delete is on its way to the store. FIFO deletes call this first."""

    async def give_back(self, shard: Shard, tickets: Sequence[Ticket]) -> int:
        """Undoes a take whose answer reached nobody: the messages are ready again in their old place, and the receive
        is not counted. Returns how many; skips tickets that are no longer the current lease."""

    async def register_pop(self, shard: Shard, tickets: Sequence[Ticket]) -> bool:
        """Records that a pop is about to delete these messages. While their leases last, they outlive an abandoned fill
        and a drop with `keeps_pops`: `lookup` and `remove` find them in the absent shard, `give_back` forgets them
        there, and the next fill begins with them in flight. Returns False if the shard is not ready or one of the
        leases is not current, and nothing was done."""

    async def remove(self, shard: Shard, addresses: Sequence[int]) -> int:
        """Removes messages in any state, and leaves a tombstone for TOMBSTONE_MS so that a fill page or a sweep read
        earlier can't bring them back. Returns how many were known."""

    async def filter_removed(self, shard: Shard, addresses: Sequence[int]) -> list[int]:
        """Returns the addresses that a tombstone keeps out of the shard."""

    async def reveal(self, shard: Shard, retention_ms: int, limit: int, backoff: BackoffRule | None = None) -> Revealed:
        """Makes in-flight and delayed messages ready that are due, and drops messages past their retention from the
        head of the ready ones. Touches at most `limit` messages; the cost depends only on what is due."""

    async def redelay(self, shard: Shard, delay_ms: int) -> None:
        """Makes every delayed message of a FIFO shard that was never received visible at its sent time + `delay_ms`:
        there, a changed DelaySeconds applies to messages already sent (SQS)."""

    async def peek(self, shard: Shard, state: State, after: int | None, limit: int) -> Page:
        """Lists the messages in one state with addresses above `after`, in address order; changes and counts
        nothing."""

    async def browse(self, shard: Shard, state: State, after: int | None, limit: int) -> Page:
        """Lists messages like `peek`, at a cost in Redis that does not grow with the shard. It looks at up to `limit`
        positions, any of which may be empty, roughly in delivery order. Messages that move to the front meanwhile may
        be seen twice. `after` must come from an earlier page."""

    async def lookup(self, shard: Shard, addresses: Sequence[int]) -> list[Entry | None]:
        """Returns the entry of each message, in any state, or None for one that the cache lacks. Do not modify the
        entries."""

    async def counts(self, shard: Shard) -> Counts:
        """Returns the shard's counts; zeros when absent."""

    async def survey(self, shards: Sequence[Shard]) -> list[ShardSummary | None]:
        """Returns the state and counts of each shard, in order, or None for one whose server can't be reached. It makes
        one call per cache server and SURVEYED_MAX shards, so shards are not seen at the same moment. Raises
        CacheUnavailable when no server can be reached."""

    async def drop(self, shard: Shard, *, keeps_pops: bool = False) -> None:
        """Forgets the shard (purged, deleted, or to be refilled): it is absent afterwards. `keeps_pops` is for a
        refill (see `register_pop`). It must be off if another cache may have served the shard, and popped the same."""

    async def vesting(self, limit: int) -> list[Shard]:
        """Returns shards that have work for `reveal` now. Each is leased for VESTING_LEASE_MS, so that another node
        takes over if this one dies."""

    async def vesting_wait_ms(self) -> int | None:
        """Returns how long `vesting` will find nothing unless new work comes, by the cache's own clock; None means for
        ever. It may be too short, since work may have been cancelled; so it costs less than `next_vesting_ms`."""

    async def next_vesting_ms(self) -> int | None:
        """Returns when the next shard will have work; None means never, as far as the cache knows."""

    async def configure(self, shard: Shard, pool: Pool | None) -> bool:
        """Gives a pool these settings, unless it has newer ones. New default limits reach REOFFERED_MAX zones with
        messages in flight at once, and the others at their next change. Returns False if the shard is a pool and `pool`
        is None, or the reverse; it must be dropped."""

    async def reserve_keys(self, shard: Shard, claims: Sequence[KeyClaim]) -> list[int] | None:
        """Grants each claim (at least one) whose key is free, in order, and returns the address that has each key then;
        0 = none. A key is taken while its message is in the shard, and before that for RESERVATION_MS. Returns None if
        the shard is not a ready, whole pool."""

    async def record_sends(
        self, shard: Shard, keyed: Sequence[bytes], is_write: bool, is_everywhere: bool = False
    ) -> list[bytes]:
        """Takes keys with a record each (`cqs.cache.sends`), and adds the records if `is_write`. Returns all records
        that each key has then, in any order and perhaps repeated. Of several servers it uses two that it reaches, the
        shard's first, or all with `is_everywhere`. The shard need not be present."""

    async def postpone(self, shard: Shard, ticket: Ticket, until_ms: int, is_counted: bool = True) -> Outcome:
        """Delays a message of a pool until `until_ms`.

        If the ticket is a current lease, the lease ends and the time of the first receive is cleared. The receive is
        taken off the count unless `is_counted`. A ticket with receive number 0 delays a message that is not in flight,
        and never shortens a delay. Any other ticket is STALE. Returns GONE also if the shard is no pool."""

    async def list_backlogs(
        self, shard: Shard, selection: Selection, after: str | None, limit: int, is_zone: bool
    ) -> list[Backlog]:
        """Returns the selected zones of a pool that have messages, or their tenants, by tenant and name from above
        `after`. The cost depends on `limit` alone."""

    async def scan_zones(
        self, shard: Shard, selection: Selection, states: Sequence[State], after: bytes, limit: int
    ) -> list[bytes]:
        """Returns the positions of a pool's messages in the selected zones, state by state and zone by zone, from above
        the position `after`. A position ends with its message's address, in 16 bytes."""


CONTENT_BYTES_MAX = 16_384
"""Larger messages stay out of Redis, so that the number of messages also bounds a script's bytes."""
AGE_SAMPLE = 64
"""About how many of a shard's messages a count looks at for the oldest."""
REOFFERED_MAX = 2_000
RESERVATION_MS = 300_000
SAMPLED_ZONES_MAX = 16
SURVEYED_MAX = 50
BROWSED_MAX = 500
TOMBSTONE_MS = 60_000
VESTING_LEASE_MS = 5_000


NO_REDIS = "No Redis server answers."
"""Begins the trouble of a node whose servers are all lost."""


class ServerReport(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a cache server's health and memory. Its figures are None if the server did not answer."""

    problems: tuple[str, ...] = ()
    """What is wrong with the server, in words."""
    version: str = ""
    used_bytes: int | None = None
    """All memory the server uses."""
    budget_bytes: int = 0
    """Used memory above which bodies are no longer kept."""
    keys: int | None = None
    clients: int | None = None
    """Connections to the server, from anywhere."""
    is_left_alone: bool = False
    """The circuit breaker is open: calls fail at once for a while."""
    is_lost: bool = False
    """It does not answer at all, not even with a refusal."""
