"""Parses the conditions of an SNS filter policy. A condition is an element of one of the policy's arrays, and tests one
JSON scalar of a message: `"red"`, `{"prefix": "r"}`, `{"numeric": [">", 0]}`."""

import math
import operator
import re
import sys
from collections.abc import Callable, Hashable, Mapping, Sequence
from enum import Enum
from functools import partial
from ipaddress import ip_address, ip_network
from typing import Any, NamedTuple, TypeGuard

from cqs.errors import InvalidParameter
from cqs.model.filters.documents import Scalar
from cqs.model.filters.mistakes import Mistake, parse_at

NUMBER_DECIMALS = 5
WILDCARDS_MAX = 3
"""The most wildcards in one pattern."""
_LOWERED_PER_COMPARISON = 32
TOO_WILD = "Wildcard complexity too high"
_MIXED = "Inside anything but list, either all values are number or string, mixed type is not supported"


class Part(Enum):
    """Names the part of a scalar that an index compares."""

    WHOLE = 1
    PREFIX = 2
    SUFFIX = 3
    LOWER_CASE = 4
    ROUNDED = 5
    NONE = 6


class Projection(NamedTuple):
    """Turns a scalar into the key by which an index looks up conditions, such as its first three characters. `length`
    is the length of a prefix or suffix, and `is_lowered` puts that in lower case."""

    part: Part
    length: int = 0
    is_lowered: bool = False

    @property
    def cost(self) -> int:
        """The most that `apply` takes, in comparisons. Only lowering is slow enough for the length to count."""
        return 1 + self.length // _LOWERED_PER_COMPARISON if self.is_lowered else 1

    def apply(self, value: Scalar) -> Hashable:
        """Returns the scalar's key, or None if the scalar has no such part."""
        if self.part is Part.WHOLE:
            return (value,) if value is None or isinstance(value, bool) else value  # True must not equal 1.
        if self.part is Part.NONE:
            return ""
        if self.part is Part.ROUNDED:
            return round(value, NUMBER_DECIMALS) if is_number(value) else None
        if not isinstance(value, str):
            return None
        if self.part is Part.LOWER_CASE:
            return value.lower()
        end = value[: self.length] if self.part is Part.PREFIX else value[len(value) - self.length :]
        return end.lower() if self.is_lowered else end


Order = Callable[[Scalar], Any]
"""Returns the key by which a scalar is sorted, or None for a scalar of another kind."""


class Span(NamedTuple):
    """Names the scalars whose keys in an order are from `low` to `high`, both included. If there is a `length`, only
    that many characters of a key count."""

    order: Order
    low: Any
    high: Any
    length: int | None = None


class Condition(NamedTuple):
    """Tests one scalar of a message. `projection` turns every scalar that passes `test` into `key`, so an index finds
    the condition by that key. `points` count towards SNS's limit on wildcards."""

    test: Callable[[Scalar], bool]
    projection: Projection = Projection(Part.NONE)
    key: Hashable = ""
    points: int = 0
    span: Span | None = None
    """Holds every scalar that passes, so that a long array is searched by bisection."""
    is_exact: bool = False
    """Whether every scalar in the span passes."""
    cost: int = 1
    """The most comparisons in one test."""


EXISTS = Condition(lambda _: True)
ABSENT = Condition(lambda _: False)
"""`{"exists": false}`, which is about a key and not about one of its scalars."""


Operators = Mapping[str, Callable[[object], Condition]]


def parse(element: object, operators: Operators | None = None) -> Condition:
    """Parses one element of a policy's array, by default with SNS's operators. Raises ValueError with the reason."""
    operators = operators or OPERATORS
    if element is None or isinstance(element, str | int | float):
        return _compare(Projection(Part.WHOLE), element)
    if not isinstance(element, dict):
        raise Mistake("Match value must be String, number, true, false, or null")
    if not element:
        raise Mistake("Empty objects are not allowed", is_read=True)
    if len(element) > 1:
        raise Mistake("Only one key allowed in match expression", list(element)[1])
    ((name, operand),) = element.items()
    if name not in operators:
        raise Mistake(f"Unrecognized match type {name}", name)
    return parse_at((name,), operators[name], operand)


