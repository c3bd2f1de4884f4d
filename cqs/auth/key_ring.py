"""The key ring: the keys that encrypt messages and the server's secrets. The store holds them, each wrapped (encrypted)
with a master key. Master keys come from the configuration, which lists several during a rotation, the new one first.

    master key ─┬─► data keys ─────► messages
                └─► sealing keys ──► the server's own secrets: webhooks' passwords, the key that signs notifications

Both kinds follow the same rules:

- Keys are only added. There may be several even at first, since two data centres can each create one.
- A key encrypts only if it was generated under the first master key and has never been wrapped again. So no other
  master key reveals what is written now, with any copy of the store. All keys decrypt.
- Such a key is added when there is something to encrypt. Until then, a new master key can be taken back.

A secret has the format of `cqs.auth.encryption`, and a message this one:

    ┌──────────┬────────────┬────────┬────────────┐
    │ format 1 │ data key 8 │ tag 16 │ ciphertext │
    └──────────┴────────────┴────────┴────────────┘

A message is encrypted with AES-256-SIV, and bound to its place, which says where it is stored. That cipher has no nonce
that could repeat, and the same text at the same place gives the same bytes. Cassandra needs that: it merges two writes
of one message column by column. At different places, equal texts look unrelated.
"""

import asyncio
import os
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from hashlib import blake2b
from typing import NamedTuple

import structlog
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV
from msgspec.structs import replace

from cqs.auth.encryption import KEY_BYTES, Cipher, DecryptionFailed
from cqs.errors import IdentityError, StoreUnavailable
from cqs.model.features import ENCRYPTED_MESSAGES, SEALED_SECRETS, Feature, require_nothing
from cqs.model.identity import DataKey, Identities, RewrappedKeys, SealingKeys
from cqs.store.identity import IdentityStore, MemoryIdentities, Record

NOT_DECRYPTED = "master_key: it does not decrypt the passwords of webhooks and the key that signs notifications"
_FORMAT = b"\x01"
_ID_BYTES, _DATA_KEY_BYTES = 8, 64
_HEAD_BYTES = 1 + _ID_BYTES
_DATA_KEY, _SEALING_KEY = "data key ", "sealing key"
_TRIES_MAX = 10
_BUSY = "Users or keys are being changed by others. Try again."
_log = structlog.get_logger("cqs.server")


class UnknownDataKey(StoreUnavailable):
    """Raised when this server lacks the key that a message names. If that key is stored, the message may well be
    sound."""


class Wrapped(NamedTuple):
    """Holds a stored key, as the arguments of `Cipher.decrypt`."""

    record: bytes
    owner: str


