"""Lost and unexpected messages, and what may explain them.

Loss is ε = Mloss / M (BDQS, section V.A): a message is lost if it was never received, or arrived with a different
checksum. It is not lost if it expired, was purged, moved, or deleted with its queue; nor if it was sent or became
visible after the last receive. The journal alone can't distinguish waiting from lost: either the queues were drained,
or `spark_jobs.checks.reconcile` checks the store.

A message may have ended without a record, so that it is neither lost nor proven to have ended:

    in doubt        a purge or deletion of its queue had an unknown outcome, and the client got an error
    by age          Cassandra drops what is as old as the longest retention period, also while no server runs

A message without a recorded send is unexpected, unless:

    deduplicated    a later send was answered as its duplicate, so it was sent. If it is nowhere, that response
                    promised a message that does not exist (never stored)
    in doubt        a send or delete of it had an unknown outcome, and the client got an error: it may exist
    older           its address shows that it was sent before the journal began
"""

from __future__ import annotations

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from cqs.events import EventName
from cqs.topic import KEPT_ACCOUNT
from spark_jobs.checks.findings import COLUMNS, Kind, is_kind, to_findings
from spark_jobs.checks.lifecycles import GONE_MS
from spark_jobs.common.staging import broadcast_if_small, union_all
from spark_jobs.journal.pruning import RETENTION_MS
from spark_jobs.journal.tables import is_event


def find_not_received(lifecycles: DataFrame, asked: DataFrame, skew_ms: int = 0) -> DataFrame:
    """Findings: acknowledged, never delivered, and not ended otherwise. `asked`: see `find_last_receives`; by a clock
    that may be `skew_ms` ahead of the sender's. No receiver can drain a topic's kept copies."""
    waiting = lifecycles.where("is_known AND deliveries = 0 AND fate = ''").join(F.broadcast(asked), "uid", "left")
    is_early = f"greatest(sent_ms, visible_ms) + {skew_ms} > asked_ms OR account = '{KEPT_ACCOUNT}'"
    kind = F.expr(f"if({is_early}, '{Kind.NOT_DUE}', '{Kind.NOT_RECEIVED}')")
    return to_findings(waiting, kind, at_ms=F.col("sent_ms"), detail=F.lit(""))


def find_last_receives(events: DataFrame) -> DataFrame:
    """For each queue (`uid`) that was received from: `asked_ms`, the time of the last receive."""
    receives = events.where(is_event(EventName.RECEIVED, EventName.FROM_STORE, EventName.RECEIVED_NOTHING))
    is_empty = is_event(EventName.RECEIVED_NOTHING) & (F.col("received_ms") > 0)
    asked_ms = F.when(is_empty, F.col("received_ms")).otherwise(F.col("at_ms"))
    return receives.groupBy("uid").agg(F.max(asked_ms).alias("asked_ms"))


def is_corrupted() -> Column:
    """The condition on lifecycles."""
    return (F.col("received_md5_min") != F.col("md5")) | (F.col("received_md5_max") != F.col("md5"))


def find_corrupted(lifecycles: DataFrame) -> DataFrame:
    """Findings: delivered, or moved to another queue, with a body whose MD5 is not that of the body sent."""
    wrong = F.when(F.col("received_md5_min") != F.col("md5"), F.col("received_md5_min"))
    return to_findings(
        lifecycles.where(is_corrupted()),
        Kind.CORRUPTED,
        at_ms=F.coalesce("first_received_ms", "moved_ms"),
        detail=F.concat_ws(" ", F.lit("sent"), "md5", F.lit("received"), F.coalesce(wrong, F.col("received_md5_max"))),
    )


def find_unexpected(lifecycles: DataFrame) -> DataFrame:
    """Findings: delivered, but never sent according to the journal."""
    unknown = lifecycles.where("NOT is_known AND deliveries > 0")
    return to_findings(unknown, Kind.UNEXPECTED, at_ms=F.col("first_received_ms"), detail=F.lit(""))


_UNSENT = (Kind.UNEXPECTED, Kind.ORPHAN)


def find_never_stored(events: DataFrame, lifecycles: DataFrame, stored: DataFrame | None) -> DataFrame:
    """Findings: answered, but neither sent nor mentioned again, nor in the store if that is given."""
    answered = (
        events.where(is_event(EventName.DEDUPLICATED))
        .groupBy("account", "queue", "uid", "address")
        .agg(F.min("at_ms").alias("at_ms"), F.lit("").alias("tenant"), F.lit("").alias("run"))
    )
    there = lifecycles.where("is_known OR deliveries > 0 OR fate != ''").select("address")
    if stored is not None:
        there = there.union(stored.select("address"))
    nowhere = answered.join(there, "address", "left_anti")
    return to_findings(nowhere, Kind.NEVER_STORED, at_ms=F.col("at_ms"), detail=F.lit(""))


