"""Turns the receives, deletes and visibility changes that a journal has recorded (`cqs.events.ConsumerCalls`) into the
schedule on which a replay repeats them."""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from pyspark.sql import DataFrame

from cqs.events import SLOT_MS
from cqs.util.plural import counted
from spark_jobs.common.staging import aggregate, local_frame, union_all
from spark_jobs.replay.plan import CONSUMER_ACTIONS, RECEIVE, STEP_ACTIONS, Plan, QueuePlan

IDLE_MS = 30_000
"""For how long before the first send, and after the last message, empty receives are replayed."""
SHORT_POLL_MS = 50
"""A short poll is played this much later, so that it does not overtake the send of a message that it got."""
TASK_RATE = 1_000
"""The consumers of a queue stay in one task, where they can fill batches, up to this many calls a second."""
RECORDED_SHARE = 0.9
"""The share of a queue's receives that must be on record for it to get a schedule. Older nodes record none."""
IS_POLL = f"action IN ('{RECEIVE}', 'PopMessages')"
_SCHEMA = (
    "queue string, action string, size long, wait_ms long, is_empty boolean, from_ms long, counts array<array<long>>"
)


def select_calls(alive: DataFrame) -> DataFrame:
    """Selects a row for each `count` of equal calls that began at `at_ms`."""
    records = alive.where("consumers != ''").selectExpr(f"from_json(consumers, '{_SCHEMA}') AS one")
    slots = records.selectExpr("one.*", "explode(one.counts) AS slot")
    return slots.selectExpr("*", "from_ms + slot[0] AS at_ms", "slot[1] AS count").drop("from_ms", "counts", "slot")


def omit_idle_time(calls: DataFrame, entries: DataFrame) -> DataFrame:
    """Selects the calls from IDLE_MS before the first of the `entries` until IDLE_MS after the last message."""
    times = union_all(entries.selectExpr("due_ms", "due_ms AS at_ms"), calls.where("NOT is_empty").select("at_ms"))
    first_ms, last_ms = times.selectExpr("min(due_ms)", "max(at_ms)").collect()[0]
    return calls.where(f"at_ms BETWEEN {first_ms - IDLE_MS} AND {last_ms + IDLE_MS}")


def summarize_calls(calls: DataFrame) -> DataFrame:
    """Counts the calls by queue and action: all, those that `found` messages, and the `peak` of a second."""
    seconds = aggregate(
        calls.selectExpr("*", "at_ms DIV 1000 AS second"),
        ["queue", "action", "second"],
        *("sum(count) AS calls", "sum(if(is_empty, 0, count)) AS found", "min(at_ms) AS first", "max(at_ms) AS last"),
    )
    totals = "sum(calls) AS calls", "sum(found) AS found", "min(first) AS first_ms", "max(last) AS last_ms"
    return aggregate(seconds, ["queue", "action"], *totals, "max(calls) AS peak", f"max({IS_POLL}) AS is_poll")


