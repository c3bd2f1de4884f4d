"""The Spark session of a job. Under `spark-submit` the cluster's settings apply, and a small job fills in what they
leave unset. Otherwise a job runs on this machine, with few resources."""

import atexit
import hashlib
import logging
import os
import shutil
import signal
import sys
import tempfile
import threading
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import Any

import pyspark
from py4j.protocol import Py4JError
from pyspark.sql import SparkSession

from cqs.util.progress import ERASE
from spark_jobs.common.errors import JobError
from spark_jobs.common.files import is_url, local_journal

DRIVER_MEMORY = "1g"
"""The JVM's default heap, which two concurrent tasks share. The whole JVM takes about twice as much."""
_TASKS_SHARE = "0.33"
"""The share of the heap above 300 MB that is used for sorts, joins and sums; what does not fit goes to disk. With 1 GB,
a task that has all of it stays below 512 MB together with its Python worker; with Spark's 0.6 it does not."""
_CACHE = os.environ.get("XDG_CACHE_HOME", "")
_INSTALLATION = hashlib.sha256(os.fsencode(os.path.realpath(pyspark.__file__))).hexdigest()[:12]
ARCHIVE = Path(_CACHE if os.path.isabs(_CACHE) else os.path.expanduser("~/.cache"), "cqs", f"spark-{_INSTALLATION}.jsa")
"""The class data archive that shortens the JVM's start, if `spark_jobs.kept_classes` has written it. An archive fits
the jars of one installation."""
NO_CONNECT = (
    "Spark Connect is not supported, since the audit needs the driver's JVM: run it without SPARK_REMOTE, --remote or "
    "spark.api.mode=connect, and reach a cluster with --master or `cqs audit bundle`."
)
_SILENCE_S_MAX = 2.0
_SOCKETS_PARENT_BYTES_MAX = 46
"""Java on macOS takes 102 bytes for a socket's path, of which our folder and Spark's file name need 56."""
JAVA_OPTIONS = "spark.driver.extraJavaOptions"
_SILENT = "-Xlog:cds*=off"
REQUIRED = {"spark.sql.constraintPropagation.enabled": "false", "spark.sql.parquet.columnarReaderBatchSize": "128"}
"""Settings of any session. With Spark's defaults the heap fills: the constraints that it infers multiply with each
derived column, and a batch has 4,096 rows, of which each may be a message with thousands of steps."""
SMALL = {
    JAVA_OPTIONS: "-XX:+UseParallelGC -XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=240m -XX:MetaspaceSize=256m"
    " -XX:MaxJavaStackTraceDepth=32",
    "spark.sql.shuffle.partitions": "1",
    "spark.sql.autoBroadcastJoinThreshold": "-1",
    "spark.sql.adaptive.enabled": "false",
    "spark.sql.codegen.wholeStage": "false",
    "spark.sql.codegen.factoryMode": "NO_CODEGEN",
    "spark.sql.artifact.isolation.enabled": "false",
    "spark.sql.ui.explainMode": "simple",
    "spark.sql.maxPlanStringLength": "1024",
}
"""Settings for many queries over few rows: little is compiled, and nothing is shuffled
(`spark_jobs.common.staging.coalesce_if_small`). With one compiler the JVM would reserve 48 MB for compiled code, which
are full after two minutes of CPU, so that it throws code away and compiles it again; and it would collect all garbage
each time that the classes outgrow a threshold which begins at 21 MB. Spark takes a stack trace for each column and each
RDD, prints each plan for a UI that is off, and gives each stream a class loader of its own."""

PARTITIONS = "spark.sql.shuffle.partitions"
LARGE = {
    "spark.sql.ui.explainMode": "simple",
    "spark.sql.maxPlanStringLength": "1024",
    "spark.sql.adaptive.enabled": "false",
    "spark.sql.autoBroadcastJoinThreshold": "-1",
    "spark.sql.execution.useObjectHashAggregateExec": "false",
}
"""Settings for many rows on one machine. The partitions are sized in advance, so nothing is planned again at a
shuffle. Rows are collected by sorting, which Spark would otherwise do twice after it has given up hashing."""

