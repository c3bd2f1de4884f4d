"""Encrypts messages on their way to the store and to Redis, and decrypts them on their way back.

    service, coherence      Message(body, attributes, trace header, deduplication id, …)
    ───── here ─────
    stores, Redis           Message(SEALED_BODY, one attribute with the ciphertext of these four, …)

Either all messages are encrypted, or only those of the queues that ask for it. A message that was encrypted once says
so (`Message.is_encrypted`), and is encrypted in every queue to which it is moved or copied.

The code above knows only plain messages, and the code below keeps a sealed (encrypted) message like any other. A
ciphertext is bound to the message's place: the storage id of its shard, and its address there. So a moved message is
decrypted, and sealed again for its new place.

A message that does not decrypt, or names a key that was never stored, is damaged (`cqs.coherence.retention.damaged`). A
message whose key this server can't unwrap is not damaged: its read fails. A key is stored before its first use, but
after a partition it can reach other data centres long after its messages. So it counts as never stored only if none of
them has it.
"""

import random
import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

import msgspec
import structlog
from msgspec.structs import replace

from cqs.auth.encryption import Cipher, DecryptionFailed
from cqs.auth.key_ring import KeyRing, UnknownDataKey, read_key_id
from cqs.cache.interface import CONTENT_BYTES_MAX, Entry, QueueCache, Received, Residency, Taken, TakeRequest
from cqs.coherence.registry import Registry
from cqs.errors import OutcomeUnknown
from cqs.model import ids, limits
from cqs.model.identity import Identities
from cqs.model.message import SEALED_BODY, Attribute, Message
from cqs.model.queue import Queue
from cqs.model.sharding.shard import Shard
from cqs.store.global_store import GlobalStore
from cqs.store.interface import Claim, Move, Store, Wanted
from cqs.telemetry.metrics.timed import wrapped
from cqs.util.clock import Clock, SystemClock

SWITCH_MS = limits.DEDUP_WINDOW_MS + 30_000
"""How long after a switch of encryption the store may have deduplication ids in their earlier form: their window, and
the time that nodes need to learn of the switch."""
_SHA_256 = re.compile(r"[0-9a-f]{64}")
_log = structlog.get_logger("cqs.store")


class _Secret(msgspec.Struct, array_like=True, gc=False):
    """A stored format: what is encrypted."""

    body: str
    attributes: tuple[Attribute, ...]
    trace_header: str | None
    dedup_id: str | None


_encode, _decode = msgspec.msgpack.Encoder().encode, msgspec.msgpack.Decoder(_Secret).decode


@dataclass(eq=False, slots=True)
class Sealing:
    """Wraps stores and caches so that they hold messages encrypted. The wrappers always decrypt. They encrypt all
    messages if `is_on`, and those of the queues that ask for it if `is_on_request`."""

    keys: KeyRing
    is_on: bool
    is_on_request: bool = False
    clock: Clock = field(default_factory=SystemClock)
    probes: ids.Addresses = field(init=False)
    """Gives the addresses of claims that only look for an earlier send, and never get a message."""

    def __post_init__(self) -> None:
        self.probes = ids.Addresses(self.clock, random.Random())

    def wrap_store(self, store: Store, everywhere: GlobalStore | None = None) -> Store:
        """Returns the store with encryption around it. `everywhere` is needed if there are other data centres."""
        sealed = _SealedStore(store, self, everywhere, store.read)
        writes = ("append", "append_all", "move") if self.is_on or self.is_on_request else ()
        return _override(store, Store, sealed, ("read", "claim", "claim_all", *writes))

    def wrap_global_store(self, everywhere: GlobalStore, store: Store) -> GlobalStore:
        """Returns the store of all data centres, with its reads decrypted. What does not decrypt is recorded in the
        damage of `store`."""
        sealed = _SealedStore(store, self, everywhere, everywhere.read)
        return _override(everywhere, GlobalStore, sealed, ("read",))

    def wrap_cache(self, cache: QueueCache, registry: Registry) -> QueueCache:
        """Returns the cache with encryption around it, for one outside this process. Contents enter it only by `put`
        and `add_contents`, and leave it only by `take`."""
        writes = ("put", "add_contents") if self.is_on or self.is_on_request else ()
        return _override(cache, QueueCache, _SealedCache(cache, self, registry), ("take", *writes))

    def covers(self, queue: Queue) -> bool:
        """Returns whether the queue's new messages are to be encrypted."""
        return self.is_on or (self.is_on_request and queue.settings.asks_for_encryption)

    def has_switched(self, queue: Queue) -> bool:
        """Returns whether the queue's deduplication ids may have changed their form within the last SWITCH_MS: by its
        own setting, or because the servers have begun to encrypt all messages."""
        keys, switched_ms = self.keys, queue.encryption_switched_ms
        if keys.is_for_all:
            switched_ms = keys.for_all_ms if queue.created_ms < keys.for_all_ms else 0
        return switched_ms > 0 and keys.has_data_keys and self.clock.now_ms() < switched_ms + SWITCH_MS

    async def choose_key(self) -> None:
        """Makes sure that a data key is chosen. Raises StoreUnavailable, OutcomeUnknown."""
        if not self.keys.can_encrypt:
            await self.keys.choose_data_key()


