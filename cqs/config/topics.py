"""Topics declared in the TOML file, created when the server starts:

    [[topic]]
    name = "events"

    [[topic.subscription]]
    queue = "orders"
    filter = { kind = ["order"] }
    raw = true

Only the form is checked here. The service checks attributes and filters (`cqs.runtime.declared_topics`).
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass

from cqs.config import queues
from cqs.config.tables import Key, Table, check_distinct, read_tables
from cqs.errors import ConfigError
from cqs.identity import ACCOUNT_ID
from cqs.limits import QUEUE_NAME, TOPIC_NAME

FILTER_SCOPES = {"attributes": "MessageAttributes", "body": "MessageBody"}
KEYS = {
    "name": Key(
        "", "Name of the topic; required.", "1 to 256 letters, digits, - and _, ending in .fifo for a FIFO topic"
    ),
    "account": queues.KEYS["account"]._replace(help="Account that owns the topic. None: the setting account."),
    "attributes": queues.KEYS["attributes"]._replace(help="Attributes, by their SNS names."),
    "tags": queues.KEYS["tags"]._replace(help="Tags of the topic."),
    "subscription": Key("", "Its subscriptions.", "tables with the following keys"),
}
SUBSCRIPTION_KEYS = {
    "queue": Key("", "Queue of the topic's account, declared or existing already; required.", "the name of a queue"),
    "filter": Key("", "Filter policy; an empty one removes it.", "a table, or JSON in quotes"),
    "filter_on": Key("attributes", "What filter is matched against.", " or ".join(FILTER_SCOPES)),
    "raw": Key("false", "Delivers body and attributes as published, without the envelope.", "true or false"),
    "dead_letter": Key("", 'Gets what queue does not take; "" removes it.', "the name of a queue"),
}
_SCOPE = re.compile("|".join(FILTER_SCOPES))


@dataclass(frozen=True, slots=True)
class DeclaredSubscription:
    """One `[[topic.subscription]]`. `attributes` have SNS's names. `dead_letter` None = not mentioned."""

    queue: str
    attributes: Mapping[str, str]
    dead_letter: str | None


@dataclass(frozen=True, slots=True)
class DeclaredTopic:
    """One `[[topic]]`. `attributes` have SNS's names."""

    name: str
    origin: str
    account: str
    attributes: Mapping[str, str]
    tags: Mapping[str, str]
    subscriptions: tuple[DeclaredSubscription, ...]


def read_topics(
    entries: object, origin: str, default_account: str, setting_names: frozenset[str] = frozenset()
) -> tuple[DeclaredTopic, ...]:
    """Raises ConfigError."""
    tables = read_tables(entries, "topic", KEYS, TOPIC_NAME, origin, setting_names)
    declared = tuple(_read_topic(table, default_account, setting_names) for table in tables)
    check_distinct(tables, [(topic.account, topic.name) for topic in declared])
    return declared


def _read_topic(table: Table, default_account: str, setting_names: frozenset[str]) -> DeclaredTopic:
    entries = table.values.get("subscription", [])
    tables = read_tables(
        entries, "topic.subscription", SUBSCRIPTION_KEYS, QUEUE_NAME, table.origin, setting_names, table
    )
    check_distinct(tables, [one.values["queue"] for one in tables])
    return DeclaredTopic(
        table.read_text("name", TOPIC_NAME),
        table.origin,
        table.read_text("account", ACCOUNT_ID) or default_account,
        table.read_texts("attributes"),
        table.read_texts("tags"),
        tuple(map(_read_subscription, tables)),
    )


def _read_subscription(table: Table) -> DeclaredSubscription:
    attributes, scope = {}, table.read_text("filter_on", _SCOPE)
    if "filter" in table.values:
        attributes = {"FilterPolicy": _read_filter(table), "FilterPolicyScope": FILTER_SCOPES[scope or "attributes"]}
    elif scope:
        raise ConfigError(f"{table.label}: filter_on ({table.origin}) needs filter")
    if "raw" in table.values:
        if not isinstance(table.values["raw"], bool):
            raise table.refuse("raw")
        attributes["RawMessageDelivery"] = str(table.values["raw"]).lower()
    dead_letter = table.read_text("dead_letter", QUEUE_NAME) if "dead_letter" in table.values else None
    return DeclaredSubscription(table.read_text("queue", QUEUE_NAME), attributes, dead_letter)


def _read_filter(table: Table) -> str:
    policy = table.values["filter"]
    if not isinstance(policy, str | dict):
        raise table.refuse("filter")
    if isinstance(policy, str):
        table.check_policies({"FilterPolicy": policy})
    try:
        return policy if isinstance(policy, str) else json.dumps(policy, ensure_ascii=False, allow_nan=False)
    except (TypeError, ValueError, RecursionError) as error:  # TOML has dates and infinity
        raise table.refuse("filter") from error
