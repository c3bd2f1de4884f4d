"""The checksum of a whole backup. It follows the database's last page, where SQLite does not look:

    pages ║ "\\ncqs backup sha256 " ║ the digest of the pages, in hexadecimal ║ "\\n"

A file that ends with a whole page has none. That is a backup of CQS 0.4.0, or a copy of a server's own file.
"""

from __future__ import annotations

import os
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO

_PAGE_BYTES_MIN = 512
_READ_BYTES = 1 << 20


def add_seal(file: BinaryIO) -> None:
    """Appends the checksum to a backup that is open for writing. Raises OSError."""
    with open(file.name, "rb") as reading:
        file.write(_make_seal(reading, file.seek(0, os.SEEK_END)))


def check_seal(path: Path) -> bool | None:
    """Returns whether the file is as it was written; None if it has no checksum. Raises OSError."""
    size = path.stat().st_size
    if not size % _PAGE_BYTES_MIN:
        return None
    with path.open("rb") as file:
        return _make_seal(file, size - size % _PAGE_BYTES_MIN) == file.read()


def _make_seal(file: BinaryIO, size: int) -> bytes:
    digest = sha256()
    for start in range(0, size, _READ_BYTES):
        digest.update(file.read(min(_READ_BYTES, size - start)))
    return f"\ncqs backup sha256 {digest.hexdigest()}\n".encode()
