"""Records what happens to each message in the journal, which audits and replays read.

`Journal` is an event listener that only puts events into the spool. The recorder writes them to files. It is a process
of its own, because a thread would take the GIL from the event loop.

Sampling selects messages by a hash of their address: of each message either every event is written, or none. Events of
a whole queue are always written. The event of a publish is sampled by the address of the copy that it made, or by its
own id if it made none.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import compress
from typing import Any
from zlib import crc32

from msgspec.json import encode
from msgspec.structs import replace

from cqs.cache.interface import Received
from cqs.events import (
    ARCHIVED,
    DUPLICATE,
    SLOT_MS,
    STATED_MAX,
    UNMATCHED,
    CallCounts,
    ConsumerCalls,
    Definition,
    EventName,
    Found,
    Write,
)
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.receipt import Receipt
from cqs.model.topic import Copy, CopyOutcome, Published, Topic
from cqs.telemetry.audit.faults import Fault, encode_faults
from cqs.telemetry.audit.intent import Intent
from cqs.telemetry.audit.runs import Run, encode_runs
from cqs.telemetry.journal.buffer import Buffer
from cqs.telemetry.journal.files import node_name
from cqs.telemetry.journal.options import JournalOptions
from cqs.telemetry.journal.recorder_process import RecorderProcess
from cqs.telemetry.journal.records import BEGIN, END, HIDE, LINES_MAX, PlainIntent, split, to_doubtful
from cqs.telemetry.journal.values import (
    flatten_intent,
    flatten_moves,
    flatten_receives,
    flatten_replays,
    flatten_sends,
    measure_attributes,
    restore_intent,
    to_place,
)
from cqs.util.clock import Clock

NOTHING_MS = 1_000
"""The period over which a queue's empty receives, and the calls of its consumers, are summed up."""
BEAT_MS = 10_000
"""The interval of the heartbeat, a line which says that everything reported before is written
(`spark_jobs.checks.window`)."""
_NO_QUEUE = Queue(account="", name="", region="", uid=0, created_ms=0, modified_ms=0)
_PLAIN_NAMES = {event: event.value for event in EventName}


