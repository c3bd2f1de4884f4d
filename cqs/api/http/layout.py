"""The layout of a client's request heads: an SDK sends the same fields in the same order, call after call.

Once httptools has parsed a head and it was found plain, its layout becomes one regular expression, which reads the
following heads in half of the time. It matches only heads that httptools reads the same and that are plain, too: the
same names, printable values without space around them, and the same Connection and Expect. Any other head is parsed.
"""

from __future__ import annotations

import re

LAYOUTS_MAX = 128
"""Compiling one takes milliseconds, so clients must not cause it at will. Heads of further layouts are parsed."""
NAMES_BYTES_MAX = 1_024
TARGET = rb"/(?:[0-9]{12}/[A-Za-z0-9_.-]{1,80})?"
LENGTH = rb"[0-9]{1,9}"
_VALUE = rb"[!-~][ -~]*+(?<! )"
_DECISIVE = (b"connection", b"expect")


class Layout:
    """`pattern` matches a whole head. Its groups are the target, and then the values of `names` (in lower case)."""

    __slots__ = ("names", "pattern")

    def __init__(self, names: tuple[bytes, ...], fields: dict[bytes, bytes]) -> None:
        """`names` as the client spells them, `fields` by lower-case name; both of a plain head."""
        values = {name: re.escape(fields[name]) for name in _DECISIVE if name in fields} | {b"content-length": LENGTH}
        lines = [b"%b: (%b)\r\n" % (re.escape(name), values.get(name.lower(), _VALUE)) for name in names]
        self.pattern = re.compile(rb"POST (%b) HTTP/1\.1\r\n%b\r\n" % (TARGET, b"".join(lines)))
        self.names = tuple(fields)


class Layouts:
    """The first LAYOUTS_MAX layouts that a process has seen. Belongs to one event loop."""

    def __init__(self) -> None:
        self._known: dict[tuple[bytes | None, ...], Layout] = {}

    def of(self, names: tuple[bytes, ...], fields: dict[bytes, bytes]) -> Layout | None:
        """The layout of a plain head (see `Layout`); None if there is no room for it."""
        key = (*names, *map(fields.get, _DECISIVE))
        layout = self._known.get(key)
        if layout is None and len(self._known) < LAYOUTS_MAX and sum(map(len, names)) <= NAMES_BYTES_MAX:
            layout = self._known[key] = Layout(names, fields)
        return layout
