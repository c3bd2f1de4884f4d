"""Reads the reports directory: its files, the verdicts of audits and fault drills, and an audit's findings.

Audits write `report.json` (streaming ones `figures.json`), and drills `drills.json`; unexpected content is ignored.
Only regular files below the directory are read: neither a symbolic link nor a name can lead out of it.
"""

import os
from collections.abc import Callable, Sequence
from pathlib import Path, PurePosixPath
from typing import BinaryIO

import msgspec

from cqs.model import ids
from cqs.model.identity import ACCOUNT_ID
from cqs.model.queue import QueueName
from cqs.telemetry.audit.statement import DEFAULT_TITLE, Statement

from .statements import is_proof_empty, parse_statement

FILES_MAX = 500
DEPTH_MAX = 3
BYTES_MAX = 20_000_000
TYPES = {
    ".html": "text/html; charset=utf-8",
    ".md": "text/plain; charset=utf-8",
    ".txt": "text/plain; charset=utf-8",
    ".json": "application/json",
    ".jsonl": "text/plain; charset=utf-8",
    ".csv": "text/csv; charset=utf-8",
    ".png": "image/png",
    ".svg": "image/svg+xml",
}
FINDINGS_MAX = 200
FIGURES = "report.json"
DRILLS, PAGE, STREAM = "drills.json", "report.html", "figures.json"
READ_MAX = 50
"""Number of files that are read for the list, newest first."""
READ_BYTES_MAX = 6_000_000
DRILLS_MAX = 200
VERDICT_KINDS = {"proven": "good", "violated": "danger", "unproven": "flight"}
"""The CSS class of each verdict."""


class Report(msgspec.Struct, frozen=True):
    """Describes a file in the reports directory. `name` is its path below the directory."""

    name: str
    size: int
    changed_ms: int


def list_reports(directory: Path) -> list[Report]:
    """Lists at most FILES_MAX files, the newest first. A directory that can't be read has none."""
    found: list[Report] = []
    for path in _walk(directory, DEPTH_MAX):
        status = path.stat(follow_symlinks=False)
        found.append(Report(path.relative_to(directory).as_posix(), status.st_size, int(status.st_mtime * 1_000)))
    found.sort(key=lambda report: report.changed_ms, reverse=True)
    return found[:FILES_MAX]


def open_report(directory: Path, name: str) -> BinaryIO | None:
    """Opens a listed file, of any size. Returns None for anything else."""
    if not any(report.name == name for report in list_reports(directory)):
        return None
    try:
        return os.fdopen(os.open(directory / name, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC), "rb")
    except OSError:
        return None


def read(directory: Path, name: str, *, may_cut: bool = False) -> tuple[bytes, str] | None:
    """Returns the bytes and content type of a listed file, or None for anything else. Of a file that is too large, it
    returns the start with `may_cut`, and otherwise None."""
    if (file := open_report(directory, name)) is None:
        return None
    with file:
        content = file.read(BYTES_MAX + 1)
    return (content, TYPES[PurePosixPath(name).suffix]) if may_cut or len(content) <= BYTES_MAX else None


def _read_changed_s(path: Path) -> float:
    try:
        return path.lstat().st_mtime
    except OSError:
        return 0.0


def _walk(directory: Path, depth: int) -> list[Path]:
    try:
        entries = sorted(directory.iterdir(), key=_read_changed_s, reverse=True)[: FILES_MAX * 2]
    except OSError:
        return []
    found: list[Path] = []
    for entry in entries:
        if entry.is_symlink() or entry.name.startswith("."):
            continue
        if entry.is_dir() and depth > 1:
            found += _walk(entry, depth - 1)
        elif entry.is_file() and entry.suffix in TYPES:
            found.append(entry)
    return found


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """Describes what an audit found about one message. `at_ms` is 0 if the time is unknown."""

    kind: str
    queue: QueueName
    address: str
    at_ms: int
    detail: str


class _Row(msgspec.Struct):
    kind: str = ""
    account: str | None = None
    queue: str | None = None
    address: str | None = None
    at_ms: int | None = None
    detail: str | None = None


class _Tables(msgspec.Struct):
    findings: list[_Row] = []


class _Figures(msgspec.Struct):
    tables: _Tables = msgspec.field(default_factory=_Tables)


def parse_findings(content: bytes) -> list[Finding]:
    """Returns the first FINDINGS_MAX findings, or none if the content is not an audit's figures."""
    try:
        rows = msgspec.json.decode(content, type=_Figures).tables.findings[:FINDINGS_MAX]
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return []
    return [found for row in rows if (found := _finding(row)) is not None]


