"""The one row for each message, on which every check is made. A message is identified by its address, which never
changes; a move to another queue ends one message and begins another.

    steps ─┬─► by queue ──────────────────────────────────────────┐
           └─► shuffled once by address, in order of time ─► row ─┴─► with its fate

Each step sees the state that the ones before it left:

    sent ── received (hidden until 30) ── hidden (until 5) ── received at 6 …
                                                              previous_until_ms = 5: correctly visible again

A receive whose message was released does not count, and a repeat with the same attempt ID (same receive number) is the
same receive.
"""

from __future__ import annotations

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from spark_jobs.checks.window import Window, is_within
from spark_jobs.common.staging import aggregate, partition_by
from spark_jobs.journal.tables import (
    ARRIVED,
    BEGINS,
    IS_HIDE,
    IS_HISTORY,
    IS_RECEIVE,
    QUEUE,
    STORED,
    TIME_MS,
    event_in,
    sent_at_ms,
)

LIVES = [
    *("uid", "address", "account", "queue", "generation", "is_fifo", "tenant", "sequence", "run", "sender", "index"),
    *("is_known", "is_arrival", "md5", "sent_ms", "visible_ms", "deliveries", "first_place", "first_received_ms"),
    *("received_md5_min", "received_md5_max", "deleted_ms", "expired_ms", "moved_ms", "is_pool", "shard", "pops"),
    *("fate", "ended_ms", "may_have_ended"),
]
"""The columns that are published."""
CALL_COUNTS = ("receives", "empty", "given_back")
GONE_MS = 60_000
"""A purge or queue deletion takes up to this long (SQS); a send acknowledged after that went to an existing queue."""
_IN_DOUBT = "a purge or deletion of its queue had an unknown outcome"
_BY_AGE = "it is older than any retention period"
_LATER_MD5 = ("received_md5_min", "received_md5_max", "stored_md5")
_IN_ORDER = [
    *("time_ms", "receive_number", "at_ms", "number", "event", "received_ms", "hidden_until_ms", "begun_ms"),
    *("sequence", "writer", "call"),
]


def _of(function: str, value: str, condition: str, name: str) -> str:
    """An aggregate over the steps that meet the condition; null without any."""
    return f"{function}(if({condition}, {value}, NULL)) AS {name}"


def summarize_queues(steps: DataFrame, is_in: str, until_ms: int | None) -> DataFrame:
    """One row per queue. CALL_COUNTS and `is_silent` are of the steps that meet the condition `is_in`. `oldest_ms`: the
    latest that a server recorded by `until_ms`; 0 if one did only later, and null if none did. `behind_ms`: how far a
    node's clock is behind its cache's at least, since a receive is logged after it was taken."""
    is_empty, is_purge = event_in(EventName.RECEIVED_NOTHING), event_in(EventName.PURGED)
    is_asked, is_doubt = f"({IS_RECEIVE} OR {is_empty})", event_in(EventName.QUEUE_DOUBTFUL)
    is_in_time = "true" if until_ms is None else f"at_ms <= {until_ms}"
    empty = f"coalesce(sum(if({is_empty} AND {is_in}, count, 0)), 0)"
    return aggregate(
        steps,
        QUEUE,
        f"count_if({IS_RECEIVE} AND number = call AND {is_in}) + {empty} AS receives",
        f"{empty} AS empty",
        f"count_if({event_in(EventName.GIVEN_BACK)} AND {is_in}) AS given_back",
        f"max({event_in(EventName.SENT)} AND {is_in}) AND NOT max({is_asked} AND {is_in}) AS is_silent",
        _of("max", "received_ms - at_ms", event_in(EventName.RECEIVED), "behind_ms"),
        _of("max", f"if({is_empty} AND received_ms > 0, received_ms, at_ms)", is_asked, "asked_ms"),
        _of("max", f"if({is_in_time}, oldest_ms, 0)", event_in(EventName.ALIVE), "oldest_ms"),
        _of("max", "generation", is_purge, "purged_below"),
        _of("max", "at_ms", is_purge, "purged_ms"),
        _of("min", "at_ms", event_in(EventName.QUEUE_DELETED), "queue_deleted_ms"),
        _of("max", "generation", is_doubt, "doubted_generation"),
        _of("max", "at_ms", is_doubt, "doubted_ms"),
        "coalesce(max(is_pop OR is_single_delivery), false) AS has_pops",
        "coalesce(max(is_fifo), false) AS has_fifo",
        "coalesce(max(is_pool), false) AS has_pool",
        *[
            f"min(if({BEGINS}, xxhash64({name}), NULL)) != max(if({BEGINS}, xxhash64({name}), NULL)) AS has_{name}s"
            for name in ("tenant", "run")
        ],
    )


