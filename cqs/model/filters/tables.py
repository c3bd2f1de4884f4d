"""Arranges a document so that many filters can search its arrays without each walking through them.

The objects at one path of the document are the rows of a table, and the scalars that they have under one key are a
column. Each is built when a filter first needs it. A long column is sorted once, and then searched by bisection.

    {"items": [{"price": 7}, {"price": [3, 7]}]}      the child "items" has 2 rows; its column "price" has
                                                      3 in row 1, and 7 in rows 0 and 1
"""

from bisect import bisect_left, bisect_right
from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import chain, compress, filterfalse
from operator import itemgetter
from typing import Any

from cqs.model.filters.conditions import Condition, Order, Part, Projection, Span
from cqs.model.filters.documents import Document, Scalar

UNSORTED_MAX = 4
"""The most scalars of a column that are tested one by one, because sorting them would cost more."""
_identify = Projection(Part.WHOLE).apply


class Column:
    """Holds the distinct scalars under one key of a table's objects, each with the rows that have it. An array stands
    for its elements."""

    def __init__(self, cells: Iterable[tuple[int, object]]) -> None:
        self.scalars: list[Scalar] = []
        self._rows: list[list[int]] = []
        self._sorted: dict[Order, tuple[list[Any], list[int]]] = {}
        places: dict[Hashable, int] = {}
        for row, value in cells:
            for scalar in _list_scalars(value):
                place = places.setdefault(_identify(scalar), len(places))
                if place == len(self.scalars):
                    self.scalars.append(scalar)
                    self._rows.append([row])
                elif self._rows[place][-1] != row:
                    self._rows[place].append(row)

    def select(self, condition: Condition) -> Iterator[int]:
        """Returns the rows with a scalar that satisfies the condition, as they are asked for, and some repeatedly."""
        if condition.span is None or len(self.scalars) <= UNSORTED_MAX:
            return chain.from_iterable(compress(self._rows, map(condition.test, self.scalars)))
        places = self._search(condition.span)
        if not condition.is_exact:
            places = (place for place in places if condition.test(self.scalars[place]))
        return chain.from_iterable(map(self._rows.__getitem__, places))

    def _search(self, span: Span) -> Iterator[int]:
        """Returns the places of the scalars in the span."""
        if span.order not in self._sorted:
            keys = list(map(span.order, self.scalars))
            places = sorted((place for place, key in enumerate(keys) if key is not None), key=keys.__getitem__)
            self._sorted[span.order] = [keys[place] for place in places], places
        keys, places = self._sorted[span.order]
        cut = None if span.length is None else itemgetter(slice(span.length))
        start, end = bisect_left(keys, span.low, key=cut), bisect_right(keys, span.high, key=cut)
        return map(places.__getitem__, range(start, end))


class Table:
    """Holds the objects at one path of a document, which are numbered as its rows. `parents` has, for each, the row of
    the table above that contains it."""

    def __init__(self, objects: Sequence[Document], parents: Sequence[int] = ()) -> None:
        self._objects, self.parents = objects, parents
        self._columns: dict[str, Column] = {}
        self._children: dict[str, Table] = {}

    def __len__(self) -> int:
        return len(self._objects)

    def open_column(self, key: str) -> Column:
        if key not in self._columns:
            self._columns[key] = Column(self._list_cells(key))
        return self._columns[key]

    def open_child(self, key: str) -> Table:
        """Returns the table of the objects under this key. A row without the key has none."""
        if key not in self._children:
            objects, parents = [], []
            for row, value in self._list_cells(key):
                for one in _list_objects(value):
                    objects.append(one)
                    parents.append(row)
            self._children[key] = Table(objects, parents)
        return self._children[key]

    def exclude(self, rows: Iterable[int]) -> Iterator[int]:
        """Yields all other rows."""
        if len(self) > 1:
            yield from filterfalse(set(rows).__contains__, range(len(self)))
        elif next(iter(rows), None) is None:
            yield from range(len(self))

    def _list_cells(self, key: str) -> list[tuple[int, object]]:
        return [(row, one[key]) for row, one in enumerate(self._objects) if key in one]


def _list_scalars(value: Any) -> Iterator[Scalar]:
    for one in value if isinstance(value, list) else (value,):
        if isinstance(one, list):
            yield from _list_scalars(one)
        elif not isinstance(one, dict):
            yield one


def _list_objects(value: object) -> Iterator[Document]:
    """Yields an object, or those of an array. A value that is neither an object nor an array with an object counts as
    an empty object."""
    if isinstance(value, list):
        for one in [one for one in value if one and isinstance(one, dict | list)] or [{}]:
            yield from _list_objects(one)
    else:
        yield value if isinstance(value, dict) else {}
