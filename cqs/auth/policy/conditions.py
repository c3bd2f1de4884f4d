"""The conditions of a policy statement: `{"IpAddress": {"aws:SourceIp": ["10.0.0.0/8", "192.0.2.1"]}}`.

A statement applies only if all its conditions hold. A condition holds if any of its values matches; with a negated
operator, if none does. When the request lacks the key:

    operator           plain   negated (…Not…)   …IfExists   ForAllValues:   ForAnyValue:   Null
    holds              no      yes               yes         yes             no             tests just this

Every request lacks the keys that are not in `KEYS`, such as `aws:SourceVpce`, except the `UNEVALUATED_KEYS`.
"""

import fnmatch
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal, InvalidOperation
from enum import Enum
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

from cqs.model.identity import Caller


@dataclass(frozen=True, slots=True)
class Glob:
    """Matches a pattern in a policy: `*` matches any text, `?` one character, and brackets are literal. `fnmatch`
    translates it into a regular expression that can't backtrack exponentially, whatever the pattern."""

    text: str
    _regex: re.Pattern[str] | None = field(default=None, init=False, compare=False, repr=False)
    """Compiled at the first match, since a start checks all policies and compiling would take most of that time."""

    def matches(self, text: str) -> bool:
        if (regex := self._regex) is None:
            regex = re.compile(fnmatch.translate(self.text.replace("[", "[[]")))
            object.__setattr__(self, "_regex", regex)
        return regex.match(text) is not None


class Kind(Enum):
    """Names the type that an operator compares."""

    STRING = "String"
    NUMERIC = "Numeric"
    DATE = "Date"
    BOOL = "Bool"
    IP = "IpAddress"
    ARN = "Arn"
    BINARY = "Binary"


type Fact = str | tuple[str, ...] | None
"""The value of a key in a request. Several texts are names of the same caller, and a match of any one counts."""


@dataclass(frozen=True, slots=True)
class Key:
    """Describes a condition key: its name, the types it may be compared as, and its value for a caller."""

    name: str
    kinds: frozenset[Kind]
    value_of: Callable[[Caller], Fact] = field(compare=False)


def _key(name: str, kinds: set[Kind], value_of: Callable[[Caller], Fact]) -> tuple[str, Key]:
    return name.lower(), Key(name, frozenset(kinds), value_of)


def _source_account(caller: Caller) -> str | None:
    parts = (caller.circumstances.source_arn or "").split(":")
    return parts[4] if len(parts) > 5 and parts[4] else None


