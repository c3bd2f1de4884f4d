"""The file that `cqs export` writes and `cqs import` reads. A stored format: members may be added, never renamed.

    {"Type":"Export","Version":1}
    {"Type":"Queue","Name":…,"Arn":…,"Attributes":{…},"Tags":{…}}      every queue, before the first message; a pool
                                                                       also has "Tenants":{NAME:{"Weight":…},…}
    {"Type":"Message","Queue":…,"Message":{…}}                         as PeekMessages shows it
    {"Type":"End","Queues":2,"Messages":5}                             missing if the export was interrupted

It is written in ASCII, which no shell's redirection damages and no terminal obeys.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator

import msgspec
from msgspec import UNSET, UnsetType

from cqs.api.shapes.extensions import PeekedMessage
from cqs.commands.pools import OwnLimits
from cqs.errors import CqsError

VERSION = 1


class BadLine(CqsError):
    """A line of an export that can't be imported."""

    def __init__(self, number: int, reason: str) -> None:
        super().__init__(f"line {number}: {reason}")


class _Line(msgspec.Struct, frozen=True, rename="pascal", tag_field="Type"):
    pass


class Header(_Line, frozen=True, tag="Export"):
    version: int


class QueueLine(_Line, frozen=True, tag="Queue"):
    """`attributes` are those that can be set, `tenants` the own limits of a pool's tenants."""

    name: str
    arn: str
    attributes: dict[str, str] = {}
    tags: dict[str, str] = {}
    tenants: dict[str, OwnLimits] | UnsetType = UNSET


class MessageLine(_Line, frozen=True, tag="Message"):
    queue: str
    message: PeekedMessage


class End(_Line, frozen=True, tag="End"):
    queues: int
    messages: int


Line = Header | QueueLine | MessageLine | End
_decode = msgspec.json.Decoder(Line).decode


def encode_line(line: Line) -> bytes:
    return json.dumps(msgspec.to_builtins(line), separators=(",", ":")).encode() + b"\n"


def decode_lines(texts: Iterable[str]) -> Iterator[tuple[int, QueueLine | MessageLine | End]]:
    """Yields the lines after the header with their numbers. Raises BadLine at the first that is invalid or out of
    place, and at the end of an incomplete export."""
    previous: Line | None = None
    number = 0
    for number, text in enumerate(texts, 1):
        if not text.strip():
            continue
        try:
            line: Line = _decode(text)
        except (ValueError, RecursionError) as error:
            what = "not the start of an export" if previous is None else "damaged or cut off"
            raise BadLine(number, f"{what} ({error})") from error
        if fault := _find_fault(previous, line):
            raise BadLine(number, fault)
        if not isinstance(line, Header):
            yield number, line
        previous = line
    if previous is None:
        raise BadLine(1, "it is empty")
    if not isinstance(previous, End):
        raise BadLine(number, "the export stops here, without its End line: it was interrupted or cut off")


def _find_fault(previous: Line | None, line: Line) -> str:
    match previous, line:
        case None, Header(version=version):
            return "" if version == VERSION else f"the format has version {version}, and this cqs reads {VERSION}"
        case None, _:
            return "not the start of an export"
        case (End(), _) | (_, Header()):
            return "a file holds one export, and this line is not part of it"
        case MessageLine(), QueueLine():
            return "queues must come before messages"
    return ""
