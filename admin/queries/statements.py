"""Parses an audit's statement, which says until when every message is accounted for. The console validates it, since
another process wrote it, and checks whether it is out of date."""

import msgspec

from cqs.telemetry.audit.statement import Counts, Statement

ENTRIES_MAX = 20_000
"""The most windows, incidents and examples that a statement may have together. An audit writes far fewer."""
NUMBER_MAX = 10**17
STALE_MS = 900_000
"""The age at which a statement is out of date. Even an idle server finishes a journal file every ten minutes by
default."""
STALE_WITH_UPLOADS_MS = 300_000
"""The age at which it is out of date if servers upload their journals (`journal_url`). The audit is then normally at
most two minutes behind."""
UNREADABLE = Statement(text="The audit's statement can't be read.", from_ms=0, until_ms=0)
"""Stands for an invalid statement. It accounts for no time, and the audit's other figures still show."""


class _Figures(msgspec.Struct):
    statement: Statement | None = None


def parse_statement(content: bytes | bytearray) -> Statement | None:
    """Returns the statement in an audit's figures; None if they have none."""
    try:
        statement = msgspec.json.decode(content, type=_Figures).statement
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return UNREADABLE if b'"statement"' in content else None
    return statement if statement is None or _is_valid(statement) else UNREADABLE


def is_proof_empty(state: str, statement: Statement | None) -> bool:
    """Returns whether the verdict is "proven" although no time is accounted for, as audits until 0.8 could write it."""
    return state == "proven" and statement is not None and not statement.until_ms


def is_stalled(statement: Statement, now_ms: int, *, is_uploaded: bool) -> bool:
    """Returns whether a stream's time has stopped advancing, or a wrong clock has put it far ahead, which would hide
    that."""
    return abs(now_ms - (statement.judged_ms or statement.until_ms)) > (
        STALE_WITH_UPLOADS_MS if is_uploaded else STALE_MS
    )


def _is_valid(statement: Statement) -> bool:
    names = ("from_ms", "until_ms", *Counts.__struct_fields__)
    return (
        len(statement.windows) + len(statement.incidents) + len(statement.examples) <= ENTRIES_MAX
        and all(0 <= getattr(one, name) <= NUMBER_MAX for one in (statement, *statement.windows) for name in names)
        and 0 <= statement.omitted_incidents <= NUMBER_MAX
        and all(one.from_ms < one.until_ms for one in statement.windows)
    )
