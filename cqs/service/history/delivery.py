"""Delivers entries of a topic's history to one subscription, through the fan-out of every publish."""

from collections.abc import Iterator, Sequence
from hashlib import sha256

from msgspec.structs import replace

from cqs.model.invocation import KEY_BYTES, Invocation
from cqs.model.message import Message
from cqs.model.topic import Subscription, Topic
from cqs.service.engine import Engine
from cqs.service.history import entries
from cqs.service.topics.envelope import Envelope, measure
from cqs.service.topics.fan_out import FanOut
from cqs.service.topics.registry import CompiledTopic

ATOMIC_COUNT_MAX, ATOMIC_BYTES_MAX = 50, 512 << 10
"""The limits of a send that every store writes whole or not at all, with room for envelopes and encryption."""


class Delivery:
    """Gives a subscription the entries that pass its filter, marked as replayed.

    A copy's deduplication id is derived from the replay and the entry. So a FIFO queue takes an entry once however
    often this replay sends it, but it also takes an entry that it got before the replay, and two entries that were
    published with one id."""

    def __init__(self, engine: Engine, topic: Topic, subscription: Subscription, replay_id: str) -> None:
        self._engine, self._replay_id, self.version = engine, replay_id, topic.version
        self._compiled = CompiledTopic(replace(topic, subscriptions=(replace(subscription, replay=None),)))

    async def send(self, found: Sequence[Message], *, is_retry: bool = False) -> int:
        """Sends the entries in their order, and returns how many passed the filter. `is_retry` means that some may have
        been sent before. Raises the first error of `FanOut`, after which any of them may have arrived."""
        engine, compiled, errors = self._engine, self._compiled, list[Exception]()
        envelopes = list(map(entries.restore, found))
        matches = await engine.topics.match(compiled, [one.notification for one in envelopes])
        for entry, one, recipients in zip(found, envelopes, matches, strict=True):
            digest = sha256(f"{self._replay_id} {entry.address}".encode())
            one.recipients, one.errors, one.is_replayed = recipients, errors, True
            if engine.tuning.is_retry_dedup_on:
                one.invocation = Invocation(digest.digest()[:KEY_BYTES], 1 + is_retry, entry.address)
            if compiled.is_fifo:
                one.notification = replace(one.notification, dedup_id=digest.hexdigest())
        wanted, is_encrypted = [one for one in envelopes if one.recipients], any(one.is_encrypted for one in found)
        for part in _split(wanted) if compiled.is_fifo else [wanted]:
            await FanOut(engine, compiled, engine.tuning.mode, is_retry, is_encrypted).run(part, 1)
            if errors:
                raise errors[0]
        return len(wanted)


def _split(envelopes: Sequence[Envelope]) -> Iterator[list[Envelope]]:
    """Yields the envelopes in parts that are stored atomically. Cassandra splits a larger send into concurrent writes,
    so its repeat could change the order:

        send a, b      the write of a fails, and that of b succeeds
        the repeat     a is new, and b is a duplicate ─► the queue has b, a
    """
    part, size = list[Envelope](), 0
    for one in envelopes:
        own = max(one.raw_size, measure(one.notification))
        if part and (len(part) == ATOMIC_COUNT_MAX or size + own > ATOMIC_BYTES_MAX):
            yield part
            part, size = [], 0
        part.append(one)
        size += own
    yield part
