"""Lifecycles: one row per message, with its send, first delivery and end. A message is identified by its address,
which never changes; a move to another queue ends one lifecycle and begins another.

    message events ──► sums ─┬─► simple: received at most once, nothing unusual (nearly all) ─┬─► lifecycles
                             └─► eventful: the order of events matters ──► transitions ───────┘

Sums are one hash aggregation whose buffers hold only numbers, because Spark would fall back to sorting for a text: a
queue is represented by its uid, a body's checksum by 128 bits of hash, and tenant, run and sender together by 128 bits
of hash, which a small table resolves. The checksum's text is kept only for eventful messages.
"""

from __future__ import annotations

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.common.staging import aggregate, broadcast_if_small, materialize
from spark_jobs.journal.tables import ARRIVED, HIDE_MS, IS_RECEIVE, QUEUE, event_in, is_event, with_pool_tenant

_LABELS = ["tenant", "run", "sender"]
_HAS_LABEL = "concat(tenant, run, sender) != ''"
_LABEL = ["label_1", "label_2"]
BODY = ["body_1", "body_2"]
"""A 128-bit hash of the checksum that a message was sent with."""
_CAME = ["came_1", "came_2"]
_WENT = ["went_1", "went_2"]
"""The same for what was received, and for what was moved."""
_BEGINS = event_in(EventName.SENT, ARRIVED)
_MOVES = event_in(EventName.MOVED)
_LIFECYCLE = [
    *("address", *QUEUE, "generation", "is_fifo", "tenant", "sequence", "run", "sender", "index", "is_known"),
    *("is_arrival", *BODY, "md5", "sent_ms", "visible_ms", "deliveries", "first_place", "first_received_ms"),
    *("received_md5_min", "received_md5_max", "deleted_ms", "expired_ms", "moved_ms", "is_pool"),
    *("shard", "pops"),
]
GONE_MS = 60_000
"""A purge or queue deletion takes up to this long (SQS); a send acknowledged after that went to an existing queue."""
_IS_EVENTFUL = (
    "receives > 1 OR given_back > 0 OR hide_ms <= received_ms OR deleted_ms < received_ms OR moved_ms < received_ms "
    "OR came_1 != body_1 OR came_2 != body_2 OR went_1 != body_1 OR went_2 != body_2 "
    "OR is_fifo AND (expired_ms IS NOT NULL OR moved_ms IS NOT NULL)"
)


def hashes(names: list[str], of: str, where: str = "true") -> list[str]:
    """As SQL: two columns of 64 bits each, with different seeds; null unless the condition holds."""
    return [f"if({where}, xxhash64({seed}, {of}), NULL) AS {name}" for seed, name in enumerate(names)]


def summarize_messages(message_events: DataFrame) -> DataFrame:
    """One row of numbers per message; `is_eventful`: the sums do not fully describe it."""
    numbered = message_events.selectExpr("*", *hashes(BODY, "md5"), *_label_hashes())
    summed = aggregate(
        numbered.where(~is_event(EventName.DOUBTFUL)),
        ["address"],
        *[f"max({name}) AS {name}" for name in ("uid", "is_fifo", "sequence", "index")],
        *map(_at_start, ("generation", *_LABEL)),
        *_common_columns(),
        f"count_if({IS_RECEIVE}) AS receives",
        f"count_if({event_in(EventName.GIVEN_BACK)}) AS given_back",
        f"min({HIDE_MS}) AS hide_ms",
        *[f"max(if({IS_RECEIVE}, {name}, NULL)) AS {name}" for name in ("receive_number", "received_ms")],
        *[f"max(if({IS_RECEIVE}, {name}, NULL)) AS {came}" for name, came in zip(BODY, _CAME, strict=True)],
        *[f"max(if({_MOVES}, {name}, NULL)) AS {went}" for name, went in zip(BODY, _WENT, strict=True)],
    )
    return summed.selectExpr("*", f"coalesce({_IS_EVENTFUL}, false) AS is_eventful")


def select_eventful(message_events: DataFrame, sums: DataFrame, how: str = "left_semi") -> DataFrame:
    """The message events of messages that their sums do not fully describe; with `left_anti`: of the others."""
    return message_events.join(broadcast_if_small(sums.where("is_eventful").select("address")), "address", how)


def build_lifecycles(transitions: DataFrame) -> DataFrame:
    """Lifecycles of eventful messages. `is_known`: the send or arrival is in the journal. Times in ms; null if it did
    not happen."""
    summed = aggregate(
        transitions.where(~is_event(EventName.DOUBTFUL)).selectExpr("*", *hashes(BODY, "md5")),
        ["address"],
        *map(_at_start, (*QUEUE, "generation", "is_fifo", *_LABELS, "sequence", "index")),
        *_common_columns(),
        f"max(if({_BEGINS}, md5, NULL)) AS md5",
        "count_if(is_delivery) AS deliveries",
        "min(if(is_delivery, receive_number, NULL)) AS first_place",
        "min(if(is_delivery, received_ms, NULL)) AS first_received_ms",
        f"min(if(is_delivery OR {_MOVES}, md5, NULL)) AS received_md5_min",
        f"max(if(is_delivery OR {_MOVES}, md5, NULL)) AS received_md5_max",
    )
    return with_pool_tenant(summed.selectExpr(*_LIFECYCLE))