def build_messages(
    steps: DataFrame, queues: DataFrame, skew_ms: int = 0, dropped_ms: int = 0, window: Window | None = None
) -> DataFrame:
    """One row per address, with clocks that differ by up to `skew_ms`. Times are in ms; null if it did not happen.
    `dropped_ms`: the store may have dropped by itself what was sent before this.

        is_heard         something is known to have happened to it. Others were only stored, doubted or answered with
        is_known         its send or arrival is in the journal
        fate             what ended it, "" = nothing yet
        may_have_ended   how one without a fate may have ended, "" = in no way
        is_passed        it has no fate, and the `oldest_ms` of its queue is later
        md5              as it was sent; like the later checksums, only if one of them differs
    """
    own = _summarize(_follow(_gather(steps.where("address != ''")), skew_ms), window)
    by_uid = aggregate(queues, ["uid"], *[f"max({name}) AS {name}" for name in queues.columns if name != "uid"])
    rows = own.join(F.broadcast(by_uid), "uid", "left")
    is_purged = f"generation < purged_below AND coalesce(sent_ms <= purged_ms + {GONE_MS}, true)"
    is_dropped = f"queue_deleted_ms IS NOT NULL AND coalesce(sent_ms <= queue_deleted_ms + {GONE_MS}, true)"
    is_in_doubt = f"generation <= doubted_generation AND coalesce(sent_ms <= doubted_ms + {GONE_MS}, true)"
    ended = rows.selectExpr(
        "*",
        f"""CASE WHEN NOT is_heard THEN '' WHEN deleted_ms IS NOT NULL THEN 'deleted'
            WHEN moved_ms IS NOT NULL THEN 'moved' WHEN expired_ms IS NOT NULL THEN 'expired'
            WHEN {is_purged} THEN 'purged' WHEN {is_dropped} THEN 'queue deleted' ELSE '' END AS fate""",
    )
    is_changed = " OR ".join(f"{name} != md5" for name in _LATER_MD5)
    emptied_ms = f"if({is_purged}, purged_ms, queue_deleted_ms)"
    is_older = f"greatest(sent_ms + {skew_ms}, {sent_at_ms()}) < oldest_ms"
    told = {
        "ended_ms": f"if(fate = '', NULL, coalesce(deleted_ms, moved_ms, expired_ms, {emptied_ms}))",
        "may_have_ended": f"""CASE WHEN fate != '' THEN '' WHEN {is_in_doubt} THEN '{_IN_DOUBT}'
            WHEN {sent_at_ms()} < {dropped_ms} THEN '{_BY_AGE}' ELSE '' END""",
        "is_passed": f"fate = '' AND is_known AND coalesce({is_older}, false)",
        "tenant": "if(is_pool, substring_index(tenant, '/', 1), tenant)",  # `cqs.pool.tenant_of`
        **{name: f"if({is_changed}, {name}, NULL)" for name in ("md5", *_LATER_MD5)},
    }
    kept = *own.columns, "account", "queue", "fate", "asked_ms", "has_pops", "has_tenants", "has_runs"
    return ended.selectExpr(*[f"{value} AS {name}" for name, value in ({name: name for name in kept} | told).items()])


def _only(steps: str, *names: EventName | str) -> str:
    return f"filter({steps}, s -> s.{event_in(*names)})"


def _gather(steps: DataFrame) -> DataFrame:
    """One row per address with its steps by kind, each an array in order of time."""
    step = (
        f"struct({TIME_MS} AS time_ms, receive_number, at_ms, number, event, received_ms, hidden_until_ms, begun_ms, "
        "sequence, xxhash64(node, incarnation) AS writer, "
        "if(is_fifo, concat_ws('/', node, incarnation, call), NULL) AS call, "
        "md5, visible_ms, generation, tenant, run, sender, index, message_id, is_pop)"
    )
    rows = aggregate(
        partition_by(steps.selectExpr("address", "uid", "shard", "is_fifo", "is_pool", f"{step} AS step"), "address"),
        ["address"],
        "sort_array(collect_list(step)) AS steps",
        "max(uid) AS uid",
        "coalesce(max(shard), 0) AS shard",
        *[f"coalesce(max({name}), false) AS {name}" for name in ("is_fifo", "is_pool")],
    )
    is_counted = f"s.{IS_HISTORY} AND NOT array_contains(released.receive_number, s.receive_number)"
    rows = rows.selectExpr("*", f"{_only('steps', EventName.GIVEN_BACK)} AS released")
    rows = rows.selectExpr(
        "*", f"filter(steps, s -> {is_counted}) AS history", f"filter(steps, s -> NOT s.{IS_HISTORY}) AS others"
    )
    return rows.selectExpr(
        "*",
        f"{_only('history', EventName.SENT, ARRIVED)} AS sends",
        f"{_only('history', EventName.RECEIVED, EventName.FROM_STORE)} AS receives",
        f"{_only('history', EventName.DELETED, EventName.MOVED, EventName.EXPIRED)} AS ends",
    )


def _narrow(is_replay: str = "false") -> str:
    """What the checks of order need of the step `s`. Such steps compare by time."""
    return f"struct({', '.join(f's.{name}' for name in _IN_ORDER)}, {is_replay} AS is_replay)"


