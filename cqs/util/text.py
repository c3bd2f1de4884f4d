"""Reads the text that users bring, whichever editor or shell wrote it.

UTF-8 and UTF-16 are read, with or without a byte order mark, and CRLF is read as LF. Anything else raises
`UnreadableText`: other encodings can't be told apart, and a wrong guess would store wrong text.

Every read is bounded, so that a wrong file or an endless pipe is refused before it fills the memory.
"""

from __future__ import annotations

import codecs
import errno
from collections.abc import Iterator
from io import BufferedIOBase, BytesIO
from pathlib import Path
from typing import IO

from cqs.errors import UnreadableText

BYTES_MAX = 64 << 20
"""The most that is read of a user's file, or of one line of a file that is read line by line."""
_TOO_LONG_ADVICE = "Check that this is the right input"
_CHUNK_BYTES = 1 << 16
_HEAD_BYTES = 4
_BOM = "\ufeff"
_GZIP_MAGIC = b"\x1f\x8b"


def read_all(source: IO[bytes], name: str, bytes_max: int = BYTES_MAX) -> bytes:
    """Returns the rest of the source. Raises OSError, with `name` as its file name, as soon as that is more than
    `bytes_max`."""
    read, data = getattr(source, "read1", source.read), BytesIO()
    while chunk := read(_CHUNK_BYTES):
        if data.tell() + len(chunk) > bytes_max:
            raise OSError(errno.EFBIG, f"it is larger than the limit of {_format_size(bytes_max)}", name)
        data.write(chunk)
    return data.getvalue()


def read_bytes(path: Path, bytes_max: int = BYTES_MAX) -> bytes:
    """Returns the file's content. Raises OSError if the file can't be read, or is larger than `bytes_max`."""
    with path.open("rb") as file:
        return read_all(file, str(path), bytes_max)


def read_text(path: Path) -> str:
    """Returns the file's text. Raises as `read_bytes` does."""
    return decode_text(read_bytes(path), str(path))


def decode_text(data: bytes, name: str) -> str:
    """Returns the text of `data`. `name` says in an error where it came from."""
    return "".join(_decode(BytesIO(data), name)).replace("\r\n", "\n")


def normalize_line_ends(text: str) -> str:
    """Returns the text with LF for CRLF and for a lone CR. For formats in which a CR is never content, unlike a
    message's body."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


def read_lines(source: IO[bytes] | BufferedIOBase, name: str, bytes_max: int = BYTES_MAX) -> Iterator[str]:
    """Yields each line, without its end, as soon as it has arrived. Raises UnreadableText, after the lines before it,
    for one that can't be decoded or has more than `bytes_max` characters.

    LF and CRLF end a line. A lone CR is content, unless the text has no LF at all, or none within that limit: then it
    ends lines, which are yielded only once that is known."""
    begun: list[str] = []
    size, number, separator = 0, 1, "\n"
    for text in _decode(source, name):
        if number == 1 and size <= bytes_max < size + len(text) and "\n" not in text:
            text, begun, size, separator = "".join([*begun, text]), [], 0, "\r"
        for index, part in enumerate(text.split(separator)):
            if index:
                yield "".join(begun).removesuffix("\r")
                begun, size, number = [], 0, number + 1
            begun.append(part)
            size += len(part)
            if size > bytes_max:
                raise UnreadableText(name, number, f"it is longer than {_format_size(bytes_max)}", _TOO_LONG_ADVICE)
    if last := "".join(begun):
        last = last.removesuffix("\r")
        yield from [last] if number > 1 else last.split("\r")


def _format_size(size: int) -> str:
    return f"{size / (1 << 20):g} MiB"


def _decode(source: IO[bytes] | BufferedIOBase, name: str) -> Iterator[str]:
    """Yields the text in pieces, up to the first byte that can't be decoded."""
    read = getattr(source, "read1", source.read)  # returns what a pipe has, without waiting for more
    chunk: bytes = read(_CHUNK_BYTES)
    while 0 < len(chunk) < _HEAD_BYTES and b"\n" not in chunk and (more := read(_CHUNK_BYTES)):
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
