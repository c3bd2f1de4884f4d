"""Converts a topic to rows of the table `topics`, and back, for all durable stores.

    account ║ name ║ subscription ║ version ║ definition
    …         orders  ''            8137…     JSON of the topic, without its subscriptions
    …         orders  4f1c…                   JSON of a subscription

So a new subscription is two small writes, however many the topic has.

A subscription whose endpoint is not a queue, such as a webhook, is wrapped as `{"format": 2, "subscription": …}`.
Version 0.2.0 would take it for a missing queue and drop its copies; this way it can't read the topic, and its publishes
fail. In the same way, a topic with a history or a replay is wrapped as `{"format": 8, "topic": …}`.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import groupby
from typing import Annotated, Any

import msgspec
from msgspec.structs import replace

from cqs.model.features import HISTORIES, WEBHOOKS
from cqs.model.topic import Subscription, Topic, compare_subscriptions
from cqs.store.definitions import Definitions
from cqs.store.interface import Unreadable

COLUMNS = "account, name, subscription, definition"


class _Wrapped(msgspec.Struct):
    format: Annotated[int, msgspec.Meta(ge=WEBHOOKS.format, le=WEBHOOKS.format)]
    subscription: Subscription


class _WrappedTopic(msgspec.Struct):
    format: Annotated[int, msgspec.Meta(ge=HISTORIES.format, le=HISTORIES.format)]
    topic: Topic


def is_wrapped(text: str) -> bool:
    return text.startswith('{"format"')


def _decode_topic(text: str) -> Topic:
    if is_wrapped(text):
        return msgspec.json.decode(text, type=_WrappedTopic).topic
    return msgspec.json.decode(text, type=Topic)


def _encode_subscription(one: Subscription) -> str:
    return msgspec.json.encode(one if one.is_queue else _Wrapped(WEBHOOKS.format, one)).decode()


def _decode_subscription(text: str) -> Subscription:
    return _decode_wrapped(text).subscription if is_wrapped(text) else _decode_plain(text)


_decode_plain, _decode_wrapped = msgspec.json.Decoder(Subscription).decode, msgspec.json.Decoder(_Wrapped).decode
_topics, _subscriptions = Definitions(Topic, _decode_topic), Definitions(Subscription, _decode_subscription)


def encode(topic: Topic) -> str:
    """Returns the topic's JSON, without its subscriptions."""
    bare, is_plain = replace(topic, subscriptions=()), not (topic.history or topic.replays)
    return msgspec.json.encode(bare if is_plain else _WrappedTopic(HISTORIES.format, bare)).decode()


def compare(old: Topic | None, new: Topic) -> tuple[list[tuple[str, str]], list[str]]:
    """Returns the subscriptions to write, as id and definition, and the ids of those to delete."""
    changed = compare_subscriptions(old, new).items()
    written = [(id_, _encode_subscription(one)) for id_, (_, one) in changed if one is not None]
    return written, [id_ for id_, (_, one) in changed if one is None]


def decode(rows: Sequence[Sequence[Any]]) -> Topic | None:
    """Builds a topic from its rows, which have COLUMNS and are in order; None if its own row is missing. Raises
    Unreadable: to skip a subscription would lose its messages."""
    if not rows or rows[0][2]:
        return None
    subscriptions = tuple(_subscriptions.one(text, *key) for *key, text in rows[1:])
    return replace(_topics.one(rows[0][3], *rows[0][:2]), subscriptions=subscriptions)


def decode_all(rows: Iterable[Sequence[Any]]) -> list[Topic]:
    """Builds all topics from their rows, which are grouped by topic. Leaves out what can't be read."""
    topics = []
    for _, own in groupby(rows, lambda row: (row[0], row[1])):
        with suppress(Unreadable):
            topics.append(decode(list(own)))
    return [topic for topic in topics if topic is not None]
