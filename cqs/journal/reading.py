"""The text of a journal's file, open or finished, as far as it can be read."""

from __future__ import annotations

import gzip
import zlib
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from cqs.errors import CannotStart
from cqs.journal.files import JournalFile


class Text(NamedTuple):
    """What can be read of a file. `damage`: why the rest can't; "" if there is no rest."""

    raw: bytes
    damage: str = ""

    def refuse_damaged(self) -> None:
        """Raises CannotStart."""
        if self.damage:
            raise CannotStart(self.damage)


def text_of_file(file: JournalFile, offset: int) -> Text:
    """The text from `offset` on of a file, which may have been compressed since it was listed; empty if it is gone."""
    if not file.is_finished:
        with suppress(FileNotFoundError), file.path.open("rb") as source:
            source.seek(offset)
            return Text(source.read())
    with suppress(FileNotFoundError):
        return _unpacked(file.path.with_suffix(".gz"), offset)
    return Text(b"")


def _unpacked(path: Path, offset: int) -> Text:
    """The text from `offset` on of a finished file. Some kilobytes before damaged data may be lost with it."""
    pieces: list[bytes] = []
    damage = ""
    try:
        with gzip.GzipFile(path) as source:
            while piece := source.read1():
                pieces.append(piece)
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        damage = f"{path} is damaged: the rest can't be read ({error})."
    return Text(b"".join(pieces)[offset:], damage)
