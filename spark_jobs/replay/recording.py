"""Turns a part of a journal into the plan of a replay, and measures what was recorded.

The plan lists the queues and topics to create. An entry is one message of a send or publish, and a repeat is a later
send of it that was deduplicated. A copy is the message that one queue got of a publish.

    sends + their later events ─► messages ─┬─ sent directly ──────────┬─► entries, and their repeats ─► calls
                                            └─ copies, by publish ─────┘

Only figures of queues and topics come to the driver.
"""

import json
import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import msgspec
from pyspark.sql import Column, DataFrame, SparkSession
from pyspark.sql import functions as F

from cqs.events import DEFINITION_REPEAT_MS, DUPLICATE, Definition, EventName
from cqs.model.limits import DELAY_S_MAX, TOPIC_MESSAGE_SIZE_DEFAULT
from cqs.model.topic import INTERNAL_ACCOUNTS, WEBHOOK_ACCOUNT
from cqs.util.plural import counted
from spark_jobs.clients.performance import CallCount, Performance, measure_buckets, select_flow
from spark_jobs.common.errors import NoJournal
from spark_jobs.common.staging import aggregate, collect_all, materialize, union_all
from spark_jobs.journal.integrity import Gap, GapKind
from spark_jobs.journal.pruning import TimeRange
from spark_jobs.journal.reader import Journal, read_journal
from spark_jobs.journal.tables import IS_ARCHIVED, IS_RECEIVE, TIME_MS, event_in, sent_at_ms
from spark_jobs.replay import recorded_consumers
from spark_jobs.replay.plan import STEP_ACTIONS, Plan, QueuePlan, TopicPlan

EVENTS_MAX = 2_000
"""The most events that are replayed for one message, whose body has to hold them."""
_BEAT_MS = 10_000
_OPEN_ENDS, _OPEN_MS = (GapKind.NO_END, GapKind.NO_LAST), 2 * _BEAT_MS
_OF_ALIVE = (
    "at_ms",
    "incarnation",
    "number",
    "message_id",
    "batch_size",
    "batch_ids",
    "definition",
    "calls",
    "consumers",
)
_HELD_MS = f"if(begun_ms > 0, begun_ms, {TIME_MS})"
"""A FIFO delete counts from its begin, or each replayed one would hold up its group for two latencies."""
_COPY = "struct(queue, delay_ms, events)"
_CALLS = "array<struct<action string, failed long, buckets array<array<double>>>>"
_NOT_REPEATED = {
    EventName.PURGED: ("purge is", "purges are"),
    EventName.QUEUE_DELETED: ("deletion of a queue is", "deletions of queues are"),
    EventName.EXPIRED: ("expiry is", "expiries are"),
}
Rows = dict[str, list[dict[str, Any]]]


@dataclass(frozen=True, slots=True)
class Selection:
    """Selects a part of a journal by time and by queue. `patterns` match queue names with * and ?, and without any, all
    queues are selected."""

    since_ms: int = 0
    until_ms: int = 1 << 62
    patterns: Sequence[str] = ()

    def matches(self, name: str) -> Column:
        parts = [re.escape(one).replace(r"\*", ".*").replace(r"\?", ".") for one in self.patterns]
        return F.expr(name).rlike(f"^({'|'.join(parts) or '.*'})$")


@dataclass(frozen=True, slots=True)
class Recording:
    """Holds a part of a journal, ready to be replayed. `calls` has the columns `offset_ms`, `key`, `place` (the order
    within a millisecond) and `call`, which is a `Call` or `ConsumerCall` as JSON."""

    plan: Plan
    calls: DataFrame
    performance: Performance
    length_ms: int


def read_source(spark: SparkSession, folders: Sequence[str], part: Selection, stage: str) -> Journal:
    """Reads the journal files that may hold the selected part, from directories or a `journal_url`. Servers may be
    running. Raises JobError."""
    until_ms = None if part.until_ms == Selection().until_ms else part.until_ms + 3 * _BEAT_MS  # past a long poll
    reach = TimeRange(max(0, part.since_ms - DEFINITION_REPEAT_MS - _BEAT_MS), until_ms)
    return read_journal(spark, folders, stage, reach)


