"""Downloads: tables as CSV, and queues as the TOML that `cqs serve` reads (`[[queue]]`). Always sent as attachments.

Message bodies are untrusted, and a spreadsheet evaluates a cell that starts like a formula, so such a start is prefixed
with a quote. This also applies in the middle of a text: a spreadsheet set to semicolons or tabs ignores our commas and
quotes, and starts a new cell after each of its own separators and each line break.
"""

import asyncio
import csv
import io
import json
import re
from collections.abc import Iterable, Sequence
from typing import BinaryIO
from urllib.parse import quote

from aiohttp import web

from cqs.model.options.table import PAUSED
from cqs.model.queue import Queue, name_of_arn
from cqs.service.queue_attributes import to_attributes

_BLANK = ("\t", "\r", "\n", "\0")
_CELL_START = re.compile(r'((?:\A|[;\t\r\n])[\s\0";]*+)(?=([=+\-@\uff1d\uff0b\uff0d\uff20])?)')
_NUMBER = re.compile(r"-?[0-9]+(\.[0-9]+)?")
_PLAIN_NAME = re.compile(r"[^A-Za-z0-9._-]+")


def attachment(content: bytes | BinaryIO, name: str, content_type: str) -> web.Response:
    """Returns a download with this name. An open file is sent in pieces, and then closed."""
    plain = _PLAIN_NAME.sub("_", name)[:120] or "file"
    response = web.Response(body=content)
    response.headers["Content-Type"] = content_type
    response.headers["Content-Disposition"] = f"attachment; filename=\"{plain}\"; filename*=UTF-8''{quote(name[:200])}"
    response.headers["Content-Security-Policy"] = "default-src 'none'; sandbox"
    return response


async def table(name: str, head: Sequence[str], rows: Sequence[Sequence[object]]) -> web.Response:
    """Returns the rows as a CSV download, written in a thread: they may be megabytes, and the event loop must not
    block."""
    content = await asyncio.to_thread(as_csv, head, rows)
    return attachment(content, name, "text/csv; charset=utf-8")


def as_csv(head: Sequence[str], rows: Iterable[Sequence[object]]) -> bytes:
    """Encodes a table for spreadsheets, in UTF-8 with a byte order mark."""
    out = io.StringIO()
    writer = csv.writer(out)
    writer.writerow(head)
    writer.writerows([_cell(value) for value in row] for row in rows)
    return b"\xef\xbb\xbf" + out.getvalue().encode("utf-8", "replace")


def as_toml(queues: Sequence[Queue], home: str) -> bytes:
    """Encodes the queues as the configuration file declares them. Defaults are omitted, except for the retention of a
    dead-letter queue, which a declaration would otherwise raise."""
    dead = {name_of_arn(queue.settings.redrive.target_arn) for queue in queues if queue.settings.redrive}
    return "\n".join(_declared(queue, home, queue.key in dead) for queue in queues).encode()


def _cell(value: object) -> str:
    text = "" if value is None else str(value)
    if _NUMBER.fullmatch(text):
        return text
    harmless = _CELL_START.sub(lambda start: start[1] + ("'" if start[2] else ""), text)
    return "'" + harmless if harmless.startswith(_BLANK) else harmless


def _declared(queue: Queue, home: str, is_dead_letter_queue: bool) -> str:
    settings = queue.settings
    lines = ["[[queue]]", f"name = {_string(queue.name)}"]
    if queue.account != home:
        lines.append(f"account = {_string(queue.account)}")
    redrive = settings.redrive
    target = name_of_arn(redrive.target_arn) if redrive is not None else None
    if redrive is not None and target is not None:
        lines.append(f"dead_letter = {_string(target.name)}")
        lines.append(f"max_receive_count = {redrive.receive_count_max}")
    attributes = {name: text for name, text in to_attributes(settings).items() if name != "RedrivePolicy"}
    if is_dead_letter_queue:
        attributes["MessageRetentionPeriod"] = str(settings.retention_ms // 1_000)
    if attributes:
        lines.append(f"attributes = {_table(attributes)}")
    if tags := {name: text for name, text in queue.tags.items() if name != PAUSED.name}:  # A pause is no definition.
        lines.append(f"tags = {_table(tags)}")
    return "\n".join(lines) + "\n"


def _table(texts: dict[str, str]) -> str:
    return "{ " + ", ".join(f"{_string(name)} = {_string(text)}" for name, text in texts.items()) + " }"


def _string(text: str) -> str:
    """Returns a TOML basic string: JSON's escapes are a subset of TOML's."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")