def is_alternative(value: object) -> bool:
    """Returns whether the value can be a branch of `$or`: an object without operators. If any element of its array
    can't, `$or` is a key like any other."""
    return isinstance(value, dict) and OPERATORS.keys().isdisjoint(value)


def _keep_text(value: Scalar) -> str | None:
    return value if isinstance(value, str) else None


def _reverse_text(value: Scalar) -> str | None:
    return value[::-1] if isinstance(value, str) else None


def _keep_number(value: Scalar) -> float | None:
    return value if is_number(value) else None


def _name_constant(value: Scalar) -> str | None:
    return str(value) if value is None or isinstance(value, bool) else None


def _read_address(value: Scalar) -> tuple[int, int] | None:
    """Returns the version and the number of an IP address."""
    try:
        address = ip_address(value) if isinstance(value, str) else None
    except ValueError:
        return None
    return None if address is None else (address.version, int(address))


_round_number = Projection(Part.ROUNDED).apply
_ORDERS: Mapping[Part, Sequence[Order]] = {
    Part.WHOLE: (_keep_text, _keep_number, _name_constant),
    Part.PREFIX: (_keep_text,),
    Part.SUFFIX: (_reverse_text,),
    Part.LOWER_CASE: (Projection(Part.LOWER_CASE).apply,),
    Part.ROUNDED: (_round_number,),
}
"""The orders in which scalars with equal parts are adjacent, one for each kind of scalar."""


def _compare(projection: Projection, operand: Scalar) -> Condition:
    key = projection.apply(operand)
    order = next(one for one in _ORDERS[projection.part] if one(operand) is not None)
    length = projection.length if projection.part in (Part.PREFIX, Part.SUFFIX) else None
    span = Span(order, order(operand), order(operand), length)
    return Condition(lambda value: projection.apply(value) == key, projection, key, span=span, is_exact=True)


def _require_between(order: Order, low: Any, high: Any) -> Condition:
    def test(value: Scalar) -> bool:
        return (key := order(value)) is not None and low <= key <= high

    return Condition(test, span=Span(order, low, high), is_exact=True)


def check_text(name: str, operand: object) -> str:
    if not isinstance(operand, str):
        raise Mistake(f"{name} match pattern must be a string")
    return operand


def _compare_end(part: Part, operand: object, name: str = "prefix/suffix") -> Condition:
    text = check_text(name, operand)
    return _compare(Projection(part, len(text)), text)


def _parse_end(part: Part, operand: object) -> Condition:
    """Parses the operand of `prefix` or `suffix`: a text, or `equals-ignore-case` with a text."""
    if not (isinstance(operand, dict) and operand.keys() == {"equals-ignore-case"}):
        return _compare_end(part, operand, part.name.lower())
    ((name, inner),) = operand.items()
    text = parse_at((name,), partial(check_text, name), inner)
    projection, key = Projection(part, len(text), is_lowered=True), text.lower()
    return Condition(lambda value: projection.apply(value) == key, projection, key, cost=projection.cost)


def _parse_any_case(operand: object) -> Condition:
    return _compare(Projection(Part.LOWER_CASE), check_text("equals-ignore-case", operand))


def _parse_exists(operand: object) -> Condition:
    if not isinstance(operand, bool):
        raise Mistake("exists match pattern must be either true or false.")
    return EXISTS if operand else ABSENT