def _follow(rows: DataFrame, skew_ms: int) -> DataFrame:
    """Adds `taken`, the deliveries; `gone`, the first delete or move; `holds`, the receives and changes of visibility,
    only if their order matters; and `redeliveries`, the deliveries that follow one of these, with the state that they
    met. `stepped_ms` is how much earlier than a delivery its end is, although the same server logged it later."""
    is_replay = "coalesce(get(receives, i - 1).receive_number = s.receive_number, false)"
    hides = _only("history", EventName.HIDDEN)
    holds = f"concat(transform(receives, (s, i) -> {_narrow(is_replay)}), transform({hides}, s -> {_narrow()}))"
    is_eventful = "is_fifo OR size(receives) > 1 OR get(history, 1) != get(receives, 0)"
    rows = rows.selectExpr(
        "*",
        f"filter(receives, (s, i) -> NOT {is_replay}) AS taken",
        f"get(transform({_only('ends', EventName.DELETED, EventName.MOVED)}, s -> {_narrow()}), 0) AS gone",
        f"if({is_eventful} OR size(sends) = 0, sort_array({holds}), array()) AS holds",
    )
    is_shown = f"h.{IS_HIDE} AND h.hidden_until_ms <= h.at_ms AND abs(h.time_ms - s.time_ms) <= {skew_ms}"
    until_ms = "get(holds, i - 1).hidden_until_ms"
    met = f"""if(s.{IS_RECEIVE} AND NOT s.is_replay AND (i > 0 OR gone < s), struct(
        s.event, s.received_ms, get(holds, i - 1).event AS previous_event,
        if(s.received_ms < {until_ms} AND exists(holds, h -> {is_shown}), s.time_ms, {until_ms})
            AS previous_until_ms,
        if(gone < s, gone.at_ms, NULL) AS deleted_before_ms), NULL)"""
    is_stepped = "gone < s AND s.writer = gone.writer AND s.number < gone.number"
    return rows.selectExpr(
        "*",
        f"array_compact(transform(holds, (s, i) -> {met})) AS redeliveries",
        f"array_max(filter(holds, s -> s.{IS_RECEIVE} AND {is_stepped}).received_ms) - gone.at_ms AS stepped_ms",
    )


def _summarize(rows: DataFrame, window: Window | None) -> DataFrame:
    """A pop has deleted its message, even if its node was killed before it recorded that. `timeline` is for the checks
    of FIFO, as is `left_after_ms`: until when the message was hidden when it was moved or expired."""
    moves, doubts = _only("ends", EventName.MOVED), _only("others", EventName.DOUBTFUL)
    stored, pops = _only("others", STORED), "filter(receives, s -> s.is_pop)"
    left_ms = f"get({_only('ends', EventName.MOVED, EventName.EXPIRED)}, 0).time_ms"
    labels = {"generation": "0L", "tenant": "''", "sequence": "0L", "run": "''", "sender": "''", "index": "-1L"}
    return rows.selectExpr(
        *("address", "uid", "shard", "is_fifo", "is_pool", "redeliveries", "stepped_ms", "gone.at_ms AS gone_ms"),
        *[
            f"coalesce(get(sends, 0).{name}, array_max(steps.{name}), {none}) AS {name}"
            for name, none in labels.items()
        ],
        *[f"get(sends, 0).{name} AS {name}" for name in ("visible_ms", "message_id")],
        "nullif(get(sends, 0).md5, '') AS md5",  # A server that encrypts messages records none.
        "get(sends, 0).at_ms AS sent_ms",
        "size(history) > 0 AS is_heard",
        "size(sends) > 0 AS is_known",
        f"array_contains(sends.event, '{ARRIVED}') AS is_arrival",
        f"size({stored}) > 0 AS is_stored",
        f"array_max({stored}.md5) AS stored_md5",
        "bigint(size(taken)) AS deliveries",
        "array_min(taken.receive_number) AS first_place",
        "get(taken, 0).received_ms AS first_received_ms",
        *[
            f"array_{end}(array_remove(concat(taken.md5, {moves}.md5), '')) AS received_md5_{end}"
            for end in ("min", "max")
        ],
        f"bigint(size({pops})) AS pops",
        f"array_contains(released.is_pop, true) AND size({pops}) = 0 AND size(history) > 0 AS is_unanswered",
        f"least(get({_only('ends', EventName.DELETED)}, 0).at_ms, array_min({pops}.at_ms)) AS deleted_ms",
        f"get({_only('ends', EventName.EXPIRED)}, 0).at_ms AS expired_ms",
        f"get({moves}, 0).at_ms AS moved_ms",
        f"array_max({doubts}.at_ms) AS doubtful_ms",
        f"array_min({_only('others', EventName.DEDUPLICATED)}.at_ms) AS answered_ms",
        "greatest(array_max(steps.at_ms), array_max(steps.received_ms)) AS last_ms",
        f"exists(concat(history, released), s -> {is_within(window, 's.at_ms')}) AS is_active",
        f"exists(receives, s -> {is_within(window, 's.at_ms')}) AS is_received_now",
        f"if(is_fifo, concat(holds, transform(concat(sends, ends, {doubts}), s -> {_narrow()})), NULL) AS timeline",
        f"try_element_at(filter(holds, s -> s.time_ms <= {left_ms}), -1).hidden_until_ms AS left_after_ms",
    )
