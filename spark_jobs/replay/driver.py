"""Runs a replay: creates the queues of its plan, and makes its calls from Spark tasks. It writes the observations,
which are the tasks' records of their calls, even if the tasks give up on the server.

The tasks must run at the same time, so there are never more of them than the session has cores. The schedule begins
when all of them run. A task that Spark runs again fails before its first call (`spark_jobs.replay.progress`).
"""

import asyncio
import queue
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from itertools import chain, islice

import msgspec
import pyarrow as pa
from pyspark import StorageLevel, TaskContext
from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as F

from cqs.client import CallFailed
from spark_jobs.common.arguments import escape_glob
from spark_jobs.common.errors import EndpointFailed
from spark_jobs.common.session import driver_address
from spark_jobs.replay.client import Client
from spark_jobs.replay.connections import Connections
from spark_jobs.replay.generated import generate_calls, plan_workload
from spark_jobs.replay.observations import OBSERVATION, Observation, compute_balance, to_batch
from spark_jobs.replay.plan import CONSUMER_ACTIONS, Call, ConsumerCall, Replay
from spark_jobs.replay.progress import BALANCE, Address, Coordinator, Status, await_start, claim_task, report_status
from spark_jobs.replay.protocol import get_reason, read_access
from spark_jobs.replay.resources import create_resources, may_change_visibility
from spark_jobs.replay.task import Task
from spark_jobs.workload import Workload

Tell = Callable[[str], None]
Calls = Sequence[Iterator[Call | ConsumerCall]]
ReadCalls = Callable[[int, Iterable[pa.RecordBatch]], Calls]
"""Returns the streams of calls of a task, given its number and its rows."""
_BATCHES_MAX = 100
"""While this many batches of observations wait for Spark, the task stands still, which shows as its lag."""


def replay(
    spark: SparkSession,
    workload: Workload,
    endpoints: Sequence[str],
    run: str,
    output: str,
    *,
    tell: Tell,
    seed: int = 1,
    label: str = "",
    notes: list[str] | None = None,
) -> DataFrame:
    """Plays a workload once and returns the observations, which are appended to `output`. The `label` tells several
    workloads of a run apart. What the server can't do is added to `notes`. Raises EndpointFailed."""
    plan = plan_workload(workload, run, label)
    plan.notes = [] if notes is None else notes
    clients = max(workload.queues * workload.senders, len(plan.queues) * workload.receivers, 1)
    tasks = min(clients, spark.sparkContext.defaultParallelism)

    def read(task: int, _: object) -> Calls:
        return generate_calls(workload, plan, label, seed, task, tasks)

    played = prepare(Replay(run, plan, endpoints, read_access(), has_prompt_consumers=True, seed=seed))
    _play(spark.range(tasks, numPartitions=tasks), range(tasks), read, played, output, tell)
    return read_observations(spark, output, run)


def replay_recorded(calls: DataFrame, played: Replay, output: str, tell: Tell) -> None:
    """Plays a recording's calls once, and appends the observations to `output`. Raises EndpointFailed."""

    def read(_: int, batches: Iterable[pa.RecordBatch]) -> Calls:
        decode = msgspec.json.Decoder(Call | ConsumerCall).decode
        calls = (decode(text.as_py()) for batch in batches for text in batch["call"])
        return [chain(list(islice(calls, 1)), calls)]  # The first rows are fetched before the clock starts.

    ordered = sort_calls(calls, calls.sparkSession.sparkContext.defaultParallelism)
    partitions = sorted(row[0] for row in ordered.select(F.spark_partition_id()).distinct().collect())
    _play(ordered, partitions, read, prepare(played), output, tell)
    ordered.unpersist()


def read_observations(spark: SparkSession, output: str, run: str) -> DataFrame:
    """Reads the observations of one run. Earlier runs in `output` may be of a version with fewer columns."""
    return spark.read.schema(OBSERVATION).parquet(escape_glob(output)).where(f"run = '{run}'")


def sort_calls(calls: DataFrame, tasks: int) -> DataFrame:
    """Spreads the calls over the tasks, those with one key to the same. The result is persisted, so that a long journal
    is sorted before its clock starts."""
    parts = calls.repartition(tasks, F.expr("if(key = '', xxhash64(place), xxhash64(key))"))
    return parts.sortWithinPartitions("offset_ms", "place").select("call").persist(StorageLevel.DISK_ONLY)


def prepare(played: Replay) -> Replay:
    """Creates the plan's queues and topics, and returns the replay as the target allows it. Raises EndpointFailed."""
    with closing(Client(played.endpoints, played.access)) as client:
        try:
            create_resources(client, played.plan, played.run, played.speed)
        except CallFailed as error:
            raise EndpointFailed(f"{' or '.join(played.endpoints)} failed: {get_reason(error)}") from error
        url = next(iter(played.plan.queues.values())).url
        if not played.has_prompt_consumers and not may_change_visibility(client, url):
            played.plan.add_cause("the key may not change visibility", *CONSUMER_ACTIONS)
            played.plan.notes.append("The key may not change visibility, so every message is deleted at once.")
            played = replace(played, has_prompt_consumers=True)
        return replace(played, access=client.access)


def _play(rows: DataFrame, partitions: Sequence[int], read: ReadCalls, played: Replay, output: str, tell: Tell) -> None:
    with closing(Coordinator(len(partitions), tell, *driver_address(rows.sparkSession))) as coordinator:
        address = coordinator.address

        # The replay holds the keys, so it travels with the function: rows and plans may be shown or spilled.
        def run(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            context = TaskContext.get()
            if context is not None and context.partitionId() in partitions:
                task = partitions.index(context.partitionId())
                pa.array([""])  # The first conversion imports pandas, which would hold up the first calls.
                with claim_task(address, task, context.taskAttemptId()):
                    yield from map(to_batch, run_task(played, task, len(partitions), read(task, batches), address))

        rows.mapInArrow(run, OBSERVATION).write.parquet(f"{output}/role=all", "append", "run")
    if coordinator.failure:
        raise EndpointFailed(coordinator.failure)


def run_task(played: Replay, task: int, tasks: int, calls: Calls, address: Address) -> Iterator[list[Observation]]:
    """Plays one task, and yields its observations. The loop has a thread of its own, so that it goes on while Spark
    writes them."""
    import uvloop  # Machines that only audit need not have it.

    results: queue.Queue[list[Observation] | BaseException | None] = queue.Queue(_BATCHES_MAX)
    abandoned, counts = threading.Event(), Counter[str]()

    async def report(seen: list[Observation], is_busy: bool, failure: str) -> Status:
        if abandoned.is_set():
            return Status(failure="Spark has ended the task")
        if seen:
            results.put(seen)
            counts.update([f"{one.event} {one.outcome}" for one in seen])
            counts[BALANCE] += compute_balance(seen)
        return await asyncio.to_thread(report_status, address, task, counts, is_busy, failure)

    async def play() -> None:
        connections = Connections(played.endpoints, played.access)
        left_s = await asyncio.to_thread(await_start, address, task)
        await Task(played, task, tasks, left_s, connections).play(calls, report)

    def run() -> None:
        try:
            results.put(uvloop.run(play()))
        except BaseException as error:
            results.put(error)

    threading.Thread(target=run, name="replay", daemon=True).start()
    try:
        for result in iter(results.get, None):
            if isinstance(result, BaseException):
                raise result
            yield result
    finally:
        abandoned.set()
