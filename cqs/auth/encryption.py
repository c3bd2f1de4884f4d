"""Encrypts the secrets of access keys at rest, with AES-256-GCM under a master key from the configuration.

    ┌──────────┬───────────────┬────────────┬──────────────────────────┐
    │ format 1 │ master key 4  │ nonce 12   │ ciphertext, then tag 16  │
    └──────────┴───────────────┴────────────┴──────────────────────────┘

The four bytes identify the master key, so that several can be in use during a rotation: the first configured key
encrypts, all of them decrypt. Each record has its own random nonce and is bound to its owner: a record copied to
another access key does not decrypt. No error text or repr here contains a secret.

A master key also encrypts the random keys that `Cipher.generate_key` makes. The nonce of such a key is a digest of it,
and so just as unique. That marks a key which no other master key has ever encrypted: whoever encrypts the key again,
with any version, draws a random nonce and so removes the mark.
"""

import binascii
import hashlib
import os
from base64 import b64decode, b64encode
from collections.abc import Sequence
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from cqs.errors import ConfigError, CqsError, UnreadableText
from cqs.util.private_file import is_private, make_private_file
from cqs.util.text import read_text

KEY_BYTES = 32
_FORMAT = b"\x01"
_ID_BYTES = 4
_NONCE_BYTES = 12
_TAG_BYTES = 16
_HEAD_BYTES = 1 + _ID_BYTES + _NONCE_BYTES


class DecryptionFailed(CqsError):
    """Raised when an encrypted record is damaged, belongs to another owner, or its master key is not configured."""


class Cipher:
    """Encrypts and decrypts with one or more 32-byte master keys; the first one encrypts."""

    def __init__(self, master_keys: Sequence[bytes]) -> None:
        if not master_keys or any(len(key) != KEY_BYTES for key in master_keys):
            raise ConfigError(f"master_key: expected one or more keys of {KEY_BYTES} bytes")
        self._ciphers = {_key_id(key): AESGCM(key) for key in master_keys}
        self._current = _key_id(master_keys[0])
        self._keys = tuple(master_keys)

    def encrypt(self, plain: bytes, owner: str) -> bytes:
        """Returns the plaintext, encrypted and bound to `owner`; different every time."""
        return self._encrypt(plain, owner, os.urandom(_NONCE_BYTES))

    def generate_key(self, size: int, owner: str) -> bytes:
        """Returns a random key of this many bytes, encrypted and bound to `owner`."""
        key = os.urandom(size)
        return self._encrypt(key, owner, _derive_nonce(key))

    def has_generated(self, record: bytes, owner: str) -> bool:
        """Returns whether the record is as `generate_key` returned it, with the same first master key."""
        key = self.try_decrypt(record, owner)
        return key is not None and self.is_current(record) and _read_nonce(record) == _derive_nonce(key)

    def encrypt_again(self, record: bytes, owner: str) -> bytes:
        """Encrypts a record with a new nonce and the same master key. One that can't be decrypted is returned
        unchanged."""
        if (plain := self.try_decrypt(record, owner)) is None:
            return record
        return Cipher([key for key in self._keys if _key_id(key) == record[1 : 1 + _ID_BYTES]]).encrypt(plain, owner)

    def _encrypt(self, plain: bytes, owner: str, nonce: bytes) -> bytes:
        head = _FORMAT + self._current + nonce
        return head + self._ciphers[self._current].encrypt(nonce, plain, _associated_data(head, owner))

    def decrypt(self, record: bytes, owner: str) -> bytes:
        """Returns the plaintext. Raises DecryptionFailed."""
        head, aes = record[:_HEAD_BYTES], self._ciphers.get(record[1 : 1 + _ID_BYTES])
        if record[:1] != _FORMAT or aes is None:
            raise DecryptionFailed(
                f"The secret of {owner} was encrypted with a master key that is not configured: add it, after a comma."
            )
        try:
            return aes.decrypt(head[1 + _ID_BYTES :], record[_HEAD_BYTES:], _associated_data(head, owner))
        except InvalidTag, ValueError:
            raise DecryptionFailed(f"The encrypted secret of {owner} is damaged or belongs to another key.") from None

    def try_decrypt(self, record: bytes, owner: str) -> bytes | None:
        try:
            return self.decrypt(record, owner)
        except DecryptionFailed:
            return None

    def has_key_of(self, record: bytes) -> bool:
        """Returns whether the record names one of these master keys."""
        return record[1 : 1 + _ID_BYTES] in self._ciphers

    def is_damaged(self, record: bytes, owner: str) -> bool:
        """Returns whether one of these master keys encrypted the record and it has changed since, even in the master
        key's id."""
        if self.has_key_of(record):
            return self.try_decrypt(record, owner) is None
        return any(self.try_decrypt(_FORMAT + key_id + record[1 + _ID_BYTES :], owner) for key_id in self._ciphers)

    def derive(self, purpose: bytes) -> list[bytes]:
        """Returns a key for this purpose from each master key, in their order."""
        return [hashlib.blake2b(b"key for " + purpose, key=key, digest_size=KEY_BYTES).digest() for key in self._keys]

    def is_current(self, record: bytes) -> bool:
        """Returns whether the record was encrypted with the first master key."""
        return record[1 : 1 + _ID_BYTES] == self._current


def list_unique_parts(record: bytes) -> tuple[bytes, bytes]:
    """Returns the record's nonce and tag. Two records that share one are copies of one encryption."""
    return _read_nonce(record), record[-_TAG_BYTES:]


def parse_master_keys(text: str) -> list[bytes]:
    """Parses one or several master keys with commas between them. Raises as `parse_master_key` does."""
    return [parse_master_key(one) for one in text.split(",")]


def parse_master_key(text: str) -> bytes:
    """Parses a configured master key: 32 bytes in base64. Raises ConfigError, which does not show it."""
    try:
        key = b64decode(text.strip(), validate=True)
    except binascii.Error, ValueError:
        key = b""
    if len(key) != KEY_BYTES:
        raise ConfigError("master_key: expected 32 bytes in base64, as `openssl rand -base64 32` prints them")
    return key


def read_or_make_master_keys(path: Path) -> list[bytes]:
    """Returns the master keys in the file, as `read_master_keys` does. A file that does not exist is created, readable
    by its owner only."""
    try:
        if not path.exists():
            make_private_file(path, b64encode(os.urandom(KEY_BYTES)) + b"\n")
    except OSError as error:
        raise ConfigError(f"master_key: {path} can't be written: {error.strerror}") from error
    return read_master_keys(path)


def read_master_keys(path: Path, *, must_be_private: bool = True) -> list[bytes]:
    """Returns the master keys in the file. Raises ConfigError if the file holds no keys, or others may read it."""
    try:
        is_exposed = must_be_private and not is_private(path)
        text = read_text(path)
    except (OSError, UnreadableText) as error:
        raise ConfigError(f"master_key: {path} can't be read: {error}") from error
    if is_exposed:
        raise ConfigError(f"master_key: others may read or change {path}; run `chmod 600 {path}`")
    return parse_master_keys(text)


def _read_nonce(record: bytes) -> bytes:
    return record[1 + _ID_BYTES : _HEAD_BYTES]


def _derive_nonce(key: bytes) -> bytes:
    return hashlib.blake2b(b"nonce of a new key", key=key, digest_size=_NONCE_BYTES).digest()


def _key_id(key: bytes) -> bytes:
    return hashlib.blake2b(b"id of a master key", key=key, digest_size=_ID_BYTES).digest()


def _associated_data(head: bytes, owner: str) -> bytes:
    return head + owner.encode()