def read_recording(
    journal: Journal, part: Selection, stage: str, source: str, speed: float = 1.0, *, is_prompt: bool = False
) -> Recording:
    """Plans the replay. `is_prompt`: consumers take messages as they come. `stage` is a directory for intermediate
    files. Raises NoJournal, which names `source`, if nothing was sent."""
    is_within = F.col("at_ms").between(part.since_ms, part.until_ms)
    events = journal.events.where(is_within & part.matches("queue") & ~F.col("account").isin(*INTERNAL_ACCOUNTS))
    events = events.where(f"NOT {IS_ARCHIVED}")  # Its delete is repeated.
    events = materialize(events.withColumn("queue", F.expr("concat(account, '/', queue)")), f"{stage}/events")
    if events.where(event_in(EventName.SENT)).isEmpty():
        chosen = "" if part == Selection() else " in the chosen time and queues"
        raise NoJournal(f"No message was sent{chosen} according to {source}: there is nothing to play.")
    publishes = events.limit(0)
    if journal.publishes is not None:
        publishes = materialize(journal.publishes.where(is_within), f"{stage}/publishes")
    assert journal.lines is not None
    alive = journal.lines.where(event_in(EventName.ALIVE))
    alive = materialize(alive.select(*_OF_ALIVE), f"{stage}/alive")
    sends = materialize(_select_sends(events, alive), f"{stage}/sends")
    messages = materialize(_select_messages(events, sends, publishes), f"{stage}/messages")
    firsts = materialize(_select_entries(messages, publishes, part), f"{stage}/firsts")
    entries = materialize(_add_repeats(firsts, sends, publishes), f"{stage}/entries")
    is_chosen = is_within & part.matches("substring_index(queue, '/', -1)")
    all_consumed = materialize(recorded_consumers.select_calls(alive).where(is_chosen), f"{stage}/consumed")
    consumed = recorded_consumers.omit_idle_time(all_consumed, entries)
    rows = collect_all(
        **_select_figures(events, publishes, alive, messages, entries, part),
        consumers=recorded_consumers.summarize_calls(consumed),
        all_consumers=all_consumed.selectExpr("coalesce(sum(count), 0) AS calls"),
    )
    plan, spans = Plan(_plan_queues(rows), _plan_topics(rows)), [*rows["entries"], *rows["consumers"]]
    plan.notes += _list_lacks(journal, rows, part)
    spans = spans if speed and not is_prompt else rows["entries"]
    first_ms, last_ms = min(row["first_ms"] for row in spans), max(row["last_ms"] for row in spans)
    counts = recorded_consumers.plan_consumers(plan, rows, first_ms, last_ms, speed, is_prompt=is_prompt)
    if not rows["consumers"] and (part.patterns or not rows["buckets"]):  # 0.6.0 counted calls only for all queues.
        plan.uncounted = STEP_ACTIONS if rows["receives"] else ()
        counts = Counter({action: calls for action, calls in counts.items() if action not in STEP_ACTIONS})
    counts.update({row["action"]: row["calls"] for row in rows["sends"]})
    schedule = recorded_consumers.schedule_calls(consumed, rows["consumers"], plan.queues, first_ms, speed)
    calls = union_all(_group_calls(entries, first_ms), schedule)
    return Recording(plan, calls, _measure(rows, counts), last_ms - first_ms)


def _select_sends(events: DataFrame, alive: DataFrame) -> DataFrame:
    """Selects the sends and their repeats, each with the name of its `batch`, or "". The record of a batch follows
    their events, and names either all its messages, or the first and their number."""
    batches = alive.where("batch_size > 0").selectExpr(
        *("incarnation", "number", "explode(split(coalesce(nullif(batch_ids, ''), message_id), ' ')) AS address"),
        "struct(concat(incarnation, '/', number) AS name, if(batch_ids = '', batch_size, 1) AS size) AS record",
    )
    rows = union_all(events.where(event_in(EventName.SENT, EventName.DEDUPLICATED)), batches)
    rows = rows.withColumn("record", F.expr("lead(record) OVER (PARTITION BY incarnation, address ORDER BY number)"))
    commit = "PARTITION BY incarnation, uid, event, coalesce(nullif(sent_ms, 0), at_ms) ORDER BY number"
    opened = (
        f"last(if(record.size > 0, struct(record.name, number + record.size AS after), NULL), true) OVER ({commit})"
    )
    rows = rows.where("event IS NOT NULL").withColumn("opened", F.expr(opened))
    return rows.withColumn("batch", F.expr("if(number < opened.after, opened.name, '')"))


