"""Records what happens to each message in the journal, which audits and replays read.

`Journal` is an event listener that only puts events into a buffer. The recorder writes them to files. It is a process
of its own, because a thread would take the GIL from the event loop.

Sampling selects messages by a hash of their address (their id in the store): of each message either every event is
written, or none. Events of a whole queue are always written. The event of a publish is sampled by the address of the
copy that it made, or by its own id if it made none.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from zlib import crc32

from msgspec.json import encode
from msgspec.structs import replace

from cqs import ids
from cqs.cache.interface import Received
from cqs.clock import Clock
from cqs.events import DUPLICATE, STATED_MAX, UNMATCHED, CallCounts, Definition, EventName
from cqs.faults import Fault, encode_faults
from cqs.journal.buffer import Alive, Buffer, measure_attributes
from cqs.journal.consumers import ConsumerCounter
from cqs.journal.files import node_name
from cqs.journal.options import JournalOptions
from cqs.journal.recorder_process import RecorderProcess
from cqs.message import Message
from cqs.queue import Queue
from cqs.receipt import Receipt
from cqs.runs import Run, encode_runs
from cqs.topic import Copy, CopyOutcome, Published, Topic

NOTHING_MS = 1_000
"""The period over which a queue's empty receives, and the calls of its consumers, are summed up."""
BEAT_MS = 10_000
"""The interval of the heartbeat, a line which says that everything reported before is written
(`spark_jobs.checks.window`)."""
_NO_QUEUE = Queue(account="", name="", region="", uid=0, created_ms=0, modified_ms=0)


