"""Selects beans by a pattern, with the rules of Java's `javax.management.ObjectName`.

    cqs:name=orders,type=Queue      the bean with exactly these keys, in any order
    cqs:type=Queue,*                `*` as a property allows further keys
    c?s:type=Queue,name=order*      in the domain or a value, `*` is any text and `?` is one character
    cqs:type=Queue,name="a,b"       quotes belong to the value, so a quoted value matches no bare one

The beans of CQS have no quoted values.
"""

import re
from collections.abc import Mapping
from fnmatch import fnmatchcase

import msgspec

_PROPERTY = re.compile(
    r"""\* (?: , | \Z )
      | (?P<key> [^,=:*?\n]+ ) = (?P<value> "(?:[^"\\\n]|\\["\\*?n])*" | [^,=:"\n]* ) (?: ,(?!\Z) | \Z )""",
    re.VERBOSE,
)


class NamePattern(msgspec.Struct, frozen=True):
    """Holds a parsed pattern. `is_open` says whether a bean may have more keys than `properties`."""

    domain: str
    properties: Mapping[str, str]
    is_open: bool

    def matches(self, domain: str, keys: Mapping[str, str]) -> bool:
        """Returns whether the pattern selects this name. An empty domain in the pattern is the server's default, and so
        matches."""
        return (
            (self.is_open or len(keys) == len(self.properties))
            and _fits(domain, self.domain or domain)
            and all(key in keys and _fits(keys[key], value) for key, value in self.properties.items())
        )


def parse(text: str) -> NamePattern:
    """Parses a pattern; "" selects all beans. Raises ValueError with the reason if it is malformed."""
    domain, _, rest = (text or "*:*").partition(":")
    if not rest or "\n" in domain:
        raise ValueError("it needs a domain on one line, a colon and properties")
    properties: dict[str | None, str] = {}
    start = 0
    while start < len(rest):
        found = _PROPERTY.match(rest, start)
        if found is None:
            raise ValueError(f"it needs key=value or *, with commas between them, at {rest[start:]!r}")
        if found["key"] in properties:
            raise ValueError(f"it has {found['key'] or '*'} twice")
        properties[found["key"]], start = found["value"], found.end()
    return NamePattern(domain, {key: value for key, value in properties.items() if key}, is_open=None in properties)


def _fits(text: str, pattern: str) -> bool:
    return fnmatchcase(text, pattern.replace("[", "[[]"))