class KeyRing:
    """Encrypts and decrypts messages and the server's secrets with the keys that this process has read. Without
    `master` it has no keys. Belongs to one event loop. Coroutines raise StoreUnavailable; those that write,
    OutcomeUnknown too."""

    def __init__(
        self,
        store: IdentityStore | None = None,
        master: Cipher | None = None,
        require: Callable[[Feature], Awaitable[None]] = require_nothing,
    ) -> None:
        self._store, self.master, self._require = store or MemoryIdentities(), master, require
        self.stored = Identities(version=0)
        """The identities, which include the wrapped keys, as last read from the store."""
        self.can_encrypt = False
        """Whether a data key is chosen, and nobody is known to have wrapped it again."""
        self.head = b""
        """The format and the data key with which new ciphertexts begin."""
        self.find_master_problem: Callable[[], str] = str
        """Returns why the next start would have another first master key, or "" if it would not."""
        self._data_keys: dict[bytes, AESSIV] = {}
        self._sealing_keys: set[bytes] = set()
        self._chosen: Wrapped | None = None
        self._digest_key = b""
        self.is_for_all = False
        """Whether the store has a data key of a server that encrypts all messages."""
        self.for_all_ms = 0
        """When the first such server started, if there is one."""
        self._began_ms = 0
        self._is_on_request = False
        self._adding: asyncio.Task[Wrapped] | None = None

    @property
    def has_data_keys(self) -> bool:
        return bool(self._data_keys)

    @property
    def has_sealing_keys(self) -> bool:
        """Returns whether sealing keys are stored, also if the master key decrypts none of them."""
        return bool(self.stored.sealing_keys.wrapped)

    async def refresh(self) -> None:
        """Reads the keys again if the identities have changed. Otherwise it costs one small read."""
        if await self._store.identities_version() != self.stored.version:
            await self.load()

    async def load(self) -> set[str]:
        """Reads the keys. Returns the ids of all stored data keys, also of those that it can't decrypt."""
        self.unwrap(await self._store.identities())
        return {key.key_id for key in self.stored.data_keys}

    def unwrap(self, stored: Identities) -> None:
        """Adds the keys that the master key decrypts, and gives up the chosen one if it has changed:

        this node, on NEW,OLD     encrypts with k ─────────────── reads k again ──► chooses another
        another, on OLD,NEW                    reseals: OLD wraps k ──┘
        """
        self.stored = stored
        self.can_encrypt = self._chosen in list_data_keys(stored)
        self.is_for_all = has_encrypted_all(stored)
        self.for_all_ms = min((key.created_ms for key in stored.data_keys if not key.is_on_request), default=0)
        self._sealing_keys.update(_unwrap(list_sealing_keys(stored), self.master).values())
        for key, secret in _unwrap(list_data_keys(stored), self.master).items():
            self._data_keys[_build_head(key)] = AESSIV(secret)
            self._digest_key = self._digest_key or blake2b(b"digests", key=secret).digest()

    async def begin_encrypting(self, now_ms: int, *, is_on_request: bool = False) -> None:
        """Chooses a stored data key for new messages, if one may encrypt. A server that encrypts all messages adds a
        key if the store has none for that purpose, because `digest` needs one. A server that encrypts only on request
        adds its first key when a queue needs it."""
        self._began_ms, self._is_on_request = now_ms, is_on_request
        await self.load()
        if key := self._find_encryption_key(self._list_own_data_keys(self.stored)):
            self._choose(key)
        elif not (is_on_request or (self.is_for_all and self.has_data_keys)):
            await self.choose_data_key()

    async def choose_data_key(self) -> None:
        """Chooses the data key for new messages, and adds one if none may encrypt. Concurrent callers share one
        attempt, and go on in the order in which they came."""
        adding = self._adding
        if adding is None or adding.done():
            adding = self._adding = asyncio.create_task(self._find_or_add_data_key())
        await asyncio.wait((adding,))
        self._choose(adding.result())

    def encrypt(self, plain: bytes, place: bytes, head: bytes = b"") -> bytes:
        """Encrypts a message, once a data key is chosen. The result decrypts only with the same `place`. To repeat a
        write with the same bytes, pass what `head` was then."""
        head = head or self.head
        return head + self._data_keys[head].encrypt(plain, [place])

    def decrypt(self, record: bytes, place: bytes) -> bytes:
        """Decrypts a message. Raises UnknownDataKey; DecryptionFailed if it was changed, or belongs to another
        place."""
        if (cipher := self._data_keys.get(record[:_HEAD_BYTES])) is None:
            raise UnknownDataKey(
                "A message is encrypted with a key that this server can't read. Give it the master_key of the others."
            )
        try:
            return cipher.decrypt(record[_HEAD_BYTES:], [place])
        except InvalidTag, ValueError:
            raise DecryptionFailed("An encrypted message was changed, or belongs to another place.") from None

    def digest(self, text: str) -> str:
        """Returns a digest of the text, keyed by the store's oldest data key. Call it only if `has_data_keys`."""
        return blake2b(text.encode(), key=self._digest_key, digest_size=32).hexdigest()

    async def seal(self, secret: str, owner: str) -> bytes:
        """Encrypts one of the server's secrets, bound to `owner`. The result is empty without a master key. Only the
        first secret raises the store's version, as `Backend.require` does."""
        if self.master is None:
            return b""
        await self.refresh()
        if not self.has_sealing_keys:
            await self._require(SEALED_SECRETS)
        key = await self._find_or_add(list_sealing_keys, self._generate_sealing_key)
        return Cipher([self.master.decrypt(*key)]).encrypt(secret.encode(), owner)

    async def unseal(self, record: bytes, owner: str) -> str | None:
        """Returns the secret that `seal` encrypted, or None if the master key does not decrypt it."""
        if (secret := self.open(record, owner)) is not None:
            return secret
        await self.refresh()
        return self.open(record, owner)

    def open(self, record: bytes, owner: str) -> str | None:
        """Decrypts a secret as `unseal` does, but only with the keys that have been read."""
        with suppress(DecryptionFailed):
            return Cipher(list(self._sealing_keys)).decrypt(record, owner).decode() if self._sealing_keys else None
        return None

    async def check_rewrap(self) -> None:
        """Checks that after `rewrap` the server would need only the first master key. Raises IdentityError or
        DecryptionFailed. Some sealing keys may stay undecryptable, if a server lost its master key and then added a new
        sealing key."""
        assert self.master is not None
        if problem := self.find_master_problem():
            raise IdentityError(f"Nothing was done. {problem}")
        await self.load()
        if is_locked(self.stored, self.master):
            raise IdentityError(f"{NOT_DECRYPTED}; add the master key that encrypted them, after a comma.")
        for key in list_data_keys(self.stored):
            self.master.decrypt(*key)

    async def rewrap(self) -> tuple[int, int]:
        """Wraps the keys with the first master key, in one step. Returns how many sealing keys and data keys had needed
        another one. Raises as `check_rewrap`.

        Afterwards no stored key encrypts, not even one of the first master key, since a database's restore leaves no
        trace:

            OLD generates k ── backup ── NEW wraps k ── restore ──► k looks as if NEW had never wrapped it
        """
        assert self.master is not None
        for _ in range(_TRIES_MAX):
            await self.check_rewrap()
            stored = self.stored
            new = {
                key.record: self.master.encrypt(secret, key.owner)
                for key, secret in _unwrap(list_data_keys(stored) + list_sealing_keys(stored), self.master).items()
                if not self.master.is_current(key.record) or self.master.has_generated(*key)
            }
            if not new or await self._store.save_all(stored.version, _replace_keys(stored, new)):
                outdated = {record for record in new if not self.master.is_current(record)}
                data_keys = sum(one.sealed in outdated for one in stored.data_keys)
                return len(outdated) - data_keys, data_keys
        raise StoreUnavailable(_BUSY)

    def _choose(self, key: Wrapped) -> None:
        self._chosen, self.head, self.can_encrypt = key, _build_head(key), key in list_data_keys(self.stored)

    def _find_encryption_key(self, keys: list[Wrapped]) -> Wrapped | None:
        """Returns the newest key that may encrypt, or None. One that is stored twice has been wrapped again."""
        secrets = _unwrap(keys, self.master)
        copies = Counter(secrets.values())
        single = (key for key in reversed(secrets) if copies[secrets[key]] == 1)
        return next((key for key in single if self.master and self.master.has_generated(*key)), None)

    def _list_own_data_keys(self, stored: Identities) -> list[Wrapped]:
        """Returns the data keys from which this server chooses. If it encrypts all messages, the store must show that,
        so it takes no key that was added on request."""
        own = tuple(one for one in stored.data_keys if self._is_on_request or not one.is_on_request)
        return list_data_keys(replace(stored, data_keys=own))

    async def _find_or_add_data_key(self) -> Wrapped:
        is_first = not self.stored.data_keys
        if is_first and self._is_on_request:
            await self._require(ENCRYPTED_MESSAGES)
        key = await self._find_or_add(self._list_own_data_keys, self._generate_data_key)
        if is_first:
            _log.warning(
                "encryption_switched_on",
                reason="Messages are encrypted from now on. If the master key is lost, they are gone, in backups too, "
                "and no server starts on this store. Keep a copy of the key in another place.",
            )
        return key

    async def _find_or_add(
        self, list_keys: Callable[[Identities], list[Wrapped]], generate: Callable[[Cipher], Record]
    ) -> Wrapped:
        """Returns a key that may encrypt, and stores a new one if there is none. A key is used only after it has been
        read back from the store."""
        assert self.master is not None
        for _ in range(_TRIES_MAX):
            if key := self._find_encryption_key(list_keys(self.stored)):
                return key
            await self._store.save_all(self.stored.version, [generate(self.master)])
            await self.load()
        raise StoreUnavailable(_BUSY)

    def _generate_data_key(self, master: Cipher) -> DataKey:
        key_id = os.urandom(_ID_BYTES).hex()
        created_ms = max([self._began_ms, *(key.created_ms + 1 for key in self.stored.data_keys)])
        sealed = master.generate_key(_DATA_KEY_BYTES, _DATA_KEY + key_id)
        return DataKey(key_id=key_id, sealed=sealed, created_ms=created_ms, is_on_request=self._is_on_request)

    def _generate_sealing_key(self, master: Cipher) -> SealingKeys:
        """Returns the sealing keys with a new one, which comes first."""
        return SealingKeys((master.generate_key(KEY_BYTES, _SEALING_KEY), *self.stored.sealing_keys.wrapped))


