"""Reads ArchivePolicy, the tag `cqs:history` and ReplayPolicy, and derives a topic's history and replays from them.
It does no I/O. The functions that read a text raise ValueError with SNS's reason."""

import random
from datetime import UTC, datetime
from typing import NamedTuple
from uuid import UUID

from msgspec.structs import replace

from cqs.errors import InvalidParameter
from cqs.model import limits
from cqs.model.filters import documents
from cqs.model.history import (
    ARCHIVE_POLICY,
    DAY_MS,
    HISTORY_TAG,
    REPLAY_POLICY,
    RETENTION_DAYS_MAX,
    History,
    Replay,
    Stage,
)
from cqs.model.topic import Subscription, Topic, compare_subscriptions
from cqs.util.duration import parse_duration_ms

RATE = "MaxNumberOfMessagesPerSecond"
"""The member of a ReplayPolicy that paces its replay. SNS does not have it."""
NO_HISTORY = f"{REPLAY_POLICY}: Topic ArchivePolicy attribute is missing"
TAG_MS_MIN = 60_000
START_AHEAD_MS_MAX = 300_000
"""How far a starting point may be ahead of the server's clock, since a client's clock may be."""
_PERIOD = "MessageRetentionPeriod"
INVALID_FIELD, _MISSING_FIELD = "JSON contains invalid field", "JSON is missing required fields"


class Span(NamedTuple):
    """Holds what a ReplayPolicy asks for. `until_ms` is the first time that is not replayed, and a `rate` of 0 sets no
    limit on the messages per second."""

    since_ms: int
    until_ms: int | None
    rate: int


def read_archive_policy(text: str) -> int:
    """Returns the retention (ms) of an ArchivePolicy, or 0 if it is `{}`."""
    if not (members := _read_members(text, {_PERIOD})):
        return 0
    return _read_number(members, _PERIOD, RETENTION_DAYS_MAX) * DAY_MS


def read_replay_policy(text: str) -> Span | None:
    """Returns what a ReplayPolicy asks for, or None if it is `{}`."""
    if not (members := _read_members(text, {"PointType", "StartingPoint", "EndingPoint", RATE})):
        return None
    if not members.keys() >= {"PointType", "StartingPoint"}:
        raise ValueError(_MISSING_FIELD)
    if members["PointType"] != "Timestamp":
        raise ValueError("Invalid PointType")
    since_ms = _read_time_ms(members, "StartingPoint")
    until_ms = _read_time_ms(members, "EndingPoint") + 1 if "EndingPoint" in members else None
    if until_ms is not None and until_ms <= since_ms:
        raise ValueError("Invalid EndingPoint value: it is before the StartingPoint")
    return Span(since_ms, until_ms, _read_number(members, RATE, limits.MOVE_RATE_MAX) if RATE in members else 0)


def read_span(subscription: Subscription) -> Span:
    """Returns what the ReplayPolicy of a subscription that has a replay asks for."""
    span = read_replay_policy(subscription.attributes[REPLAY_POLICY])
    assert span is not None
    return span


def read_tag(topic: Topic) -> int:
    """Returns the retention (ms) that the topic's tag asks for, or 0 if it has none. Raises InvalidParameter."""
    if (text := topic.tags.get(HISTORY_TAG)) is None:
        return 0
    if topic.is_fifo:
        raise InvalidParameter(f"Tags Reason: {HISTORY_TAG} is for standard topics", f"Set {ARCHIVE_POLICY} instead.")
    try:
        retention_ms = parse_duration_ms(text)
    except ValueError:
        retention_ms = 0
    if not TAG_MS_MIN <= retention_ms <= RETENTION_DAYS_MAX * DAY_MS or text.strip()[-1].isdigit():
        reason = f"{HISTORY_TAG} must be a time from 1m to {RETENTION_DAYS_MAX}d with its unit, such as 7d"
        raise InvalidParameter(f"Tags Reason: {reason}, not {text!r}")
    return retention_ms


def check_replay(topic: Topic, span: Span | None) -> None:
    """Raises InvalidParameter if a replay is asked of a topic without a history."""
    if span and topic.history is None:
        cure = f"the attribute {ARCHIVE_POLICY}" if topic.is_fifo else f"a tag such as {HISTORY_TAG}=7d"
        raise InvalidParameter(NO_HISTORY, f"The topic keeps no history. Give it {cure}.")


