"""The Query protocol's responses in XML.

    <SendMessageResponse xmlns="…">
      <SendMessageResult><MessageId>…</MessageId></SendMessageResult>      omitted for actions without output
      <ResponseMetadata><RequestId>…</RequestId></ResponseMetadata>
    </SendMessageResponse>

SQS's lists and maps are flattened: their elements are children of the parent. As on AWS, `"` is written as `&quot;`
and CR as `&#xD;`: a parser that normalized CR would break the body's MD5. An empty result is one tag, which some
clients look for. XML is never parsed here.
"""

import binascii
from collections.abc import Mapping
from functools import cache
from itertools import repeat
from operator import contains

from cqs.api.errors import WireError
from cqs.model import limits
from cqs.shapes.shape import Shape, list_query_fields, name_pair

CONTENT_TYPE = "text/xml"
NAMESPACE = "http://queue.amazonaws.com/doc/2012-11-05/"
SNS_NAMESPACE = "http://sns.amazonaws.com/doc/2010-03-31/"

_HEAD = '<?xml version="1.0"?>'
_SHORT_TEXT = 400
"""Up to this length, one pass over a text is faster than a search for each forbidden character."""


def encode(action: str, output: Shape | None, request_id: str, namespace: str = NAMESPACE) -> bytes:
    """Returns the body for a successful call. `output` is None if the action has none."""
    result = ""
    if output is not None:
        members = _replace_forbidden(_format_struct(output))
        result = f"<{action}Result>{members}</{action}Result>" if members else f"<{action}Result/>"
    return (
        f'{_HEAD}<{action}Response xmlns="{namespace}">{result}'
        f"<ResponseMetadata><RequestId>{request_id}</RequestId></ResponseMetadata></{action}Response>"
    ).encode()


def encode_error(entry: WireError, text: str, request_id: str, namespace: str = NAMESPACE) -> bytes:
    detail = "<Detail/>" if namespace == NAMESPACE else ""
    return (
        f'{_HEAD}<ErrorResponse xmlns="{namespace}"><Error><Type>{entry.fault}</Type><Code>{entry.query_code}</Code>'
        f"<Message>{_replace_forbidden(_escape(text))}</Message>{detail}</Error><RequestId>{request_id}</RequestId>"
        "</ErrorResponse>"
    ).encode()


def encode_unknown_operation() -> bytes:
    """Returns the one error that AWS writes in a different form, even for clients that accept JSON."""
    return b"<UnknownOperationException/>\n"


def _format_struct(shape: Shape) -> str:
    text = ""
    for attribute, name, start, end, left_out in _list_members(type(shape)):
        value = getattr(shape, attribute)
        if value is None or value == left_out:
            continue
        if isinstance(value, str):
            text += f"{start}{_escape(value)}{end}"
        elif shape.IS_FLATTENED or not isinstance(value, list | Mapping):
            text += _format(name, value)
        elif isinstance(value, list):
            text += f"{start}{_format('member', value)}{end}"
        else:
            text += f"{start}{_format_map('entry', name_pair(name, False), value)}{end}"
    return text


@cache
def _list_members(shape: type[Shape]) -> list[tuple[str, str, str, str, object]]:
    """Returns each member's attribute, its element's name and tags, and the value at which it is omitted."""
    members = []
    for name, field in list_query_fields(shape):
        is_flat_map = shape.IS_FLATTENED and field.default_factory is dict
        left_out: object = {} if is_flat_map else None if field.required else ""
        members.append((field.name, name, f"<{name}>", f"</{name}>", left_out))
    return members


def _format(name: str, value: object) -> str:
    """Returns the element with this value, or one for each item of a list or a map."""
    if isinstance(value, str):
        content = _escape(value)
    elif isinstance(value, list):
        return "".join([_format(name, item) for item in value])
    elif isinstance(value, Shape):
        content = _format_struct(value)
    elif isinstance(value, Mapping):
        return _format_map(name, name_pair(name, True), value)
    elif isinstance(value, bytes):
        content = binascii.b2a_base64(value, newline=False).decode()
    else:
        content = str(value).lower() if isinstance(value, bool) else _escape(str(value))
    return f"<{name}>{content}</{name}>"


def _format_map(name: str, names: tuple[str, str], pairs: Mapping[str, object]) -> str:
    key_name, value_name = names
    start, middle, end = f"<{name}><{key_name}>", f"</{key_name}>", f"</{name}>"
    return "".join([f"{start}{_escape(key)}{middle}{_format(value_name, one)}{end}" for key, one in pairs.items()])


def _escape(text: str) -> str:
    if "&" in text or "<" in text or ">" in text or "\r" in text:
        text = text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;").replace("\r", "&#xD;")
    return text.replace('"', "&quot;") if '"' in text else text


def _replace_forbidden(text: str) -> str:
    """Replaces the characters that XML can't represent. They appear only in error texts and policies."""
    if len(text) > _SHORT_TEXT and text.isascii():
        is_clean = not any(map(contains, repeat(text), limits.BAD_ASCII))
    else:
        is_clean = text.isprintable()
    return text if is_clean else limits.BAD_CHARACTER.sub("\ufffd", text)
