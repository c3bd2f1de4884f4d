"""The table of drills: `docs/design/drills.json` holds the last figures of each, `docs/design/drills.md` shows them."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

from tests.drills.drills import DRILLS
from tests.drills.result import LOST_IN_POPS, Result

DOCS = Path(__file__).parents[2] / "docs" / "design"
_DRILLED = ("cqs", "deploy", "tests/drills")
_FIGURES = ("acknowledged", "lost", "lost in pops", "duplicates/allowed", "resurrected", "p99 ms", "recovery s")
_INTRODUCTION = """\
# Drills

A drill runs real processes under load, injects a fault, and checks what became of every message. The load is numbered,
checksummed messages of 1,000 bytes in up to ten queues, standard and FIFO. One goes through 1, 4, 2, 8 and 1 shards
meanwhile. One has single delivery and one is read by `PopMessages` (with two data centres, only if writes go to each).

```sh
make drills                                    # all long versions: six hours; writes this page
make drills DRILLS="FLUSHALL --messages 20000 --seed 7"
python -m tests.drills                         # the short versions, which the tests use
```

A drill fails if an acknowledged message is lost, stuck, out of FIFO order or resurrected (delivered after its delete),
or if duplicates are unexplained or too many. Only deletes that die with their data centre may be undone. Where a Redis
server fails over, messages in flight must also stay hidden; drills.json says how soon FIFO queues delivered again.

