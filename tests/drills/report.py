"""The table of drills: `docs/design/drills.json` holds the last figures of each, `docs/design/drills.md` shows them."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

from tests.drills.drills import DRILLS
from tests.drills.place import Kind
from tests.drills.result import LOST_IN_POPS, Result

DOCS = Path(__file__).parents[2] / "docs" / "design"
_DRILLED = ("cqs", "deploy", "tests/drills")
_FIGURES = ("acknowledged", "lost", "lost in pops", "duplicates/allowed", "resurrected", "p99 ms", "recovery s")
_HEADINGS: dict[str, str] = {
    Kind.EMBEDDED: "An embedded server",
    Kind.PAIR: "A pair on PostgreSQL",
    Kind.REDIS_SQLITE: "Redis and SQLite",
    Kind.REDIS_CASSANDRA: "Redis and one Cassandra node",
    Kind.RING: "Redis and three Cassandra nodes",
    Kind.TWO_DATACENTERS: "Two data centres",
}
_INTRODUCTION = """\
# Drills

Drills test the [guarantees](guarantees.md) on real processes: a drill puts CQS under load, injects a fault, and checks
what became of every message. This page gives the rules and the latest results.

The load consists of numbered, checksummed messages of 1,000 bytes in up to ten standard and FIFO queues. One queue
changes from 1 to 4, 2, 8 and 1 shards during the drill. Two are read by pops, which delete a message before they return
it: one is set to single delivery, and the other is read with `PopMessages`. With two data centres, these two take part
only if `cassandra_writes` is `each`.

```sh
make drills                                    # all long versions: six hours; writes this page
make drills DRILLS="FLUSHALL --messages 20000 --seed 7"
python -m tests.drills                         # the short versions, which the tests use
```

## What a drill checks

**Messages are safe.** A drill fails if an acknowledged message is lost, stuck, out of FIFO order or resurrected
(delivered after its delete). A delete may be undone only if its data centre failed before replicating it. When a Redis
server fails over, messages in flight must stay hidden.

**Service continues.** A fault that CQS [should tolerate](../guides/operations.md#failures) stays in place until every
node that should serve has sent, delivered and deleted on each queue three times in a row without an error. That must
happen within 60 s. Without Redis, FIFO queues and queues read by pops need only accept sends. After the faults, every
node must pass the same check from the cache. Outside a fault and the 15 s after it, every send must be acknowledged,
and at most 1 % of the attempts may fail. No node may log an unexpected error.

**Stalls are reported.** While Redis refuses scripts, each node must report exactly the queues that need it as
[stalled](../guides/alerts.md#cqsqueuestalled). No queue may be reported in a drill without a fault, or at the end of
any drill.

**No message is popped twice.** The price is that
[an interrupted pop can lose its messages](../reference/extensions.md#popmessages). A drill allows that only if a pop
reached a node and failed, or if a node logged that very message as withheld during a fault or the 5 s after it. It
prints their ids and counts them as "lost in pops", not as "lost".

**Every duplicate has its own cause.** That may be a retried send, a delete of unknown outcome, or an expired visibility
timeout. On a standard queue, it may also be a receive that was followed within a second by a fault or, during a fault,
by another receive. On a pair, it may be one from the 4 s after the active server lost PostgreSQL.

**Duplicates are few.** If the fault can erase the record of a receive, 0.1 % of the messages may come twice, or 1 % if
it affects a whole data centre. A killed API node may duplicate the messages that its clients held. Where calls time
out, each unanswered attempt may add one duplicate.

**A [pair](../guides/pair.md) has one active server.** Its clients try both servers, and a consumer holds a FIFO group
throughout each fault. No send may be acknowledged while PostgreSQL or its synchronous standby is down, even if the
commit has become visible on the primary. With a million messages waiting, a standard and a FIFO queue must each deliver
before the new server has read a fifth of them. One test removes the fence of writes, and another the lease of
receives; each demands that a drill with a paused server then fails.

Two further drills are not in the tables. `pytest tests/drills/test_partition.py` cuts the link between two data centres
while both take traffic and change queues. `pytest tests/drills/test_topics.py` kills a node and Redis while publishes
fan out to 24 queues. Each queue must get exactly the messages that match, and a FIFO queue must get them once and in
order.

## Results

The tables show each drill's last run. All servers, clients and other work shared two cores, so the times are not
benchmarks. **p99** is the latency of successful sends and deletes, including those during the fault. **Recovery** is
the longest time for which calls still failed after a fault had ended. **p** is the fault's probability, and **MTTF**
and **MTTR** are the mean times to failure and to repair. [drills.json](drills.json) has each run's command, seed and
commit, and further figures, such as how soon a queue delivered again after a failover or a takeover.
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
        lines += [f"### {_heading(place)}", "", _line(["drill", "verdict", *_FIGURES])]
        lines += [_line(["---"] * 2 + ["--:"] * len(_FIGURES))]
        lines += [*(_cells(row) for row in shown if row.place == place), ""]
    missing = [drill.name for drill in DRILLS if all(row.name != drill.name for row in rows)]
    if missing:
        lines += [f"Not run: {'; '.join(missing)}.", ""]
    return "\n".join(lines)


def _heading(place: str) -> str:
    kind, comma, nodes = place.partition(",")
    return _HEADINGS.get(kind, kind) + comma + nodes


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
