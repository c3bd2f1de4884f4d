"""Parses the Query protocol's URL-encoded forms, from the body or the URL, into the same request types (shapes) that
JSON fills.

    Action=SendMessageBatch & Version=2012-11-05 & QueueUrl=…
    & SendMessageBatchRequestEntry.1.Id=a & SendMessageBatchRequestEntry.1.MessageBody=…
      └ query name of Entries ─────┘ │ └ member, expanded in turn
                                     └ index; indexes ascend, gaps are allowed

One generic expander reads the shapes; nothing here knows any action. Lists and maps with one element may omit the index
(`AttributeName=All`), as old SDKs do.
"""

import binascii
import re
from collections.abc import Callable, Container, Mapping
from functools import cache, partial
from types import NoneType, UnionType
from typing import Any, Union, get_args, get_origin

from cqs.api.errors import MalformedInput, MalformedQueryString
from cqs.errors import InvalidParameterValue, MissingParameter
from cqs.shapes.shape import Shape, list_query_fields, name_pair

FIELDS_MAX = 2_000
"""The most fields of a form. That is more than a legal request can have: ten entries with ten attributes take 360,
fifty tags take 100."""
DEPTH_MAX = 8
VERSIONS = frozenset({"2012-11-05", "2011-10-01", "2009-02-01", "2008-01-01"})

Form = dict[str, str]
_Node = str | Mapping[str, "_Node"]
"""A form as a tree: names are split at their dots. A form without dots is such a tree already."""
_Reader = Callable[[_Node, str], object]
"""Reads one member from its node; the second argument is its full name, for error texts."""

_PLACE = re.compile(r"[1-9][0-9]{0,8}")
_INTEGER = re.compile(r"[+-]?[0-9]{1,10}")
_LONE_PERCENT = re.compile(rb"%(?![0-9A-Fa-f]{2})")
_TO_QUOTED_PRINTABLE = bytes.maketrans(b"%+", b"= ")
_PERCENT, _PLUS, _EQUALS, _CR, _LF = b"%+=\r\n"
_BATCH = "BatchRequestEntry"
"""Lists with this suffix may be empty, which a form expresses by omitting them; their actions have an error for
that."""


def parse_form(query: bytes, body: bytes) -> Form:
    """Returns the parameters of the URL and of a form body, combined. Raises MalformedQueryString when one can't be
    parsed, MalformedInput when a parameter has two different values."""
    form: Form = {}
    for part in (query, body) if query else (body,):
        try:
            pairs = _split(part)
        except ValueError as error:
            raise MalformedQueryString("The query string or form is malformed, or has too many parameters.") from error
        for name, value in pairs:
            if form.setdefault(name, value) != value:
                raise MalformedInput(f"The parameter {name} is given more than once, with different values.")
    return form


def expand(shape: type[Shape], form: Form) -> Shape:
    """Returns the input that the form describes; unknown parameters are ignored, as on AWS. Raises MissingParameter,
    InvalidParameterValue (not a valid number), MalformedInput (an inconsistent list)."""
    return _read_struct(shape, _build_tree(form, _list_members(shape)) if "." in "".join(form) else form, "")


def unknown_version(form: Form) -> str | None:
    """Returns the requested version if it does not exist, else None."""
    version = form.get("Version")
    return version if version is not None and version not in VERSIONS else None


def _split(text: bytes) -> list[tuple[str, str]]:
    """Splits a form into decoded names and values, as `parse_qsl` does with blank values kept. Raises ValueError: too
    many fields, or not UTF-8."""
    fields, pairs = text.split(b"&", FIELDS_MAX), []
    if len(fields) > FIELDS_MAX:
        raise ValueError("too many fields")
    for field in fields:
        name, _, value = field.partition(b"=")
        if _PERCENT in field or _PLUS in field:
            pairs.append((name.decode() if name.isalpha() else _unquote(name), _unquote(value)))
        elif field:
            pairs.append((name.decode(), value.decode()))
    return pairs


def _unquote(text: bytes) -> str:
    """Decodes percent escapes and "+". `urllib` takes a step of Python for each escape, and a JSON message has
    thousands. Quoted-printable has the same escapes with "=" for "%", and its decoder is in C. It misreads only what no
    SDK sends: an unescaped "=", and a "%" that begins no escape. It drops such a "%" at the end of a line, and turns
    any other into "="."""
    decoded = binascii.a2b_qp(text.translate(_TO_QUOTED_PRINTABLE))
    is_misread = _EQUALS in text or _CR in text or _LF in text or text.endswith(b"%")
    if is_misread or (_EQUALS in decoded and len(text) - len(decoded) != 2 * text.count(_PERCENT)):
        decoded = binascii.a2b_qp(_LONE_PERCENT.sub(b"%25", text).replace(b"=", b"%3D").translate(_TO_QUOTED_PRINTABLE))
    return decoded.decode()


