"""Raw results: one JSON file per run, kept in the repository, with the command that produced the figures."""

import os
import platform
import subprocess
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path

import msgspec

import cqs

FOLDER = Path(__file__).parent / "results"
ENDURED = ("endurance",)
"""The long runs with kills."""
PUBLISHED = (
    *("core", "shapes", "replicated", "cluster-cost", "send-latency", "offered-rate", "paper", "scaling"),
    *("pools-pickup", "shards-ramp", "topics", "zero-hop", "journal-sqlite", *ENDURED),
)
"""The results that the manual shows, by their file's name."""
DIRTY = "-dirty"
"""Follows a commit if the measured code differed from it."""
_CODE = ("cqs", "admin", "spark_jobs", "deploy", "benchmarks", ":!benchmarks/results", ":!*.md")


class Latency(msgspec.Struct, frozen=True):
    """Milliseconds."""

    mean: float
    p50: float
    p95: float
    p99: float
    p99_9: float
    max: float


class Calls(msgspec.Struct, frozen=True):
    """One kind of call in the window, without empty receives."""

    calls: int
    calls_per_s: float
    messages: int
    messages_per_s: float
    latency_ms: Latency


class Load(msgspec.Struct, frozen=True):
    """The result of the load generator (benchmarks/load/tally.go)."""

    mode: str
    seconds: float
    calls_per_s: float
    messages_per_s: float
    calls: dict[str, Calls]
    empty_receives: int
    errors: int
    reconnects: int
    bytes_in: int
    bytes_out: int
    md5_checked: int
    acknowledged: int
    received: int
    duplicates: int
    waiting: int
    setup_seconds: float
    generator_cpu_s: float
    drained: int = 0
    """Messages that the receivers of the modes `rate` and `receive` deleted, in the window or outside it."""
    age_ms: Latency | None = None
    error_texts: dict[str, int] = {}

    @property
    def call_count(self) -> int:
        """Empty receives count, too."""
        return sum(calls.calls for calls in self.calls.values()) + self.empty_receives

    def divide_by_calls(self, total: float) -> float:
        """0 without calls."""
        return total / self.call_count if self.call_count else 0.0


class Sample(msgspec.Struct, frozen=True, kw_only=True):
    """One window on one server."""

    scenario: str
    server: str
    repetition: int
    command: str
    cpu_s: float
    """CPU of the server in the window."""
    resident_mb: float
    """Memory of the server at the end of the window."""
    other_cpu: float
    """Cores used by neither the server nor the load generator: shows how quiet the machine was."""
    load: Load

    @property
    def cpu_ms_per_1000_calls(self) -> float:
        return self.load.divide_by_calls(self.cpu_s * 1e6)


class Run(msgspec.Struct, kw_only=True):
    """A results file."""

    command: str
    started: str
    machine: dict[str, str]
    servers: dict[str, str]
    """Name → title and version."""
    scenarios: dict[str, str] = {}
    """Name → title."""
    samples: list[Sample] = []


def machine() -> dict[str, str]:
    """Describes the machine of a run, and the CQS that it measures."""
    model = [line for line in _lines("/proc/cpuinfo") if line.startswith("model name")]
    memory = [line for line in _lines("/proc/meminfo") if line.startswith("MemTotal")]
    return {
        "cores": str(os.cpu_count()),
        "processor": model[0].partition(":")[2].strip() if model else platform.machine(),
        "memory": f"{int(memory[0].split()[1]) / 1e6:.0f} GB" if memory else "",
        "system": platform.platform(),
        "python": platform.python_version(),
        "version": cqs.__version__,
        "commit": describe_commit(FOLDER.parents[1]),
    }


def describe_commit(root: Path) -> str:
    """Returns the commit of that tree; "" if it is not a Git tree. Changed results and pages do not make it dirty."""

    def ask(*words: str) -> str:
        return subprocess.run(["git", *words], cwd=root, capture_output=True, text=True, check=False).stdout.strip()

    commit = ask("rev-parse", "--short", "HEAD")
    is_dirty = bool(ask("status", "--porcelain", "--untracked-files=no", "--", *_CODE))
    return f"commit {commit}{DIRTY if is_dirty else ''}" if commit else ""


def read_machine(path: Path) -> dict[str, str]:
    """Returns what `machine` recorded in a results file of any kind."""
    return dict(msgspec.json.decode(path.read_bytes()).get("machine", {}))


def now() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def save(run: Run, path: Path) -> None:
    """Replaces the file. Called repeatedly, so that an interrupted run keeps its results so far."""
    path.parent.mkdir(parents=True, exist_ok=True)
    partial = path.with_suffix(".partial")
    partial.write_bytes(msgspec.json.format(msgspec.json.encode(run), indent=1) + b"\n")
    partial.replace(path)


def of_servers() -> list[Path]:
    """Returns the files of `benchmarks.plan` in the order they were written, the newest last."""
    found = [path for path in FOLDER.glob("*.json") if "servers" in msgspec.json.decode(path.read_bytes())]
    return sorted(found, key=lambda path: msgspec.json.decode(path.read_bytes(), type=Run).started)


def load(paths: Iterable[Path]) -> list[Run]:
    return [msgspec.json.decode(path.read_bytes(), type=Run) for path in paths]


def _lines(path: str) -> list[str]:
    try:
        return Path(path).read_text().splitlines()
    except OSError:
        return []
