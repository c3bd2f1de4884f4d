"""Bounds the time and memory that a template takes by its size. Aliases and references can repeat a value any number of
times, so whatever is read or built is paid for, each time."""

from __future__ import annotations

STEP = 50
"""What one step costs. A character costs 1."""
_BASE, _PER_CHARACTER = 5_000_000, 400


class Budget:
    """Counts the work that is left for a template of `size` characters."""

    def __init__(self, size: int) -> None:
        self._left = _BASE + _PER_CHARACTER * size

    def spend(self, amount: int, place: str) -> None:
        """Deducts work that was done for a place in the template. Raises ValueError once nothing is left."""
        self._left -= amount
        if self._left < 0:
            raise ValueError(f"{place[:200]}: aliases or references make the template too large; repeat fewer values")
