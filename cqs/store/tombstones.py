"""Remembers the addresses of recently deleted messages, so that a late retry of a send can't store one again.

A send whose outcome was unknown is retried under the same address, and the retry may arrive after the message was
received and deleted. The row is gone by then, so only memory can tell. Two sets take turns: the young one fills up and
becomes the old one, and the previous old one is dropped; no order is kept and nothing is evicted one by one.
"""

from collections.abc import Collection, Iterable
from typing import Protocol

TOMBSTONES_MAX = 65_536


class _Addressed(Protocol):
    @property
    def address(self) -> int: ...


class Tombstones:
    """Remembers recently deleted addresses, at least the last TOMBSTONES_MAX / 2. Belongs to one thread."""

    def __init__(self, count_max: int = TOMBSTONES_MAX) -> None:
        self._young_max = count_max // 2
        self._young: set[int] = set()
        self._old: set[int] = set()
        self._highest = 0
        """The highest deleted address. New addresses are above it, and need no look-up."""

    def __contains__(self, address: int) -> bool:
        return address <= self._highest and (address in self._young or address in self._old)

    def exclude[T: _Addressed](self, items: Iterable[T]) -> list[T]:
        """Returns the messages, or leases, whose addresses have not been deleted."""
        return [one for one in items if one.address > self._highest or one.address not in self]

    def add(self, addresses: Collection[int]) -> None:
        self._highest = max([self._highest, *addresses])
        self._young.update(addresses)
        if len(self._young) >= self._young_max:
            self._young, self._old = set(), self._young
