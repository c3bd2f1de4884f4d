r"""Converts between messages and the send form. Input is validated by the API's own rules before anything is sent.

Browsers normalize line endings in text areas, so an edited body or attribute gets its original ones back:

    original      in the form   entered        sent
    MSH\rPID      MSH\nPID      MSH\nPID\nx    MSH\rPID\rx    line endings of a single kind keep their kind
    a\r\nb\nc     a\nb\nc       x\nb\nc        x\r\nb\nc      otherwise each line keeps its own: by its position,
    a\r\nb\nc     a\nb\nc       b\nc           b\nc           or by its text if the number of lines has changed
"""

import re
from collections.abc import Sequence
from io import BytesIO
from itertools import chain, islice
from secrets import token_hex

import msgspec

from cqs.errors import CqsError, SqsError
from cqs.model import limits
from cqs.model.dead_letter_reason import remove_failure
from cqs.model.message import Attribute, Message
from cqs.model.queue import Settings
from cqs.service import message_rules
from cqs.service.message_lines import Line, LineFormat, parse_attribute, parse_lines
from cqs.service.message_rules import MessageInput
from cqs.util.plural import counted
from cqs.util.text import read_lines

from ..render.bodies import attribute_text
from .parse import BadInput, Form
from .problems import Problems, explain
from .queue import read_duration

KINDS = ("String", "Number", "Binary")
LINE_FORMATS = (
    (LineFormat.TEXT.value, "The body of a message"),
    (LineFormat.JSON.value, "A JSON object with the body"),
)
LINES_MAX = 1_000
ATTRIBUTE_ROWS = 3
FORM_BYTES_MAX = 4_500_000
"""The size limit of the form: a body of the maximum size with every byte escaped, plus some room."""
_NO_GROUP = "A FIFO message needs a message group. Enter any name: messages of one group stay in order."
_LINE_END = re.compile(r"\r\n?|\n")


class PartlySent(CqsError):
    """Raised when not all lines were sent. `rest` are those that were not sent, or whose outcome is unknown."""

    def __init__(self, outcome: str, rest: Sequence[str], why: CqsError) -> None:
        super().__init__(f"{outcome} The form now holds only the {counted(len(rest), 'other line')}. {why}")
        self.rest = tuple(rest)


def read_draft(form: Form, problems: Problems, settings: Settings) -> MessageInput:
    """Reads the message of the form, and adds to `problems` what a queue with these settings would refuse."""
    delay_ms, attributes = None, read_attributes(form, problems)
    with problems.check("delay"):
        delay_ms = read_duration(form.word("delay"), "Delay", 0, limits.DELAY_S_MAX) if form.word("delay") else None
    if delay_ms and settings.is_fifo:
        problems.add("delay", "A FIFO queue has one delay for all messages. Empty this field.")
    if trace_header := form.word("trace_header"):
        with problems.check("trace_header"):
            message_rules.check(MessageInput("-", trace_header=trace_header), Settings())
    with problems.check("body"):
        if not form.text("body"):
            raise BadInput("Enter the body of the message.")
        content = MessageInput(form.text("body"), attributes)
        message_rules.check_copy(content, Settings(message_size_max=settings.message_size_max))
    group, dedup_id = read_ids(form, problems, is_fifo=settings.is_fifo)
    return MessageInput(form.text("body"), attributes, delay_ms, trace_header or None, group, dedup_id)


def read_ids(form: Form, problems: Problems, *, is_fifo: bool) -> tuple[str | None, str | None]:
    """Reads the message group and the deduplication id, for a queue or a topic."""
    group, dedup_id = _read_id(form, problems, "group"), _read_id(form, problems, "dedup_id")
    if is_fifo and group is None:
        problems.add("group", _NO_GROUP)
    if dedup_id and not is_fifo:
        problems.add("dedup_id", "Only FIFO messages have a deduplication id. Empty this field.")
    return group, dedup_id


def _read_id(form: Form, problems: Problems, field: str) -> str | None:
    text = form.word(field)
    if text and not limits.GROUP_OR_DEDUP_ID.fullmatch(text):
        what = "A deduplication id" if field == "dedup_id" else "A message group"
        problems.add(field, f"{what} has up to 128 ASCII letters, digits and punctuation marks, and no space.")
    return text or None


def add_dedup_id(message: MessageInput, settings: Settings) -> MessageInput:
    """Returns the message with a new deduplication id, if it has none and its queue needs one."""
    is_needed = settings.is_fifo and not settings.is_content_dedup and message.dedup_id is None
    return msgspec.structs.replace(message, dedup_id=make_dedup_id()) if is_needed else message


def make_dedup_id() -> str:
    return f"console-{token_hex(8)}"