SMALL_BYTES_MAX = 4_000_000
"""Compressed journals below this size have at most a few 100,000 lines, and are read before Spark's compilers
finish."""
QUICK_BYTES_MAX = 40_000_000
"""Below this size, the JVM's second compiler costs more than it saves."""
PARTITION_BYTES = 4_000_000
"""Compressed journal bytes (a few 100,000 lines) per shuffle partition: some 50 MB in a task."""
STEPS_A_PARTITION = 300_000
_PARTITIONS_DEFAULT = 200
SMALL_STEPS_MAX = 100_000
"""From this many events on, a stream's batch is spread over its cluster."""
_SMALL_AT_RUN_TIME = [name for name in SMALL if name.startswith("spark.sql.") and "artifact" not in name]
_FOR_ONE_PARTITION = ("spark.sql.adaptive.enabled", "spark.sql.autoBroadcastJoinThreshold")


def settings_for(folders: Sequence[str], since_s: float = 0.0) -> dict[str, str]:
    """Chooses Spark's settings by the size of the journal files that were modified since `since_s`. Returns no settings
    on a cluster, or if a folder is not local."""
    here = [path for folder in folders if (path := local_journal(folder))]
    if len(here) < len(folders):
        return {}
    return settings_for_size(sum(_bytes_of(path, since_s) for folder in here for path in folder.glob("*.jsonl*")))


