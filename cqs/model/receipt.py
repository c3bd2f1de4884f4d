"""Writes and verifies receipt handles. A handle names a message by its address, and one lease on it. Handles are opaque
to clients, and authenticated.

    ┌─────────────┬───────────────┬────────────────────┬───────────────────┬──────────┐
    │ address 16  │ shard uid 6   │ receive number 7   │ received (ms) 6   │ MAC 10   │   45 bytes, base64
    └─────────────┴───────────────┴────────────────────┴───────────────────┴──────────┘

The receive number is new for each receive and never repeats within a shard, so the cache can tell the current lease
from earlier ones. The MAC (keyed BLAKE2b, one key for the whole cluster) invalidates handles of other queues or
clusters and handles with flipped bits. Handles are not secret, only unforgeable.

Most handles come back once, within moments, to the process that wrote them. It remembers the latest ones, and so need
not verify and parse them; a handle that it has forgotten, or never knew, reads the same.
"""

import hashlib
import hmac
import re
import struct
from binascii import Error, a2b_base64, b2a_base64

import msgspec

from cqs.model.layout import find_number

REMEMBERED_MAX = 2_048
"""How many handles a process remembers, at about 300 bytes each."""
POPPED = 0
"""The receive number in the handle of a message that its receive has deleted; no lease has it."""
_MAC_BYTES = 10
_NUMBERS_START_MS = 1_577_836_800_000
_NUMBERS_PER_MS = 4_096
_BYTES = 16 + 6 + 7 + 6 + _MAC_BYTES
_pack = struct.Struct("16s6s7s6s").pack
TEXT_LENGTH = _BYTES // 3 * 4
BASE64 = re.compile(r"[A-Za-z0-9+/=]+")


def first_receive_number(now_ms: int) -> int:
    """Returns where receive numbers given out from now on begin, as in `begin_fill.lua`. Fits in 53 bits, so that Lua
    can count it, and exceeds every earlier number unless more than 4,000,000 a second were given out."""
    return max(0, now_ms - _NUMBERS_START_MS) * _NUMBERS_PER_MS


def read_received_ms(handle: str) -> int:
    """Returns the time when the server gave out this handle, by its own clock. For workers, which can't verify it."""
    return int.from_bytes(a2b_base64(handle)[-_MAC_BYTES - 6 : -_MAC_BYTES])


def read_address(handle: str) -> int:
    """Returns the address in a handle that this process has written, without verifying it."""
    return int.from_bytes(a2b_base64(handle)[:16])


class Receipt(msgspec.Struct, frozen=True, gc=False):
    """Identifies one receive of one message. A receipt handle is its authenticated text."""

    address: int
    queue_uid: int
    """The id of the message's shard (`cqs.model.layout`). Shard 0 has the id of its queue."""
    receive_number: int
    received_ms: int


class Receipts:
    """Writes and reads handles with the cluster's key (16 to 64 bytes)."""

    def __init__(self, key: bytes) -> None:
        self._begun_macs = [hashlib.blake2b(bytes([one]), key=key, digest_size=_MAC_BYTES).copy for one in range(256)]
        """The MAC after each first byte. BLAKE2 digests its key, half of the work, only once a byte follows."""
        self._written: dict[str, Receipt] = {}
        self._last, self._uid, self._time = Receipt(0, 0, 0, 0), bytes(6), bytes(6)
        """A recent receipt, with its shard and its time as bytes. The receipts of one take share them."""

    def write(self, receipt: Receipt) -> str:
        """Returns the receipt's handle, which is always the same for the same receipt."""
        if receipt.received_ms is not self._last.received_ms or receipt.queue_uid is not self._last.queue_uid:
            self._last, self._uid, self._time = receipt, receipt.queue_uid.to_bytes(6), receipt.received_ms.to_bytes(6)
        plain = _pack(receipt.address.to_bytes(16), self._uid, receipt.receive_number.to_bytes(7), self._time)
        mac = self._begun_macs[plain[0]]()
        mac.update(plain[1:])
        handle = b2a_base64(plain + mac.digest(), newline=False).decode()
        if len(self._written) >= REMEMBERED_MAX:
            self._written.clear()
        self._written[handle] = receipt
        return handle

    def read(self, handle: str, queue_uid: int) -> Receipt | None:
        """Returns the content of the handle, or None if this cluster did not issue it for a shard of this queue."""
        receipt = self._written.pop(handle, None) or self.verify(handle)
        if receipt is None or (receipt.queue_uid != queue_uid and find_number(queue_uid, receipt.queue_uid) is None):
            return None
        return receipt

    def verify(self, handle: str) -> Receipt | None:
        """Returns the content of a handle of any queue, or None if this cluster did not issue it. As on AWS, more
        base64 after its end is ignored."""
        if len(handle) > TEXT_LENGTH and BASE64.fullmatch(handle):
            handle = handle[:TEXT_LENGTH]
        if len(handle) != TEXT_LENGTH or not handle.isascii():
            return None
        try:
            raw = a2b_base64(handle, strict_mode=True)
        except Error, ValueError:
            return None
        if len(raw) != _BYTES:
            return None
        plain, mac = raw[:-_MAC_BYTES], self._begun_macs[raw[0]]()
        mac.update(plain[1:])
        if not hmac.compare_digest(raw[-_MAC_BYTES:], mac.digest()):
            return None
        number = int.from_bytes(plain, "big")
        return Receipt(
            number >> 152, number >> 104 & (1 << 48) - 1, number >> 48 & (1 << 56) - 1, number & (1 << 48) - 1
        )
