"""Carries out sends to FIFO queues.

A send first claims each message's deduplication id in the store. The claim returns a new sequence number, or the
earlier message with that id. New messages are then stored and cached like any others. If the cache misses one, the node
writes a mark to the store, which stops the queue's deliveries on all nodes until the cache is repaired.

Only the cache delivers FIFO messages, and it serves its calls in the order of their arrival. A consumer waits for each
answer, while senders keep coming, so they would take nearly all of a slow cache's time. Consumers therefore go first:
while the cache is behind, only a few sends may be under way, and the others are refused before they claim anything."""

from collections import Counter
from collections.abc import Awaitable, Sequence
from contextlib import nullcontext

import msgspec

from cqs.coherence.datacenters.cross_dc import CrossDatacenter
from cqs.coherence.entries import Entries
from cqs.coherence.paths.cluster_write_path import STORED
from cqs.coherence.paths.write_path import WritePath
from cqs.coherence.retries.originals import Originals
from cqs.coherence.shared import Mechanism
from cqs.coherence.state.dirty_marks import DirtyMarks
from cqs.coherence.state.dirty_set import DirtySet
from cqs.coherence.state.epochs import Epochs
from cqs.coherence.state.idle import IdleQueues
from cqs.errors import OutcomeUnknown, ServiceUnavailable, StoreBehind, StoreUnavailable, after_a_write
from cqs.model import limits
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.store.dedup import SEQUENCE_MS_SHIFT
from cqs.store.interface import Claim, Wanted
from cqs.telemetry.audit.intent import Intent

SENDS_WHILE_BEHIND = 4
"""How many of a node's sends may be under way for a cache server that is behind. Without them, other work that keeps
the server busy would stop all sends."""


