"""Tenants and runs in the streaming audit. A share is what one tenant or one run has in one queue. It is counted as if
it were a queue of its own, under a name that no queue can have, so that it needs no state or formula of its own:

    queue orders, uid 7, tenant acme, run r1  ──►  orders, 7    tenant:acme, hash(7, …)    run:r1, hash(7, …)

Every message may have a tenant of its own. To bound the state, only the SHARES_MAX largest shares are carried from one
batch to the next; one that is forgotten and comes again is counted from then on.
"""

from __future__ import annotations

from pyspark.sql import Column, DataFrame
from pyspark.sql import functions as F

from spark_jobs.staged import united

SHARES_MAX = 10_000
_LABELS = ("tenant", "run")


def with_shares(rows: DataFrame) -> DataFrame:
    """Each row, and a copy for its `tenant` and for its `run`, if it has one."""
    names = [F.when(F.col(label) != "", F.concat(F.lit(f"{label}:"), label)) for label in _LABELS]
    copies = rows.withColumn("queue", F.explode(F.array("queue", *names))).where("queue IS NOT NULL")
    return copies.withColumn("uid", F.when(is_share(), F.xxhash64("uid", "queue")).otherwise(F.col("uid")))


def is_share() -> Column:
    """Whether a row is of a share, and not of a whole queue."""
    return F.col("queue").contains(":")


def shares_of(rows: DataFrame, label: str) -> DataFrame:
    """The rows of shares of this kind ("tenant" or "run"), with the column of that name."""
    name = F.substr(F.col("queue"), F.lit(len(label) + 2))
    return rows.where(F.col("queue").startswith(f"{label}:")).withColumn(label, name)


def remembered(totals: DataFrame) -> DataFrame:
    """The totals of all queues and of the largest shares."""
    largest = totals.where(is_share()).orderBy(F.desc("acknowledged"), "uid").limit(SHARES_MAX)
    return united(totals.where(~is_share()), largest)
