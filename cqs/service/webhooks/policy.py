"""Parses and combines SNS's DeliveryPolicy, which sets a webhook's retries, rate limit and content type. The functions
are pure.

A topic has defaults for its subscriptions. Policies are stored as they were given. Version 0.2.0 stored any JSON
object, so one that can't be read counts as none; and 0.3.0 stored unknown members, so only new policies are refused
for those.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from typing import Annotated, Any

import msgspec
from msgspec import Meta
from msgspec.structs import asdict, force_setattr, replace

from cqs.model.topic import Subscription, Topic

ATTRIBUTE = "DeliveryPolicy"
RETRY_S_MAX = 3_600
"""The longest time over which SNS spreads the retries of a message."""
_Count = Annotated[int, Meta(ge=0, le=100)]
_Seconds = Annotated[int, Meta(ge=1, le=3_600)]
_BACKOFFS = ("linear", "arithmetic", "geometric", "exponential")
_CONTENT_TYPE = re.compile(r"[\w.+-]{1,64}/[\w.+-]{1,64}(;[ -~]{0,100})?", re.ASCII)
_TOPIC_CONTENT_TYPES = ("application/json", "text/plain")
_OWN_PATH, _TOPIC_PATH = "healthyRetryPolicy", "http.defaultHealthyRetryPolicy"
_OUT_OF_RANGE = re.compile(r"Expected `int` ([<>]= [0-9]+) - at `\$\.(.+)`")


class Retries(msgspec.Struct, frozen=True, rename="camel"):
    """Describes how often a failed call is repeated, and after which delays. A field that was not given is None."""

    min_delay_target: _Seconds | None = None
    max_delay_target: _Seconds | None = None
    num_retries: _Count | None = None
    num_max_delay_retries: _Count | None = None
    num_no_delay_retries: _Count | None = None
    num_min_delay_retries: _Count | None = None
    backoff_function: str | None = None

    def __post_init__(self) -> None:
        if self.backoff_function and self.backoff_function.lower() in _BACKOFFS:
            force_setattr(self, "backoff_function", self.backoff_function.lower())


class Throttle(msgspec.Struct, frozen=True, rename="camel"):
    """Limits how many calls a webhook gets in a second."""

    max_receives_per_second: Annotated[int, Meta(ge=1, le=1 << 31)] | None = None


class Request(msgspec.Struct, frozen=True, rename="camel"):
    """Sets the Content-Type with which a webhook is called."""

    header_content_type: str | None = None


class Policy(msgspec.Struct, frozen=True, rename="camel"):
    """Holds a subscription's DeliveryPolicy: its retries, rate and content type. The sickly policy and `guaranteed`
    have no effect, as on SNS."""

    healthy_retry_policy: Retries | None = None
    sickly_retry_policy: Retries | None = None
    throttle_policy: Throttle | None = None
    request_policy: Request | None = None
    guaranteed: bool = False

    @property
    def rate(self) -> int:
        """The most calls in a second, or 0 for no limit."""
        return (self.throttle_policy or Throttle()).max_receives_per_second or 0

    @property
    def content_type(self) -> str:
        return (self.request_policy or Request()).header_content_type or "text/plain; charset=UTF-8"

    def find_delay_s(self, retry: int) -> float | None:
        """Returns the time before this retry, counted from 1; None if the policy has fewer."""
        delays = _list_delays(self.healthy_retry_policy or Retries())
        return delays[retry - 1] if retry <= len(delays) else None


class _Defaults(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    default_healthy_retry_policy: Retries | None = None
    default_throttle_policy: Throttle | None = None
    disable_subscription_overrides: bool | None = None
    default_request_policy: Request | None = None

    def to_policy(self) -> Policy:
        return Policy(
            self.default_healthy_retry_policy, None, self.default_throttle_policy, self.default_request_policy
        )


class _TopicPolicy(msgspec.Struct, frozen=True):
    http: _Defaults | None = None


def check_topic_policy(text: str) -> None:
    """Checks a new DeliveryPolicy of a topic. Raises ValueError with the reason."""
    _parse_defaults(text)
    _check_members(msgspec.json.decode(text), _decode(text, _TopicPolicy))


def check_subscription_policy(text: str) -> None:
    """Checks a new DeliveryPolicy of a subscription. Raises ValueError with the reason."""
    policy = _parse_policy(text)
    _check_members(msgspec.json.decode(text), policy)


def list_excesses(text: str, *, is_of_topic: bool) -> Iterator[str]:
    """Yields the texts with which SNS refuses a policy that works here."""
    policy = (_read_defaults(text) or _Defaults()).to_policy() if is_of_topic else _read_policy(text) or Policy()
    if sum(_list_delays(policy.healthy_retry_policy or Retries())) > RETRY_S_MAX:
        path = _TOPIC_PATH if is_of_topic else _OWN_PATH
        yield f"{path}: Total policy retry time cannot be greater than {RETRY_S_MAX} seconds"
    if is_of_topic and policy.content_type.partition(";")[0] not in _TOPIC_CONTENT_TYPES:
        yield (
            "http.defaultRequestPolicy: Content-Type set at the Topic DeliveryPolicy level can only be "
            f"{' or '.join(_TOPIC_CONTENT_TYPES)}."
        )


def find_effective(topic: Topic, subscription: Subscription | None = None) -> Policy:
    """Returns the policy that applies to a subscription. Each part is the subscription's, else the topic's, else SNS's
    default."""
    own = subscription.attributes.get(ATTRIBUTE, "") if subscription else ""
    return _combine(topic.attributes.get(ATTRIBUTE, ""), own)


def describe_topic(topic: Topic) -> dict[str, str]:
    """Returns the topic's attributes DeliveryPolicy, if it has one, and EffectiveDeliveryPolicy, as SNS returns
    them."""
    text, effective = topic.attributes.get(ATTRIBUTE, ""), find_effective(topic)
    given = _read_defaults(text)
    is_forced = bool(given and given.disable_subscription_overrides)
    http = _Defaults(effective.healthy_retry_policy, effective.throttle_policy, is_forced, effective.request_policy)
    attributes = {f"Effective{ATTRIBUTE}": _encode(_TopicPolicy(http))}
    if given is not None:
        shown = _TopicPolicy(replace(given, disable_subscription_overrides=is_forced))
        attributes[ATTRIBUTE] = _encode(_drop_nulls(msgspec.to_builtins(shown)))
    return attributes


def describe_subscription(topic: Topic, subscription: Subscription) -> dict[str, str]:
    """Returns the attributes of `describe_topic` for a subscription. Only a webhook has an effective policy."""
    given = _read_policy(subscription.attributes.get(ATTRIBUTE, ""))
    attributes = {} if given is None else {ATTRIBUTE: _encode(given)}
    if subscription.is_webhook:
        attributes[f"Effective{ATTRIBUTE}"] = _encode(find_effective(topic, subscription))
    return attributes


def normalize(text: str) -> object:
    """Returns a value that is equal for policies that SNS returns alike."""
    defaults = _read_defaults(text)
    if defaults is not None:
        return defaults.to_policy(), bool(defaults.disable_subscription_overrides)
    return _read_policy(text) or text


@lru_cache(256)
def _combine(topic_text: str, own_text: str) -> Policy:
    defaults = _read_defaults(topic_text) or _Defaults()
    own = None if defaults.disable_subscription_overrides else _read_policy(own_text)
    policy = _overlay(defaults.to_policy(), own or Policy())
    retries = _fill(policy.healthy_retry_policy or Retries())
    return replace(policy, healthy_retry_policy=retries, request_policy=Request(policy.content_type))


def _fill(given: Retries) -> Retries:
    """Completes a retry policy with defaults. SNS's default is three retries, 20 s apart."""
    low = given.min_delay_target or min(20, given.max_delay_target or 20)
    return _overlay(Retries(low, max(low, 20), 3, 0, 0, 0, "linear"), given)


