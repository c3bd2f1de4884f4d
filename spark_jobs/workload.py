"""Defines the synthetic workloads that a replay plays against a server. A workload comes from a TOML file like the one
below, or from one of the papers that CQS builds on: CQS, BDQS, EQS, ZDMQ and QuiCK. For recorded traffic, see
`spark_jobs.replay.recording`.

    name = "nightly"
    queues = 10
    senders = 2            # per queue
    receivers = 2          # per queue
    messages = 500         # per sender
    send_rate = 50.0       # messages per second and queue; 0 = as fast as possible
    bytes = 1000
    process_ms = 45
    tags = { "cqs:rate" = 40 }

`scaled` reduces a published workload and keeps its shape: fewer messages and, where there are many, fewer queues, but
the same clients per queue, rates, sizes and pauses.
"""

import math
import re
from dataclasses import dataclass, field, fields, replace
from functools import cache
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from cqs.errors import SqsError, UnreadableText
from cqs.model.options.table import FLOW_TAGS
from cqs.util.text import read_text
from cqs.util.toml import parse_toml
from spark_jobs.common.errors import BadWorkload

_NAME = re.compile(r"[A-Za-z0-9._-]{1,40}")


class PaperRow(NamedTuple):
    """Holds a row of the CQS paper's table (two API servers, eight Cassandra nodes, all virtual machines)."""

    sent_per_s: int
    empty_percent: int
    ops_per_node: int
    mean_ms: int
    median_ms: int
    p95_ms: int
    p90_ms: int
    max_ms: int


CQS_PAPER = {
    10: PaperRow(97, 95, 1156, 3, 2, 8, 4, 5252),
    50: PaperRow(420, 77, 1324, 10, 2, 22, 14, 5379),
    75: PaperRow(528, 65, 1299, 18, 3, 35, 19, 5406),
    100: PaperRow(559, 55, 1170, 26, 4, 50, 25, 5163),
    250: PaperRow(706, 29, 1195, 38, 12, 160, 67, 5060),
    500: PaperRow(775, 16, 1233, 40, 13, 150, 71, 5020),
    1_000: PaperRow(718, 11, 1127, 47, 14, 150, 81, 5458),
}
CQS_GOALS = tuple(CQS_PAPER)
"""Messages per second and queue in the CQS paper's table."""
CQS_TABLE = "cqs-table"
"""The name of the workload that plays all rows of that table, one after another."""
BDQS_FAILURES = (0.0001, 0.001, 0.01, 0.1)
ZDMQ_THREADS = (1, 2, 4, 8, 16, 32, 64, 96)
ZDMQ_BYTES = (1_000, 10_000, 100_000, 1_000_000)
QUICK_ALPHA = math.log(5, 4)
"""The shape of the Pareto distribution of QuiCK's tenants' send rates: four of five messages come from one tenant in
five."""
EQS_MINUTES = 45
"""How long each producer sends."""


