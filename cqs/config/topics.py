"""Topics declared in the TOML file, created when the server starts:

    [[topic]]
    name = "events"

    [[topic.subscription]]
    queue = "orders"
    filter = { kind = ["order"] }
    raw = true

Only the form is checked here. The service checks attributes and filters (`cqs.server.runtime.declared_topics`).
"""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import date

from cqs.config import queues
from cqs.config.tables import Key, Table, check_distinct, read_tables
from cqs.errors import ConfigError
from cqs.model.history import ARCHIVE_POLICY, REPLAY_POLICY
from cqs.model.identity import ACCOUNT_ID
from cqs.model.limits import QUEUE_NAME, TOPIC_NAME
from cqs.model.topic import mask_password, redact_url

FILTER_SCOPES = {"attributes": "MessageAttributes", "body": "MessageBody"}
KEYS = {
    "name": Key(
        "", "Name of the topic; required.", "1 to 256 letters, digits, - and _, ending in .fifo for a FIFO topic"
    ),
    "account": queues.KEYS["account"]._replace(
        help="Account that owns the topic. The default is the setting `account`."
    ),
    "attributes": queues.KEYS["attributes"]._replace(help="Attributes, by their SNS names."),
    "tags": queues.KEYS["tags"]._replace(help="Tags of the topic."),
    "subscription": Key("", "Its subscriptions.", "tables with the following keys"),
}
SUBSCRIPTION_KEYS = {
    "queue": Key(
        "",
        "Queue to subscribe. It must belong to the topic's account, and be declared or already exist.",
        "the name of a queue",
    ),
    "url": Key("", "URL of a webhook to subscribe. Give either queue or url.", "an http or https URL"),
    "filter": Key("", "Filter policy. An empty value removes the policy.", "a table, or JSON in quotes"),
    "filter_on": Key(
        "attributes", "Part of the message that the filter is matched against.", " or ".join(FILTER_SCOPES)
    ),
    "raw": Key("false", "Deliver the body and attributes as published, without SNS's JSON envelope.", "true or false"),
    "dead_letter": Key(
        "",
        "Queue for messages that the subscriber refuses. An empty value removes the redrive policy.",
        "the name of a queue",
    ),
    "delivery_policy": Key(
        "", "DeliveryPolicy of a webhook. An empty value removes the policy.", "a table, or JSON in quotes"
    ),
    "replay_policy": Key(
        "",
        "ReplayPolicy, for a topic with a history. It is replayed once, not at each start. An empty value removes it.",
        "a table, or JSON in quotes",
    ),
    "optional": Key(
        "false", "If true, the server starts with a warning even if it refuses this subscription.", "true or false"
    ),
}
WEBHOOK_URL = re.compile(r"https?://\S+")
_SCOPE = re.compile("|".join(FILTER_SCOPES))


@dataclass(frozen=True, slots=True)
class DeclaredSubscription:
    """Describes a `[[topic.subscription]]`, which has either a `queue`, or a `url` with its password. `attributes` have
    SNS's names. `dead_letter` is None if the table does not mention it."""

    queue: str
    attributes: Mapping[str, str]
    dead_letter: str | None
    url: str = field(default="", repr=False)
    is_optional: bool = False

    @property
    def label(self) -> str:
        """Its subscriber, with no more of a URL than its host."""
        return self.queue or redact_url(self.url)


@dataclass(frozen=True, slots=True)
class DeclaredTopic:
    """Describes a topic that the server creates at its start, as a `[[topic]]` declares it. `attributes` have SNS's
    names."""

    name: str
    origin: str
    account: str
    attributes: Mapping[str, str]
    tags: Mapping[str, str]
    subscriptions: tuple[DeclaredSubscription, ...]


def read_topics(
    entries: object, origin: str, default_account: str, setting_names: frozenset[str] = frozenset()
) -> tuple[DeclaredTopic, ...]:
    """Returns the declared topics with their subscriptions. Raises ConfigError."""
    tables = read_tables(entries, "topic", KEYS, TOPIC_NAME, origin, setting_names)
    declared = tuple(_read_topic(table, default_account, setting_names) for table in tables)
    check_distinct(tables, [(topic.account, topic.name) for topic in declared])
    return declared


