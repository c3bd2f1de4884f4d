"""Finds the queue of each stored message. A message's row names only its shard, one of the parts into which a queue may
be split. The shard's uid is derived from the queue's (`cqs.model.layout`)."""

from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from cqs.model.layout import SHARDS_MAX, UID_MASK, UID_STEP

WRAPPED = '{"format"'
"""The prefix of a stored queue definition that is wrapped with its format number. Only such a queue may have shards."""
HISTORY = '"is_history":true'
"""A part of the stored definition of a topic's history, and of no other. The readers leave its entries out, since the
journal follows only the copies that a replay sends."""


def assign_to_queues(messages: DataFrame, queues: DataFrame) -> DataFrame:
    """Returns the messages with their queue's `uid` in place of their shard's, and leaves out those that a purge or a
    queue's deletion has ended. `queues` has the columns `uid`, `generation` (the number of purges) and `is_wrapped`. A
    wrapped definition counts with all shards that it could have."""
    shard = F.explode(F.sequence(F.lit(0), F.when(F.col("is_wrapped"), SHARDS_MAX - 1).otherwise(0)))
    shards = queues.select("uid", "generation", shard.alias("shard")).select(
        (F.col("uid") + F.col("shard").cast("long") * UID_STEP).bitwiseAND(F.lit(UID_MASK)).alias("shard_uid"),
        "uid",
        "generation",
    )
    joined = messages.withColumnRenamed("uid", "shard_uid").join(F.broadcast(shards), ["shard_uid", "generation"])
    return joined.select("address", "uid", "generation", "md5")
