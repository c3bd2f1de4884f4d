"""An inverted index that finds the filter policies (patterns) which match a message's attributes or body (a document),
without trying all of them.

Each pattern is filed under some terms, and a matching document must have at least one of them. A term is a path and the
key of a scalar there: the scalar itself, a prefix, a suffix, or just the fact that there is one. If a pattern tests
several fields, it is filed under the field with the rarest terms. A document looks up its terms, and only the patterns
found are tried.
"""

from collections import Counter
from collections.abc import Hashable, Iterator, Mapping
from functools import reduce

from cqs.model.filters.conditions import ABSENT, Projection
from cqs.model.filters.documents import Document
from cqs.model.filters.pattern import Pattern
from cqs.model.filters.tables import Table
from cqs.util.steps import Steps

TRY_COST = 10
"""What it costs to begin a step, in scalars compared."""
_Path = tuple[str, ...]
_Term = tuple[_Path, Projection, Hashable]


class PatternIndex:
    """Finds which of some numbered patterns match a document. It is immutable."""

    def __init__(self, patterns: Mapping[int, Pattern]) -> None:
        self._patterns = patterns
        self._unfiled: list[int] = []
        """The patterns that are always tried, because a document may match them by lacking a field."""
        self._filed: dict[str, dict[tuple[_Path, Projection], dict[Hashable, list[int]]]] = {}
        """The patterns' numbers by term. Terms are grouped by the path's first name, so that names which a document
        lacks cost nothing."""
        shares = Counter(term for pattern in patterns.values() for term in _list_terms(pattern, ()))
        for number, pattern in patterns.items():
            terms = _choose_terms(pattern, (), shares)
            if terms is None:
                self._unfiled.append(number)
            for path, projection, key in terms or ():
                self._filed.setdefault(path[0], {}).setdefault((path, projection), {}).setdefault(key, []).append(
                    number
                )

    def __len__(self) -> int:
        return len(self._patterns)

    def find(self, document: Document, width: int) -> Steps[list[int]]:
        """Returns the numbers of the matching patterns, in no order. As on SNS, an empty document matches none. The
        costs of the steps assume that the document has at most `width` values at one path."""
        if not document:
            return []
        table, candidates, found = Table([document]), set(self._unfiled), []
        for name in self._filed.keys() & document.keys():
            for (path, projection), by_key in self._filed[name].items():
                yield TRY_COST + projection.cost * width
                scalars = reduce(Table.open_child, path[:-1], table).open_column(path[-1]).scalars
                is_quicker_to_try = len(by_key) < len(scalars) and sum(map(len, by_key.values())) < len(scalars)
                for key in by_key if is_quicker_to_try else set(map(projection.apply, scalars)):
                    candidates.update(by_key.get(key, ()))
        for number in candidates:
            pattern = self._patterns[number]
            yield TRY_COST + pattern.cost * width
            if pattern.matches(table):
                found.append(number)
        return found


def _list_terms(pattern: Pattern, path: _Path) -> Iterator[_Term]:
    for name, leaf in pattern.leaves.items():
        yield from (((*path, name), one.projection, one.key) for one in leaf)
    for name, child in pattern.children.items():
        yield from _list_terms(child, (*path, name))
    for alternative in pattern.alternatives:
        yield from _list_terms(alternative, path)


def _choose_terms(pattern: Pattern, path: _Path, shares: Mapping[_Term, int]) -> list[_Term] | None:
    """Returns the rarest terms of which every matching document has one; None if there are none."""
    choices: list[list[_Term] | None] = [
        [((*path, name), one.projection, one.key) for one in leaf]
        for name, leaf in pattern.leaves.items()
        if ABSENT not in leaf
    ]
    choices += [_choose_terms(child, (*path, name), shares) for name, child in pattern.children.items()]
    branches = [_choose_terms(one, path, shares) for one in pattern.alternatives]
    if None not in branches:
        choices.append([term for branch in branches for term in branch or ()])
    return min(filter(None, choices), key=lambda terms: sum(shares[term] for term in terms), default=None)
