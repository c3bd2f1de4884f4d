"""Reads the text that users bring, whichever editor or shell wrote it.

UTF-8 and UTF-16 are read, with or without a byte order mark, and CRLF is read as LF. Anything else raises
`UnreadableText`: other encodings can't be told apart, and a wrong guess would store wrong text.
"""

from __future__ import annotations

import codecs
from collections.abc import Iterator
from io import BufferedIOBase, BytesIO
from pathlib import Path
from typing import IO

from cqs.errors import UnreadableText

_CHUNK_BYTES = 1 << 16
_HEAD_BYTES = 4
_BOM = "\ufeff"
_GZIP_MAGIC = b"\x1f\x8b"


def read_text(path: Path) -> str:
    """Returns the file's text. Raises OSError if the file can't be read."""
    return decode_text(path.read_bytes(), str(path))


def decode_text(data: bytes, name: str) -> str:
    """Returns the text of `data`. `name` says in an error where it came from."""
    return "".join(_decode(BytesIO(data), name)).replace("\r\n", "\n")


def normalize_line_ends(text: str) -> str:
    """Returns the text with LF for CRLF and for a lone CR. For formats in which a CR is never content, unlike a
    message's body."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


def read_lines(source: IO[bytes] | BufferedIOBase, name: str) -> Iterator[str]:
    """Yields each line, without its end, as soon as it has arrived. Every line before an unreadable one is yielded.
    LF and CRLF end a line. A lone CR is content, unless the text has no LF at all: then it ends lines, which are
    yielded only at the text's end."""
    begun: list[str] = []
    has_lf = False
    for text in _decode(source, name):
        *ended, rest = text.split("\n")
        for end in ended:
            yield "".join([*begun, end]).removesuffix("\r")
            begun, has_lf = [], True
        begun.append(rest)
    if last := "".join(begun):
        last = last.removesuffix("\r")
        yield from [last] if has_lf else last.split("\r")


def _decode(source: IO[bytes] | BufferedIOBase, name: str) -> Iterator[str]:
    """Yields the text in pieces, up to the first byte that can't be decoded."""
    read = getattr(source, "read1", source.read)  # returns what a pipe has, without waiting for more
    chunk: bytes = read(_CHUNK_BYTES)
    while 0 < len(chunk) < _HEAD_BYTES and not chunk.endswith(b"\n") and (more := read(_CHUNK_BYTES)):
        chunk += more
    encoding = _detect_encoding(chunk, name)
    decoder = codecs.getincrementaldecoder(encoding)()
    line, at_start = 1, True
    while True:
        failure = None
        try:
            text = decoder.decode(chunk, final=not chunk)
        except UnicodeDecodeError as error:
            text, failure = error.object[: error.start].decode(encoding), error
        yield text.removeprefix(_BOM) if at_start else text
        line, at_start = line + text.count("\n"), False
        if failure:
            found = f"byte 0x{failure.object[failure.start]:02X} is not valid {encoding}"
            raise UnreadableText(name, line, found)
        if not chunk:
            return
        chunk = read(_CHUNK_BYTES)


def _detect_encoding(head: bytes, name: str) -> str:
    """Returns the encoding that the first bytes show. Without a byte order mark, UTF-16 shows in the zero byte of a
    first character from Latin-1."""
    if head.startswith(_GZIP_MAGIC):
        raise UnreadableText(name, 1, "it is compressed", "Unpack it with gunzip")
    if head.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)) or b"\0\0\0" in head[:_HEAD_BYTES]:
        raise UnreadableText(name, 1, "it is UTF-32, or no text")
    if head.startswith(codecs.BOM_UTF16_LE) or head[1:2] == b"\0":
        return "UTF-16LE"
    if head.startswith((codecs.BOM_UTF16_BE, b"\0")):
        return "UTF-16BE"
    return "UTF-8"