def settings_for_size(held: int) -> dict[str, str]:
    """Chooses the settings for this many bytes of journal files."""
    if is_submitted():
        return {}
    if held < SMALL_BYTES_MAX:
        return dict(SMALL)
    quick = {JAVA_OPTIONS: SMALL[JAVA_OPTIONS]} if held < QUICK_BYTES_MAX else {}
    return LARGE | quick | {PARTITIONS: str(max(4, held // PARTITION_BYTES))}


def count_partitions(spark: SparkSession) -> int:
    """Returns the session's number of shuffle partitions, or Spark's default for a word such as Databricks' `auto`."""
    value = (spark.conf.get(PARTITIONS) or "").strip()
    return int(value) if value.isdecimal() and int(value) else _PARTITIONS_DEFAULT


def choose_small_settings(spark: SparkSession) -> dict[str, str]:
    """Returns those of the SMALL settings that a running session can change, and that its owner has not set. A session
    with its own number of partitions keeps what spares it the shuffles of that many partitions."""
    unset = [name for name in _SMALL_AT_RUN_TIME if spark.conf.get(name, None) is None]
    return {name: SMALL[name] for name in unset if PARTITIONS in unset or name not in _FOR_ONE_PARTITION}


@contextmanager
def fitting_cluster(spark: SparkSession, held: int) -> Iterator[None]:
    """Applies `choose_small_settings` within the block, if the journal files have few enough bytes."""
    small = choose_small_settings(spark) if held < SMALL_BYTES_MAX else {}
    for name, value in small.items():
        spark.conf.set(name, value)
    try:
        yield
    finally:
        with suppress(Py4JError, ConnectionError):  # If the JVM is gone, the original error matters more.
            for name in small:
                spark.conf.unset(name)


def fit_session(batch: SparkSession, job: SparkSession, steps: int | None) -> None:
    """Sizes the session of a streaming audit's batch for `steps` events, or for an unknown number if that is None. The
    batch gets the job's settings, in place of those that Spark has kept from the stream's first start. If the job has
    the SMALL settings and the events are many, it gets the LARGE ones. Under `spark-submit`, few events get those of
    `choose_small_settings`."""
    if is_submitted():
        small = choose_small_settings(job) if steps is not None and steps < SMALL_STEPS_MAX else {}
        for name in _SMALL_AT_RUN_TIME:
            value = small.get(name, job.conf.get(name, None))
            batch.conf.unset(name) if value is None else batch.conf.set(name, value)
        return
    partitions = count_partitions(job)
    needed = 2 if steps is None else steps // STEPS_A_PARTITION + 1
    for name in SMALL | LARGE:
        if not name.startswith("spark.sql.") or "artifact" in name:
            continue
        value = LARGE.get(name) if partitions == 1 < needed else job.conf.get(name, None)
        batch.conf.unset(name) if value is None else batch.conf.set(name, value)
    batch.conf.set(PARTITIONS, max(partitions, needed))


def _bytes_of(path: Path, since_s: float) -> int:
    """Returns the file's size, or 0 when it is older, or when a running server has just renamed it."""
    try:
        status = path.stat()
    except OSError:
        return 0
    return status.st_size if status.st_mtime >= since_s else 0


def is_submitted() -> bool:
    """Returns whether the process was started by `spark-submit`. In YARN's cluster mode none of Spark's shell scripts
    runs before the driver, and the only sign is the port of the JVM that has started it."""
    return "PYSPARK_GATEWAY_PORT" in os.environ or "SPARK_ENV_LOADED" in os.environ


def _is_connect() -> bool:
    """Returns whether PySpark would make a Spark Connect session. `spark-submit --remote` sets SPARK_REMOTE."""
    if "SPARK_REMOTE" in os.environ or "SPARK_CONNECT_MODE_ENABLED" in os.environ:
        return True
    mode = os.environ.get("SPARK_API_MODE", "").lower()
    return mode == "connect" or (mode != "classic" and os.environ.get("SPARK_CONNECT_MODE") == "1")


def is_local(master: str) -> bool:
    """Returns whether tasks run in the driver's JVM."""
    return master.partition("[")[0] == "local"


def qualify(path: str) -> str:
    """Returns the path, such that Python and Spark mean the same by it. Under `spark-submit`, one without a scheme is
    on the cluster's default file system, and becomes a URL unless that is the local one. Needs no session."""
    if is_url(path) or not is_submitted() or _is_connect():
        return path
    pyspark.SparkContext._ensure_initialized()
    jvm: Any = pyspark.SparkContext._jvm
    settings = jvm.org.apache.spark.deploy.SparkHadoopUtil.get().newConfiguration(jvm.org.apache.spark.SparkConf())
    hadoop = jvm.org.apache.hadoop.fs
    if hadoop.FileSystem.getDefaultUri(settings).getScheme() == "file":
        return path
    return str(hadoop.FileSystem.get(settings).makeQualified(hadoop.Path(path or ".")).toString())


def start_session(
    name: str,
    master: str = "local[2]",
    *,
    memory: str = DRIVER_MEMORY,
    settings: Mapping[str, str] | None = None,
    classes: str | None = None,
) -> SparkSession:
    """Starts a Spark session, or returns the one that is running, with `settings` applied on top. Workers use this
    interpreter; another one would lack its packages. Sums wrap around: one damaged number, up to 2⁶³, must not end a
    job. `classes` is the JVM's option for its class data archive. By default the JVM uses ARCHIVE, if that exists.
    Raises JobError under Spark Connect."""
    if _is_connect():
        raise JobError(NO_CONNECT)
    wanted = REQUIRED | dict(settings or {})
    os.environ.setdefault("PYSPARK_PYTHON", sys.executable)
    builder = SparkSession.builder.appName(f"cqs-{name}")
    if not is_submitted() and master.startswith("local"):  # Other machines must reach the driver of a cluster.
        os.environ.setdefault("SPARK_LOCAL_IP", "127.0.0.1")
        builder = builder.config("spark.driver.host", "127.0.0.1").config("spark.driver.bindAddress", "127.0.0.1")
        wanted = _prepare_unix_sockets() | wanted
    if not is_submitted():
        builder = (
            builder.master(master)
            .config("spark.driver.memory", memory)
            .config("spark.memory.fraction", _TASKS_SHARE)
            .config("spark.ui.enabled", "false")
            .config("spark.ui.showConsoleProgress", "false")
            .config("spark.sql.shuffle.partitions", "8")
            .config("spark.python.worker.reuse", "true")
            .config("spark.python.sql.dataFrameDebugging.enabled", "false")
        )
        java = wanted.get(JAVA_OPTIONS, "-XX:+UseParallelGC")
        wanted[JAVA_OPTIONS] = f"{java} {_read_archive_option() if classes is None else classes}"
    for key, value in wanted.items():
        builder = builder.config(key, value)
    builder = builder.config("spark.sql.session.timeZone", "UTC").config("spark.sql.ansi.enabled", "false")
    started = builder.getOrCreate()
    started.sparkContext.setLogLevel("ERROR")
    return started


@cache
def _prepare_unix_sockets() -> dict[str, str]:
    """Returns the settings with which Spark reaches its Python workers through Unix sockets. Those are not
    authenticated, so they get a private folder, which is removed at the exit.

    Over TCP, a task that streams in both directions can hang for ever on Linux:

        JVM                                       worker
        ───                                       ──────
        writes until the worker's buffer overflows
        its buffer is full too                    waits to write its results
        reads them, and announces room ─────────► the kernel drops that, since it is beyond the closed window
        waits for the rest of the results         still waits to write them
    """
    is_short = len(os.fsencode(tempfile.gettempdir())) <= _SOCKETS_PARENT_BYTES_MAX
    folder = tempfile.mkdtemp(prefix="cqs-", dir=None if is_short else "/tmp")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return {
        "spark.python.unix.domain.socket.enabled": "true",
        "spark.python.unix.domain.socket.dir": folder,
        "spark.python.daemon.module": "spark_jobs.common.daemon",
    }


def write_archive_option(path: Path) -> str:
    """Returns the option of a JVM that writes the archive of its classes when it ends."""
    return f'"-XX:ArchiveClassesAtExit={path}" {_SILENT}'


def _read_archive_option() -> str:
    return f'"-XX:SharedArchiveFile={ARCHIVE}" {_SILENT}' if os.path.exists(ARCHIVE) else ""


def driver_address(spark: SparkSession) -> tuple[str, str]:
    """Returns the host at which tasks reach the driver, and the one that it listens on."""
    conf = spark.sparkContext.getConf()
    host = conf.get("spark.driver.host", "127.0.0.1") or "127.0.0.1"
    return host, conf.get("spark.driver.bindAddress", host) or host


@contextmanager
def interruptible(spark: SparkSession, said: str = "interrupted, and nothing is proven") -> Iterator[None]:
    """Makes SIGINT and SIGTERM within the block print `said` and end this process with 128 + their number, by
    SystemExit in the main thread. The JVM is ended first: otherwise stopping it would wait for a running job. Where
    Python ignores the SystemExit, in a finalizer, the process ends once something fails without the JVM, or the block
    ends."""

    codes: list[int] = []

    def end(number: int, _: object) -> None:
        codes.append(128 + number)
        os.write(sys.stderr.fileno(), f"{ERASE * sys.stderr.isatty()}audit: {said}\n".encode())
        _silence(spark)
        jvm = getattr(spark.sparkContext._gateway, "proc", None)
        if jvm is not None:
            jvm.terminate()
        sys.exit(codes[0])

    before = {number: signal.signal(number, end) for number in (signal.SIGINT, signal.SIGTERM)}
    try:
        yield
    except Exception:
        if not codes:
            raise
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    if codes:
        sys.exit(codes[0])


def _silence(spark: SparkSession) -> None:
    """Suppresses the errors caused by aborting a job. Uses a thread, which has its own connection."""
    logging.disable()
    sums = getattr(spark.sparkContext, "_accumulatorServer", None)
    if sums is not None:
        sums.handle_error = lambda *_: None
    warnings.simplefilter("ignore")
    quiet = threading.Thread(target=spark.sparkContext.setLogLevel, args=("OFF",), daemon=True)
    quiet.start()
    quiet.join(_SILENCE_S_MAX)


def stop_session(spark: SparkSession) -> None:
    """Stops the session. If its JVM is gone, stopping fails, and the original error matters more. Stopping also fails
    in a session that was interrupted while reading an answer, because it takes that answer for another's (KeyError)."""
    with suppress(Py4JError, ConnectionError, KeyError):
        spark.stop()
