"""Replays recorded traffic against a server: repeats the sends of a journal, with their queues, sizes, message
groups, delays and pauses, and with self-checking bodies.

    journal ─► sends (queue, tenant, bytes, delay, offset) ─► tasks, each in order of time ─► the server
                                                              receivers beside them, as in any replay

The sends of a standard queue are spread over all tasks; those of a FIFO queue by message group.

Senders and receivers are two concurrent Spark jobs that share the cores, so the session needs at least two. `speed` 1
is the original speed, 2 twice as fast, 0 as fast as possible, without delays. Each task sends through SENDER_THREADS
connections, so that a slow response holds up nothing after it, except in its own group of a FIFO queue, whose order is
kept.
"""

from __future__ import annotations

import math
import threading
import time
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from queue import Queue
from typing import TYPE_CHECKING, Generic, TypeVar
from zlib import crc32

from pyspark import StorageLevel, TaskContext
from pyspark.sql import Column, DataFrame, Row, SparkSession, Window
from pyspark.sql import functions as F

from cqs.events import EventName
from cqs.limits import DELAY_S_MAX
from cqs.util.plural import counted
from spark_jobs.common.arguments import escape_glob
from spark_jobs.common.errors import NoJournal
from spark_jobs.common.session import driver_address
from spark_jobs.common.staging import union_all
from spark_jobs.journal.reader import Journal
from spark_jobs.journal.tables import is_event
from spark_jobs.replay.connection import Access
from spark_jobs.replay.driver import Tell, plan_clients, run_in_tasks, run_once, write_observations
from spark_jobs.replay.load_clients import ClientSpec, LoadClient, run_in_threads
from spark_jobs.replay.observations import OBSERVATION, Observation, Observe
from spark_jobs.replay.progress import show_progress
from spark_jobs.workload import Workload

T = TypeVar("T")
WAITING_MAX = 1_000
"""Maximum number of queued pieces per key; when it is reached, taking work pauses until one of them has been
processed."""


class KeyedDispatcher(Generic[T]):
    """Distributes pieces from `work` to any number of threads. While a thread works on a key, further pieces of that
    key queue up for that thread, in their order. `key_of` returns the key whose order is kept, None for a piece without
    one."""

    def __init__(self, work: Queue[T | None], key_of: Callable[[T], Hashable | None]) -> None:
        self._work = work
        self._key_of = key_of
        self._taking = threading.Lock()
        self._waiting: dict[Hashable, deque[T]] = {}
        self._changed = threading.Condition()

    def pieces(self) -> Iterator[T]:
        """The pieces for one thread, one after the other, until it finds a None. A piece is done when the thread asks
        for the next."""
        while True:
            with self._taking:
                piece = self._work.get()
                if piece is None:
                    return
                key = self._key_of(piece)
                is_its_turn = key is None or self._begin(key, piece)
            if is_its_turn:
                yield piece
                if key is not None:
                    yield from self._following(key)

    def _begin(self, key: Hashable, piece: T) -> bool:
        """True if no thread has the key; otherwise the piece is queued for the thread that has it."""
        with self._changed:
            while (waiting := self._waiting.get(key)) is not None:
                if len(waiting) < WAITING_MAX:
                    waiting.append(piece)
                    return False
                self._changed.wait()
            self._waiting[key] = deque()
            return True

    def _following(self, key: Hashable) -> Iterator[T]:
        """The pieces that were queued; then the key is free."""
        while (piece := self._next(key)) is not None:
            yield piece

    def _next(self, key: Hashable) -> T | None:
        with self._changed:
            self._changed.notify_all()
            waiting = self._waiting[key]
            if waiting:
                return waiting.popleft()
            del self._waiting[key]
            return None


if TYPE_CHECKING:
    import pyarrow as pa

SENDER_THREADS = 8
RECEIVERS_MIN = 2
MESSAGES_PER_RECEIVER_MIN = 100
START_S = 3.0
"""Time for all tasks to start."""


@dataclass(frozen=True, slots=True)
class RecordedSend:
    """A send as it was recorded."""

    queue: str
    is_fifo: bool
    tenant: str
    bytes: int
    """Of its body."""
    delay_ms: int
    offset_ms: int