class FifoPath(Mechanism):
    """Deduplicates, numbers and stores the messages sent to FIFO queues. Unless stated otherwise, methods raise
    StoreUnavailable if nothing was changed, and OutcomeUnknown if that is not known."""

    entries: Entries
    epochs: Epochs
    dirty: DirtySet
    marks: DirtyMarks | None
    idle: IdleQueues
    cross_dc: CrossDatacenter | None
    write_path: WritePath
    originals: Originals | None

    def __post_init__(self) -> None:
        super().__post_init__()
        self._under_way = Counter[str]()
        """The number of sends, by the name of their cache server."""

    def append(
        self, queue: Queue, messages: Sequence[Message], requests: Sequence[Wanted], window_ms: int
    ) -> Awaitable[list[Claim]]:
        """Adds messages to one FIFO queue, and returns the claim of each; see `append_all`."""
        return self.append_all([(queue, messages, requests)], window_ms)

    async def append_all(
        self, parts: Sequence[tuple[Queue, Sequence[Message], Sequence[Wanted]]], window_ms: int
    ) -> list[Claim]:
        """Claims each message's deduplication id, which also assigns its sequence number, and stores and caches the
        messages that are no duplicates. Returns the claim of each. A message sent after this returns never overtakes
        them:

            node A                                     store           node B
            ──────                                     ─────           ──────
            append 7, put 7 … no response
            mark ════════════════════════════════════► marked          reads the marks at r
            waits FRESH_S: by then B has read them                     delivers until r + FRESH_S, and no longer;
            again, or delivers nothing                                 sees the mark: delivers nothing
            responds: 7 is sent
                                            the client sends 8 ──────► append 8, put 8 … not delivered before 7 is there

        Only the first sends of an outage wait. Messages that two senders send concurrently have no order.
        """
        server = self._admit(parts[0][0])  # Only a node without cache servers has several parts.
        self._under_way[server] += 1
        try:
            return await self._append_admitted(parts, window_ms)
        finally:
            self._under_way[server] -= 1

    async def find_owners(self, queue: Queue, wanted: Sequence[Wanted]) -> list[int]:
        """Returns the address that each deduplication id would belong to, and leaves the free ids free. It claims and
        releases them, since only a claim waits for an append that is under way."""
        self._admit(queue)
        if self.cross_dc:
            await self.cross_dc.check_fifo_sender(queue)
        claims = await self.store.claim(queue, wanted, limits.DEDUP_WINDOW_MS)
        await self.store.release(queue, [claim.address for claim in claims if claim.is_new])
        return [claim.address for claim in claims]

    def _admit(self, queue: Queue) -> str:
        """Returns the name of the queue's cache server, or "". Raises StoreBehind if consumers need all its time."""
        if self.cluster.router is None:
            return ""
        place = self.cluster.router.locate(shard_of(queue))
        if self._under_way[place.name] >= SENDS_WHILE_BEHIND and place.server.is_behind:
            raise StoreBehind(f"The Redis server of {queue.name} is behind with its work. Nothing was written.")
        return place.name

    async def _append_admitted(
        self, parts: Sequence[tuple[Queue, Sequence[Message], Sequence[Wanted]]], window_ms: int
    ) -> list[Claim]:
        for queue, _, _ in parts:
            if self.cluster.router is not None or self.cluster.homes is not None:
                self._check_fifo_cache(queue)
            if self.cross_dc:
                await self.cross_dc.check_fifo_sender(queue)
            if shard_of(queue) not in self.idle.written:
                await self.write_path.activate(queue)
        wanted = [(queue, requests) for queue, _, requests in parts]
        if len(parts) == 1:
            claims = [await self.store.claim(*wanted[0], window_ms)]
        else:
            claims = await self.store.claim_all(wanted, window_ms)
        appends, repeats = [], []
        for (queue, messages, _), own in zip(parts, claims, strict=True):
            fresh = [
                msgspec.structs.replace(message, sequence=claim.sequence)
                for message, claim in zip(messages, own, strict=True)
                if claim.is_new
            ]
            if fresh and queue.settings.delay_ms and window_ms:  # An import has no window, and brings its own times.
                fresh = self._date_by_sequence(fresh, queue.settings.delay_ms)
            if fresh:
                appends.append((queue, fresh))
            if len(fresh) < len(own):
                repeats.append((queue, [claim.address for claim in own if not claim.is_new]))
        if appends:
            epochs = [self.epochs.observe(shard_of(queue)) for queue, _ in appends]
            await self.write_path.publish(appends, epochs, await self._append_claimed(appends))
        for queue, duplicates in repeats:
            if self.originals:
                with after_a_write(STORED) if appends else nullcontext():
                    await self.originals.complete(queue, duplicates)
            self.listener.deduplicated(queue, duplicates)
        if self.marks and (self.marks.own or self.dirty.by_shard):
            for (queue, _), own in zip(wanted, claims, strict=True):
                await self._wait_for_mark(self.marks, queue, own)
        return [claim for own in claims for claim in own]

    async def _wait_for_mark(self, marks: DirtyMarks, queue: Queue, claims: Sequence[Claim]) -> None:
        shard = shard_of(queue)
        is_unmarked = shard in self.dirty and shard not in marks.own
        if is_unmarked and self.dirty.has_any(shard, [claim.address for claim in claims]):
            with after_a_write(STORED):
                await marks.publish(shard)
        await marks.wait_until_visible(shard)

    def _date_by_sequence(self, messages: Sequence[Message], delay_ms: int) -> list[Message]:
        """Moves the sent times of delayed messages up to the time in their last sequence number. Delays must end in the
        order of the messages, whichever node's clock is behind. A sequence number holds a time that never goes back."""
        latest_ms = self.clock.now_ms() + self.cluster.skew_ms
        claimed_ms = min(messages[-1].sequence >> SEQUENCE_MS_SHIFT, latest_ms)
        sent_ms = max(messages[-1].sent_ms, claimed_ms)
        return [msgspec.structs.replace(one, sent_ms=sent_ms, visible_ms=sent_ms + delay_ms) for one in messages]

    def _check_fifo_cache(self, queue: Queue) -> None:
        """Refuses a send that the cache would miss. A message missing in the cache stops the whole FIFO queue. So sends
        are refused if the cache is full, or if only this node can't reach it: the mark then ends within a few
        heartbeats, once another node has put what is missing. If no node reaches the cache, none delivers anything."""
        cluster, server = self.cluster, self.cluster.locate(shard_of(queue))
        if server in cluster.low_on_memory():
            raise ServiceUnavailable(
                f"The Redis server of {queue.name} is full. Send again once messages have been deleted."
            )
        if cluster.membership.is_partitioned_from(server):
            raise ServiceUnavailable(
                f"The Redis server of {queue.name} does not answer this node, so the queue takes nothing. Send again."
            )

    async def _append_claimed(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> Sequence[Intent]:
        """Appends, or releases the claims, so that no retry is answered with a message that does not exist. A message
        that may exist in only one data centre keeps its claim: the retry stores it again (`Originals.complete`). If
        this node was suspended before it claimed, the home may have moved, and granted the same claims to a retry.
        Returns the intents that `WritePath.publish` is to end."""
        try:
            if self.cross_dc:
                await self.cross_dc.check_fifo_sender(parts[0][0])
            return await self.write_path.append_to_store(parts)
        except StoreUnavailable, ServiceUnavailable:
            await self._release(parts)
            raise
        except OutcomeUnknown:
            with after_a_write("The message may have been stored. Send it again with the same id."):
                for queue, messages in parts:
                    stored = await self.entries.filter_intact(queue, [message.address for message in messages])
                    if len(await self.scans.filter_confirmed(queue, stored)) < len(messages):
                        await self._release(parts)
                        raise
            if not self.store.reads_confirm:
                raise
            return ()

    async def _release(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> None:
        for queue, messages in parts:
            await self.store.release(queue, [message.address for message in messages])