def _select_messages(events: DataFrame, sends: DataFrame, publishes: DataFrame) -> DataFrame:
    """Selects each sent message with its later events. No send of a FIFO group is earlier than its predecessor,
    whatever the clocks of the nodes that logged them. A discarded copy is left out."""
    later = event_in(EventName.HIDDEN, EventName.DELETED, EventName.MOVED)
    attempt = f"coalesce(nullif(receive_number, 0), {1 << 62}) AS attempt"
    order = f"{TIME_MS} AS logged_ms, {attempt}, NOT {IS_RECEIVE} AS is_later, number"
    step = f"struct({order}, {_HELD_MS} AS time_ms, event, hidden_until_ms, receive_number)"
    histories = aggregate(
        events.where(f"{IS_RECEIVE} OR {later} OR {event_in(EventName.GIVEN_BACK)}"),
        ["address"],
        f"sort_array(collect_list({step})) AS steps",
        f"collect_list(if({event_in(EventName.GIVEN_BACK)}, receive_number, NULL)) AS released",
        "max(nullif(to_queue, '')) AS to_queue",
    ).withColumn("steps", F.expr("filter(steps, s -> NOT array_contains(released, s.receive_number))"))
    discarded = events.where(f"{event_in(EventName.DELETED)} AND other_copy != ''").select("address")
    copies = aggregate(publishes, ["address"], "min(publish_id) AS publish_id")
    sent = (
        sends.where(event_in(EventName.SENT))
        .drop("to_queue", "publish_id")
        .join(discarded, "address", "left_anti")
        .join(histories, "address", "left")
        .join(copies, "address", "left")
    )
    group = "PARTITION BY uid, generation, if(is_fifo, tenant, address) ORDER BY sequence"
    sent = sent.selectExpr(
        "*",
        f"max(at_ms) OVER ({group}) AS due_ms",
        f"filter(steps, s -> s.{IS_RECEIVE}) AS receives",
    )
    narrow = "struct(s.time_ms, s.event, s.hidden_until_ms AS until_ms)"
    return sent.selectExpr(
        *("address", "queue", "is_fifo", "is_pool", "is_single_delivery", "tenant", "bytes", "attribute_bytes"),
        *("sequence", "number", "publish_id", "to_queue", "due_ms", "batch"),
        "greatest(visible_ms - sent_ms, 0) AS delay_ms",
        f"transform(slice(steps, 1, {EVENTS_MAX}), s -> {narrow}) AS events",
        "greatest(size(receives), 0) AS deliveries",
        "greatest(sent_ms, visible_ms) AS ready_ms",
        "get(receives, 0).time_ms AS received_ms",
    )


def _select_entries(messages: DataFrame, publishes: DataFrame, part: Selection) -> DataFrame:
    """Selects an entry for each message that was sent directly or published. A journal of 0.5.0 has the size and the
    group only of a publish's copies."""
    direct = messages.where("publish_id IS NULL").selectExpr(
        *("address AS id", "'' AS topic", "due_ms", "bytes", "attribute_bytes", "tenant", "batch", "sequence"),
        *("number", f"array({_COPY}) AS copies", "if(is_fifo, concat(queue, ' ', tenant), '') AS key"),
    )
    copies = aggregate(
        messages.where("publish_id IS NOT NULL"),
        ["publish_id"],
        f"collect_list({_COPY}) AS copies",
        "collect_list(struct(queue, bytes)) AS sizes",
        "min(bytes) AS least_bytes",
        "max(tenant) AS its_tenant",
    )
    own = aggregate(
        publishes.where(f"outcome != '{DUPLICATE}'"),
        ["publish_id", "topic"],
        *[f"max({name}) AS {name}" for name in ("bytes", "attribute_bytes", "tenant", "message_id")],
        *("min(at_ms) AS due_ms", "min(number) AS number"),
    )
    is_new = F.expr(f"{sent_at_ms('publish_id')} >= {part.since_ms}")  # A webhook's retries may be of older ones.
    is_chosen = F.col("copies").isNotNull() | (is_new & part.matches("substring_index(topic, ':', -1)"))
    published = own.join(copies, "publish_id", "left").where(is_chosen)
    published = published.withColumn("tenant", F.expr("coalesce(nullif(tenant, ''), its_tenant, '')")).selectExpr(
        *("publish_id AS id", "topic", "due_ms", "attribute_bytes", "tenant", "message_id AS batch", "number"),
        *("0L AS sequence", "coalesce(copies, array()) AS copies", "sizes"),
        "coalesce(nullif(bytes, 0), least_bytes, 1) AS bytes",
        "if(endswith(topic, '.fifo'), concat(topic, ' ', tenant), '') AS key",
    )
    return union_all(direct, published).withColumn("index", F.monotonically_increasing_id())


