"""Arguments and return values of Django's tasks, converted as Django's own backends do."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any


class Returned:
    """Wraps a return value so that it is converted only when it is stored, like a model of Pydantic. An error in the
    conversion then can't fail the job."""

    def __init__(self, value: object) -> None:
        self._value = value

    def model_dump(self, mode: str) -> object:
        return normalize(self._value)


def normalize(value: object) -> Any:
    """Converts a value to the plain types of JSON. Raises ValueError for bytes that are not UTF-8. Leaves other types
    that Django refuses, such as a datetime."""
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, str):
        return str.__str__(value)  # `str` leaves a SafeString as it is
    if isinstance(value, bytes):
        return value.decode()
    if isinstance(value, int | float):
        return int(value) if isinstance(value, int) else float(value)
    if isinstance(value, Mapping):
        return {_normalize_key(key): normalize(member) for key, member in value.items()}
    return [normalize(member) for member in value] if isinstance(value, Sequence) else value


def _normalize_key(key: object) -> object:
    return json.dumps(key) if key is None or isinstance(key, bool) else normalize(key)
