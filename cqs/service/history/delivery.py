"""Delivers entries of a topic's history to one subscription, through the fan-out of every publish."""

from collections.abc import Sequence
from hashlib import sha256

from msgspec.structs import replace

from cqs.model.invocation import KEY_BYTES, Invocation
from cqs.model.message import Message
from cqs.model.topic import Subscription, Topic
from cqs.service.engine import Engine
from cqs.service.history import entries
from cqs.service.topics.fan_out import FanOut
from cqs.service.topics.registry import CompiledTopic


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
        if wanted := [one for one in envelopes if one.recipients]:
            is_encrypted = any(one.is_encrypted for one in found)
            await FanOut(engine, compiled, engine.tuning.mode, is_retry, is_encrypted).run(wanted, 1)
        if errors:
            raise errors[0]
        return len(wanted)
