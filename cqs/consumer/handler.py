"""A task as workers see it: its function, its policy, and the body of its messages.

    {"task": "reindex", "args": {"document_id": "4"}}

Arguments travel by name, so that a function may gain or reorder parameters while jobs wait.
"""

from __future__ import annotations

import inspect
import random
import typing
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import msgspec

from cqs.limits import VISIBILITY_S_MAX


class Body(msgspec.Struct):
    task: str
    args: msgspec.Raw = msgspec.Raw(b"{}")


decode_body = msgspec.json.Decoder(Body).decode


@dataclass(eq=False)
class Handler:
    """The members are explained at `App.task`."""

    function: Callable[..., Any]
    name: str
    pool: str
    retries: int
    inline_retries: int
    backoff: float
    max_backoff: float
    timeout: float | None
    concurrency: int | None

    def __post_init__(self) -> None:
        """Raises ValueError for a policy, and TypeError for a function, that can't be used."""
        for option, is_valid, expected in (
            ("retries", self.retries >= 0, "0 or more"),
            ("inline_retries", self.inline_retries >= 0, "0 or more"),
            ("backoff", self.backoff >= 0, "0 or more seconds"),
            ("max_backoff", 0 <= self.max_backoff <= VISIBILITY_S_MAX, f"0 to {VISIBILITY_S_MAX} seconds"),
            ("timeout", self.timeout is None or self.timeout > 0, "more than 0 seconds, or None"),
            ("concurrency", self.concurrency is None or self.concurrency >= 1, "1 or more, or None"),
        ):
            if not is_valid:
                raise ValueError(f"task {self.name}: {option} is {getattr(self, option)!r}; expected {expected}")
        if inspect.isgeneratorfunction(self.function) or inspect.isasyncgenfunction(self.function):
            raise TypeError(f"task {self.name}: a generator can't be a task")
        self.is_async = inspect.iscoroutinefunction(self.function)
        self._signature = inspect.signature(self.function)
        for parameter in self._signature.parameters.values():
            if parameter.kind not in (parameter.POSITIONAL_OR_KEYWORD, parameter.KEYWORD_ONLY):
                raise TypeError(f"task {self.name}: arguments are passed by name, which `{parameter}` does not allow")

    @cached_property
    def decoder(self) -> msgspec.json.Decoder[Any]:
        """Built at first use, when the names in the annotations are defined. Raises TypeError if they can't be used."""
        try:
            types = typing.get_type_hints(self.function, include_extras=True)
            fields: list[Any] = [
                (name, types.get(name, Any), *(() if parameter.default is parameter.empty else (msgspec.UNSET,)))
                for name, parameter in self._signature.parameters.items()
            ]
            return msgspec.json.Decoder(
                msgspec.defstruct("Arguments", fields, kw_only=True, forbid_unknown_fields=True)
            )
        except (NameError, TypeError) as error:
            raise TypeError(f"task {self.name}: its annotations can't be used: {error}") from error

    def encode(self, args: Sequence[object], kwargs: Mapping[str, object]) -> str:
        """The body for this call. Raises TypeError for arguments that a worker would refuse."""
        decoder = self.decoder
        try:
            arguments = msgspec.json.encode(self._signature.bind(*args, **kwargs).arguments)
            decoder.decode(arguments)
        except (TypeError, ValueError) as error:
            raise TypeError(f"the arguments do not fit {self.name}: {error}") from error
        return msgspec.json.encode(Body(self.name, msgspec.Raw(arguments))).decode()

    def decode(self, arguments: msgspec.Raw) -> dict[str, Any]:
        """The function's keyword arguments. Raises ValidationError, or whatever an annotated class raises."""
        given = msgspec.structs.asdict(self.decoder.decode(arguments))
        return {name: value for name, value in given.items() if value is not msgspec.UNSET}

    def choose_backoff_s(self, attempt: int) -> float:
        """The delay after this attempt has failed: exponential, and then cut by up to a half at random."""
        return min(self.backoff * 2.0 ** min(attempt - 1, 64), self.max_backoff) * random.uniform(0.5, 1)
