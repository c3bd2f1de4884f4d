"""Made-up audits, and ways to read the reports of them."""

import re
from dataclasses import replace
from html import unescape
from html.parser import HTMLParser
from typing import Any

from spark_jobs.audit import Audit
from spark_jobs.checks.findings import EXAMPLES_MAX, Totals
from spark_jobs.journal.integrity import Gap, GapKind, Integrity
from tests.spark.verdicts import decide, tally

HOSTILE = "<script>alert(1)</script>\"'&"
AT_MS = 1_790_030_400_250


class Tags(HTMLParser):
    """Checks that tags are properly nested, and collects their names."""

    def __init__(self) -> None:
        super().__init__()
        self.open: list[str] = []
        self.names: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.names.append(tag)
        assert not any(name.startswith("on") or value is None for name, value in attrs)
        if tag not in ("meta",):
            self.open.append(tag)

    def handle_startendtag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.names.append(tag)

    def handle_endtag(self, tag: str) -> None:
        assert self.open.pop() == tag


def words(html: str) -> str:
    return " ".join(unescape(re.sub("<[^>]*>", " ", html.rpartition("</style>")[2])).split())


def summary(page: str) -> dict[str, list[str]]:
    """The table of figures: a value for each view."""
    rows = re.findall('<th scope="row">([^<]*).*?</th>(.*?)</tr>', page)
    return {name: re.findall("<td>(.*?)</td>", cells) for name, cells in rows}


def found(*, has_gap: bool = False) -> Audit:
    gap = Gap(GapKind.MISSING, HOSTILE, "i", HOSTILE, 3, 1, 2)
    integrity = Integrity(gaps=[gap] if has_gap else [], lines=10, kept=["a"])
    totals = Totals(acknowledged=1_000, received=1_000, deleted=1_000, duplicates=1, found={"corrupted": 0})
    row: dict[str, Any] = {name: 1.5 for name in ("displacement", "duplicates", "p50", "p95", "p99", "max")}
    row |= {"queue": HOSTILE, "account": "1", "tenant": HOSTILE, "acknowledged": 5, "out_of_order": 0.375}
    span: dict[str, Any] = {"from_ms": 1_000, "messages": 5, "again": 2, "displacement": 0.5}
    span |= {"p50": 1, "p95": 2, "p99": 3}
    finding = {"kind": "duplicate", "queue": HOSTILE, "address": HOSTILE, "detail": HOSTILE}
    tables = {
        "queues": [row],
        "tenants": [row],
        "runs": [],
        "waits": [{"below_ms": 1, "messages": 3}, {"below_ms": 8, "messages": 7}],
        "spans": [span, span | {"from_ms": 2_000}],
        "redeliveries": [{"reason": "timeout ran out", "count": 1}],
        "findings": [finding],
    }
    return Audit(totals, decide(totals, integrity, is_drained=True), integrity, tables)


def example(kind, index=0):
    return {"kind": kind, "queue": "q", "address": f"s0-1#{index}", "at_ms": AT_MS, "amount": 1, "detail": ""}


def view(kinds=None, *, has_gap=False, is_drained=True, store=None, **figures) -> Audit:
    """An audit with this many findings of each kind, and the verdict that follows."""
    base, kinds = found(has_gap=has_gap), dict(kinds or {})
    rows = [example(kind, index) for kind, count in sorted(kinds.items()) for index in range(min(count, EXAMPLES_MAX))]
    totals = replace(base.totals, duplicates=kinds.pop("duplicate", 0), found=kinds, **figures)
    verdict = decide(totals, base.integrity, is_drained=is_drained, store=store)
    base = replace(base, tallies=tally(totals, base.integrity, is_drained=is_drained))
    return replace(base, totals=totals, verdict=verdict, store=store, tables=base.tables | {"findings": rows})