def _add_repeats(firsts: DataFrame, sends: DataFrame, publishes: DataFrame) -> DataFrame:
    repeats = union_all(
        sends.where(f"{event_in(EventName.DEDUPLICATED)} AND NOT is_replay").selectExpr(
            "address AS id", "at_ms", "batch"
        ),
        publishes.where(f"outcome = '{DUPLICATE}'").selectExpr("publish_id AS id", "at_ms", "message_id AS batch"),
    )
    rows = firsts.join(
        aggregate(repeats, ["id"], "sort_array(collect_list(struct(at_ms, batch))) AS times"), "id", "left"
    )
    turns = "concat(array(struct(due_ms AS at_ms, batch)), coalesce(times, array()))"
    rows = rows.selectExpr("*", f"posexplode({turns}) AS (turn, again)")
    changed = {
        "is_repeated": "times IS NOT NULL",
        "first_ms": "if(turn > 0, due_ms, NULL)",
        "due_ms": "if(turn > 0, greatest(again.at_ms, due_ms + 1), due_ms)",
        "batch": "again.batch",
        "id": "if(again.batch = '', id, again.batch) || '/' || if(again.batch != '' AND topic = '', 0, turn)",
    }
    return rows.withColumns({name: F.expr(value) for name, value in changed.items()}).drop("times", "again")


def _group_calls(entries: DataFrame, first_ms: int) -> DataFrame:
    fields = f"index, bytes, attribute_bytes, tenant AS `group`, is_repeated, first_ms - {first_ms} AS first_ms, copies"
    calls = aggregate(
        entries,
        ["id", "topic"],
        f"max(due_ms) - {first_ms} AS offset_ms",
        f"sort_array(collect_list(struct(sequence, number, {fields}))) AS entries",
        *("max(batch != '') AS is_batch", "min(key) AS key", "min(struct(sequence, number, index)) AS place"),
    )
    call = "struct('Call' AS type, offset_ms, entries, topic, is_batch, key)"
    return calls.selectExpr("offset_ms", "key", "place", f"to_json({call}, map('ignoreNullFields', 'true')) AS call")