def build_message_check(master: Cipher, stored: Identities) -> Callable[[int, Message], bool]:
    """Returns a function that checks a message in a copy of the store. Given a storage id and the message, it returns
    False if the message does not decrypt. A message whose data key the master key does not decrypt passes if that key
    is stored."""
    keys, key_ids = KeyRing(master=master), {key.key_id for key in stored.data_keys}
    keys.unwrap(stored)

    def is_sound(storage_id: int, message: Message) -> bool:
        try:
            if _is_sealed(message):
                _unseal(keys, storage_id, message)
        except UnknownDataKey:
            return read_key_id(message.attributes[0].value) in key_ids
        except DecryptionFailed:
            return False
        return True

    return is_sound


def _override[T](inner: T, contract: type, outer: object, names: Sequence[str]) -> T:
    return wrapped(inner, contract, lambda name, call: getattr(outer, name) if name in names else call)


def _seal(keys: KeyRing, storage_id: int, message: Message, head: bytes = b"") -> Message:
    plain = _encode(_Secret(message.body, message.attributes, message.trace_header, message.dedup_id))
    sealed = Attribute("", "", keys.encrypt(plain, b"%d %d" % (storage_id, message.address), head))
    return replace(message, body=SEALED_BODY, attributes=(sealed,), trace_header=None, dedup_id=None, md5=b"")


def _has_encrypted(messages: Sequence[Message]) -> bool:
    return True in [one.is_encrypted for one in messages]


def _is_sealed(message: Message) -> bool:
    """Returns whether the message is encrypted. A topic's copy can have any body, but always has an attribute with a
    name."""
    return message.body == SEALED_BODY and [one.name for one in message.attributes] == [""]


def _unseal(keys: KeyRing, storage_id: int, message: Message) -> Message:
    """Decrypts a message. Raises as `KeyRing.decrypt`."""
    secret = _decode(keys.decrypt(message.attributes[0].value, b"%d %d" % (storage_id, message.address)))
    return replace(message, is_encrypted=True, **msgspec.structs.asdict(secret))


