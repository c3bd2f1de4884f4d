r"""Converts between messages and the send form. Input is validated by the API's own rules before anything is sent.

Bulk input has one message per line. A line that is not an object of this form is itself the body:

    {"body": "…", "attributes": {"name": {"type": "String", "value": "…"}}, "delay": 5, "group": "…", "dedup_id": "…"}

Browsers normalize line endings in text areas and strip them from one-line fields, so an edited message gets its
original ones back:

    original      in the form   entered        sent
    MSH\rPID      MSH\nPID      MSH\nPID\nx    MSH\rPID\rx    line endings of a single kind keep their kind
    a\r\nb\nc     a\nb\nc       a\nb\nc        a\r\nb\nc      an unchanged body stays as it was
    a\r\nb\nc     a\nb\nc       a\nb           a\nb           otherwise they become line feeds
"""

from __future__ import annotations

import binascii
import re
from base64 import b64decode
from collections.abc import Sequence

import msgspec

from cqs import limits
from cqs.errors import CqsError, SqsError
from cqs.message import Attribute, Message
from cqs.queue import Settings
from cqs.service import message_rules
from cqs.service.message_rules import MessageInput
from cqs.util.plural import plural

from ..render.bodies import attribute_text
from .parse import BadInput, Form
from .queue import read_duration

KINDS = ("String", "Number", "Binary")
LINES_MAX = 1_000
ATTRIBUTE_ROWS = 3
FORM_BYTES_MAX = 4_500_000
"""A body of the maximum size with every byte escaped, plus some room."""
_LINE_END = re.compile(r"\r\n?|\n")


class PartlySent(CqsError):
    """Some of the lines were sent. `rest` are those that were not sent, or whose outcome is unknown."""

    def __init__(self, sent: int, rest: Sequence[str], why: CqsError) -> None:
        were = plural(sent, "was", "were")
        super().__init__(f"{sent} of {sent + len(rest)} {were} sent, and {were} removed from the lines; then: {why}")
        self.rest = tuple(rest)


class _AttributeLine(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    value: str | int | float
    type: str = "String"


class _MessageLine(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    body: str
    attributes: dict[str, _AttributeLine] = {}
    delay: int | None = None
    group: str | None = None
    dedup_id: str | None = None


_line = msgspec.json.Decoder(_MessageLine)


def read_draft(form: Form, settings: Settings) -> MessageInput:
    """The message of the form. Raises BadInput, and what the API would raise for it."""
    delay = form.word("delay")
    draft = MessageInput(
        body=form.text("body"),
        attributes=read_attributes(form),
        delay_ms=read_duration(delay, "Delay", 0, limits.DELAY_S_MAX) if delay else None,
        trace_header=form.word("trace_header") or None,
        group=form.word("group") or None,
        dedup_id=form.word("dedup_id") or None,
    )
    message_rules.check(draft, settings)
    return draft


def read_attributes(form: Form) -> tuple[Attribute, ...]:
    """Rows of name, type and value; rows without a name are skipped. Raises BadInput."""
    names, kinds, values = form.all("attribute_name"), form.all("attribute_type"), form.all("attribute_value")
    if not len(names) == len(kinds) == len(values):
        raise BadInput("Attributes: each needs a name, a type and a value.")
    rows = zip(names, kinds, values, strict=True)
    found = [_attribute(name.strip(), kind.strip(), value) for name, kind, value in rows if name.strip()]
    if len({one.name for one in found}) < len(found):
        raise BadInput("Attributes: a name is given twice.")
    return tuple(found)


def write_attributes(message: Message | None) -> list[tuple[str, str, str]]:
    """The rows of a form: those of the message, and some empty ones."""
    rows = [(one.name, one.data_type, attribute_text(one)) for one in message.attributes] if message else []
    return rows + [("", "String", "")] * max(1, ATTRIBUTE_ROWS - len(rows))


def typed_attributes(form: Form) -> list[tuple[str, str, str]]:
    """The rows as entered."""
    columns = (form.all("attribute_name"), form.all("attribute_type"), form.all("attribute_value"))
    return list(zip(*columns, strict=False)) or write_attributes(None)


def numbered_lines(text: str) -> list[tuple[int, str]]:
    """The lines that are not empty, with their line numbers from 1."""
    return [(number, line) for number, line in enumerate(text.split("\n"), 1) if line.strip()]


def read_lines(text: str, settings: Settings) -> list[MessageInput]:
    """One message per line; empty lines are skipped. Raises BadInput, which names the line."""
    lines = numbered_lines(text)
    if not 1 <= len(lines) <= LINES_MAX:
        raise BadInput(f"1 to {LINES_MAX:,} lines are needed, one message per line.")
    drafts = []
    for number, line in lines:
        try:
            draft = _parse_line(line)
            message_rules.check(draft, settings)
        except (SqsError, BadInput) as error:
            raise BadInput(f"Line {number}: {error}") from error
        drafts.append(draft)
    return drafts


def _parse_line(line: str) -> MessageInput:
    try:
        parsed = _line.decode(line)
    except (ValueError, RecursionError):
        return MessageInput(body=line)
    if parsed.delay is not None and not 0 <= parsed.delay <= limits.DELAY_S_MAX:
        raise BadInput(f"delay: 0 to {limits.DELAY_S_MAX} seconds.")
    return MessageInput(
        body=parsed.body,
        attributes=tuple(_attribute(name, one.type, str(one.value)) for name, one in parsed.attributes.items()),
        delay_ms=None if parsed.delay is None else parsed.delay * 1_000,
        group=parsed.group,
        dedup_id=parsed.dedup_id,
    )


def _attribute(name: str, kind: str, value: str) -> Attribute:
    if kind.partition(".")[0] != "Binary":
        return Attribute(name, kind, value.encode("utf-8", "surrogatepass"))
    try:
        return Attribute(name, kind, b64decode("".join(value.split()), validate=True))
    except (binascii.Error, ValueError) as error:
        raise BadInput(f"Attributes: {name!r} is binary, so its value must be base64.") from error


def has_mixed_line_endings(body: str) -> bool:
    """Whether the line ends are of several kinds."""
    return len(set(_LINE_END.findall(body))) > 1


def restore_line_endings(draft: MessageInput, original: Message) -> MessageInput:
    """The draft with the original's line ends, where they can be restored."""
    before = {one.name: one for one in original.attributes}
    attributes = tuple(_restore_attribute(one, before.get(one.name)) for one in draft.attributes)
    return msgspec.structs.replace(draft, body=_restore_body(draft.body, original.body), attributes=attributes)


def _restore_body(typed: str, original: str) -> str:
    if typed == _LINE_END.sub("\n", original):
        return original
    ends = set(_LINE_END.findall(original))
    return typed.replace("\n", ends.pop()) if len(ends) == 1 else typed


def _restore_attribute(typed: Attribute, original: Attribute | None) -> Attribute:
    if original is None or original.data_type != typed.data_type:
        return typed
    shown = original.value.replace(b"\r", b"").replace(b"\n", b"")
    return original if not original.is_binary and typed.value == shown else typed
