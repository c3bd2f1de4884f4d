"""Runs a workload against one endpoint, or several of one cluster, with Spark tasks.

    driver: create queues ─► one spec per client ─► tasks, each a few clients in threads ─► observations (Parquet)

The tasks of one phase must run at the same time, so there are never more of them than the session has cores. A task
that Spark runs again fails before its first call (`spark_jobs.replay.progress`).
"""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import fields, replace
from typing import TYPE_CHECKING

from pyspark import TaskContext
from pyspark.sql import DataFrame, SparkSession

from spark_jobs.common.arguments import escape_glob
from spark_jobs.common.session import driver_address
from spark_jobs.replay.connection import read_access
from spark_jobs.replay.load_clients import ClientSpec, run_clients
from spark_jobs.replay.lossy_client import LossyClient
from spark_jobs.replay.observations import OBSERVATION, Observation
from spark_jobs.replay.progress import Reporter, await_start, claim_task, fetch_totals, show_progress
from spark_jobs.replay.resources import NO_TOPICS, create_topic, has_pool, subscribe, try_call
from spark_jobs.workload import Workload

if TYPE_CHECKING:
    import pyarrow as pa

Tell = Callable[[str], None]
_COLUMNS = [field.name for field in fields(Observation)]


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
    """Plays it once and returns the observations, which are appended to `output`. The queues are named after the run
    and the `label`, which tells several workloads of a run apart. What the server can't do is added to `notes`."""
    parts = plan_clients(workload, endpoints, run, seed, label, notes)
    senders = [part for part in parts if part.is_sender]
    receivers = [part for part in parts if not part.is_sender]
    phases = [senders, receivers] if workload.is_two_phase else [parts]
    with show_progress(tell, *driver_address(spark)) as address:
        for phase in phases:
            if phase:
                tasks = spark.sparkContext.defaultParallelism
                sends = 0 if workload.is_two_phase else workload.total
                write_observations(run_in_tasks(spark, phase, workload, address, tasks, sends), output, "all")
    return read_observations(spark, output, run)


def read_observations(spark: SparkSession, output: str, run: str) -> DataFrame:
    """Those of one run. Earlier runs in `output` may be of a version with fewer columns."""
    return spark.read.schema(OBSERVATION).parquet(escape_glob(output)).where(f"run = '{run}'")


def write_observations(observations: DataFrame, output: str, role: str) -> None:
    """Plays, and appends the observations to `output`. Concurrent jobs need different roles."""
    observations.write.mode("append").partitionBy("run").parquet(f"{output}/role={role}")


def plan_clients(
    workload: Workload, endpoints: Sequence[str], run: str, seed: int, label: str = "", notes: list[str] | None = None
) -> list[ClientSpec]:
    """Creates the queues, and returns one part per client. The endpoints alternate among the senders of a queue, and
    among its receivers."""
    rng = random.Random(seed)
    client = LossyClient(endpoints[0], "driver", rng, access=read_access())
    parts: list[ClientSpec] = []
    lacks = set()

    def create(name: str) -> tuple[str, str]:
        url = client.create_queue(name, workload.visibility_s)
        if workload.is_pool and not (
            try_call(client, "TagQueue", QueueUrl=url, Tags={"cqs:pool": "true"}) and has_pool(client, url)
        ):
            lacks.add("The target has no pools, so the tenants share plain queues.")
        return name, url

    def add(name: str, count: int, queue: tuple[str, str], listeners: Sequence[tuple[str, str]] = ()) -> None:
        for place in range(count):
            endpoint, seed = endpoints[(number + place) % len(endpoints)], rng.getrandbits(60)
            spec = ClientSpec(run, f"{name}-{place}", name[0] == "s", endpoint, *queue, place, seed, client.access)
            parts.append(replace(spec, listeners=listeners))

    for number in range(workload.queues):
        own, suffix = f"{label}{number}", ".fifo" if workload.is_fifo or number < workload.fifo_queues else ""
        names = [f"{own}-{one}" for one in range(workload.listeners)] or [own]
        queues = [create(f"{run}-{name}{suffix}") for name in names]
        if workload.listeners:
            topic = create_topic(client, f"{run}-{own}{suffix}")
            for _, url in queues if topic else ():
                subscribe(client, [topic], url, {"RawMessageDelivery": "true"})
            lacks |= set() if topic else {NO_TOPICS}
            add(f"s{own}", workload.senders, (queues[0][0], topic), queues)
        else:
            add(f"s{own}", workload.senders, queues[0])
        for name, queue in zip(names, queues, strict=True):
            add(f"r{name}", workload.receivers, queue)
    if notes is not None:
        notes += sorted(lacks)
    client.close()
    return parts


def run_in_tasks(
    spark: SparkSession,
    parts: Sequence[ClientSpec],
    workload: Workload,
    address: tuple[str, int],
    tasks_max: int,
    sends: int,
) -> DataFrame:
    """The clients' observations, made by at most `tasks_max` tasks; the clients start when the result is read.
    Receivers do not leave before the driver has heard of `sends` sends, unless nothing comes for a long time."""
    tasks = max(1, min(tasks_max, len(parts)))

    # The parts hold the keys, so they travel with the function: rows and plans may be shown or spilled.
    def run(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        (task,) = [number for batch in batches for number in batch.to_pydict()["id"]]
        return run_once(parts[task].name, play(task), address)

    def play(task: int) -> Iterator[list[Observation]]:
        time.sleep(max(0.0, await_start(address, parts[0].name, task, tasks) - time.monotonic()))
        yield from run_clients(list(parts[task::tasks]), workload, lambda: is_sending(address, sends))

    return spark.range(tasks, numPartitions=tasks).mapInArrow(run, OBSERVATION)


def run_once(task: str, batches: Iterator[list[Observation]], address: tuple[str, int]) -> Iterator[pa.RecordBatch]:
    """In a Spark task: reads `batches`, which makes the calls, unless another attempt has begun to. Then it raises
    TaskRefused. `task` is unique in the run."""
    context = TaskContext.get()
    assert context is not None
    with claim_task(address, task, context.taskAttemptId()):
        yield from report_progress(batches, address)


def is_sending(address: tuple[str, int], sends: int) -> bool:
    """Whether some of `sends` sends are not acknowledged yet, as far as the driver at this address knows."""
    if not sends:
        return False
    totals = fetch_totals(address)
    return totals is None or totals.get("send ok", 0) < sends


def report_progress(batches: Iterator[list[Observation]], address: tuple[str, int]) -> Iterator[pa.RecordBatch]:
    """The observations, in the form that Spark needs; reports their counts to the driver."""
    import pyarrow as pa

    pa.array([""])  # The first conversion imports pandas, which would hold up the first calls.
    reporter = Reporter(address)
    try:
        for batch in batches:
            reporter.add(Counter(f"{seen.event} {seen.outcome}" for seen in batch))
            yield pa.RecordBatch.from_pydict({name: [getattr(seen, name) for seen in batch] for name in _COLUMNS})
    finally:
        reporter.close()
