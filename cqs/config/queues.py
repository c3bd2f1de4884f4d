"""Queues declared in the TOML file, created when the server starts:

    [[queue]]
    name = "orders"
    attributes = { VisibilityTimeout = 60 }
    tags = { team = "shop" }
    dead_letter = "orders-dead"
    max_receive_count = 5

    [[queue]]
    name = "orders-dead"

Only the form is checked here. The attributes are the API's, and it checks their values
(`cqs.server.runtime.declared_queues`).
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from cqs.config.tables import Key, Table, check_distinct, read_tables
from cqs.config.units import convert_attributes
from cqs.errors import ConfigError
from cqs.model.identity import ACCOUNT_ID
from cqs.model.limits import QUEUE_NAME, REDRIVE_COUNT_DEFAULT, REDRIVE_COUNT_MAX, REDRIVE_COUNT_MIN

KEYS = {
    "name": Key(
        "",
        "Name of the queue; required.",
        "1 to 80 letters, digits, - and _, ending in .fifo for a FIFO queue",
    ),
    "account": Key("", "Account that owns the queue. The default is the setting `account`.", "twelve digits in quotes"),
    "attributes": Key(
        "",
        "Attributes, by their SQS names. Times and sizes take units.",
        "a table of names and strings, numbers or booleans",
    ),
    "tags": Key("", "Tags of the queue.", "a table of names and strings, numbers or booleans"),
    "dead_letter": Key(
        "",
        "Dead-letter queue in the same account. It must already exist or be declared anywhere in this file. A new "
        "dead-letter queue keeps messages for 14 days by default.",
        "the name of a queue",
    ),
    "max_receive_count": Key(
        str(REDRIVE_COUNT_DEFAULT),
        "Number of receives after which a message moves to the dead-letter queue. Requires dead_letter.",
        f"a whole number from {REDRIVE_COUNT_MIN} to {REDRIVE_COUNT_MAX}",
    ),
}


@dataclass(frozen=True, slots=True)
class DeclaredQueue:
    """Describes a queue that the server creates at its start, as a `[[queue]]` declares it. `attributes` have SQS's
    names."""

    name: str
    origin: str
    account: str
    attributes: Mapping[str, str] = field(default_factory=dict)
    tags: Mapping[str, str] = field(default_factory=dict)
    dead_letter: str = ""
    receive_count_max: int = REDRIVE_COUNT_DEFAULT
    is_in_file: bool = True
    """False for a queue that the setting `queues` only names."""


def read_queues(
    entries: object, origin: str, default_account: str, setting_names: frozenset[str] = frozenset()
) -> tuple[DeclaredQueue, ...]:
    """Returns all declared queues, each dead-letter queue before the queues that use it. Raises ConfigError."""
    tables = read_tables(entries, "queue", KEYS, QUEUE_NAME, origin, setting_names)
    declared = [_read_queue(table, default_account) for table in tables]
    keys = [(queue.account, queue.name) for queue in declared]
    check_distinct(tables, keys)
    return tuple(_in_order(declared, dict(zip(keys, declared, strict=True))))


def _read_queue(table: Table, default_account: str) -> DeclaredQueue:
    count = table.values.get("max_receive_count", REDRIVE_COUNT_DEFAULT)
    if isinstance(count, bool) or not isinstance(count, int) or not REDRIVE_COUNT_MIN <= count <= REDRIVE_COUNT_MAX:
        raise table.refuse("max_receive_count")
    if "max_receive_count" in table.values and "dead_letter" not in table.values:
        raise ConfigError(f"{table.label}: max_receive_count ({table.origin}) needs dead_letter, the name of a queue")
    return DeclaredQueue(
        table.read_text("name", QUEUE_NAME),
        table.origin,
        table.read_text("account", ACCOUNT_ID) or default_account,
        convert_attributes(table.read_texts("attributes")),
        table.read_texts("tags"),
        table.read_text("dead_letter", QUEUE_NAME),
        count,
    )


def _in_order(declared: list[DeclaredQueue], by_key: Mapping[tuple[str, str], DeclaredQueue]) -> list[DeclaredQueue]:
    """Returns each queue after its dead-letter queue, otherwise as written."""
    ordered: dict[tuple[str, str], DeclaredQueue] = {}
    for first in declared:
        chain: list[DeclaredQueue] = []
        queue: DeclaredQueue | None = first
        while queue is not None and (queue.account, queue.name) not in ordered:
            if queue in chain:
                names = " → ".join(link.name for link in [*chain, queue])
                raise ConfigError(
                    f"queue {queue.name!r}: the dead-letter queues form a cycle ({names}; {queue.origin})"
                )
            chain.append(queue)
            queue = by_key.get((queue.account, queue.dead_letter)) if queue.dead_letter != queue.name else None
        for link in reversed(chain):
            ordered[link.account, link.name] = link
    return list(ordered.values())