@dataclass(frozen=True, slots=True)
class _SealedStore:
    store: Store
    sealing: Sealing
    everywhere: GlobalStore | None
    read_sealed: Callable[[Queue, Sequence[int]], Awaitable[list[Message]]]
    heads_in_doubt: dict[frozenset[int], bytes] = field(default_factory=dict)
    """The ciphertext header of each move whose outcome is unknown, by the move's new addresses. The move is repeated
    with the same data key, since Cassandra would merge the checksum of one attempt with the ciphertext of the other."""

    @property
    def keys(self) -> KeyRing:
        return self.sealing.keys

    async def append(self, queue: Queue, messages: Sequence[Message]) -> None:
        if self.sealing.covers(queue) or _has_encrypted(messages):
            messages = await self._seal_all(queue, messages)
        await self.store.append(queue, messages)

    async def append_all(self, parts: Sequence[tuple[Queue, Sequence[Message]]]) -> None:
        covers = self.sealing.covers
        await self.store.append_all(
            [
                (queue, await self._seal_all(queue, some) if covers(queue) or _has_encrypted(some) else some)
                for queue, some in parts
            ]
        )

    async def _seal_all(self, queue: Queue, messages: Sequence[Message]) -> Sequence[Message]:
        await self.sealing.choose_key()
        is_asked = self.sealing.covers(queue)
        return [_seal(self.keys, queue.storage_id, one) if is_asked or one.is_encrypted else one for one in messages]

    async def move(self, source: Queue, target: Queue, moves: Sequence[Move]) -> list[Message]:
        plain = {one.message.address: one.message for one in moves}
        addresses = frozenset(plain)
        is_asked = self.sealing.covers(source) or self.sealing.covers(target) or addresses in self.heads_in_doubt
        if not (is_asked or _has_encrypted(list(plain.values()))):
            return await self.store.move(source, target, moves)
        await self.sealing.choose_key()
        head = self.heads_in_doubt.get(addresses, self.keys.head)
        sealed = [Move(one.old_address, _seal(self.keys, target.storage_id, one.message, head)) for one in moves]
        try:
            moved = await self.store.move(source, target, sealed)
        except OutcomeUnknown:
            self.heads_in_doubt[addresses] = head
            raise
        self.heads_in_doubt.pop(addresses, None)
        return [replace(plain[one.address], is_encrypted=True) for one in moved]

    async def claim(self, queue: Queue, wanted: Sequence[Wanted], window_ms: int) -> list[Claim]:
        return await self.store.claim(queue, await self._hide_digests(queue, wanted, window_ms), window_ms)

    async def claim_all(self, parts: Sequence[tuple[Queue, Sequence[Wanted]]], window_ms: int) -> list[list[Claim]]:
        hidden = [(queue, await self._hide_digests(queue, wanted, window_ms)) for queue, wanted in parts]
        return await self.store.claim_all(hidden, window_ms)

    async def _hide_digests(self, queue: Queue, wanted: Sequence[Wanted], window_ms: int) -> Sequence[Wanted]:
        """Replaces each deduplication id that may be the digest of a body with a keyed digest, if the queue is
        encrypted. In a store that has ever encrypted all messages that goes on for all queues. Soon after a switch, an
        id whose window is open in the earlier form keeps that form."""
        is_hiding = self.keys.is_for_all or self.sealing.covers(queue)
        if is_hiding and not self.keys.is_for_all:
            await self.sealing.choose_key()
        has_switched = self.sealing.has_switched(queue)
        if not (is_hiding or has_switched):
            return wanted
        hidden = [
            replace(one, dedup_id=self.keys.digest(one.dedup_id)) if _SHA_256.fullmatch(one.dedup_id) else one
            for one in wanted
        ]
        present, earlier = (hidden, wanted) if is_hiding else (wanted, hidden)
        if not has_switched:
            return present
        changed = [old for old, new in zip(earlier, present, strict=True) if old is not new]
        taken = await self._filter_taken(queue, changed, window_ms) if changed else set()
        return [old if old.address in taken else new for old, new in zip(earlier, present, strict=True)]

    async def _filter_taken(self, queue: Queue, wanted: Sequence[Wanted], window_ms: int) -> set[int]:
        """Returns the addresses of the requests whose ids belong to earlier sends. It claims and releases the ids,
        since only a claim waits for an append that is under way."""
        probes = self.sealing.probes.take(len(wanted), self.store.partition_count)
        asked = [replace(one, address=probe) for one, probe in zip(wanted, probes, strict=True)]
        claims = await self.store.claim(queue, asked, window_ms)
        await self.store.release(queue, [claim.address for claim in claims if claim.is_new])
        return {one.address for one, claim in zip(wanted, claims, strict=True) if claim.address not in probes}

    async def read(self, queue: Queue, addresses: Sequence[int]) -> list[Message]:
        stored = await self.read_sealed(queue, addresses)
        try:
            return self._unseal_all(queue.storage_id, stored, set())
        except UnknownDataKey:  # Another node may have added it.
            return self._unseal_all(queue.storage_id, stored, await self._load_keys(stored))

    async def _load_keys(self, stored: Sequence[Message]) -> set[str]:
        """Loads the keys that these messages name. Returns the key ids that were never stored."""
        absent = {read_key_id(one.attributes[0].value) for one in stored if _is_sealed(one)} - await self.keys.load()
        if any(absent) and self.everywhere is not None:
            absent -= await self.everywhere.list_data_key_ids()
            await self.keys.load()
        return absent

    def _unseal_all(self, storage_id: int, stored: Sequence[Message], absent: set[str]) -> list[Message]:
        messages = []
        for one in stored:
            try:
                messages.append(_unseal(self.keys, storage_id, one) if _is_sealed(one) else one)
            except (DecryptionFailed, UnknownDataKey) as error:
                if isinstance(error, UnknownDataKey) and read_key_id(one.attributes[0].value) not in absent:
                    raise
                _log.error("damaged_message", queue=storage_id, message=ids.text_of(one.address))
                self.store.damage.record(storage_id, one.address)
        return messages