def _parse_cidr(operand: object, *, may_be_host: bool = True) -> Condition:
    text = check_text("cidr", operand)
    if text.count("/") != 1:
        raise ValueError("Malformed CIDR, one '/' required")
    address, bits = text.split("/")
    if not bits.isdecimal():
        raise ValueError("Malformed CIDR, mask bits must be an integer")
    try:
        host = ip_address(address)
    except ValueError as error:
        raise ValueError(f"Nonstandard IP address: {address}") from error
    if float(bits) >= host.max_prefixlen + may_be_host:
        raise ValueError(f"IPv{host.version} mask bits must be < {host.max_prefixlen}")
    network = ip_network(text, strict=False)
    low, high = ((network.version, int(one)) for one in (network.network_address, network.broadcast_address))
    return _require_between(_read_address, low, high)


def parse_wildcard(operand: object, stars_max: float = WILDCARDS_MAX) -> Condition:
    """Parses the operand of `wildcard`. `*` is any text; a backslash escapes a star or a backslash."""
    parts = [""]
    for token in re.findall(r"\\.?|\*|[^\\*]+", check_text("wildcard", operand), re.DOTALL):
        if token == "*":
            if len(parts) > 1 and not parts[-1]:
                raise ValueError("Consecutive wildcard characters are not allowed")
            parts.append("")
        elif token[0] != "\\":
            parts[-1] += token
        elif token in ("\\*", "\\\\"):
            parts[-1] += token[1]
        else:
            raise ValueError("Invalid escape character in a wildcard pattern")
    stars = len(parts) - 1
    if not stars:
        return _compare(Projection(Part.WHOLE), parts[0])
    if stars > stars_max:
        raise InvalidParameter(f"{TOO_WILD}: pattern exceeds maximum allowed wildcards", f"the most is {stars_max}")
    first, *middle, last = parts

    def test(value: Scalar) -> bool:
        if not (isinstance(value, str) and value.startswith(first) and value.endswith(last)):
            return False
        start, end = len(first), len(value) - len(last)
        for part in middle:
            start = value.find(part, start, end)
            if start < 0:
                return False
            start += len(part)
        return start <= end

    by_end = _compare_end(Part.PREFIX, first) if len(first) >= len(last) else _compare_end(Part.SUFFIX, last)
    return by_end._replace(
        test=test, points=1 if stars == 1 else 3 * stars, is_exact=stars == 1 and not (first and last)
    )


def is_number(value: object) -> TypeGuard[int | float]:
    return isinstance(value, int | float) and not isinstance(value, bool)