class Journal:
    """Records what happens to each message, for audits and replays. It is a `cqs.events.EventListener` that buffers
    events for the recorder's process, and belongs to the event loop's thread."""

    def __init__(self, rules: JournalOptions, clock: Clock) -> None:
        self._now_ms = clock.now_ms
        self._folder = rules.folder
        self.node = node_name(rules.node)
        self.run = ""
        """The id of the server's run, once it has one."""
        self._sample_every = rules.sample_every
        self.file_age_ms = rules.file_age_ms
        self._arrivals: dict[int, int] = {}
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
        self.buffer = Buffer(rules.buffer_bytes_max, clock)
        batches = self.buffer.batches
        self._sent, self._deleted = batches[EventName.SENT], batches[EventName.DELETED]
        self._received, self._from_store = batches[EventName.RECEIVED], batches[EventName.FROM_STORE]
        self._published = batches[EventName.PUBLISHED]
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

    def sent(self, queue: Queue, messages: Sequence[Message]) -> None:
        if messages:
            self._note_arrival(queue, messages[0].address)  # The addresses of a call ascend.
        if self._sample_every > 1:
            messages = [message for message in messages if self._is_chosen(message.address)]
        if messages:
            self._sent.add(queue, messages, (messages[0].sender_id, messages[0].sent_ms))

    def deduplicated(self, queue: Queue, addresses: Sequence[int]) -> None:
        self.buffer.put(EventName.DEDUPLICATED, queue, self.sample(addresses))

    def doubtful(self, queue: Queue, addresses: Sequence[int]) -> None:
        self._note_arrival(queue, min(addresses, default=ids.END))
        self.buffer.put(EventName.DOUBTFUL, queue, self.sample(addresses))

    def received(
        self, queue: Queue, received: Sequence[Received], *, is_from_store: bool, receiver_id: str = ""
    ) -> None:
        if self._sample_every > 1:
            received = self._sampled(received)
        if received:
            (self._from_store if is_from_store else self._received).add(queue, received, receiver_id)

    def received_nothing(self, queue: Queue) -> None:
        now_ms = self._now_ms()
        if self._empty_receives and now_ms - self._empty_since_ms >= NOTHING_MS:
            self.flush_empty_receives()
        if not self._empty_receives:
            self._empty_since_ms = now_ms
        _, count, _ = self._empty_receives.get(queue.uid, (queue, 0, 0))
        self._empty_receives[queue.uid] = (queue, count + 1, now_ms)

    def given_back(self, queue: Queue, received: Sequence[Received]) -> None:
        self.buffer.put(EventName.GIVEN_BACK, queue, self._sampled(received))

    def deleted(self, queue: Queue, addresses: Sequence[int], begun_ms: int = 0) -> None:
        if self._sample_every > 1:
            addresses = self.sample(addresses)
        if addresses:
            self._deleted.add(queue, addresses, begun_ms)

    def hidden(self, queue: Queue, receipt: Receipt, until_ms: int) -> None:
        if self._is_chosen(receipt.address):
            fields = (receipt.address, receipt.receive_number, receipt.received_ms, until_ms)
            self.buffer.put(EventName.HIDDEN, queue, [fields])

    def revealed(self, queue: Queue, count: int) -> None:
        self.buffer.put(EventName.REVEALED, queue, [count])

    def expired(self, queue: Queue, addresses: Sequence[int]) -> None:
        self.buffer.put(EventName.EXPIRED, queue, self.sample(addresses))

    def moved(self, source: Queue, target: Queue, messages: Sequence[tuple[int, Message]]) -> None:
        self._note_arrival(target, min((new.address for _, new in messages), default=ids.END))
        chosen = [(old, new) for old, new in messages if self._is_chosen(old) or self._is_chosen(new.address)]
        self.buffer.put(EventName.MOVED, source, chosen, (target.name, target.uid, target.generation, target.shard))

    def purged(self, queue: Queue) -> None:
        self.buffer.put(EventName.PURGED, queue, [None])

    def queue_deleted(self, queue: Queue) -> None:
        self.buffer.put(EventName.QUEUE_DELETED, queue, [None])

    def queue_doubtful(self, queue: Queue) -> None:
        self.buffer.put(EventName.QUEUE_DOUBTFUL, queue, [None])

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
        endpoint = "" if is_plain else copy.subscription.endpoint
        fields = arn, publish_id, copy.outcome.value, endpoint, copy.reason[:STATED_MAX], *shape
        self._add_published(copy.queue or nowhere, copy.message_id or publish_id, fields)

    def _add_published(self, queue: Queue, message_id: str, fields: tuple[object, ...]) -> None:
        address = ids.parse(message_id) or 0
        if self._is_chosen(address):
            self._published.add(queue, [(address, *fields)], "")

    def oldest(self, queue: Queue, oldest_ms: int) -> None:
        """Records that the store holds no message of the queue from before that time (`cqs.events.Line.oldest_ms`)."""
        self.buffer.put(EventName.ALIVE, queue, [Alive(oldest_ms)])

    def oldest_of_all(self, oldest_ms: int) -> None:
        """Records that the store holds no message of any queue from before that time."""
        self.oldest(_NO_QUEUE, oldest_ms)

    def record_census(self, shard: Queue, text: str) -> None:
        """Records what the store holds of this shard (`cqs.census`)."""
        self.buffer.put(EventName.ALIVE, shard, [Alive(census=text)])

    def record_counted(self, counted_ms: int) -> None:
        """Records until when all queues have been counted (`cqs.events.Line.counted_ms`)."""
        self.buffer.put(EventName.ALIVE, _NO_QUEUE, [Alive(counted_ms=counted_ms)])

    def record_runs(self, runs: Sequence[Run]) -> None:
        """Writes what the store's record says of these runs."""
        if runs:
            self._put_alive(encode_runs(runs))

    def record_faults(self, faults: Sequence[Fault]) -> None:
        """Writes faults that this server has seen."""
        if faults:
            self.flush_empty_receives()
            self.buffer.put(EventName.ALIVE, _NO_QUEUE, [Alive(faults=encode_faults(faults))])

    def _put_alive(self, runs: str = "") -> None:
        self.flush_empty_receives()
        self.buffer.put(EventName.ALIVE, _NO_QUEUE, [Alive(0, self.run, runs)])

    def record_batch(self, first_id: str, size: int, all_ids: str = "") -> None:
        """Records that `size` messages came in one call. Their sends can't show that, since concurrent calls are
        joined."""
        if self._sample_every == 1:
            self.buffer.put(
                EventName.ALIVE, _NO_QUEUE, [Alive(message_id=first_id, batch_size=size, batch_ids=all_ids)]
            )

    def record_definition(self, definition: Definition) -> None:
        self.buffer.put(EventName.ALIVE, _NO_QUEUE, [Alive(definition=encode(definition).decode())])

    def record_calls(self, counts: Sequence[CallCounts]) -> None:
        self.buffer.put(EventName.ALIVE, _NO_QUEUE, [Alive(calls=encode(counts).decode())])

    def _record_consumers(self) -> None:
        self._consumers_since_ms, calls = self._now_ms(), self.consumers.take() if self.consumers else ()
        self.buffer.put(EventName.ALIVE, _NO_QUEUE, [Alive(consumers=encode(one).decode()) for one in calls])

    def _record_workload(self) -> None:
        self._record_consumers()
        used, self._used = self._used, {}
        self.on_beat(list(used.values()))

    def take_arrivals(self) -> dict[int, int]:
        """Returns, by uid, a lower bound of the addresses that each queue may have got since the last call."""
        arrivals, self._arrivals = self._arrivals, {}
        return arrivals

    def _note_arrival(self, queue: Queue, address: int) -> None:
        self._used[queue.uid] = queue
        if address < self._arrivals.get(queue.uid, ids.END):
            self._arrivals[queue.uid] = address

    def beat(self) -> None:
        """When due, writes that this node is alive, after everything reported before."""
        now_ms = self._now_ms()
        if not 0 <= now_ms - self._consumers_since_ms < NOTHING_MS:
            self._record_consumers()
        if not 0 <= now_ms - self._last_beat_ms < BEAT_MS:
            self._last_beat_ms = now_ms
            self._record_workload()
            self._put_alive()

    def flush_empty_receives(self) -> None:
        """Reports the empty receives summed up so far, and when the last one was."""
        for queue, count, last_ms in self._empty_receives.values():
            self.buffer.put(EventName.RECEIVED_NOTHING, queue, [(count, last_ms)])
        self._empty_receives.clear()

    def sample(self, addresses: Sequence[int]) -> Sequence[int]:
        """Returns the addresses of those messages whose events are recorded."""
        if self._sample_every == 1:
            return addresses
        return [address for address in addresses if self._is_chosen(address)]

    def _sampled(self, received: Sequence[Received]) -> Sequence[Received]:
        if self._sample_every == 1:
            return received
        return [one for one in received if self._is_chosen(one.address)]

    def _is_chosen(self, address: int) -> bool:
        return self._sample_every == 1 or crc32(address.to_bytes(16, "big")) % self._sample_every == 0