def _select_figures(
    events: DataFrame, publishes: DataFrame, alive: DataFrame, messages: DataFrame, entries: DataFrame, part: Selection
) -> dict[str, DataFrame]:
    receives = aggregate(
        events.where(f"{IS_RECEIVE} OR {event_in(EventName.RECEIVED_NOTHING)}"),
        ["queue"],
        f"mode(if({IS_RECEIVE} AND NOT is_pop, bigint(round(hidden_until_ms - received_ms, -3)), NULL)) AS lease_ms",
        f"max(if({IS_RECEIVE}, number - call + 1, NULL)) AS receive_max",
        f"count_if({IS_RECEIVE} AND number = call) AS takes",
        f"count_if({IS_RECEIVE}) AS deliveries",
        "sum(count) AS empty",
    )
    defined = alive.where("definition != ''").selectExpr("*", "get_json_object(definition, '$.queue') AS queue")
    nearest = f"max_by(definition, if(at_ms <= {part.until_ms + _BEAT_MS}, at_ms, -at_ms)) AS definition"
    calls = alive.where(f"calls != '' AND at_ms BETWEEN {part.since_ms} AND {part.until_ms + _BEAT_MS}")
    calls = calls.selectExpr(f"inline(from_json(calls, '{_CALLS}'))").selectExpr("*", "posexplode(buckets)")
    published = entries.where("topic != '' AND turn = 0")
    return {
        **select_flow(messages.join(receives, "queue", "left_semi")),
        "receives": receives,
        "definitions": aggregate(defined, ["queue"], nearest),
        "queues": aggregate(
            messages,
            ["queue"],
            *("count(*) AS messages", "sum(greatest(deliveries - 1, 0)) AS again", "count(to_queue) AS moved"),
            *[f"max({name}) AS {name}" for name in ("is_pool", "is_single_delivery", "to_queue", "deliveries")],
            f"count_if(delay_ms > {DELAY_S_MAX * 1_000}) AS far",
            f"count_if(size(events) >= {EVENTS_MAX}) AS long",
            *("min(delay_ms) AS delay_ms", "count_if(deliveries = 0) AS unread"),
            "max(bytes + attribute_bytes) AS largest_bytes",
        ),
        "entries": entries.selectExpr(
            *("min(due_ms) AS first_ms", "max(due_ms) AS last_ms", "count_if(turn > 0) AS repeats"),
            f"count_if(topic != '' AND bytes + attribute_bytes > {TOPIC_MESSAGE_SIZE_DEFAULT}) AS large",
        ),
        "sends": aggregate(
            entries.selectExpr(
                "id", "if(topic = '', 'SendMessage', 'Publish') || if(batch = '', '', 'Batch') AS action"
            ),
            ["action"],
            "count(DISTINCT id) AS calls",
        ),
        "topics": aggregate(published, ["topic"], "count(*) AS publishes"),
        "subscriptions": aggregate(
            published.selectExpr("topic", "bytes AS own", "inline(sizes)"),
            ["topic", "queue"],
            *("count(*) AS copies", "max(bytes > own) AS is_wrapped"),
        ),
        "buckets": aggregate(
            calls.withColumn("bound_ms", F.expr("col[0]")),
            ["action", "bound_ms"],
            *("bigint(sum(col[1])) AS calls", "sum(if(pos = 0, failed, 0)) AS failed"),
        ),
        "events": aggregate(events, ["event"], "count(*) AS count", "count_if(is_pop) AS pops"),
        "webhooks": publishes.selectExpr(f"count_if(account = '{WEBHOOK_ACCOUNT}') AS copies"),
    }


def _measure(rows: Rows, counts: Counter[str]) -> Performance:
    [entries], [waits], [backlog] = rows["entries"], rows["waits"], rows["backlog"]
    return Performance(
        sent=sum(row["messages"] for row in rows["queues"]),
        sending_s=(entries["last_ms"] - entries["first_ms"]) / 1_000,
        redeliveries=sum(row["again"] for row in rows["queues"]),
        dead_letters=sum(row["moved"] for row in rows["queues"]),
        repeated_sends=entries["repeats"],
        publishes=sum(row["publishes"] for row in rows["topics"]),
        errors=sum(row["failed"] for row in rows["buckets"]) if rows["buckets"] else None,
        actions=measure_buckets(rows["buckets"]),
        counts={action: CallCount(calls) for action, calls in counts.items()},
        **waits,
        **backlog,
    )


def _plan_queues(rows: Rows) -> dict[str, QueuePlan]:
    """Plans the queues that got sends or were polled, and the dead-letter queues."""
    defined = {row["queue"]: msgspec.json.decode(row["definition"], type=Definition) for row in rows["definitions"]}
    queues = {}
    for row in rows["queues"]:
        name = row["queue"]
        queue = queues[name] = QueuePlan(defined.get(name) or _infer_definition(row), row["messages"])
        queue.largest_bytes = row["largest_bytes"]
        target, queue.receives_max = row["to_queue"], max(1, row["deliveries"]) if row["to_queue"] else 0
        if text := queue.definition.attributes.get("RedrivePolicy"):
            policy = json.loads(text)
            target = policy["deadLetterTargetArn"].rpartition(":")[2]
            queue.receives_max = int(policy["maxReceiveCount"])
        queue.dead_letter_queue = f"{name.partition('/')[0]}/{target}" if target else ""
    polled = {row["queue"] for row in rows["consumers"]}
    for name in (polled | {queue.dead_letter_queue for queue in queues.values()}) - {"", *queues}:
        queues[name] = QueuePlan(defined.get(name) or Definition(name))
    for row in rows["receives"]:
        if (name := row["queue"]) in queues:
            lease_ms, receive_max = row["lease_ms"] or 30_000, min(10, row["receive_max"] or 10)
            queues[name] = replace(queues[name], is_consumed=True, lease_ms=lease_ms, receive_max=receive_max)
    return dict(sorted(queues.items()))