@dataclass(frozen=True, slots=True)
class Workload:
    """Describes a synthetic load: its queues, its clients, and what each client does. Rates are per second,
    probabilities from 0 to 1."""

    name: str
    queues: int = 1
    senders: int = 1
    """The number of senders for each queue."""
    receivers: int = 1
    """The number of receivers for each queue."""
    messages: int = 100
    """The number of messages that each sender sends."""
    send_rate: float = 0.0
    """Messages per second and queue, shared by its senders; 0 = as fast as possible."""
    bytes: int = 1_000
    process_ms: int = 0
    """A receiver's work between receive and delete."""
    visibility_s: int = 30
    receive_max: int = 10
    """Maximum messages per receive."""
    wait_s: int = 1
    """Long-poll wait time."""
    is_fifo: bool = False
    tenants: int = 0
    """Message groups, whose send rates have a Pareto distribution; 0 = none."""
    is_two_phase: bool = False
    """Receivers start after everything is sent."""
    ramp_ms: int = 0
    """Delay between the starts of consecutive senders."""
    sending_ms: int = 0
    """How long sending takes; 0 = as the rates determine."""
    quit_probability: float = 0.0
    """The probability that a receiver stops before it deletes, and starts again."""
    drop_probability: float = 0.0
    """The probability that a call loses its request or its answer, half and half; the client retries."""
    listeners: int = 0
    """If set, each of `queues` is a topic with this many subscribed queues, and each of these has `receivers`."""
    is_pool: bool = False
    pause_ms: int = 0
    """A receiver's pause after an empty response."""
    fifo_queues: int = 0
    """This many of `queues` are FIFO queues; `is_fifo` makes all of them so."""
    idle_s: float = 2.0
    """How long a queue must stay empty to count as drained; after a failed call, a visibility timeout longer."""
    has_workers: bool = False
    """A receiver hands its messages to workers, and polls on while they are processed."""
    tags: dict[str, str] = field(default_factory=dict, hash=False)
    """The flow controls of each queue, such as `cqs:rate`."""

    def __post_init__(self) -> None:
        if not _NAME.fullmatch(self.name):
            raise BadWorkload(f"name = {self.name!r}: queues are named after it, so 1 to 40 of A-Z a-z 0-9 . _ -")
        for name in ("queues", "messages", "receive_max", "bytes", "visibility_s"):
            if getattr(self, name) < 1:
                raise BadWorkload(f"{name} = {getattr(self, name)}: a workload needs at least 1.")
        if self.is_pool and (self.is_fifo or self.fifo_queues):
            raise BadWorkload("is_pool = true: a FIFO queue can't be a pool.")
        spans = "process_ms", "wait_s", "ramp_ms", "sending_ms", "pause_ms", "idle_s"
        for name in ("senders", "receivers", "listeners", "send_rate", "tenants", "fifo_queues", *spans):
            if not 0 <= getattr(self, name) < math.inf:
                raise BadWorkload(f"{name} = {getattr(self, name)}: it must be at least 0, and finite.")
        for name in ("quit_probability", "drop_probability"):
            if not 0 <= getattr(self, name) < 1:
                raise BadWorkload(f"{name} = {getattr(self, name)}: a probability is from 0 to below 1.")
        most = {"receive_max": 10, "wait_s": 20, "visibility_s": 43_200, "bytes": 1_000_000, "fifo_queues": self.queues}
        for name, limit in most.items():
            if getattr(self, name) > limit:
                raise BadWorkload(f"{name} = {getattr(self, name)}: at most {limit:,} is possible.")
        _check_tags(self.tags)

    @property
    def total(self) -> int:
        """Messages in total, of which a publish makes one for each listener."""
        return self.queues * self.senders * self.messages * (self.listeners or 1)

    @property
    def sending_s(self) -> float:
        """Minimum duration of sending, as far as it is known."""
        by_rate = self.senders * self.messages / self.send_rate if self.send_rate else 0.0
        return self.sending_ms / 1_000 if self.sending_ms else self.ramp_ms * self.senders / 1_000 + by_rate

    def scaled(self, messages: int) -> Workload:
        """Returns the same shape with about `messages` messages in total, at least one per sender; a ramp is shortened
        by the same factor as the messages per sender."""
        messages = max(1, messages // (self.listeners or 1))
        each = max(1, round(messages / (self.queues * self.senders)))
        if each >= self.messages:
            return self
        queues = self.queues if self.queues * self.senders <= messages else max(1, messages // self.senders)
        ramp_ms, fifo_queues = self.ramp_ms * each // self.messages, self.fifo_queues * queues // self.queues
        return replace(self, messages=each, queues=queues, ramp_ms=ramp_ms, fifo_queues=fifo_queues)


def _check_tags(tags: dict[str, str]) -> None:
    known = {one.name: one for one in FLOW_TAGS}
    for name in tags:
        if name not in known:
            raise BadWorkload(f"tags: there is no {name}; a workload's queues take {', '.join(known)}.")
        try:
            known[name].parse(tags)
        except SqsError as error:
            raise BadWorkload(f"tags: {error}") from error


def from_toml(path: str) -> Workload:
    """Reads a workload from a TOML file. Raises BadWorkload, which says what is wrong."""
    try:
        table = parse_toml(read_text(Path(path)))
    except UnreadableText as error:
        raise BadWorkload(str(error)) from error
    except (OSError, ValueError) as error:
        raise BadWorkload(f"{path} can't be read: {error}") from error
    known = {one.name: one for one in fields(Workload)}
    for name, value in table.items():
        if name not in known:
            raise BadWorkload(f"{path}: there is no {name}; a workload has {', '.join(known)}.")
        default = known[name].default
        wanted = {"name": str, "tags": dict}.get(name, type(default))
        is_number = wanted is float and type(value) is int
        if type(value) is not wanted and not is_number:
            raise BadWorkload(f"{path}: {name} = {value!r} should be of type {wanted.__name__}.")
    if "name" not in table:
        raise BadWorkload(f"{path}: a workload needs a name.")
    if table.get("senders") == 0:
        raise BadWorkload(f"{path}: senders = 0: nothing would be sent and nothing proven.")
    table["tags"] = {name: str(value) for name, value in table.get("tags", {}).items()}
    return Workload(**table)


def cqs_table(goal: int) -> Workload:
    """Returns a row of the CQS paper's table: one minute of sends, 45 ms of work per message."""
    return Workload(
        f"cqs-{goal}",
        queues=10,
        senders=2,
        receivers=2,
        messages=goal * 30,
        send_rate=goal,
        process_ms=45,
        receive_max=1,
    )


def cqs_row(goal: int) -> Workload:
    """Returns the workload of `cqs_table` with the paper's short polls. Its receivers made about 100 calls a second
    each when nearly all were empty, at 2 ms a call: hence the pause. They took 775 messages a second, where twenty that
    did the work themselves could take 444: hence the workers."""
    return replace(cqs_table(goal), wait_s=0, pause_ms=7, has_workers=True)


def bdqs(failure: float = 0.0) -> Workload:
    """Returns the workload of BDQS section V.D: all is sent, then all is received; calls are lost and receivers quit
    with this probability, which BDQS tests one after the other."""
    return Workload(
        f"bdqs-{failure:g}", queues=400, senders=3, receivers=3, messages=100, bytes=2_000, visibility_s=10,
        receive_max=1, is_two_phase=True, quit_probability=failure, drop_probability=failure,
    )  # fmt: skip


def eqs() -> Workload:
    """Returns the workload of EQS: sixteen producers, one more each minute, 3,400 messages of 5 kB a minute each, for
    EQS_MINUTES. Each of twenty listeners gets every message."""
    return Workload(
        "eqs", senders=16, listeners=20, messages=3_400 * EQS_MINUTES, send_rate=3_400 * 16 / 60, bytes=5_000,
        ramp_ms=60_000,
    )  # fmt: skip


def zdmq(threads: int, size: int) -> Workload:
    """Returns ZDMQ's plan: a million messages, sent by 1 to 96 threads, 1 kB to 1 MB each."""
    return Workload(
        f"zdmq-{threads}x{size}", senders=threads, receivers=threads, messages=1_000_000 // threads, bytes=size,
        receive_max=1,
    )  # fmt: skip


def quick() -> Workload:
    """Returns QuiCK's skewed load on pools: a Pareto distribution of the tenants' send rates."""
    return Workload(
        "quick", queues=4, senders=4, receivers=4, messages=6_250, tenants=1_000, send_rate=250, is_pool=True
    )


@cache
def tenant_rates(tenants: int) -> list[float]:
    """Returns the tenants' cumulative weights for `random.choices`, from the quantiles of the Pareto distribution."""
    return list(accumulate(((tenant + 0.5) / tenants) ** (-1 / QUICK_ALPHA) for tenant in range(tenants)))


def published() -> dict[str, Workload]:
    """Returns all published workloads, by name."""
    every = [
        *(cqs_table(goal) for goal in CQS_GOALS),
        *(bdqs(failure) for failure in (0.0, *BDQS_FAILURES)),
        eqs(),
        *(zdmq(threads, size) for threads in ZDMQ_THREADS for size in ZDMQ_BYTES),
        quick(),
    ]
    return {workload.name: workload for workload in every}


def named(name: str) -> Workload:
    """Returns a published workload, or the file of that name. Raises BadWorkload."""
    if name in (known := published()):
        return known[name]
    if name.lower().endswith(".toml"):
        return from_toml(name)
    raise BadWorkload(f"{name} is not a workload: name a .toml file or one of {', '.join([*known, CQS_TABLE])}.")