def _finding(row: _Row) -> Finding | None:
    account, name, address = row.account or "", row.queue or "", row.address or ""
    if not ACCOUNT_ID.fullmatch(account) or not name or ids.parse(address) is None:
        return None
    return Finding(
        kind=row.kind,
        queue=QueueName(account, name),
        address=address,
        at_ms=max(0, row.at_ms or 0),
        detail=row.detail or "",
    )


class Audit(msgspec.Struct, frozen=True, kw_only=True):
    """Sums up an audit for the list of reports. `name` is the page to open, relative to the directory. `lost` is None
    unless it is proven, and `view` says whether the figures are the journal's or the clients'."""

    name: str
    title: str
    verdict: str
    kind: str
    acknowledged: int
    lost: int | None
    duplicates: int
    view: str
    changed_ms: int
    is_stream: bool = False
    statement: Statement | None = None
    """The audit's statement of until when all messages are accounted for, without its windows, incidents and
    examples."""


class Drill(msgspec.Struct, frozen=True, kw_only=True):
    """Holds the result of a fault drill, as `python -m tests.drills --into DIRECTORY` writes it. It has passed if
    `broken` lists no promise."""

    name: str = ""
    place: str = ""
    is_long: bool = False
    messages: int = 0
    acknowledged: int = 0
    lost: int = 0
    duplicated: int = 0
    allowed: int = 0
    resurrected: int = 0
    stuck: int = 0
    out_of_order: int = 0
    p99_ms: float = 0.0
    recovery_s: float = 0.0
    failed_calls: int = 0
    commit: str = ""
    command: str = ""
    broken: list[str] = []


class _Verdict(msgspec.Struct):
    state: str = ""
    lost: int | None = None


class _Totals(msgspec.Struct):
    acknowledged: int = 0
    duplicates: int = 0


class _Summary(msgspec.Struct):
    verdict: _Verdict
    totals: _Totals
    title: str = ""
    view: str = "journal"


def is_cut(reports: Sequence[Report]) -> bool:
    """Returns whether a limit may have kept a file out of `list_reports`, or an audit out of `read_audits`."""
    sizes = [one.size for one in reports if PurePosixPath(one.name).name in (FIGURES, STREAM)]
    return len(reports) >= FILES_MAX or len(sizes) > READ_MAX or max(sizes, default=0) > READ_BYTES_MAX


def read_audits(reports: Sequence[Report], read: Callable[[str], bytes | None]) -> list[Audit]:
    """Returns the audits among the reports, in their order. `read` returns a report's bytes by its name. Blocks on disk
    I/O."""
    names = {report.name for report in reports}
    figures = [
        one for one in reports if PurePosixPath(one.name).name in (FIGURES, STREAM) and one.size <= READ_BYTES_MAX
    ]
    found = []
    for report in figures[:READ_MAX]:
        content = read(report.name) or b""
        parsed = _decoded(content, _Summary)
        if parsed is not None and parsed.verdict.state in VERDICT_KINDS:
            page = PurePosixPath(report.name).with_name(PAGE).as_posix()
            if statement := parse_statement(content):
                statement = msgspec.structs.replace(statement, windows=(), incidents=(), examples=())
            if is_proof_empty(parsed.verdict.state, statement):
                parsed.verdict = _Verdict("unproven")
            found.append(
                Audit(
                    name=page if page in names else report.name,
                    title=_name_audit(parsed.title, PurePosixPath(report.name).parent),
                    verdict=parsed.verdict.state,
                    kind=VERDICT_KINDS[parsed.verdict.state],
                    acknowledged=parsed.totals.acknowledged,
                    lost=parsed.verdict.lost,
                    duplicates=parsed.totals.duplicates,
                    view=parsed.view,
                    changed_ms=report.changed_ms,
                    is_stream=PurePosixPath(report.name).name == STREAM,
                    statement=statement,
                )
            )
    return found


def _name_audit(title: str, folder: PurePosixPath) -> str:
    """Returns the audit's title if it was given one, and otherwise its folder below the reports directory."""
    if title not in ("", DEFAULT_TITLE):
        return title
    return folder.as_posix() if folder.parts else DEFAULT_TITLE


def parse_drills(content: bytes | None) -> list[Drill]:
    """Returns the drills of one `drills.json`, those that broke a promise first; [] if the content is not one."""
    parsed = _decoded(content, dict[str, Drill])
    rows = [row for row in (parsed or {}).values() if row.name]
    return sorted(rows, key=lambda row: not row.broken)[:DRILLS_MAX]


def _decoded[T](content: bytes | None, kind: type[T]) -> T | None:
    try:
        return msgspec.json.decode(content, type=kind) if content is not None else None
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return None