def drop_explained(
    found: DataFrame,
    events: DataFrame,
    began_ms: int,
    *,
    skew_ms: int = 0,
    is_drained: bool = False,
    has_store: bool = False,
) -> DataFrame:
    """The findings that neither an answer nor a doubtful outcome explains; those sent before `began_ms` become OLDER.
    Unless queues were drained or there is a store, a message of a doubtful send that was answered later may wait
    (NOT_RECEIVED)."""
    is_doubtful = is_event(EventName.DOUBTFUL)
    tried = (
        events.where(is_doubtful | is_event(EventName.DEDUPLICATED))
        .groupBy("address")
        .agg(F.max("at_ms").alias("tried_ms"), F.max(F.when(is_doubtful, F.col("at_ms"))).alias("doubtful_ms"))
    )
    told = found.join(broadcast_if_small(tried), "address", "left")
    gone = (Kind.LOST, Kind.NOT_RECEIVED) if is_drained else (Kind.LOST,)
    was_deleted = is_kind(*gone) & (F.col("doubtful_ms") + skew_ms > F.col("at_ms"))
    is_explained = (is_kind(*_UNSENT) & F.col("tried_ms").isNotNull()) | was_deleted
    is_older = is_kind(*_UNSENT, Kind.NEVER_STORED) & (sent_at_ms(F.col("address")) < began_ms)
    may_wait = is_kind(Kind.NEVER_STORED) & F.col("doubtful_ms").isNotNull() & F.lit(not (is_drained or has_store))
    kind = F.when(is_older, Kind.OLDER.value).when(may_wait, Kind.NOT_RECEIVED.value).otherwise(F.col("kind"))
    return told.where(~F.coalesce(is_explained, F.lit(False))).withColumn("kind", kind).select(*COLUMNS)


def sent_at_ms(address: Column) -> Column:
    """When a message was assigned its address (`cqs.ids`), by the clock of its node."""
    digits = F.concat(F.substring(address, 1, 8), F.substring(address, 10, 4))
    return F.shiftright(F.conv(digits, 16, 10).cast("long"), 6)


ALWAYS_STORED_MS = RETENTION_MS - 3_600_000
"""Every store keeps messages at least this long, whatever the clocks of its nodes say."""
_IN_DOUBT = "a purge or deletion of its queue had an unknown outcome"
_BY_AGE = "it is older than any retention period"


def with_doubt(lifecycles: DataFrame, events: DataFrame, dropped_ms: int) -> DataFrame:
    """Adds `may_have_ended`: how those without a fate may have ended, "" = in no way. `dropped_ms`: the store may have
    dropped by itself what was sent before this; 0 = it drops nothing."""
    doubts = (
        events.where(is_event(EventName.QUEUE_DOUBTFUL))
        .groupBy("uid")
        .agg(F.max("generation").alias("doubted_generation"), F.max("at_ms").alias("doubted_ms"))
    )
    is_open = F.col("fate") == ""
    is_in_time = F.coalesce(F.col("sent_ms") <= F.col("doubted_ms") + GONE_MS, F.lit(True))
    is_in_doubt = is_open & (F.col("generation") <= F.col("doubted_generation")) & is_in_time
    is_old = is_open & (sent_at_ms(F.col("address")) < dropped_ms)
    how = F.when(is_in_doubt, _IN_DOUBT).when(is_old, _BY_AGE).otherwise("")
    joined = lifecycles.join(F.broadcast(doubts), "uid", "left").withColumn("may_have_ended", how)
    return joined.drop("doubted_generation", "doubted_ms")


def exclude_perhaps_ended(lifecycles: DataFrame, stored: DataFrame | None) -> DataFrame:
    """Lifecycles without those that may have ended unrecorded: with a store, these are not in it."""
    sure = lifecycles.where("may_have_ended = ''")
    if stored is None:
        return sure
    return union_all(
        sure, lifecycles.where("may_have_ended != ''").join(stored.select("address"), "address", "left_semi")
    )


def find_perhaps_ended(lifecycles: DataFrame, stored: DataFrame | None) -> DataFrame:
    """Findings: they are not in the store; without one: nobody received them."""
    doubted = lifecycles.where("may_have_ended != ''")
    if stored is None:
        gone = doubted.where("is_known AND deliveries = 0")
    else:
        known = doubted.where("is_known OR deliveries > 0")
        gone = known.join(stored.select("address"), "address", "left_anti")
    at_ms = F.coalesce("sent_ms", "first_received_ms")
    return to_findings(gone, Kind.PERHAPS_ENDED, at_ms=at_ms, detail=F.col("may_have_ended"))
