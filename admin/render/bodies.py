"""Displays a message's body: as text, as indented JSON, as hex, as base64. Bodies are untrusted: the result is text,
which the templates escape; a large body is truncated, and can be downloaded whole."""

import re
from base64 import b64encode
from collections.abc import Iterable, Iterator

import msgspec

from cqs.model.message import Attribute

from .formats import visible

SHOWN_MAX = 100_000
PREVIEW_MAX = 140
HEX_BYTES_MAX = 16_384
_HEX_ROW = 16
_JSON_MAX = 1_500_000
_TOKEN = re.compile(r'"(?:[^"\\]++|\\.)*+"|[][{},:]|[^][{},:\s]+')


class FormattedBody(msgspec.Struct, frozen=True):
    """Holds a body as it is displayed, in one of KINDS. `cut` counts the characters or bytes that are not shown. It is
    -1 if their number is unknown, since indented JSON can be a thousand times as long as the body."""

    kind: str
    text: str
    cut: int = 0
    is_json: bool = False


KINDS = {"json": "JSON", "text": "Text", "hex": "Hex", "base64": "Base64"}


def format_body(body: str, wanted: str) -> FormattedBody:
    """Returns the body in the requested form; "" = as JSON if it is JSON, else as text."""
    pretty = pretty_json(body, SHOWN_MAX + 1)
    kind = wanted if wanted in KINDS else "json" if pretty is not None else "text"
    if kind == "json" and pretty is None:
        kind = "text"
    if kind == "hex":
        raw = body.encode("utf-8", "surrogatepass")
        return FormattedBody(kind, hex_dump(raw[:HEX_BYTES_MAX]), max(0, len(raw) - HEX_BYTES_MAX), pretty is not None)
    if kind == "json" and pretty is not None:
        return FormattedBody(kind, pretty[:SHOWN_MAX], -1 if len(pretty) > SHOWN_MAX else 0, is_json=True)
    text = body
    if kind == "base64":
        text = b64encode(body.encode("utf-8", "surrogatepass")).decode()
    elif kind == "text":
        text = visible(body[: SHOWN_MAX + 1])
    over = len(body) - SHOWN_MAX if kind == "text" else len(text) - SHOWN_MAX
    return FormattedBody(kind, text[:SHOWN_MAX], max(0, over), pretty is not None)


def pretty_json(body: str, length_max: int) -> str | None:
    """Indents a JSON object or array, and returns the first `length_max` characters, with the invisible ones made
    visible. Only white space changes: numbers, escapes and repeated keys stay as written. Returns None for any other
    body."""
    if not body.lstrip(" \t\r\n").startswith(("{", "[")) or len(body) > _JSON_MAX:
        return None
    try:
        msgspec.json.decode(body, type=msgspec.Raw)
    except ValueError, RecursionError:
        return None
    return visible(_beginning(_indent(body), length_max))


def _indent(body: str) -> Iterator[str]:
    """Yields valid JSON in indented parts. `msgspec.json.format` can't stop early, and a deeply nested body of 1 MiB
    would become gigabytes."""
    depth, is_opened = 0, False
    for match in _TOKEN.finditer(body):
        token = match[0]
        is_closing = token in ("]", "}")
        depth -= is_closing
        if is_opened != is_closing:  # An empty object or array stays on its line.
            yield "\n" + "  " * depth
        is_opened = token in ("[", "{")
        depth += is_opened
        yield ",\n" + "  " * depth if token == "," else ": " if token == ":" else token


def _beginning(parts: Iterable[str], length: int) -> str:
    taken = []
    for part in parts:
        taken.append(part[:length])
        length -= len(part)
        if length <= 0:
            break
    return "".join(taken)


def preview(body: str) -> str:
    """Returns the beginning of a body, on one line."""
    head = body[: PREVIEW_MAX * 2]
    line = visible(" ".join(head.split()))
    return line if len(body) <= len(head) and len(line) <= PREVIEW_MAX else line[:PREVIEW_MAX] + "\u2026"


def hex_dump(raw: bytes) -> str:
    """Formats lines of an offset, sixteen bytes, and their printable ASCII characters."""
    lines = []
    for start in range(0, len(raw), _HEX_ROW):
        row = raw[start : start + _HEX_ROW]
        plain = "".join(chr(one) if 32 <= one < 127 else "." for one in row)
        lines.append(f"{start:08x}  {row.hex(' '):<{_HEX_ROW * 3}} {plain}")
    return "\n".join(lines)


def attribute_text(attribute: Attribute) -> str:
    """Returns the value as displayed and entered: base64 for binary values."""
    if attribute.is_binary:
        return b64encode(attribute.value).decode()
    return attribute.value.decode("utf-8", "replace")