def extract_sends(events: DataFrame) -> DataFrame:
    """What was sent: `queue` (with its account), `is_fifo`, `tenant`, `bytes`, `delay_ms` (its own; messages in FIFO
    queues have none), `offset_ms` from the very first send, and `place`, the order of sends at the same moment.
    Within a group of a FIFO queue, no send is earlier than its predecessor, whatever the clocks of the nodes that
    logged them."""
    sent = events.where(is_event(EventName.SENT))
    first = sent.agg(F.min("at_ms").alias("first_ms"))
    group = Window.partitionBy("account", "queue", "tenant").orderBy("sequence")
    so_far_ms = F.max("at_ms").over(group.rowsBetween(Window.unboundedPreceding, 0))
    delay_ms = F.least(F.greatest(F.col("visible_ms") - F.col("sent_ms"), F.lit(0)), F.lit(DELAY_S_MAX * 1_000))
    standard = sent.where(~F.col("is_fifo")).withColumns({"told_ms": F.col("at_ms"), "delay_ms": delay_ms})
    fifo = sent.where("is_fifo").withColumns({"told_ms": so_far_ms, "delay_ms": F.lit(0)})
    return (
        union_all(standard, fifo)
        .crossJoin(F.broadcast(first))
        .select(
            F.concat_ws("/", "account", "queue").alias("queue"),
            "is_fifo",
            "tenant",
            "bytes",
            F.col("delay_ms").cast("long").alias("delay_ms"),
            (F.col("told_ms") - F.col("first_ms")).alias("offset_ms"),
            F.struct("sequence", "node", "number").alias("place"),
        )
    )


def describe_replay(sends: DataFrame, recorded: Journal, folders: Sequence[str], speed: float) -> str:
    """How much of the journal in these directories is played, and how long that takes, in words. Raises NoJournal when
    there is nothing to play."""
    whole = recorded.integrity
    messages, last_ms = sends.agg(F.count("*"), _last_ms()).collect()[0]
    if not messages:
        raise NoJournal(f"No message was sent according to {', '.join(folders)}: there is nothing to replay.")
    length = f", {_length_s(last_ms, speed):.0f} s long" if speed else ""
    sampled = f", of which one in {whole.sampled} was recorded" if whole.sampled > 1 else ""
    gaps = f", without those in its {counted(len(whole.gaps), 'gap')}" if whole.gaps else ""
    return f"{counted(messages, 'message')} of {', '.join(folders)}{sampled}{gaps}{length}"


def _last_ms() -> Column:
    """When the last of the sends is due, from the very first one; delays included."""
    return F.max(F.col("offset_ms") + F.col("delay_ms")).alias("last_ms")


def _length_s(last_ms: int, speed: float) -> float:
    """How long they take until the last one is due; 0 if they are sent as fast as possible."""
    return last_ms / 1_000 / speed if speed else 0.0