def _current_time(caller: Caller) -> str:
    return _iso_of(caller.circumstances.now_ms // 1_000)


@lru_cache(maxsize=8)
def _iso_of(at_s: int) -> str:
    return datetime.fromtimestamp(at_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


KEYS = dict(
    (
        _key("aws:SourceIp", {Kind.IP, Kind.STRING}, lambda caller: caller.circumstances.source_ip),
        _key(
            "aws:SecureTransport", {Kind.BOOL, Kind.STRING}, lambda caller: str(caller.circumstances.is_secure).lower()
        ),
        _key("aws:CurrentTime", {Kind.DATE, Kind.STRING}, _current_time),
        _key(
            "aws:EpochTime",
            {Kind.DATE, Kind.NUMERIC, Kind.STRING},
            lambda caller: str(caller.circumstances.now_ms // 1_000),
        ),
        _key("aws:SourceArn", {Kind.ARN, Kind.STRING}, lambda caller: caller.circumstances.source_arn),
        _key("aws:SourceAccount", {Kind.STRING, Kind.NUMERIC}, _source_account),
        _key("aws:SourceOwner", {Kind.STRING, Kind.NUMERIC}, _source_account),
        _key(
            "aws:PrincipalArn",
            {Kind.ARN, Kind.STRING},
            lambda caller: None if caller.service else caller.principal_arns,
        ),
        _key("aws:PrincipalAccount", {Kind.STRING, Kind.NUMERIC}, lambda caller: caller.account or None),
        _key("aws:PrincipalIsAWSService", {Kind.BOOL, Kind.STRING}, lambda caller: str(bool(caller.service)).lower()),
        _key("aws:PrincipalServiceName", {Kind.STRING}, lambda caller: caller.service or None),
        _key("aws:ViaAWSService", {Kind.BOOL, Kind.STRING}, lambda _: "false"),
        _key("aws:username", {Kind.STRING}, lambda caller: caller.user or None),
        _key(
            "aws:userid",
            {Kind.STRING},
            lambda caller: (caller.unique_id, caller.user_id) if caller.session else caller.user_id or None,
        ),
        _key("aws:UserAgent", {Kind.STRING}, lambda caller: caller.circumstances.user_agent),
        _key("aws:Referer", {Kind.STRING}, lambda caller: caller.circumstances.referer),
        _key("sns:Protocol", {Kind.STRING}, lambda caller: caller.circumstances.protocol),
        _key("sns:Endpoint", {Kind.ARN, Kind.STRING}, lambda caller: caller.circumstances.endpoint),
    )
)
"""The condition keys that CQS evaluates, by lower-case name, since keys are case-insensitive."""
SUBSCRIBE_KEYS = frozenset({"sns:protocol", "sns:endpoint"})
"""The keys that only Subscribe has, and the actions that are authorized as Subscribe."""
SERVICE_KEYS = frozenset({"aws:sourcearn", "aws:sourceaccount", "aws:sourceowner", "aws:principalservicename"})
"""The keys that only a topic's delivery to a queue has."""
UNEVALUATED_KEYS = frozenset({"aws:principaltype", "aws:requestedregion", "aws:resourceaccount"})
"""Keys that CQS can't evaluate, but that every request has on AWS. Treating them as absent would void a Deny."""


RESULTS_CACHED_MAX, CACHED_LENGTH_MAX = 64, 256
Value = str | bool | int | Decimal | Glob | IPv4Address | IPv6Address | IPv4Network | IPv6Network | tuple[Glob, ...]


@dataclass(frozen=True, slots=True)
class Operator:
    """Describes how a condition compares: parses both sides, then tests them."""

    name: str
    kind: Kind
    read_policy: Callable[[str], Value]
    read_request: Callable[[str], Value]
    test: Callable[[Value, Value], bool]
    is_negated: bool = False


@dataclass(frozen=True, slots=True)
class Condition:
    """Tests one key of a request with one operator. `operator` None means Null, whose values say whether the key must
    be absent."""

    key: Key
    operator: Operator | None
    values: tuple[Value, ...]
    holds_without: bool
    """Whether the condition holds for a request that lacks the key."""
    _known: dict[Fact, bool] = field(default_factory=dict, compare=False, repr=False)
    """Results for values in requests: clients send the same values again, as do requests within one second."""

    def holds(self, caller: Caller) -> bool:
        """Returns whether the caller's request meets the condition."""
        text = self.key.value_of(caller)
        found = self._known.get(text)
        if found is None:
            found = self._holds(text)
            if len(self._known) >= RESULTS_CACHED_MAX:
                self._known.clear()
            if len(text or "") <= CACHED_LENGTH_MAX:
                self._known[text] = found
        return found

    def _holds(self, text: Fact) -> bool:
        if self.operator is None:
            return (text is None) in self.values
        if text is None:
            return self.holds_without
        try:
            asked = [self.operator.read_request(one) for one in ((text,) if isinstance(text, str) else text)]
        except ValueError:
            return self.holds_without
        is_met = any(self.operator.test(one, value) for one in asked for value in self.values)
        return is_met is not self.operator.is_negated


def condition(operator_text: str, key_text: str, values: list[str]) -> Condition | None:
    """Parses a condition, or returns None if it can't be evaluated: it has no value, its key is not evaluated, or its
    key or a value does not fit the operator. Raises ValueError for an operator that IAM does not have."""
    quantifier, name, is_if_exists = _split_operator(operator_text)
    operator = OPERATORS.get(name)
    if operator is None and name != "Null":
        raise ValueError(f"unknown condition operator {operator_text!r}; known are {', '.join(OPERATORS)}, Null")
    key = KEYS.get(key_text.lower()) or Key(key_text, frozenset(Kind), lambda _: None)
    is_fit = not quantifier if operator is None else operator.kind in key.kinds
    if not values or not is_fit or key_text.lower() in UNEVALUATED_KEYS:
        return None
    try:
        read = tuple(map(_read_bool if operator is None else operator.read_policy, values))
    except ValueError:
        return None
    is_negated = operator is not None and operator.is_negated
    holds_without = is_if_exists or quantifier == "ForAllValues" or (is_negated and not quantifier)
    return Condition(key, operator, read, holds_without)


def _split_operator(text: str) -> tuple[str, str, bool]:
    quantifier, colon, name = text.rpartition(":")
    if colon and quantifier not in ("ForAllValues", "ForAnyValue"):
        raise ValueError(f"unknown condition operator {text!r}: the only prefixes are ForAllValues: and ForAnyValue:")
    plain = name.removesuffix("IfExists")
    if name == "NullIfExists":
        raise ValueError(f"{text!r}: Null takes no suffix")
    return quantifier, plain, plain != name


def _read_lower(text: str) -> str:
    return text.lower()


def _read_bool(text: str) -> bool:
    if text.lower() not in ("true", "false"):
        raise ValueError(f"{text!r} is neither true nor false")
    return text.lower() == "true"


def _read_number(text: str) -> Decimal:
    try:
        number = Decimal(text)
    except InvalidOperation as error:
        raise ValueError(text) from error
    if not number.is_finite():
        raise ValueError(text)
    return number


_DATE = re.compile(
    r"[0-9]{4}-[0-9]{2}-[0-9]{2}(T[0-9]{2}:[0-9]{2}(:[0-9]{2}(\.[0-9]{1,9})?)?(Z|[+-][0-9]{2}:?[0-9]{2})?)?"
)
_EPOCH = re.compile(r"[0-9]{1,11}")


def _read_date(text: str) -> int:
    """Returns seconds since the epoch, from such a number or an ISO 8601 date; without a zone it is UTC."""
    if _EPOCH.fullmatch(text):
        return int(text)
    if not _DATE.fullmatch(text):
        raise ValueError(text)
    at = datetime.fromisoformat(text)
    return int((at if at.tzinfo else at.replace(tzinfo=UTC)).timestamp())


def _read_network(text: str) -> IPv4Network | IPv6Network:
    return ip_network(text, strict=False)


def _read_address(text: str) -> IPv4Address | IPv6Address:
    address = ip_address(text)
    return (address.ipv4_mapped or address) if isinstance(address, IPv6Address) else address


def _read_arn_pattern(text: str) -> tuple[Glob, ...]:
    """Parses a pattern for ARNs. Each of an ARN's six parts is a separate pattern: a star does not match across a
    colon, except in the last part."""
    parts = ["*"] * 6 if text == "*" else text.split(":", 5)
    if len(parts) != 6 or not Glob(parts[0]).matches("arn"):
        raise ValueError(text)
    return tuple([Glob(part) for part in parts])


def _is_within(asked: Value, value: Value) -> bool:
    return (
        isinstance(value, IPv4Network | IPv6Network) and isinstance(asked, IPv4Address | IPv6Address) and asked in value
    )


def _is_like(asked: Value, value: Value) -> bool:
    return isinstance(value, Glob) and isinstance(asked, str) and value.matches(asked)


def _is_arn_like(asked: Value, value: Value) -> bool:
    assert isinstance(asked, str) and isinstance(value, tuple)
    parts = asked.split(":", 5)
    return len(parts) == 6 and all(glob.matches(part) for glob, part in zip(value, parts, strict=True))


def _is_equal(asked: Value, value: Value) -> bool:
    return asked == value


def _ordered(compare: Callable[[Decimal, Decimal], bool]) -> Callable[[Value, Value], bool]:
    def test(asked: Value, value: Value) -> bool:
        assert isinstance(asked, int | Decimal) and isinstance(value, int | Decimal)
        return compare(Decimal(asked), Decimal(value))

    return test


def _comparisons(kind: Kind, read: Callable[[str], Value]) -> list[Operator]:
    tests: list[tuple[str, Callable[[Value, Value], bool], bool]] = [
        ("Equals", _is_equal, False),
        ("NotEquals", _is_equal, True),
        ("LessThan", _ordered(lambda asked, value: asked < value), False),
        ("LessThanEquals", _ordered(lambda asked, value: asked <= value), False),
        ("GreaterThan", _ordered(lambda asked, value: asked > value), False),
        ("GreaterThanEquals", _ordered(lambda asked, value: asked >= value), False),
    ]
    return [Operator(kind.value + name, kind, read, read, test, negated) for name, test, negated in tests]


OPERATORS = {
    operator.name: operator
    for operator in (
        Operator("StringEquals", Kind.STRING, str, str, _is_equal),
        Operator("StringNotEquals", Kind.STRING, str, str, _is_equal, True),
        Operator("StringEqualsIgnoreCase", Kind.STRING, _read_lower, _read_lower, _is_equal),
        Operator("StringNotEqualsIgnoreCase", Kind.STRING, _read_lower, _read_lower, _is_equal, True),
        Operator("StringLike", Kind.STRING, Glob, str, _is_like),
        Operator("StringNotLike", Kind.STRING, Glob, str, _is_like, True),
        *_comparisons(Kind.NUMERIC, _read_number),
        *_comparisons(Kind.DATE, _read_date),
        Operator("Bool", Kind.BOOL, _read_bool, _read_bool, _is_equal),
        Operator("BinaryEquals", Kind.BINARY, str, str, _is_equal),
        Operator("IpAddress", Kind.IP, _read_network, _read_address, _is_within),
        Operator("NotIpAddress", Kind.IP, _read_network, _read_address, _is_within, True),
        Operator("ArnEquals", Kind.ARN, _read_arn_pattern, str, _is_arn_like),
        Operator("ArnNotEquals", Kind.ARN, _read_arn_pattern, str, _is_arn_like, True),
        Operator("ArnLike", Kind.ARN, _read_arn_pattern, str, _is_arn_like),
        Operator("ArnNotLike", Kind.ARN, _read_arn_pattern, str, _is_arn_like, True),
    )
}
"""The operators by name, except Null, which only tests whether the key is present."""
