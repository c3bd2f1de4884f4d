"""Converts a message's attributes or body into a document: the JSON object that a filter policy is matched against."""

from collections.abc import Sequence
from contextlib import suppress

import msgspec

from cqs.model.message import Attribute
from cqs.util.nesting import is_deeper

DEPTH_MAX = 32
"""The deepest nesting of objects and arrays, in a body and in a policy."""

Document = dict[str, object]
Scalar = str | int | float | bool | None
_decode_scalars = msgspec.json.Decoder(list[Scalar] | Scalar).decode


def decode(text: str | bytes) -> object:
    """Parses JSON of bounded depth. Raises ValueError if it is no JSON, or nested too deeply."""
    try:
        value: object = msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError("failed to parse JSON.") from error
    if is_deeper(value, DEPTH_MAX):
        raise ValueError(f"nested deeper than {DEPTH_MAX} levels")
    return value


def read_body(body: str) -> Document:
    """Returns a message's body as a document, which is empty unless the body is a JSON object."""
    try:
        value = decode(body)
    except ValueError:
        return {}
    return _nest_object(value, 1) if isinstance(value, dict) else {}


def split_dots(members: Document) -> tuple[Document, dict[str, Document]]:
    """Returns the members that are no objects, and those that are. As on SNS, `{"a.b": 1}` stands for `{"a": {"b":
    1}}`."""
    others: Document = {}
    objects: dict[str, Document] = {}
    for key, value in members.items():
        if "." in key:
            first, _, rest = key.partition(".")
            objects.setdefault(first, {})[rest] = value
        elif isinstance(value, dict):
            objects.setdefault(key, {}).update(value)
        else:
            others[key] = value
    return others, objects


def _nest_object(members: Document, depth: int) -> Document:
    """Returns the object without dots in its keys, as deep as a policy can look."""
    if depth > DEPTH_MAX:
        return members
    others, objects = split_dots(members)
    nested = {key: _nest_array(one, depth + 1) if isinstance(one, list) else one for key, one in others.items()}
    for key, one in objects.items():
        child = _nest_object(one, depth + 1)
        nested[key] = [nested[key], child] if key in nested else child
    return nested


def _nest_array(elements: list[object], depth: int) -> list[object]:
    return [
        _nest_object(one, depth) if isinstance(one, dict) else _nest_array(one, depth) if isinstance(one, list) else one
        for one in elements
    ]


def read_attributes(attributes: Sequence[Attribute]) -> Document:
    """Returns a message's attributes as a document. Filters ignore those that are binary, or that SNS can't read."""
    document = {}
    for one in attributes:
        if not one.is_binary:
            try:
                document[one.name] = _read_value(one)
            except ValueError:
                continue
    return document


def _read_value(attribute: Attribute) -> object:
    """Reads a value as SNS does, as a piece of JSON: a string's quotes must be escaped, and an array must be flat.
    Raises ValueError."""
    text = attribute.value.decode()
    if attribute.data_type.startswith("Number"):
        with suppress(ValueError):
            return int(text)  # A float would lose the last digits of a long id.
        return float(text)
    if attribute.data_type == "String.Array":
        return _decode_scalars(text)
    return decode(f'"{text}"') if '"' in text else text