def _build_tree(form: Form, known: Container[str]) -> _Node:
    """Splits the names at their dots, and leaves out those whose first part is not known."""
    root: dict[str, Any] = {}
    for name, value in form.items():
        *path, last = name.split(".", DEPTH_MAX)
        if (path[0] if path else last) not in known:
            continue
        node = root
        for part in path:
            node = node.setdefault(part, {})
            if isinstance(node, str):
                break
        if isinstance(node, str) or node.setdefault(last, value) is not value:
            raise MalformedInput(f"{name} is given both as a value and as a structure.")
    return root


def _read_struct(shape: type[Shape], node: _Node, at: str) -> Shape:
    if isinstance(node, str):
        raise MalformedInput(f"{at} is a structure, not a value.")
    values: dict[str, object] = {}
    prefix = at + "." if at else ""
    for name, (attribute, is_required, read) in _list_members(shape).items():
        if name in node:
            values[attribute] = read(node[name], prefix + name)
        elif is_required:
            if not name.endswith(_BATCH):
                raise MissingParameter.named(prefix + name)
            values[attribute] = []
    return shape(**values)


@cache
def _list_members(shape: type[Shape]) -> dict[str, tuple[str, bool, _Reader]]:
    """Returns each member's attribute, whether it is required, and its reader, by its query name."""
    return {
        name: (field.name, field.required, _reader_of(field.type, name, shape.IS_FLATTENED))
        for name, field in list_query_fields(shape)
    }


def _reader_of(kind: Any, name: str, is_flattened: bool = True) -> _Reader:
    """Returns how to read a member of this type."""
    kind = _bare(kind)
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is list:
        read_item = _reader_of(arguments[0], "")
        wrapper = "" if is_flattened else "member"
        return lambda node, at: [read_item(item, place) for place, item in _elements(node, at, wrapper)]
    if origin is dict:
        read_value = _reader_of(arguments[1], "")
        wrapper, names = "" if is_flattened else "entry", name_pair(name, is_flattened)
        return lambda node, at: _read_map(_elements(node, at, wrapper), at, names, read_value)
    if isinstance(kind, type) and issubclass(kind, Shape):
        return partial(_read_struct, kind)
    return _SCALARS[kind]


def _bare(kind: Any) -> Any:
    """Returns the type without `| None` and without annotations."""
    if get_origin(kind) in (Union, UnionType):
        kind = next(part for part in get_args(kind) if part is not NoneType)
    return kind.__origin__ if hasattr(kind, "__metadata__") else kind


def _read_text(node: _Node, at: str) -> str:
    if not isinstance(node, str):
        raise MalformedInput(f"{at} is a value, not a structure.")
    return node


def _read_integer(node: _Node, at: str) -> int:
    text = _read_text(node, at)
    if not _INTEGER.fullmatch(text) or not -(2**31) <= (number := int(text)) < 2**31:
        raise InvalidParameterValue.of(text[:100], at, "Must be an integer.")
    return number


def _read_bytes(node: _Node, at: str) -> bytes:
    text = _read_text(node, at)
    try:
        return binascii.a2b_base64(text.replace("\r", "").replace("\n", ""), strict_mode=True)
    except ValueError as error:
        raise InvalidParameterValue.of(text[:100], at, "Must be valid base64.") from error


def _read_boolean(node: _Node, at: str) -> bool:
    text = _read_text(node, at).lower()
    if text not in ("true", "false"):
        raise MalformedInput(f"{at} must be true or false.")
    return text == "true"


_SCALARS: Mapping[type, _Reader] = {str: _read_text, int: _read_integer, bytes: _read_bytes, bool: _read_boolean}


def _read_map(
    elements: list[tuple[str, _Node]], at: str, names: tuple[str, str], read_value: _Reader
) -> dict[str, object]:
    pairs: dict[str, object] = {}
    key_name, value_name = names
    for place, item in elements:
        if isinstance(item, str):
            raise MalformedInput(f"{place} is a structure, not a value.")
        if key_name == "Key":
            item = {"Value": "", **item}  # a tag's value is optional
        for part in names:
            if part not in item:
                raise MissingParameter.named(f"{place}.{part}")
        key = _read_text(item[key_name], f"{place}.{key_name}")
        value = read_value(item[value_name], f"{place}.{value_name}")
        if pairs.setdefault(key, value) != value:
            raise MalformedInput(f"{at} names {key} more than once, with different values.")
    return pairs


def _elements(node: _Node, at: str, wrapper: str) -> list[tuple[str, _Node]]:
    """Returns the elements of a list with their full names, in order: `at.1`, `at.2` …, or `at` itself, without an
    index. SDKs write an empty list as an empty value. With a wrapper, they are below `at.wrapper`."""
    if wrapper and node:
        if isinstance(node, str) or node.keys() != {wrapper}:
            raise MalformedInput(f"The elements of {at} are not named {at}.{wrapper}.N.")
        node, at = node[wrapper], f"{at}.{wrapper}"
    if isinstance(node, str):
        return [(at, node)] if node else []
    places = [int(part) for part in node if _PLACE.fullmatch(part)]
    if not places and all(part[:1].isalpha() for part in node):
        return [(at, node)]
    if len(places) < len(node):
        raise MalformedInput(f"The elements of {at} are not numbered from 1.")
    return [(f"{at}.{place}", node[str(place)]) for place in sorted(places)]
