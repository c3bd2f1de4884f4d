"""Lets a caller search a topic's history and replay it, for the API and the console.

    to search, or to set a ReplayPolicy     the caller must be allowed to subscribe to the topic today
    to preview or start a replay            … and to redrive to that subscriber (`Recovery`)
    to list or cancel a replay              the caller must be in the subscriber's account

Functions raise AccessDenied and StoreUnavailable, and InvalidParameterValue for a topic without a history.
"""

import asyncio
from collections.abc import AsyncIterator
from typing import NamedTuple

from msgspec.structs import replace

from cqs.auth import topics as auth
from cqs.auth.restrictions import authorize_identity
from cqs.errors import AccessDenied, InvalidParameter, InvalidParameterValue
from cqs.model import ids
from cqs.model.identity import Caller, Mode
from cqs.model.message import Message
from cqs.model.message_filter import Filter
from cqs.model.topic import Subscription, Topic
from cqs.service import matches, peek
from cqs.service.descriptions import name_subscription
from cqs.service.engine import Engine
from cqs.service.history import entries, replays, rules
from cqs.service.history.entries import Place
from cqs.service.history.rules import Span
from cqs.service.moves import launch
from cqs.service.topics.envelope import format_time
from cqs.service.topics.recovery import Recovery
from cqs.service.topics.registry import CompiledTopic
from cqs.store.interface import MoveTask
from cqs.telemetry.changes.notes import note


class HistoryPage(NamedTuple):
    """Holds the matches among `scanned` messages, each with its subject. `after` is the cursor of the next page, or
    None on the last."""

    found: list[tuple[Message, str | None]]
    scanned: int
    after: int | None


def authorize_reading(mode: Mode, caller: Caller, topic: Topic, subscription: Subscription | None = None) -> None:
    """Checks that the caller may read the history, itself or through this subscription."""
    if subscription:
        caller = auth.attach_subscriber(caller, subscription.protocol, subscription.endpoint)
    auth.authorize(mode, caller, "Subscribe", topic.arn, topic)


async def search(
    engine: Engine,
    mode: Mode,
    caller: Caller,
    topic: Topic,
    wanted: Filter,
    *,
    after: int | None = None,
    count_max: int = peek.COUNT_DEFAULT,
) -> HistoryPage:
    """Returns a page of the matching messages, the oldest first. It has the limits of a peek's page, so it may be empty
    although more follow."""
    authorize_reading(mode, caller, topic)
    _check_history(topic)
    wanted.check_times()
    peek.check_number("MaxResults", count_max, peek.COUNT_MAX)
    start = max(entries.find_start(engine, topic, wanted.since_ms or 0), (after or 0) + 1)
    found: list[tuple[Message, str | None]] = []
    scanned = size = 0
    async for places in _list_batches(engine, topic, start, wanted.end, count_max if wanted.is_empty else None):
        for entry in await entries.read(engine, topic, [one.address for one in places]):
            message, details = entries.split_details(entry)
            scanned += 1
            if wanted.matches(message):
                found.append((message, details.subject))
                if len(found) == count_max:
                    return HistoryPage(found, scanned, entry.address)
            if message.weight > matches.TURN_BYTES:
                await asyncio.sleep(0)
        size += sum(one.size for one in places)
        if scanned >= peek.SCAN_DEFAULT or size >= peek.PAGE_BYTES_MAX:
            return HistoryPage(found, scanned, places[-1].address)
    return HistoryPage(found, scanned, None)


async def preview(recovery: Recovery, span: Span) -> matches.Matches:
    """Counts the messages of the range that pass the subscription's filter, within the limits of a redrive's count.
    Also raises InvalidParameterValue if the replay could not start."""
    await _check_replay(recovery, span)
    engine, topic, subscription = recovery.engine, recovery.topic, replace(recovery.subscription, replay=None)
    compiled = CompiledTopic(replace(topic, subscriptions=(subscription,)))
    start, until_s = entries.find_start(engine, topic, span.since_ms), engine.clock.monotonic_s() + matches.COUNT_S_MAX
    end = ids.first_at(span.until_ms or engine.clock.now_ms() + engine.cluster.skew_ms + 1)
    found = scanned = size = 0
    async for places in _list_batches(engine, topic, start, end):
        if size >= matches.BYTES_MAX or (scanned and engine.clock.monotonic_s() >= until_s):
            return matches.Matches(found, scanned, is_whole=False)
        scanned += len(places)
        if subscription.filter_policy:
            stored = await entries.read(engine, topic, [one.address for one in places])
            matched = await engine.topics.match(compiled, [entries.restore(one).notification for one in stored])
            found, size = found + sum(map(bool, matched)), size + sum(one.size for one in places)
        else:
            found += len(places)
    return matches.Matches(found, scanned, is_whole=True)


async def start(recovery: Recovery, span: Span) -> str:
    """Starts a replay, and returns its task's handle. Also raises as `preview` and `replays.start`."""
    await _check_replay(recovery, span)
    handle = await replays.start(recovery.engine, recovery.topic, recovery.subscription, span)
    times = f"since {format_time(span.since_ms)}" + (f" until {format_time(span.until_ms)}" if span.until_ms else "")
    note(recovery.topic.arn, f"{name_subscription(recovery.subscription)}: replay {times}")
    return handle


def authorize_tasks(recovery: Recovery, action: str) -> None:
    """Checks that the caller may use an action of move tasks on the subscription's replays. The topic's policy is not
    asked, so that a subscriber can always stop what it gets."""
    mode, topic, subscription = recovery.mode, recovery.topic, recovery.subscription
    caller = auth.attach_subscriber(recovery.caller, subscription.protocol, subscription.endpoint)
    auth.authorize_role(mode, caller, action, topic.arn)
    if mode is not Mode.OPEN and caller.account != subscription.subscriber_account:
        raise AccessDenied(f"User: {caller.arn} is not authorized to perform: {action} on another account's replays")
    authorize_identity(caller, "Subscribe", topic.arn)


async def list_replays(recovery: Recovery, count_max: int, action: str = "ListMessageMoveTasks") -> list[MoveTask]:
    """Returns the subscription's replays, the newest first, if the caller may use the action on them."""
    authorize_tasks(recovery, action)
    await launch.refresh(recovery.engine)
    return recovery.engine.moves.of_source(replays.name_source(recovery.topic, recovery.subscription), count_max)


async def _check_replay(recovery: Recovery, span: Span) -> None:
    await recovery.check_redrive()
    _check_history(recovery.topic)
    replays.check_span(recovery.engine, span)


def _check_history(topic: Topic) -> None:
    try:
        rules.check_replay(topic, Span(0, None, 0))
    except InvalidParameter as error:
        raise InvalidParameterValue(error.hint) from error


async def _list_batches(
    engine: Engine, topic: Topic, start: int, end: int, count_max: int | None = None
) -> AsyncIterator[list[Place]]:
    """Yields the places of a range of addresses, in batches that may be read together."""
    async for page in entries.scan(engine, topic, start, end):
        while count := entries.count_readable(page, count_max or entries.READ_COUNT_MAX):
            yield page[:count]
            del page[:count]
