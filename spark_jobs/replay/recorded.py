"""Replays a recording against a server with Spark tasks, each of which sends and receives.

    journal ─► recording ─► calls ─► tasks, each in order of time ─► producer ─► the server ─► consumers
                   └─► plan ─► new queues and topics

The calls of a FIFO group stay in one task, and a batch goes with one of its groups; the others are spread over all. The
schedule begins when all tasks run. The run ends when no task has had anything to do or to wait for during QUIET_S, and
every queue was then found empty.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from itertools import chain, islice
from typing import TYPE_CHECKING

import msgspec
from pyspark import StorageLevel, TaskContext
from pyspark.sql import DataFrame
from pyspark.sql import functions as F

from spark_jobs.common.session import driver_address
from spark_jobs.replay.caller import Caller, Replay
from spark_jobs.replay.consumer import Consumer
from spark_jobs.replay.driver import Tell, run_once, write_observations
from spark_jobs.replay.load_clients import run_in_threads
from spark_jobs.replay.lossy_client import LossyClient
from spark_jobs.replay.observations import OBSERVATION, Observation, Observe
from spark_jobs.replay.plan import Call, QueuePlan
from spark_jobs.replay.producer import Producer
from spark_jobs.replay.progress import await_start, measure_quiet_s, show_progress
from spark_jobs.replay.resources import create_resources, may_change_visibility
from spark_jobs.replay.scheduler import Scheduler

if TYPE_CHECKING:
    import pyarrow as pa

THREADS_MAX = 256
"""Of each kind in a task: for sends, for further receives, and for what follows a receive."""
QUIET_S, LOOK_S = 2.0, 0.25


def replay_recorded(calls: DataFrame, replay: Replay, output: str, tell: Tell) -> None:
    """Creates the plan's queues and topics, plays the calls once, and appends the observations to `output`."""
    spark = calls.sparkSession
    ordered = sort_calls(calls, spark.sparkContext.defaultParallelism)
    tasks = sorted(row[0] for row in ordered.select(F.spark_partition_id()).distinct().collect())
    with closing(LossyClient(replay.endpoints[0], "driver", random.Random(), access=replay.access)) as client:
        create_resources(client, replay.plan, replay.run, replay.speed)
        replay = replace(replay, access=client.access)
        url = next(iter(replay.plan.queues.values())).url
        if not replay.has_prompt_consumers and not may_change_visibility(client, url):
            replay.plan.notes.append("The key may not change visibility, so every message is deleted at once.")
            replay = replace(replay, has_prompt_consumers=True)
    with show_progress(tell, *driver_address(spark)) as address:

        def play(task: int, batches: Iterable[pa.RecordBatch]) -> Iterator[list[Observation]]:
            own = (msgspec.json.decode(text.as_py(), type=Call) for batch in batches for text in batch["call"])
            first, queues = list(islice(own, 1)), assign_queues(replay, task, len(tasks))
            start_s = await_start(address, "recorded", task, len(tasks))
            quiet_s = partial(measure_quiet_s, address, task)
            yield from play_task(replay, f"r{task}", chain(first, own), queues, start_s, quiet_s)

        def run(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            context = TaskContext.get()
            if context is not None and context.partitionId() in tasks:
                task = tasks.index(context.partitionId())
                yield from run_once(f"s{task}", play(task, batches), address)

        write_observations(ordered.mapInArrow(run, OBSERVATION), output, "all")
    ordered.unpersist()


def sort_calls(calls: DataFrame, tasks: int) -> DataFrame:
    """Persisted, so that a long journal is sorted before its clock starts."""
    parts = calls.repartition(tasks, F.expr("if(key = '', xxhash64(place), xxhash64(key))"))
    return parts.sortWithinPartitions("offset_ms", "place").select("call").persist(StorageLevel.DISK_ONLY)


def assign_queues(replay: Replay, task: int, tasks: int) -> list[QueuePlan]:
    """The queues from which a task receives. Each gets as many tasks as is its share of the messages."""
    queues = replay.plan.queues.values()
    total = sum(queue.messages for queue in queues)
    more = {queue.number: 0 if queue.has_one_receiver else tasks * queue.messages // total for queue in queues}
    return [queue for queue in queues if (task - queue.number) % tasks <= more[queue.number]]


def play_task(
    replay: Replay,
    name: str,
    calls: Iterable[Call],
    queues: Iterable[QueuePlan],
    start_s: float,
    measure_quiet_s: Callable[[bool], float],
) -> Iterator[list[Observation]]:
    """Yields the observations. `measure_quiet_s` is told whether this task is busy, and returns for how long none has
    been."""

    def play(observe: Observe) -> None:
        own = list(queues)
        with ExitStack() as stack:
            caller = stack.enter_context(closing(Caller(replay, observe)))
            sizes = THREADS_MAX, THREADS_MAX, THREADS_MAX + len(own)
            sends, steps, receives = (stack.enter_context(closing(Scheduler(size))) for size in sizes)
            consumers = [Consumer(f"{name}-{one.number}", one, caller, receives, steps) for one in own]
            sends.start_apart(partial(Producer(caller, sends, start_s).play, calls))
            quiet_s = 0.0
            while True:
                for one in consumers:
                    if not one.running and (one.queue.is_consumed or replay.has_prompt_consumers or quiet_s):
                        one.start()
                time.sleep(LOOK_S)
                for scheduler in (sends, steps, receives):
                    scheduler.check()
                is_busy = sends.pending + steps.pending > 0
                is_busy |= time.monotonic() < caller.expected_s or any(one.found_s > one.empty_s for one in consumers)
                quiet_s = measure_quiet_s(is_busy)
                last_s = time.monotonic() - quiet_s + QUIET_S
                if quiet_s > QUIET_S and all(one.empty_s > last_s for one in consumers):
                    return

    return run_in_threads([(name, play)])
