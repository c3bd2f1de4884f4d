"""A parsed filter policy, or an object within one.

{"colour": ["red", {"prefix": "b"}],         a leaf: any of its conditions holds for any of the key's scalars
 "size": {"unit": ["cm"]},                   a child: it matches the key's object, or one object of the key's array
 "$or": [{"a": [1]}, {"b": [2]}]}            alternatives: one of them matches, too
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain

from cqs.model.filters.conditions import ABSENT, EXISTS, Condition
from cqs.model.filters.tables import Table


@dataclass(frozen=True, eq=False)
class Pattern:
    """Matches JSON objects against one object of a filter policy. An object matches if it satisfies all leaves, all
    children, and one alternative if there are any."""

    leaves: Mapping[str, Sequence[Condition]]
    children: Mapping[str, Pattern]
    alternatives: Sequence[Pattern]

    @cached_property
    def cost(self) -> int:
        """The most comparisons that each scalar of a document may take."""
        below = sum(one.cost for one in (*self.children.values(), *self.alternatives))
        return 1 + below + sum(one.cost for leaf in self.leaves.values() for one in leaf)

    @cached_property
    def _accepts_empty(self) -> bool:
        return self.matches(Table([{}]))

    def matches(self, table: Table) -> bool:
        """Returns whether any of the table's objects matches."""
        return next(self._select(table), None) is not None

    def _select(self, table: Table) -> Iterator[int]:
        """Returns the matching rows, some repeatedly. With only one requirement they are found as they are asked for,
        so the first costs no pass over a long array."""
        parts = self._select_each(table)
        if len(self.leaves) + len(self.children) + bool(self.alternatives) == 1:
            return next(parts)
        if len(table) == 1:
            return iter([0] if all(next(part, None) is not None for part in parts) else [])
        rows = set(next(parts))
        while rows and (part := next(parts, None)) is not None:
            rows.intersection_update(part)
        return iter(rows)

    def _select_each(self, table: Table) -> Iterator[Iterator[int]]:
        """Yields the rows that meet each requirement: a leaf, a child, or the alternatives."""
        for key, conditions in self.leaves.items():
            yield _select_leaf(table, key, conditions)
        for key, child in self.children.items():
            nested = table.open_child(key)
            rows = map(nested.parents.__getitem__, child._select(nested))
            yield chain(rows, table.exclude(nested.parents)) if child._accepts_empty else rows
        if self.alternatives:
            yield chain.from_iterable(one._select(table) for one in self.alternatives)


def _select_leaf(table: Table, key: str, conditions: Sequence[Condition]) -> Iterator[int]:
    column = table.open_column(key)
    return chain.from_iterable(
        table.exclude(column.select(EXISTS)) if one is ABSENT else column.select(one) for one in conditions
    )