def replay_recorded(
    spark: SparkSession, sends: DataFrame, endpoints: Sequence[str], run: str, output: str, *, speed: float, tell: Tell
) -> DataFrame:
    """Plays them once, and returns the observations, which are appended to `output`."""
    figures = (F.max("is_fifo").alias("is_fifo"), F.count("*").alias("messages"), _last_ms())
    named = sends.groupBy("queue").agg(*figures, F.approx_count_distinct("tenant").alias("groups")).collect()
    length_s = _length_s(max((row["last_ms"] for row in named), default=0), speed)
    load = Workload("recorded", senders=0, sending_ms=int((length_s + START_S) * 1_000))
    half = max(1, spark.sparkContext.defaultParallelism // 2)
    urls, parts = _create_queues(named, half * SENDER_THREADS, endpoints, run)
    access = parts[0].access if parts else Access()
    ordered = _in_order(sends, half)
    count = ordered.count()
    with show_progress(tell, *driver_address(spark)) as address, ThreadPoolExecutor(1) as beside:
        receiving = beside.submit(
            lambda: write_observations(run_in_tasks(spark, parts, load, address, half, count), output, "receivers")
        )
        receiving.add_done_callback(lambda done: spark.sparkContext.cancelAllJobs() if done.exception() else None)
        start_s = time.time() + START_S

        def send(batches: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
            rows = (RecordedSend(**row) for batch in batches for row in batch.to_pylist())
            seen = _send_rows(rows, urls, endpoints, run, start_s, speed, access)
            return run_once(f"s{_task_number()}", seen, address)

        try:
            write_observations(ordered.mapInArrow(send, OBSERVATION), output, "senders")
        except BaseException:
            if receiving.done():
                receiving.result()
            spark.sparkContext.cancelAllJobs()
            raise
        receiving.result()
    ordered.unpersist()
    return spark.read.parquet(escape_glob(output)).where(f"run = '{run}'")


def _in_order(sends: DataFrame, tasks: int) -> DataFrame:
    """Persisted, so that a long journal is sorted before its clock starts."""
    key = F.when(F.col("is_fifo"), F.xxhash64("queue", "tenant")).otherwise(F.xxhash64("queue", "place"))
    ordered = sends.repartition(tasks, key).sortWithinPartitions("offset_ms", "place")
    return ordered.drop("place").persist(StorageLevel.DISK_ONLY)


def _create_queues(
    queues: Sequence[Row], senders: int, endpoints: Sequence[str], run: str
) -> tuple[dict[str, tuple[str, str]], list[ClientSpec]]:
    """New queues by the names of the old ones: name and URL; and their receivers."""
    urls: dict[str, tuple[str, str]] = {}
    parts: list[ClientSpec] = []
    total = sum(row["messages"] for row in queues)
    for number, row in enumerate(sorted(queues, key=lambda row: row["queue"])):
        count = _count_receivers(row["messages"], total, senders, row["groups"] if row["is_fifo"] else senders)
        load = Workload("queue", senders=0, receivers=count, is_fifo=row["is_fifo"])
        receivers = plan_clients(load, endpoints, f"{run}-{number}", number)
        urls[row["queue"]] = (receivers[0].queue, receivers[0].url)
        parts += [replace(part, run=run, name=f"r{number}-{part.number}") for part in receivers]
    return urls, parts


def _count_receivers(messages: int, total: int, senders: int, groups: int) -> int:
    """A delete takes about as long as a send, so a queue gets as many as its share of all sending threads, if its
    messages and groups can keep them busy."""
    return max(RECEIVERS_MIN, min(math.ceil(senders * messages / total), messages // MESSAGES_PER_RECEIVER_MIN, groups))


def _task_number() -> int:
    context = TaskContext.get()
    return context.partitionId() if context is not None else 0


def _group_of(row: RecordedSend) -> tuple[str, str] | None:
    """The key whose order is kept."""
    return (row.queue, row.tenant) if row.is_fifo else None


def _send_rows(
    rows: Iterator[RecordedSend],
    urls: Mapping[str, tuple[str, str]],
    endpoints: Sequence[str],
    run: str,
    start_s: float,
    speed: float,
    access: Access,
) -> Iterator[list[Observation]]:
    """Sends each row at its time, and yields the observations."""
    task = _task_number()
    waiting: Queue[tuple[int, RecordedSend] | None] = Queue(SENDER_THREADS)
    dispatcher = KeyedDispatcher(waiting, lambda item: _group_of(item[1]))

    def send(number: int, observe: Observe) -> None:
        clients: dict[str, LoadClient] = {}
        for index, row in dispatcher.pieces():
            name, url = urls[row.queue]
            if name not in clients:
                seed = crc32(f"{task} {number} {name}".encode())
                endpoint = endpoints[number % len(endpoints)]
                part = ClientSpec(run, f"s{task}-{number}-{len(clients)}", True, endpoint, name, url, 0, seed, access)
                clients[name] = LoadClient(part, Workload("recorded", is_fifo=row.is_fifo), observe)
            delay_s = round(row.delay_ms / 1_000 / speed) if speed else 0
            clients[name].send(index, row.bytes, row.tenant, delay_s)

    def feed(_: Observe) -> None:
        for item in _paced(rows, start_s, speed):
            waiting.put(item)
        for _sender in range(SENDER_THREADS):
            waiting.put(None)

    senders = [(f"s{task}-{number}", partial(send, number)) for number in range(SENDER_THREADS)]
    return run_in_threads([*senders, ("feed", feed)])


def _paced(rows: Iterator[RecordedSend], start_s: float, speed: float) -> Iterator[tuple[int, RecordedSend]]:
    """Each with its number, at its time."""
    for index, row in enumerate(rows):
        due_s = start_s + (row.offset_ms / 1_000 / speed if speed else 0.0)
        time.sleep(max(0.0, due_s - time.time()))
        yield index, row