@dataclass(frozen=True, slots=True)
class _SealedCache:
    cache: QueueCache
    sealing: Sealing
    registry: Registry

    @property
    def keys(self) -> KeyRing:
        return self.sealing.keys

    async def put(self, shard: Shard, entries: Sequence[Entry], epoch: int | None = None, window: int = 0) -> Residency:
        if self._covers(shard) or any(one.message and one.message.is_encrypted for one in entries):
            entries = [replace(one, message=self._seal_small(shard, one.message)) for one in entries]
        return await self.cache.put(shard, entries, epoch, window)

    async def add_contents(self, shard: Shard, epoch: int, messages: Sequence[Message]) -> int:
        if self._covers(shard) or _has_encrypted(messages):
            messages = [one for message in messages if (one := self._seal_small(shard, message)) is not None]
        return await self.cache.add_contents(shard, epoch, messages)

    def _covers(self, shard: Shard) -> bool:
        """Returns whether the shard's contents are to be encrypted. A queue that is gone may have asked for that."""
        queue = self.registry.of_storage(shard.storage_id)
        return queue is None or self.sealing.covers(queue)

    def _seal_small(self, shard: Shard, message: Message | None) -> Message | None:
        """Encrypts a message for the cache, or returns None to leave its content out. Contents that are left out are
        read from the store, so they are no reason to add a data key."""
        if message is None or message.weight >= CONTENT_BYTES_MAX or not self.keys.can_encrypt:
            return None
        return _seal(self.keys, shard.storage_id, message)

    async def take(self, shard: Shard, request: TakeRequest) -> Taken:
        taken = await self.cache.take(shard, request)
        for some in (taken.received, taken.dead):
            for index, one in enumerate(some):
                if (message := one.message) is not None and message.body == SEALED_BODY and _is_sealed(message):
                    some[index] = self._unseal_or_drop(shard, one, message)
        return taken

    def _unseal_or_drop(self, shard: Shard, received: Received, message: Message) -> Received:
        """Decrypts a cached message, or drops its content if that fails. Contents that are dropped are read from the
        store, which decides what is wrong."""
        with suppress(UnknownDataKey, DecryptionFailed):
            return replace(received, message=_unseal(self.keys, shard.storage_id, message))
        return replace(received, message=None)