@lru_cache(256)
def _list_delays(given: Retries) -> tuple[float, ...]:
    """Returns the delay before each retry, in four phases: no delay, the least, a back-off from the least to the most,
    and the most."""
    low, high, count, at_high, at_once, at_low, function = msgspec.structs.astuple(_fill(given))
    steps = count - at_once - at_low - at_high
    backoff = [_interpolate(function, low, high, step, max(1, steps - 1)) for step in range(steps)]
    return (*[0] * at_once, *[low] * at_low, *backoff, *[high] * at_high)


def _interpolate(function: str, low: int, high: int, step: int, last: int) -> float:
    share = step / last
    if function == "exponential":
        return float(low * (high / low) ** share)
    shares = {"linear": share, "arithmetic": share * (step + 1) / (last + 1), "geometric": share**2}
    return low + (high - low) * shares[function]


def _read_defaults(text: str) -> _Defaults | None:
    with suppress(ValueError):
        return _parse_defaults(text)
    return None


def _read_policy(text: str) -> Policy | None:
    with suppress(ValueError):
        return _parse_policy(text)
    return None


def _parse_defaults(text: str) -> _Defaults | None:
    defaults = _decode(text, _TopicPolicy).http
    if defaults is not None:
        _check(defaults.to_policy(), _TOPIC_PATH)
    return defaults