def retire_keys(master: Cipher, stored: Identities) -> list[Record]:
    """Returns the records to save so that the stored keys still decrypt, but no longer encrypt. A restore needs that,
    since another master key may have wrapped them after the backup was made."""
    new = {key.record: master.encrypt_again(*key) for key in list_data_keys(stored) + list_sealing_keys(stored)}
    return _replace_keys(stored, new)


def _replace_keys(stored: Identities, new: dict[bytes, bytes]) -> list[Record]:
    """Returns the records to save. `new` maps a stored key's bytes to the bytes that replace them."""
    records: list[Record] = [replace(one, sealed=new[one.sealed]) for one in stored.data_keys if one.sealed in new]
    if new.keys() & set(wrapped := stored.sealing_keys.wrapped):
        records.append(RewrappedKeys(tuple(new.get(one, one) for one in wrapped)))
    return records


def has_encrypted_all(stored: Identities) -> bool:
    """Returns whether a server of this store has ever encrypted all messages, and not only those that asked for it."""
    return any(not key.is_on_request for key in stored.data_keys)


def list_data_keys(stored: Identities) -> list[Wrapped]:
    """Returns the wrapped data keys, the oldest first."""
    keys = sorted(stored.data_keys, key=lambda key: (key.created_ms, key.key_id))
    return [Wrapped(key.sealed, _DATA_KEY + key.key_id) for key in keys]


