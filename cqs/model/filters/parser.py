"""Parses a subscription's filter policy, with SNS's limits and error texts."""

import math
from functools import partial
from operator import itemgetter
from threading import Lock

from cachetools import LRUCache, cached

from cqs.errors import InvalidParameter
from cqs.model.filters import conditions, documents
from cqs.model.filters.mistakes import Mistake, describe_word, parse_at
from cqs.model.filters.pattern import Pattern

SIZE_MAX = 262_144
KEYS_MAX = 5
"""The most leaves (keys with an array of conditions) that a message may have to match together."""
COMBINATIONS_MAX = 150
WILDCARD_POINTS_MAX = 100
CACHED_CHARACTERS_MAX = 1 << 20
"""The total length of the cached policies. The cache spares a changed topic from parsing its unchanged policies
again."""
REASON_MAX = 200
"""Characters of an error's reason, which may quote the policy."""


def parse(text: str, is_for_body: bool) -> Pattern | None:
    """Returns the pattern of a filter policy, or None for `{}`, which is no policy. Raises InvalidParameter."""
    return _parse_and_weigh(text, is_for_body)[0]


def check_new(text: str) -> None:
    """Raises InvalidParameter for a policy that SNS refuses, even if `parse` accepts it because it may be stored."""
    _parse_text(text, conditions.STRICT_OPERATORS, is_for_body=False)


@cached(LRUCache(CACHED_CHARACTERS_MAX, getsizeof=itemgetter(1)), lock=Lock())
def _parse_and_weigh(text: str, is_for_body: bool) -> tuple[Pattern | None, int]:
    pattern = _parse_text(text, conditions.OPERATORS, is_for_body=is_for_body)
    if pattern and not is_for_body and _is_nested(pattern):
        raise InvalidParameter("Filter policy scope MessageAttributes does not support nested filter policy")
    return pattern, len(text)


def _parse_text(text: str, operators: conditions.Operators, *, is_for_body: bool) -> Pattern | None:
    if len(text.encode(errors="replace")) > SIZE_MAX:
        raise InvalidParameter(f"FilterPolicy: must be at most {SIZE_MAX} bytes long in UTF-8 encoding")
    try:
        policy = documents.decode(text)
    except ValueError as error:
        raise InvalidParameter(f"FilterPolicy: {error}{describe_word(text)}") from error
    if policy == {}:
        return None
    try:
        if not isinstance(policy, dict):
            raise ValueError("Filter policy must be a JSON object")
        pattern = _parse_object(policy, operators)
        _check_limits(pattern)
        return _parse_object(policy, operators, is_dotted=True) if is_for_body and "." in text else pattern
    except ValueError as error:
        place = error.locate(policy) if isinstance(error, Mistake) else ""
        raise InvalidParameter(f"FilterPolicy: {str(error)[:REASON_MAX]}{place}") from error


def _parse_object(
    members: documents.Document, operators: conditions.Operators, depth: int = 1, *, is_dotted: bool = False
) -> Pattern:
    """Parses one object of a policy. With `is_dotted`, a dot in a key means nesting."""
    if not members:
        raise Mistake("Empty objects are not allowed", is_read=True)
    if depth > documents.DEPTH_MAX:
        raise ValueError(f"nested deeper than {documents.DEPTH_MAX} levels")
    others, objects = documents.split_dots(members) if is_dotted else (members, {})
    parse_object = partial(_parse_object, operators=operators, depth=depth, is_dotted=is_dotted)
    parse_condition = partial(conditions.parse, operators=operators)
    leaves, children, alternatives = {}, {}, []
    for key, value in (*others.items(), *objects.items()):
        if isinstance(value, dict):
            children[key] = parse_at((key,), partial(parse_object, depth=depth + 1), value)
        elif not isinstance(value, list):
            raise Mistake(f'"{key}" must be an object or an array', key)
        elif not value:
            raise Mistake("Empty arrays are not allowed", key, is_read=True)
        elif key == "$or" and all(map(conditions.is_alternative, value)):
            alternatives = [parse_at((key, index), parse_object, one) for index, one in enumerate(value)]
            if len(alternatives) < 2:
                raise Mistake("There must have at least 2 Objects in $or relationship.", key, is_read=True)
        else:
            leaves[key] = [parse_at((key, index), parse_condition, one) for index, one in enumerate(value)]
    return Pattern(leaves, children, alternatives)


def _check_limits(pattern: Pattern) -> None:
    if _count_keys(pattern) > KEYS_MAX:
        raise ValueError(f"Filter policy can not have more than {KEYS_MAX} keys")
    if _count_combinations(pattern) > COMBINATIONS_MAX:
        raise ValueError("Filter policy is too complex")
    if (points := _count_points(pattern)) > WILDCARD_POINTS_MAX:
        hint = f"the filter has {points} wildcard points, and the most is {WILDCARD_POINTS_MAX}"
        raise InvalidParameter(conditions.TOO_WILD, hint)


def _is_nested(pattern: Pattern) -> bool:
    return bool(pattern.children) or any(map(_is_nested, pattern.alternatives))


def _count_keys(pattern: Pattern) -> int:
    widest = max(map(_count_keys, pattern.alternatives), default=0)
    return len(pattern.leaves) + sum(map(_count_keys, pattern.children.values())) + widest


def _count_combinations(pattern: Pattern, depth: int = 1) -> int:
    """Returns the product, over the leaves, of length and depth; alternatives add up."""
    return (
        math.prod(len(leaf) * depth for leaf in pattern.leaves.values())
        * math.prod(_count_combinations(child, depth + 1) for child in pattern.children.values())
        * (sum(_count_combinations(one, depth) for one in pattern.alternatives) or 1)
    )


def _count_points(pattern: Pattern) -> int:
    """Counts a pattern's points towards SNS's limit on wildcards. A leaf has the points of its wildcards and
    exclusions, times their number."""
    leaves = ([one.points for one in leaf if one.points] for leaf in pattern.leaves.values())
    below = (*pattern.children.values(), *pattern.alternatives)
    return sum(sum(points) * len(points) for points in leaves) + sum(map(_count_points, below))
