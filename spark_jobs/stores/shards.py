"""Finds the queue of a stored message: its row names only its shard (`cqs.layout`)."""

from __future__ import annotations

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.layout import SHARDS_MAX, UID_MASK, UID_STEP

WRAPPED = '{"format"'
"""How the definition of a queue begins that may have shards."""


def assign_to_queues(messages: DataFrame, queues: DataFrame) -> DataFrame:
    """Returns the messages of existing queues in their present generation, with the `uid` of the queue for that of the
    shard. `queues`: `uid`, `generation`, `is_wrapped`. A wrapped definition counts with all shards that it could have,
    as in `cqs.store.definitions`."""
    shard = F.explode(F.sequence(F.lit(0), F.when(F.col("is_wrapped"), SHARDS_MAX - 1).otherwise(0)))
    shards = queues.select("uid", "generation", shard.alias("shard")).select(
        (F.col("uid") + F.col("shard").cast("long") * UID_STEP).bitwiseAND(F.lit(UID_MASK)).alias("shard_uid"),
        "uid",
        "generation",
    )
    joined = messages.withColumnRenamed("uid", "shard_uid").join(F.broadcast(shards), ["shard_uid", "generation"])
    return joined.select("address", "uid", "generation", "md5")