def _parse_policy(text: str) -> Policy:
    policy = _decode(text, Policy)
    _check(policy, _OWN_PATH)
    return policy


def _check(policy: Policy, path: str) -> None:
    """Raises ValueError with SNS's text if the policy can't be followed. `path` names its retries in the JSON."""
    low, high, count, *phases, function = msgspec.structs.astuple(_fill(policy.healthy_retry_policy or Retries()))
    if low > high:
        raise ValueError(f"{path}.maxDelayTarget must be greater than or equal to minDelayTarget")
    if count < sum(phases):
        raise ValueError(
            f"{path}.numRetries must be greater than or equal to total of numMinDelayRetries, numNoDelayRetries and "
            "numMaxDelayRetries"
        )
    if function not in _BACKOFFS:
        raise ValueError(
            f"Invalid JSON member value [{path}.backoffFunction]: the value [{function[:100]}] is not a valid backoff "
            "function"
        )
    if not _CONTENT_TYPE.fullmatch(policy.content_type):
        raise ValueError("headerContentType must be a media type such as application/json")


def _check_members(given: dict[str, Any], parsed: msgspec.Struct, path: str = "") -> None:
    """Raises ValueError for a member that parsing has passed over. A null asks for nothing."""
    known = {field.encode_name: getattr(parsed, field.name) for field in msgspec.structs.fields(parsed)}
    for name, value in given.items():
        if name not in known and value is not None:
            raise ValueError(f"unknown member {path}{name[:100]}; known there are {', '.join(known)}")
        if isinstance(value, dict):
            _check_members(value, known[name], f"{path}{name}.")


def _decode[T: msgspec.Struct](text: str, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(text, type=kind)
    except (msgspec.DecodeError, RecursionError) as error:
        if found := _OUT_OF_RANGE.fullmatch(str(error)):
            raise ValueError(f"{found[2]} must be {found[1].replace('<=', 'less than or equal to')}") from error
        raise ValueError(str(error).replace("`$.", "`")) from error


def _overlay[T: msgspec.Struct](base: T, given: T) -> T:
    return replace(base, **{name: value for name, value in asdict(given).items() if value is not None})


def _drop_nulls(members: dict[str, Any]) -> dict[str, Any]:
    given = ((name, one) for name, one in members.items() if one is not None)
    return {name: _drop_nulls(one) if isinstance(one, dict) else one for name, one in given}


def _encode(policy: object) -> str:
    return msgspec.json.encode(policy).decode()