def _read_topic(table: Table, default_account: str, setting_names: frozenset[str]) -> DeclaredTopic:
    entries = table.values.get("subscription", [])
    tables = read_tables(
        entries, "topic.subscription", SUBSCRIPTION_KEYS, QUEUE_NAME, table.origin, setting_names, table, _name_webhook
    )
    check_distinct(tables, [mask_password(str(one.values.get("url", one.label))) for one in tables])
    given = table.values.get("attributes")
    if isinstance(given, dict) and isinstance(given.get(ARCHIVE_POLICY), dict):
        policy = json.dumps(given[ARCHIVE_POLICY], default=str)
        table = replace(table, values={**table.values, "attributes": given | {ARCHIVE_POLICY: policy}})
    return DeclaredTopic(
        table.read_text("name", TOPIC_NAME),
        table.origin,
        table.read_text("account", ACCOUNT_ID) or default_account,
        table.read_texts("attributes"),
        table.read_texts("tags"),
        tuple(map(_read_subscription, tables)),
    )


def _name_webhook(entry: Mapping[str, object]) -> str:
    """Returns what errors call a webhook, or an empty string for a queue. It does so also for a URL that is mistyped or
    under the wrong key, so that no error quotes its secrets."""
    url = str(entry.get("url", entry.get("queue", "")))
    if WEBHOOK_URL.match(url):
        return redact_url(url)
    return "url" if "url" in entry else ""


def _read_subscription(table: Table) -> DeclaredSubscription:
    attributes, scope, url = {}, table.read_text("filter_on", _SCOPE), _read_url(table)
    if "filter" in table.values:
        policy = _read_document(table, "filter", "FilterPolicy")
        attributes = {"FilterPolicy": policy, "FilterPolicyScope": FILTER_SCOPES[scope or "attributes"]}
    elif scope:
        raise ConfigError(f"{table.label}: filter_on ({table.origin}) needs filter")
    if "raw" in table.values:
        attributes["RawMessageDelivery"] = str(_read_switch(table, "raw")).lower()
    if "delivery_policy" in table.values:
        if not url:
            raise ConfigError(f"{table.label}: delivery_policy ({table.origin}) needs url")
        policy = _read_document(table, "delivery_policy", "DeliveryPolicy")
        attributes["DeliveryPolicy"] = "" if policy == "{}" else policy
    if "replay_policy" in table.values:
        attributes[REPLAY_POLICY] = _read_document(table, "replay_policy", REPLAY_POLICY)
    dead_letter = table.read_text("dead_letter", QUEUE_NAME) if "dead_letter" in table.values else None
    queue = table.read_text("queue", QUEUE_NAME)
    return DeclaredSubscription(queue, attributes, dead_letter, url, _read_switch(table, "optional"))


def _read_url(table: Table) -> str:
    """Returns a webhook's URL, or an empty string for a queue's subscription. An error does not quote the value."""
    if not _name_webhook(table.values):
        return ""
    url = table.values.get("url")
    if "queue" in table.values:
        raise ConfigError(f"{table.label}: ({table.origin}) a webhook has url in place of queue")
    if not isinstance(url, str) or not WEBHOOK_URL.fullmatch(url):
        raise ConfigError(f"{table.label}: url ({table.origin}) can't be used; expected {table.keys['url'].expects}")
    return url


def _read_switch(table: Table, key: str) -> bool:
    value = table.values.get(key, False)
    if not isinstance(value, bool):
        raise table.refuse(key)
    return value


def _read_document(table: Table, key: str, attribute: str) -> str:
    policy = table.values[key]
    if not isinstance(policy, str | dict):
        raise table.refuse(key)
    if isinstance(policy, dict) and attribute == REPLAY_POLICY:
        policy = {name: value.isoformat() if isinstance(value, date) else value for name, value in policy.items()}
    if isinstance(policy, str):
        table.check_policies({attribute: policy})
    try:
        return policy if isinstance(policy, str) else json.dumps(policy, ensure_ascii=False, allow_nan=False)
    except (TypeError, ValueError, RecursionError) as error:  # TOML has dates and infinity
        raise table.refuse(key) from error