def read_attributes(form: Form, problems: Problems) -> tuple[Attribute, ...]:
    """Reads the attributes from the form's rows of name, type and value, and skips empty rows. A wrong row is left out,
    and added to `problems` as the field `attribute-N`, counted from 1."""
    names, kinds, values = form.all("attribute_name"), form.all("attribute_type"), form.all("attribute_value")
    if not len(names) == len(kinds) == len(values):
        raise BadInput("Attributes: each needs a name, a type and a value.")
    found: dict[str, Attribute] = {}
    for number, (typed, kind, value) in enumerate(zip(names, kinds, values, strict=True), 1):
        with problems.check(f"attribute-{number}"):
            if name := typed.strip():
                if name in found:
                    raise BadInput(f"Attributes: the name {name!r} is given twice.")
                attribute = parse_attribute(name, kind.strip(), value)
                message_rules.check_attribute(attribute)
                found[name] = attribute
            elif value:
                raise BadInput("This attribute needs a name. Enter one, or empty its value.")
    return tuple(found.values())


def write_attributes(message: Message | None) -> list[tuple[str, str, str]]:
    """Returns the form's rows of attributes: the message's own, and some empty ones."""
    rows = (
        [(one.name, one.data_type, attribute_text(one)) for one in remove_failure(message.attributes)]
        if message
        else []
    )
    return rows + [("", "String", "")] * max(1, ATTRIBUTE_ROWS - len(rows))


def typed_attributes(form: Form) -> list[tuple[str, str, str]]:
    """Returns the rows of attributes as they were entered."""
    columns = (form.all("attribute_name"), form.all("attribute_type"), form.all("attribute_value"))
    return list(zip(*columns, strict=False)) or write_attributes(None)


def read_many(form: Form, settings: Settings) -> list[Line]:
    """Reads one message per line, in the chosen format. A line without a group gets that of the form. Raises BadInput,
    which names the first wrong line."""
    line_format = LineFormat(form.chosen("format", "Each line is", tuple(LineFormat), LineFormat.TEXT))
    with Problems() as problems:
        group = _read_id(form, problems, "lines_group")
        with problems.check("lines"):
            texts = read_lines(BytesIO(form.text("lines").encode()), "The lines")
            lines = [_complete(one, group, settings) for one in islice(parse_lines(texts, line_format), LINES_MAX + 1)]
            if not 1 <= len(lines) <= LINES_MAX:
                raise BadInput(f"1 to {LINES_MAX:,} lines are needed, one message per line.")
            if settings.is_fifo and any(line.message.group is None for line in lines):
                problems.add("lines_group", _NO_GROUP)
            if "lines_group" not in problems:
                _check_lines(lines, settings)
    return lines


def _complete(line: Line, group: str | None, settings: Settings) -> Line:
    message = msgspec.structs.replace(line.message, group=group) if line.message.group is None else line.message
    return line._replace(message=add_dedup_id(message, settings))


def _check_lines(lines: Sequence[Line], settings: Settings) -> None:
    for line in lines:
        try:
            message_rules.check(line.message, settings)
        except SqsError as error:
            raise BadInput(f"Line {line.number}: {explain(error, is_named=True)}") from error


def restore_unedited(draft: MessageInput, original: Message) -> MessageInput:
    """Returns the draft with what the form lost of the original: line endings, and spaces after an attribute's type."""
    attributes = tuple(_restore_attribute(one, original.attributes) for one in draft.attributes)
    return msgspec.structs.replace(draft, body=_restore_line_ends(draft.body, original.body), attributes=attributes)


def _restore_line_ends(typed: str, original: str) -> str:
    ends = _LINE_END.findall(original)
    if len(set(ends)) <= 1:
        return typed.replace("\n", ends[0]) if ends else typed
    *lines, last = typed.split("\n")
    if len(lines) != len(ends):
        by_text = dict(zip(_LINE_END.split(original), ends, strict=False))
        ends = [by_text.get(line, "\n") for line in lines]
    return "".join(line + end for line, end in zip(lines, ends, strict=True)) + last


def _restore_attribute(typed: Attribute, originals: Sequence[Attribute]) -> Attribute:
    """Gives an attribute back what the form lost of it. Its original has the same name or, if it was renamed, the same
    value."""
    text = attribute_text(typed)
    same_name = (one for one in originals if one.name == typed.name)
    same_value = (one for one in originals if _LINE_END.sub("\n", attribute_text(one)) == text)
    original = next(chain(same_name, same_value), None)
    if original is None:
        return typed
    data_type = original.data_type if original.data_type.strip() == typed.data_type else typed.data_type
    return parse_attribute(typed.name, data_type, _restore_line_ends(text, attribute_text(original)))