def check_start(subscription: Subscription, now_ms: int) -> None:
    """Raises InvalidParameter if the subscription has a ReplayPolicy that starts in the future."""
    if REPLAY_POLICY in subscription.attributes and read_span(subscription).since_ms > now_ms + START_AHEAD_MS_MAX:
        raise InvalidParameter(f"{REPLAY_POLICY}: Invalid StartingPoint value", "It is in the future.")


def derive_history(old: Topic | None, new: Topic, now_ms: int, *, is_strict: bool) -> Topic:
    """Returns the changed topic with the history that it now asks for. A longer retention brings back no message that
    has expired. Raises InvalidParameter."""
    before = old or replace(new, attributes={}, tags={})
    if new.attributes.get(ARCHIVE_POLICY) != before.attributes.get(ARCHIVE_POLICY):
        retention_ms = read_archive_policy(new.attributes.get(ARCHIVE_POLICY, "{}"))
    elif not is_strict and new.tags.get(HISTORY_TAG) != before.tags.get(HISTORY_TAG):
        retention_ms = read_tag(new)
        if new.is_fifo:
            return new
    else:
        return new
    since_ms = new.history.find_beginning_ms(now_ms) if new.history else now_ms
    return replace(new, history=History(since_ms, retention_ms) if retention_ms else None)


def derive_replays(old: Topic, new: Topic, now_ms: int, rng: random.Random) -> Topic:
    """Returns the changed topic with a new replay for each subscription whose ReplayPolicy is new. A webhook's replay
    begins when the webhook is confirmed. Raises InvalidParameter."""
    for before, one in compare_subscriptions(old, new).values():
        if one is None:
            continue
        text = one.attributes.get(REPLAY_POLICY)
        if text is None:
            new = new.with_subscription(replace(one, replay=None)) if one.replay else new
        elif one.replay is None or (before and text != before.attributes.get(REPLAY_POLICY)):
            check_start(one, now_ms)
            span = read_span(one)
            joined_ms = 0 if new.is_fifo or span.until_ms else choose_joined_ms(new, now_ms)
            replay = Replay(id=str(UUID(int=rng.getrandbits(128), version=4)), joined_ms=joined_ms)
            new = new.with_subscription(replace(one, replay=None if one.is_pending else replay))
    return new


def restore_replay(topic: Topic, new: Subscription, text: str, status: str) -> Subscription:
    """Returns an imported subscription with its ReplayPolicy, whose replay does not run. One that had not ended counts
    as failed, and gets nothing until the policy is set again. Raises InvalidParameter."""
    try:
        span = read_replay_policy(text)
    except ValueError as error:
        raise InvalidParameter(f"{REPLAY_POLICY}: {error}") from error
    if span is None:
        return new
    is_paused = span.until_ms or (topic.history and status not in ("Completed", "Failed"))
    stage = Stage.COMPLETED if status == "Completed" else Stage.FAILED
    replay = Replay(id=new.id, stage=stage, joined_ms=0 if is_paused else 1)
    return replace(new, attributes={**new.attributes, REPLAY_POLICY: text}, replay=replay)


def choose_joined_ms(topic: Topic, now_ms: int) -> int:
    """Returns `Replay.joined_ms` for a subscription that joins now."""
    return max(now_ms, topic.last_joined_ms + 1)


def _read_members(text: str, known: set[str]) -> dict[str, object]:
    members = documents.decode(text) if len(text) <= limits.TOPIC_POLICY_SIZE_MAX else None
    if not isinstance(members, dict):
        raise ValueError("Must be a JSON object")
    if not members.keys() <= known:
        raise ValueError(INVALID_FIELD)
    return members


def _read_number(members: dict[str, object], name: str, value_max: int) -> int:
    text = str(members[name])
    if not (text.isascii() and text.isdigit() and len(text) < 10 and 1 <= int(text) <= value_max):
        raise ValueError(f"{name} value is invalid")
    return int(text)


def _read_time_ms(members: dict[str, object], name: str) -> int:
    """Returns the Unix time of a text in ISO 8601. A time without a zone is in UTC."""
    try:
        moment = datetime.fromisoformat(text if isinstance(text := members[name], str) else "")
        return max(0, round(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp() * 1_000))
    except (ValueError, OverflowError) as error:
        raise ValueError(f"Invalid {name} value") from error