A drill also fails if a node logs an unexpected error, or if messages do not move.
A fault that CQS [rides out](../guides/operations.md#failures) lasts until each node
that should serve has sent, delivered and deleted on each queue three times in a row without an error; it has 60 s for
that. Without Redis, FIFO queues and pops need only accept sends. After the faults, every node must do the same from the
cache. Outside a fault and the 15 s after it, every send must be acknowledged, and at most 1 % of the attempts may fail.

No popped message may come twice, so [an interrupted pop can lose its messages](../reference/extensions.md#popmessages).
That is allowed only if a pop reached a node and failed, or if a node logged that very message as withheld during a
fault or the 5 s after it. The drill prints their ids; they count as **lost in pops**, not as **lost**.

Each duplicate needs its own cause: a retried send, a delete of unknown outcome, an expired lease, or a lease of a
standard queue that was under a second old when it met a fault or, during one, another receive. Where leases can be
lost, 0.1 % are allowed (1 % with a data centre); a killed API node may duplicate what its clients held; where calls
time out, each unanswered attempt may add one.

`pytest tests/drills/test_partition.py` parts two data centres, with traffic and changes of queues on both sides.
Topics have their own drill, `pytest tests/drills/test_topics.py`: a node and Redis are killed while publishes fan out
to 24 queues. Each must get exactly the messages that match, a FIFO queue once and in order.

The tables show each drill's last run, on two cores that carry all servers, all clients and other work: times are no
benchmark. **p99** covers successful sends and deletes, during the fault too. **Recovery** is the longest time from a
fault's end to a failed call, before the next fault. **p** is the fault's probability, **MTTF** and **MTTR** are the
mean times to failure and to repair. [drills.json](drills.json) has each run's command, seed, commit and other figures.
"""


@dataclass(frozen=True)
class Row:
    """The figures of one drill."""

    name: str
    place: str
    is_long: bool
    messages: int
    seed: int
    load: str
    acknowledged: int
    lost: int
    duplicated: int
    allowed: int
    causes: dict[str, int]
    recovered: int
    resurrected: int
    stuck: int
    out_of_order: int
    p50_ms: float
    p99_ms: float
    recovery_s: float
    failed_calls: int
    faults: int
    command: str
    commit: str = ""
    """The commit that was tested, with a "+" if the tree had changes."""
    broken: list[str] = field(default_factory=list)
    """The broken guarantees, in words; [] = passed."""
    told: dict[str, int] = field(default_factory=dict)
    """Other counts of the drill, by name."""
    slowest_s: float = 0.0
    """The longest attempt of a send or delete."""


def commit_here() -> str:
    """The commit of this tree, with a "+" if cqs/, deploy/ or tests/drills/ have uncommitted changes."""
    here = _git("rev-parse", "--short=9", "HEAD")
    return here + "+" * bool(_git("status", "--porcelain", "--", *_DRILLED))


def _git(*words: str) -> str:
    done = subprocess.run(["git", *words], cwd=DOCS.parents[1], capture_output=True, text=True, check=False)
    return done.stdout.strip()


def row_of(result: Result, commit: str) -> Row:
    """`commit`: of the tested tree, read when the drill began."""
    verdict, drill = result.verdict, result.drill
    p50_ms, p99_ms = result.percentiles_ms()
    long = f" --long --messages {result.run.load.messages}" if result.is_long else ""
    return Row(
        name=drill.name,
        place=str(drill.kind) + (f", {drill.nodes} API nodes" if drill.nodes > 1 else ""),
        is_long=result.is_long,
        messages=verdict.attempted,
        seed=result.seed,
        load=str(result.run.load),
        acknowledged=verdict.acknowledged,
        lost=verdict.lost,
        duplicated=verdict.duplicated,
        allowed=result.duplicates_max,
        causes={str(cause): count for cause, count in sorted(verdict.causes.items())},
        recovered=verdict.recovered,
        resurrected=verdict.resurrected,
        stuck=verdict.stuck,
        out_of_order=verdict.out_of_order + verdict.shared_groups,
        p50_ms=round(p50_ms, 1),
        p99_ms=round(p99_ms, 1),
        recovery_s=round(result.recovery_s(), 2),
        failed_calls=sum(not call.is_done for call in result.history.calls),
        faults=len(result.history.faults),
        command=f"python -m tests.drills '{drill.name}' --seed {result.seed}{long}",
        commit=commit,
        broken=result.broken,
        told=result.history.told,
        slowest_s=round(result.slowest_s(), 2),
    )


def keep(row: Row, folder: Path = DOCS) -> None:
    """Replaces the previous row of the same drill and writes both files."""
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / "drills.json"
    rows: dict[str, dict[str, object]] = json.loads(path.read_text()) if path.exists() else {}
    rows[f"{row.name}, {'long' if row.is_long else 'short'}"] = asdict(row)
    order = {drill.name: place for place, drill in enumerate(DRILLS)}
    known = {key: told for key, told in rows.items() if told["name"] in order}
    ordered = dict(sorted(known.items(), key=lambda item: (order[str(item[1]["name"])], item[1]["is_long"])))
    path.write_text(json.dumps(ordered, indent=1) + "\n")
    (folder / "drills.md").write_text(page([Row(**told) for told in ordered.values()]))  # type: ignore[arg-type]


def page(rows: list[Row]) -> str:
    """Returns drills.md: a table for each set-up. A drill's short version is shown only if it failed, or if the long
    one has no figures."""
    long = {row.name for row in rows if row.is_long}
    shown = [row for row in rows if row.is_long or row.broken or row.name not in long]
    lines = [_INTRODUCTION]
    for place in dict.fromkeys(row.place for row in shown):
        lines += [f"## Set-up: {place}", "", _line(["drill", "verdict", *_FIGURES])]
        lines += [_line(["---"] * 2 + ["--:"] * len(_FIGURES))]
        lines += [*(_cells(row) for row in shown if row.place == place), ""]
    missing = [drill.name for drill in DRILLS if all(row.name != drill.name for row in rows)]
    if missing:
        lines += [f"Not run: {'; '.join(missing)}.", ""]
    return "\n".join(lines)


def _cells(row: Row) -> str:
    return _line(
        [
            row.name if row.is_long else f"{row.name} (short)",
            f"FAILED: {'; '.join(row.broken)}" if row.broken else "passed",
            f"{row.acknowledged:,}",
            f"{row.lost:,}",
            f"{row.told[LOST_IN_POPS]:,}" if LOST_IN_POPS in row.told else "",
            f"{row.duplicated:,}/{row.allowed:,}",
            f"{row.resurrected:,}",
            f"{row.p99_ms:,.0f}",
            f"{row.recovery_s:.1f}",
        ]
    )


def _line(cells: Sequence[str]) -> str:
    return f"|{'|'.join(cells)}|"