def build_simple_lifecycles(sums: DataFrame, message_events: DataFrame, stage: str) -> DataFrame:
    """Lifecycles of messages that are not eventful. `stage` is a directory for intermediate files."""
    queues = materialize(message_events.select(*QUEUE).distinct(), f"{stage}/names")
    texts = message_events.where(_HAS_LABEL).select(*_LABELS).distinct()
    labels = materialize(texts.selectExpr(*_label_hashes(), "*"), f"{stage}/labels")
    told = {
        "deliveries": "receives",
        "first_place": "receive_number",
        "first_received_ms": "received_ms",
        **dict.fromkeys(("md5", "received_md5_min", "received_md5_max"), "string(NULL)"),
        **{name: f"coalesce({name}, '')" for name in _LABELS},
    }
    named = sums.where("NOT is_eventful").join(queues, "uid").join(labels, _LABEL, "left")
    return with_pool_tenant(named.selectExpr(*[f"{told.get(name, name)} AS {name}" for name in _LIFECYCLE]))


def find_purges(events: DataFrame) -> DataFrame:
    """For each queue (`uid`) that was purged or deleted: `purged_below`, the remaining generation; `purged_ms`, when it
    was last purged; and `queue_deleted_ms`; null if it was not."""
    is_purged = event_in(EventName.PURGED)
    return aggregate(
        events.where(is_event(EventName.PURGED, EventName.QUEUE_DELETED)),
        ["uid"],
        f"max(if({is_purged}, generation, NULL)) AS purged_below",
        f"max(if({is_purged}, at_ms, NULL)) AS purged_ms",
        f"min(if({is_purged}, NULL, at_ms)) AS queue_deleted_ms",
    )


def with_fate(lifecycles: DataFrame, gone: DataFrame) -> DataFrame:
    """Adds `fate`: what ended them, "" = nothing yet, and `ended_ms`: when. `gone` is the result of `find_purges`. A
    message sent more than GONE_MS after its queue was purged or deleted is not ended by that."""
    is_purged = f"generation < purged_below AND coalesce(sent_ms <= purged_ms + {GONE_MS}, true)"
    is_dropped = f"queue_deleted_ms IS NOT NULL AND coalesce(sent_ms <= queue_deleted_ms + {GONE_MS}, true)"
    fate = f"""CASE
        WHEN deleted_ms IS NOT NULL THEN 'deleted'
        WHEN moved_ms IS NOT NULL THEN 'moved'
        WHEN expired_ms IS NOT NULL THEN 'expired'
        WHEN {is_purged} THEN 'purged'
        WHEN {is_dropped} THEN 'queue deleted'
        ELSE '' END"""
    ended_ms = f"coalesce(deleted_ms, moved_ms, expired_ms, if({is_purged}, purged_ms, queue_deleted_ms))"
    joined = lifecycles.join(F.broadcast(gone), "uid", "left")
    told = joined.withColumns({"fate": F.expr(fate), "ended_ms": F.expr(f"if({fate} != '', {ended_ms}, NULL)")})
    return told.drop("purged_below", "purged_ms", "queue_deleted_ms")


def _label_hashes() -> list[str]:
    return hashes(_LABEL, ", ".join(_LABELS), _HAS_LABEL)


def _at_start(name: str) -> str:
    return f"coalesce(max(if({_BEGINS}, {name}, NULL)), max({name})) AS {name}"


def _common_columns() -> list[str]:
    """Aggregates over the events of any message. `is_pool` is by any event, since a queue may become a pool while the
    message waits; it and `shard` are null in the events of a stream's older state. A pop has deleted its message, even
    if its node was killed before it recorded that."""
    return [
        f"max({_BEGINS}) AS is_known",
        f"max({event_in(ARRIVED)}) AS is_arrival",
        *[f"max(if({_BEGINS}, {name}, NULL)) AS {name}" for name in (*BODY, "visible_ms")],
        f"min(if({_BEGINS}, at_ms, NULL)) AS sent_ms",
        "coalesce(max(is_pool), false) AS is_pool",
        "coalesce(max(shard), 0) AS shard",
        f"count_if({IS_RECEIVE} AND is_pop) AS pops",
        f"min(if({event_in(EventName.DELETED)} OR is_pop, at_ms, NULL)) AS deleted_ms",
        f"min(if({event_in(EventName.EXPIRED)}, at_ms, NULL)) AS expired_ms",
        f"min(if({_MOVES}, at_ms, NULL)) AS moved_ms",
    ]