def list_sealing_keys(stored: Identities) -> list[Wrapped]:
    return [Wrapped(record, _SEALING_KEY) for record in reversed(stored.sealing_keys.wrapped)]


def list_all_keys(stored: Identities) -> list[Wrapped]:
    """Returns all that master keys encrypt: the keys of the ring, and the secrets of access keys."""
    return [
        *list_data_keys(stored),
        *list_sealing_keys(stored),
        *(Wrapped(key.sealed, key.key_id) for key in stored.keys),
    ]


def list_locked(keys: list[Wrapped], master: Cipher) -> list[Wrapped]:
    """Returns the keys that the master key does not decrypt."""
    return [key for key in keys if master.try_decrypt(*key) is None]


def is_locked(stored: Identities, master: Cipher) -> bool:
    """Returns whether there are sealing keys, and this master key decrypts none."""
    keys = list_sealing_keys(stored)
    return bool(keys) and not _unwrap(keys, master)


def read_key_id(record: bytes) -> str:
    """Returns the id of the data key that a ciphertext names; "" if it has no known format."""
    return record[1:_HEAD_BYTES].hex() if record[:1] == _FORMAT else ""


def _unwrap(keys: list[Wrapped], master: Cipher | None) -> dict[Wrapped, bytes]:
    return {key: secret for key in keys if master and (secret := master.try_decrypt(*key))}


def _build_head(key: Wrapped) -> bytes:
    return _FORMAT + bytes.fromhex(key.owner.removeprefix(_DATA_KEY))