class Journal:
    """Records what happens to each message, for audits and replays. It is an `EventListener` and an `IntentLog`, and
    belongs to the event loop's thread."""

    def __init__(self, rules: JournalOptions, clock: Clock) -> None:
        self._now_ms = clock.now_ms
        self._folder = rules.folder
        self.node = node_name(rules.node)
        self.run = ""
        """The id of the server's run, once it has one."""
        self.store = ""
        """The id of the server's store, once that is open."""
        self._sample_every, self.is_sampled = rules.sample_every, rules.sample_every > 1
        self.file_age_ms = rules.file_age_ms
        self._arrivals: dict[int, int] = {}
        self._sent_to: set[int] = set()
        self._used: dict[int, Queue] = {}
        self.on_beat: Callable[[list[Queue]], None] = lambda _: None
        """The callback before each heartbeat and at the end. It gets the queues that have got messages since its last
        call."""
        self._empty_receives: dict[int, tuple[Queue, int, int]] = {}
        """The empty receives that are not yet recorded, by the queue's uid: the queue, the number of empty receives,
        and the time of the last one."""
        self._empty_since_ms = 0
        self.consumers = ConsumerCounter(clock) if rules.sample_every == 1 else None
        self._consumers_since_ms = 0
        self.has_digests = rules.has_digests
        self.buffer = Buffer(rules.buffer_bytes_max)
        self._open: dict[int, tuple[int | str, Sequence[Intent]]] = {}
        """The open intents of each write and their key in the spool, by the id of their sequence."""
        self._last_beat_ms = clock.now_ms()
        self.recorder = RecorderProcess(rules, self.buffer, self.beat)

    @property
    def dropped(self) -> int:
        """The number of events since the start that are missing in the journal, as far as known."""
        return self.buffer.dropped

    @property
    def trouble(self) -> str:
        """Why no event can be written now, as a sentence, or "" if they are written."""
        reason = self.recorder.trouble
        return (
            f"The event journal can't be written to {self._folder}: {reason}. Events are missing in it."
            if reason
            else ""
        )

    async def open(self) -> None:
        """Starts the recorder, and waits until it has begun its first file. Raises CannotStart."""
        await self.recorder.open()

    async def close(self) -> None:
        """Stops the recorder, once it has written everything reported and a closing line. Idempotent; never raises."""
        self._record_workload()
        self.flush_empty_receives()
        await self.recorder.close()

    def _put(self, event: EventName, queue: Queue, values: list[Any], common: object = "") -> None:
        """Records one call's events at the present time. `values` follow `cqs.telemetry.journal.records.LAYOUTS`."""
        record = _PLAIN_NAMES[event], self._now_ms(), to_place(queue), common, values
        if len(values) > LINES_MAX:
            for part in split(record):
                self.buffer.put(part)
        elif values:
            self.buffer.put(record)

    def _put_fields(self, event: EventName, queue: Queue = _NO_QUEUE, **fields: object) -> None:
        self._put(event, queue, [fields])

    def begin(self, intents: Sequence[Intent]) -> None:
        key, flatten = id(intents), flatten_intent if self._sample_every == 1 else self._sample_intent
        if self.buffer.put((BEGIN, 0, None, key, [*map(flatten, intents)])):
            self._open[key] = key, intents

    def end(self, intents: Sequence[Intent]) -> None:
        if opened := self._open.pop(id(intents), None):
            self.buffer.put((END, 0, None, opened[0], ()))

    @contextmanager
    def changing_leases(self, queue: Queue, receipts: Sequence[Receipt]) -> Iterator[None]:
        now_ms, chosen = self._now_ms(), [one for one in receipts if self._is_chosen(one.address)]
        values = [value for one in chosen for value in (one.address, one.receive_number, one.received_ms, now_ms)]
        intent: PlainIntent = HIDE, to_place(queue), values, now_ms, None, [], []
        is_open = self.buffer.put((BEGIN, 0, None, id(intent), [intent]))
        try:
            yield
        finally:
            if is_open:
                self.buffer.put((END, 0, None, id(intent), ()))

    def record_intent(self, intent: Intent, found: Found) -> None:
        if intent.write is Write.ADD:
            self._note_arrival(intent.queue, min(intent.addresses, default=ids.END))
        for record in to_doubtful(self._sample_intent(intent), found.value, self._now_ms()):
            self.buffer.put(record)

    def record_missing(self, queue: Queue, addresses: Sequence[int]) -> None:
        chosen = self.sample(addresses)
        for at in range(0, len(chosen), LINES_MAX):
            self._put_fields(EventName.ALIVE, queue, missing=ids.joined_texts(chosen[at : at + LINES_MAX], " "))

    def take_orphans(self) -> list[Sequence[Intent]]:
        orphans, self.recorder.orphans = self.recorder.orphans, {}
        known = {key for key, _ in self._open.values()}  # A restarted recorder reports them again.
        taken = {key: [*map(restore_intent, plain)] for key, plain in orphans.items() if key not in known}
        self._open |= {id(intents): (key, intents) for key, intents in taken.items()}
        return list(taken.values())

    def _sample_intent(self, intent: Intent) -> PlainIntent:
        columns = {
            name: [*getattr(intent, name)] for name in ("addresses", "to_addresses", "message_ids", "invocations")
        }
        copies = columns["to_addresses"] or columns["addresses"]
        is_kept = [bool(self.sample(pair)) for pair in zip(columns["addresses"], copies, strict=False)]
        return flatten_intent(replace(intent, **{name: [*compress(one, is_kept)] for name, one in columns.items()}))

    def sent(self, queue: Queue, messages: Sequence[Message]) -> None:
        if messages:
            self._used[queue.uid] = queue
            self._note_arrival(queue, messages[0].address)  # The addresses of a call ascend.
        if self._sample_every > 1:
            messages = [message for message in messages if self._is_chosen(message.address)]
        if messages:
            values = flatten_sends(queue, messages, self._may_digest(queue))
            self._put(EventName.SENT, queue, values, (messages[0].sender_id, messages[0].sent_ms))

    def deduplicated(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._put(EventName.DEDUPLICATED, queue, [*self.sample(addresses)])

    def doubtful(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._note_arrival(queue, min(addresses, default=ids.END))
        self._put(EventName.DOUBTFUL, queue, [{"address": address} for address in self.sample(addresses)])

    def received(
        self, queue: Queue, received: Sequence[Received], *, is_from_store: bool, receiver_id: str = ""
    ) -> None:
        if self._sample_every > 1:
            received = self._sampled(received)
        event = EventName.FROM_STORE if is_from_store else EventName.RECEIVED
        self._put(event, queue, flatten_receives(queue, received, self._may_digest(queue)), receiver_id)

    def send_replayed(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._put(EventName.DEDUPLICATED, queue, [*self.sample(addresses)], (True, ""))

    def discarded(self, queue: Queue, copies: Sequence[tuple[int, int]]) -> None:
        for address, kept in copies:
            self._put(EventName.DEDUPLICATED, queue, [*self.sample([kept])], (True, ids.text_of(address)))
            self._put(EventName.DELETED, queue, [*self.sample([address])], ids.text_of(kept))

    def receive_replayed(self, queue: Queue, received: Sequence[Received], receiver_id: str = "") -> None:
        self._release_replaced(queue, received)
        values = flatten_replays(queue, self._sampled(received), self._may_digest(queue))
        self._put(EventName.RECEIVED, queue, values, receiver_id)

    def _release_replaced(self, queue: Queue, received: Sequence[Received]) -> None:
        """Records the receives whose leases these have taken over as given back, so that no reader counts them."""
        taken_over = [one for one in self._sampled(received) if one.replaced_number]
        earlier = [replace(one, receive_number=one.replaced_number) for one in taken_over]
        self._put(EventName.GIVEN_BACK, queue, flatten_replays(queue, earlier, has_digests=False))

    def publish_replayed(self, topic: Topic, count: int) -> None:
        """Records nothing, since the sends of the copies show it."""

    def received_nothing(self, queue: Queue) -> None:
        now_ms = self._now_ms()
        if self._empty_receives and now_ms - self._empty_since_ms >= NOTHING_MS:
            self.flush_empty_receives()
        if not self._empty_receives:
            self._empty_since_ms = now_ms
        _, count, _ = self._empty_receives.get(queue.uid, (queue, 0, 0))
        self._empty_receives[queue.uid] = (queue, count + 1, now_ms)

    def given_back(self, queue: Queue, received: Sequence[Received]) -> None:
        self._release_replaced(queue, received)
        self._put(EventName.GIVEN_BACK, queue, flatten_receives(queue, self._sampled(received), has_digests=False))

    def deleted(self, queue: Queue, addresses: Sequence[int], begun_ms: int = 0) -> None:
        if self._sample_every > 1:
            addresses = self.sample(addresses)
        self._put(EventName.DELETED, queue, [*addresses], begun_ms)

    def hidden(self, queue: Queue, receipt: Receipt, until_ms: int) -> None:
        if self._is_chosen(receipt.address):
            fields = (receipt.address, receipt.receive_number, receipt.received_ms, until_ms)
            self._put(EventName.HIDDEN, queue, [*fields])

    def revealed(self, queue: Queue, count: int) -> None:
        self._put_fields(EventName.REVEALED, queue, count=count)

    def expired(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._put(EventName.EXPIRED, queue, [*self.sample(addresses)])

    def moved(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]], outcome: str = "") -> None:
        self._used[target.uid] = target
        self._note_arrival(target, min((new.address for _, new in messages), default=ids.END))
        chosen = [(old, new) for old, new in messages if self._is_chosen(old) or self._is_chosen(new.address)]
        values = flatten_moves(source, chosen, self._may_digest(source) and self._may_digest(target), outcome)
        self._put(EventName.MOVED, source, values, (target.name, target.uid, target.generation, target.shard))

    def archived(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        self.moved(source, target, messages, ARCHIVED)

    def purged(self, queue: Queue) -> None:
        self._put_fields(EventName.PURGED, queue)

    def queue_deleted(self, queue: Queue) -> None:
        self._put_fields(EventName.QUEUE_DELETED, queue)

    def queue_doubtful(self, queue: Queue) -> None:
        self._put_fields(EventName.QUEUE_DOUBTFUL, queue)

    def published(self, topic: Topic, published: Sequence[Published]) -> None:
        arn, nowhere = topic.arn, replace(_NO_QUEUE, account=topic.account)
        batch = published[0].message_id if len(published) > 1 else ""
        for one in published:
            publish_id, given = one.message_id, one.notification
            size = len(given.message.encode(errors="replace"))
            shape = size, measure_attributes(given.attributes), given.group or "", batch
            if not one.copies:
                outcome = DUPLICATE if one.is_duplicate else UNMATCHED
                self._add_published(nowhere, publish_id, (arn, publish_id, outcome, "", "", *shape))
            for copy in one.copies:
                self._add_copy(arn, nowhere, publish_id, copy, shape)

    def posted(self, topic: Topic, publish_id: str, copy: Copy) -> None:
        self._add_copy(topic.arn, replace(_NO_QUEUE, account=topic.account), publish_id, copy, (0, 0, "", ""))

    def _add_copy(self, arn: str, nowhere: Queue, publish_id: str, copy: Copy, shape: tuple[object, ...]) -> None:
        is_plain = copy.outcome is CopyOutcome.DELIVERED and copy.subscription.is_queue
        endpoint = "" if is_plain else copy.subscription.label
        fields = arn, publish_id, copy.outcome.value, endpoint, copy.reason[:STATED_MAX], *shape
        self._add_published(copy.queue or nowhere, copy.message_id or publish_id, fields)

    def _add_published(self, queue: Queue, message_id: str, fields: tuple[object, ...]) -> None:
        address = ids.parse(message_id) or 0
        if self._is_chosen(address):
            self._put(EventName.PUBLISHED, queue, [address, *fields])

    def oldest(self, queue: Queue, oldest_ms: int) -> None:
        """Records that the store holds no message of the queue from before that time (`cqs.events.Line.oldest_ms`)."""
        self._put_fields(EventName.ALIVE, queue, oldest_ms=oldest_ms)

    def oldest_of_all(self, oldest_ms: int) -> None:
        """Records that the store holds no message of any queue from before that time."""
        self.oldest(_NO_QUEUE, oldest_ms)

    def record_census(self, shard: Queue, text: str) -> None:
        """Records what the store holds of this shard (`cqs.telemetry.audit.census`)."""
        self._put_fields(EventName.ALIVE, shard, census=text)

    def record_inventory(self, text: str) -> None:
        """Records which queues the store has (`cqs.telemetry.audit.inventory`)."""
        self._put_fields(EventName.ALIVE, inventory=text)

    def record_counted(self, counted_ms: int) -> None:
        """Records until when all queues have been counted (`cqs.events.Line.counted_ms`)."""
        self._put_fields(EventName.ALIVE, counted_ms=counted_ms)

    def record_runs(self, runs: Sequence[Run]) -> None:
        """Writes what the store's record says of these runs."""
        if runs:
            self._put_alive(encode_runs(runs))

    def record_faults(self, faults: Sequence[Fault]) -> None:
        """Writes faults that this server has seen."""
        if faults:
            self.flush_empty_receives()
            self._put_fields(EventName.ALIVE, faults=encode_faults(faults))

    def _put_alive(self, runs: str = "") -> None:
        self.flush_empty_receives()
        self._put_fields(
            EventName.ALIVE, _NO_QUEUE, run=self.run, runs=runs, **({"store": self.store} if self.store else {})
        )

    def record_batch(self, first_id: str, size: int, all_ids: str = "") -> None:
        """Records that `size` messages came in one call. Their sends can't show that, since concurrent calls are
        joined."""
        if self._sample_every == 1:
            self._put_fields(EventName.ALIVE, message_id=first_id, batch_size=size, batch_ids=all_ids)

    def record_definition(self, definition: Definition) -> None:
        self._put_fields(EventName.ALIVE, definition=encode(definition).decode())

    def record_calls(self, counts: Sequence[CallCounts]) -> None:
        self._put_fields(EventName.ALIVE, calls=encode(counts).decode())

    def _record_consumers(self) -> None:
        self._consumers_since_ms, calls = self._now_ms(), self.consumers.take() if self.consumers else ()
        self._put(EventName.ALIVE, _NO_QUEUE, [{"consumers": encode(one).decode()} for one in calls])

    def _record_workload(self) -> None:
        self._record_consumers()
        used, self._used = self._used, {}
        self.on_beat(list(used.values()))

    def take_arrivals(self) -> dict[int, int]:
        """Returns, by uid, a lower bound of the addresses that each queue may have got since the last call."""
        arrivals, self._arrivals = self._arrivals, {}
        return arrivals

    def take_sent_to(self) -> set[int]:
        """Returns the uids of the queues that may have got messages since the last call."""
        sent_to, self._sent_to = self._sent_to, set()
        return sent_to

    def _note_arrival(self, queue: Queue, address: int) -> None:
        self._sent_to.add(queue.uid)
        if address < self._arrivals.get(queue.uid, ids.END):
            self._arrivals[queue.uid] = address

    def beat(self) -> None:
        """When due, writes that this node is alive, after everything reported before."""
        now_ms = self._now_ms()
        if self.buffer.spool:
            self.buffer.spool.alive_ms = now_ms
        if not 0 <= now_ms - self._consumers_since_ms < NOTHING_MS:
            self._record_consumers()
        if not 0 <= now_ms - self._last_beat_ms < BEAT_MS:
            self._last_beat_ms = now_ms
            self._record_workload()
            self._put_alive()

    def flush_empty_receives(self) -> None:
        """Reports the empty receives summed up so far, and when the last one was."""
        for queue, count, last_ms in self._empty_receives.values():
            self._put_fields(EventName.RECEIVED_NOTHING, queue, count=count, received_ms=last_ms)
        self._empty_receives.clear()

    def sample(self, addresses: Sequence[int]) -> Sequence[int]:
        """Returns the addresses of those messages whose events are recorded."""
        if self._sample_every == 1:
            return addresses
        return [address for address in addresses if self._is_chosen(address)]

    def _may_digest(self, queue: Queue) -> bool:
        """Returns whether the digests of the queue's bodies may be recorded. They would betray encrypted ones."""
        return self.has_digests and not queue.settings.asks_for_encryption

    def _sampled(self, received: Sequence[Received]) -> Sequence[Received]:
        if self._sample_every == 1:
            return received
        return [one for one in received if self._is_chosen(one.address)]

    def _is_chosen(self, address: int) -> bool:
        return self._sample_every == 1 or crc32(address.to_bytes(16, "big")) % self._sample_every == 0


class ConsumerCounter:
    """Holds the counts of calls that are not yet in the journal. It belongs to the event loop.

    It counts the calls that consumers make, so that a load test can repeat them. The events of messages can't show
    them: concurrent calls are joined, and no event says what a receive asked for.
    """

    def __init__(self, clock: Clock) -> None:
        self._now_ms = clock.now_ms
        self._slots: dict[tuple[str, str, str, int, int, bool], dict[int, int]] = defaultdict(dict)

    def count(
        self, queue: Queue, action: str, size: int, wait_ms: int = 0, took_ms: int = 0, is_empty: bool = False
    ) -> None:
        """Counts a call that began `took_ms` ago."""
        slots = self._slots[queue.account, queue.name, action, size, wait_ms, is_empty]
        slot = (self._now_ms() - took_ms) // SLOT_MS
        slots[slot] = slots.get(slot, 0) + 1

    def take(self) -> list[ConsumerCalls]:
        """Returns the counts, and forgets them."""
        taken = []
        for (account, name, action, size, wait_ms, is_empty), slots in self._slots.items():
            first = min(slots)
            counts = [((slot - first) * SLOT_MS, count) for slot, count in slots.items()]
            taken.append(ConsumerCalls(f"{account}/{name}", action, size, wait_ms, is_empty, first * SLOT_MS, counts))
        self._slots.clear()
        return taken