_COMPARISONS = {"=": operator.eq, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


def _blame(elements: list[object], index: int, reason: str) -> Mistake:
    """Returns a mistake at this element of an array, or at the end of an array that is too short."""
    return Mistake(reason, index) if index < len(elements) else Mistake(reason, is_read=True)


def read_bounds(
    operand: object, number_max: float, adjust: Callable[[float], float]
) -> list[tuple[Callable[[float, float], bool], float]]:
    """Parses the operand of `numeric`: one comparison, or a lower and an upper bound."""
    if not isinstance(operand, list):
        raise Mistake("Value of numeric must be an array.")
    if not operand or not isinstance(operand[0], str):
        raise _blame(operand, 0, f"Invalid member in numeric match: {operand[0] if operand else ']'}")
    if operand[0] not in _COMPARISONS:
        raise _blame(operand, 1, f"Unrecognized numeric range operator: {operand[0]}")
    if len(operand) > 2 and operand[0] not in (">", ">="):
        raise _blame(operand, 2, "Too many elements in numeric expression")
    if len(operand) > 4:
        raise _blame(operand, 4, "Too many terms in numeric range expression")
    if len(operand) > 2 and not isinstance(operand[2], str):
        raise Mistake(f"Bad value in numeric range: {operand[2]}", 2)
    if len(operand) > 2 and operand[2] not in ("<", "<="):
        raise Mistake(f"Bad numeric range operator: {operand[2]}", 2, is_read=True)
    bounds: list[tuple[Callable[[float, float], bool], float]] = []
    for sign, number in zip(operand[::2], [*operand[1::2], None], strict=False):
        if not is_number(number):
            raise _blame(operand, 2 * len(bounds) + 1, f"Value of {'equals' if sign == '=' else sign} must be numeric")
        if abs(number) > number_max:
            raise ValueError(f"Value of {sign} must be between -{number_max} and {number_max}, inclusive")
        bounds.append((_COMPARISONS[sign], adjust(number)))
    if len(bounds) == 2 and bounds[0][1] >= bounds[1][1]:
        raise Mistake("Bottom must be less than top", is_read=True)
    return bounds


def _parse_numeric(operand: object) -> Condition:
    bounds = read_bounds(operand, sys.float_info.max, lambda number: round(number, NUMBER_DECIMALS))
    if bounds[0][0] is operator.eq:
        return _compare(Projection(Part.ROUNDED), bounds[0][1])
    low, high = -math.inf, math.inf
    for holds, bound in bounds:
        if holds in (operator.gt, operator.ge):
            low = bound if holds is operator.ge else math.nextafter(bound, math.inf)
        else:
            high = bound if holds is operator.le else math.nextafter(bound, -math.inf)
    return _require_between(_round_number, low, high)


def _exclude(excluded: Sequence[Condition]) -> Condition:
    """Returns the condition that none of these holds. Those that compare the same part of a scalar take one look-up
    together."""
    keys: dict[Projection, set[Hashable]] = {}
    tests = []
    for one in excluded:
        if one.is_exact:
            keys.setdefault(one.projection, set()).add(one.key)
        else:
            tests.append(one.test)

    def test(value: Scalar) -> bool:
        return not (any(part.apply(value) in own for part, own in keys.items()) or any(one(value) for one in tests))

    return Condition(test, points=max(1, sum(one.points for one in excluded)), cost=len(keys) + len(tests))


_EXCLUDABLE: Operators = {
    "prefix": partial(_compare_end, Part.PREFIX),
    "suffix": partial(_compare_end, Part.SUFFIX),
    "equals-ignore-case": _parse_any_case,
    "wildcard": parse_wildcard,
}


def parse_anything_but(operand: object, operators: Operators = _EXCLUDABLE, *, may_mix: bool = True) -> Condition:
    if isinstance(operand, dict):
        name, inner = next(iter(operand.items()), ("", None))
        if len(operand) != 1 or name not in _EXCLUDABLE:
            raise Mistake(f"Unsupported anything-but pattern: {name}", *list(operand)[:1])
        if isinstance(inner, list) and inner:
            return _exclude([parse_at((name, index), operators[name], one) for index, one in enumerate(inner)])
        return _exclude([parse_at((name,), operators[name], inner)])
    values = operand if isinstance(operand, list) else [operand]
    if not all(isinstance(one, str) or is_number(one) for one in values):
        raise Mistake("Value of anything-but must be an array or single string/number value.")
    if not values or (not may_mix and len(set(map(is_number, values))) > 1):
        raise Mistake(_MIXED, is_read=True)
    keys, whole = frozenset(values), Projection(Part.WHOLE)
    return Condition(lambda value: whole.apply(value) not in keys, points=1)


OPERATORS: Operators = {
    "prefix": partial(_parse_end, Part.PREFIX),
    "suffix": partial(_parse_end, Part.SUFFIX),
    "equals-ignore-case": _parse_any_case,
    "exists": _parse_exists,
    "cidr": _parse_cidr,
    "wildcard": parse_wildcard,
    "numeric": _parse_numeric,
    "anything-but": parse_anything_but,
}
STRICT_OPERATORS: Operators = {
    **OPERATORS,
    "cidr": partial(_parse_cidr, may_be_host=False),
    "anything-but": partial(parse_anything_but, may_mix=False),
}
"""The operators of a new policy. They refuse what SNS refuses, and a stored policy may still have."""