def plan_consumers(
    plan: Plan, rows: Mapping[str, list[dict[str, Any]]], first_ms: int, last_ms: int, speed: float, *, is_prompt: bool
) -> Counter[str]:
    """Gives a schedule to each queue whose receives were recorded, notes why others have none, and returns the number
    of recorded calls by action. `rows` are the figures of `spark_jobs.replay.recording`."""
    counts, found, ends_ms = Counter[str](), Counter[str](), dict[str, int]()
    for row in rows["consumers"]:
        counts[row["action"]] += row["calls"]
        plan.queues[row["queue"]].actions |= {row["action"]}
        if row["is_poll"]:
            found[row["queue"]] += row["found"]
            ends_ms[row["queue"]] = max(ends_ms.get(row["queue"], 0), row["last_ms"])
    receives = [row for row in rows["receives"] if row["queue"] in plan.queues]
    unknown = {row["queue"] for row in receives if found[row["queue"]] < RECORDED_SHARE * row["takes"]}
    unread = {row["queue"] for row in rows["queues"] if row["unread"]}
    for key, queue in plan.queues.items():
        queue.is_scheduled = bool(speed) and not is_prompt and key in ends_ms and key not in unknown
        queue.is_consumed |= is_prompt or queue.is_scheduled
        end_ms = last_ms if key in unread else ends_ms.get(key, last_ms)
        queue.drain_ms = end_ms - first_ms + SLOT_MS + round(SHORT_POLL_MS * speed)
        queue.actions |= {row["action"] for row in rows["buckets"] if key in unknown}
    if unknown:
        counts = Counter({RECEIVE: sum(row["takes"] + row["empty"] for row in receives)})
        for row in rows["buckets"]:
            counts[row["action"]] += row["calls"] * (row["action"] in STEP_ACTIONS)
        lack = f"lacks the consumers' calls of {counted(len(unknown), 'queue')}"
        plan.notes.insert(0, f"The journal {lack}, as those of 0.6.0 do, so messages are taken as they come.")
        plan.add_cause(f"the journal {lack}", *CONSUMER_ACTIONS)
    if is_prompt or not speed:
        plan.add_cause(f"with {'--prompt-consumers' if is_prompt else '--speed 0'}, nobody waits", *CONSUMER_ACTIONS)
    if any(row["pops"] for row in rows["events"]) or counts["PopMessages"]:
        plan.add_cause("a pop is played as a receive and a delete", "PopMessages", RECEIVE, "DeleteMessage")
    own = sum(row["messages"] - row["unread"] + row["again"] for row in rows["queues"])
    if (others := sum(row["deliveries"] for row in receives) - own) > 0:
        what = f"{counted(others, 'delivery was', 'deliveries were')} of older or moved messages"
        plan.add_cause(what, *STEP_ACTIONS)
    return +counts


def schedule_calls(
    calls: DataFrame,
    summaries: Sequence[Mapping[str, Any]],
    queues: Mapping[str, QueuePlan],
    first_ms: int,
    speed: float,
) -> DataFrame:
    """Returns the calls of the scheduled queues, with the columns `offset_ms`, `key` and `call` (JSON). Deletes and
    changes are needed only where some came in batches (`spark_jobs.replay.steps`)."""
    rates = dict.fromkeys(queues, 0.0)
    for row in summaries:
        rates[row["queue"]] += row["peak"] * speed
    wanted = []
    for row in summaries:
        queue, action = queues[row["queue"]], row["action"]
        is_batched = action.endswith(("Batch", "Leases")) or f"{action}Batch" in queue.actions
        is_ordered = queue.is_fifo and queue.definition.tags.get("cqs:delivery") == "single"
        if queue.is_scheduled and (row["is_poll"] or is_batched):
            wanted.append((row["queue"], action, 1 if is_ordered else math.ceil(rates[row["queue"]] / TASK_RATE)))
    chosen = calls.join(
        local_frame(calls.sparkSession, wanted, "queue string, action string, parts long"), ["queue", "action"]
    )
    delay_ms = f"if({IS_POLL} AND wait_ms = 0, {round(SHORT_POLL_MS * speed)}, 0)"
    each = chosen.selectExpr("*", "explode(sequence(0, count - 1)) AS turn").selectExpr(
        *("queue", "size", "wait_ms", "is_empty", f"if({IS_POLL}, '{RECEIVE}', action) AS action"),
        f"at_ms - {first_ms} + (2 * turn + 1) * {SLOT_MS} DIV (2 * count) + {delay_ms} AS offset_ms",
        f"concat(queue, '#', (at_ms DIV {SLOT_MS} + turn) % parts) AS key",
    )
    call = "to_json(struct('ConsumerCall' AS type, offset_ms, queue, action, size, wait_ms, is_empty)) AS call"
    return each.selectExpr("offset_ms", "key", call)