def _infer_definition(row: dict[str, Any]) -> Definition:
    tags = {"cqs:pool": "true"} if row["is_pool"] else {}
    tags |= {"cqs:delivery": "single"} if row["is_single_delivery"] else {}
    return Definition(row["queue"], {"DelaySeconds": str(min(DELAY_S_MAX, row["delay_ms"] // 1_000))}, tags)


def _plan_topics(rows: Rows) -> dict[str, TopicPlan]:
    publishes = {row["topic"]: row["publishes"] for row in rows["topics"]}
    topics = {name: TopicPlan() for name in sorted(publishes)}
    for row in rows["subscriptions"]:
        topic = topics[row["topic"]]
        topic.queues.append(row["queue"])
        if row["copies"] < publishes[row["topic"]]:
            topic.filtered.add(row["queue"])
        if row["is_wrapped"]:
            topic.wrapped.add(row["queue"])
    return topics


def count_gaps(gaps: Sequence[Gap], since_ms: int, until_ms: int) -> int:
    """Counts the gaps that touch this time, except the open end of a server's last file, since it may still be
    running."""
    return sum(
        (gap.from_ms or 0) <= until_ms and (gap.until_ms or until_ms) >= since_ms
        for gap in gaps
        if gap.until_ms or gap.kind not in _OPEN_ENDS or (gap.from_ms or 0) + _OPEN_MS < until_ms
    )


def _list_lacks(journal: Journal, rows: Rows, part: Selection) -> list[str]:
    whole, events = journal.integrity, {row["event"]: row for row in rows["events"]}
    undefined = {row["queue"] for row in rows["queues"]} - {row["queue"] for row in rows["definitions"]}
    moved_back = events.get(EventName.MOVED, {}).get("count", 0) - sum(row["moved"] for row in rows["queues"])
    [entries] = rows["entries"]
    idle = rows["all_consumers"][0]["calls"] - sum(row["calls"] for row in rows["consumers"])
    counts = [
        (idle, "call is", "calls are", "left out, from long before the first send or after the last message"),
        *((events[kind]["count"], *words, "not repeated") for kind, words in _NOT_REPEATED.items() if kind in events),
        (moved_back, "move of an older message is", "moves of older messages are", "not repeated"),
        (rows["webhooks"][0]["copies"], "copy for a webhook is", "copies for webhooks are", "not repeated"),
        (sum(row["pops"] for row in events.values()), "pop is", "pops are", "played as a receive and a delete"),
        (sum(row["far"] for row in rows["queues"]), "delay is", "delays are", "cut to 15 minutes"),
        (sum(row["long"] for row in rows["queues"]), "message is", "messages are", f"cut to {EVENTS_MAX:,} events"),
        (entries["large"], "publish is", "publishes are", "cut to 256 KiB"),
        (len(undefined), "queue has", "queues have", "no recorded settings: they are inferred from the events"),
        (
            count_gaps(whole.gaps, part.since_ms or entries["first_ms"], entries["last_ms"]),
            "gap is",
            "gaps are",
            "in the journal",
        ),
    ]
    notes = [f"{counted(count, one, many)} {what}." for count, one, many, what in counts if count]
    if whole.sampled > 1:
        notes.append(f"Only one message in {whole.sampled} was recorded.")
    if not rows["buckets"]:
        notes.append("The journal, like those of 0.5.0, lacks batches, sizes of attributes, latencies and errors.")
    return notes
