"""The kinds of values that settings have: how each is parsed, shown, and described.

Flags and environment variables supply text; a TOML file supplies text, numbers, booleans or lists. The same function
parses both. It raises ValueError for an invalid value, and `Kind.expects` then describes a valid one.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from ipaddress import ip_network
from pathlib import Path
from urllib.parse import urlsplit

from cqs.util import conninfo
from cqs.util.allowed_hosts import AllowedHosts
from cqs.util.duration import parse_duration_ms
from cqs.util.net import Network

_SIZE = re.compile(r"([0-9]{1,18})\s*((?:[kmg]i?)?)b?", re.IGNORECASE)
_SIZE_UNITS = {"": 1, "k": 1_000, "m": 1_000_000, "g": 1_000_000_000, "ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30}
_SHOWN_UNITS = (("GB", 10**9), ("MB", 10**6), ("kB", 10**3), ("GiB", 1 << 30), ("MiB", 1 << 20))
_WORDS = {"true": True, "yes": True, "on": True, "1": True, "false": False, "no": False, "off": False, "0": False}
_NAME_PATTERN = re.compile(r"[A-Za-z0-9_.*?-]{1,80}")
MASK = "********"
_ITEM = re.compile(r"(?:\s*rediss?\+sentinel://[^/]*)?[^,]+")
"""Matches one item of a comma-separated list. The commas between the hosts of a Redis Sentinel URL do not end an
item."""
_PLACE = re.compile(
    r"((\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)(:[0-9]{1,5})?)?(/[A-Za-z0-9._/-]*)?(\?db=[0-9]+)?(#[A-Za-z0-9._-]+)?"
)
"""Matches the forms of a server's address that surely hold no password."""
_PLACE_PAIR = re.compile(r"(host|hostaddr|port|dbname|sslmode)=[A-Za-z0-9._/:,-]+")
_POSTGRES_URL = re.compile(r"postgres(ql)?://\S*")
_S3_URL = re.compile(r"s3://[A-Za-z0-9._-]+(/[A-Za-z0-9._=-]+)*/?")
_ORIGIN = re.compile(r"https?://(\[[0-9a-f:]+\]|[A-Za-z0-9.-]+)(:[0-9]{1,5}|:\*)?|null|\*")


class Unusable(ValueError):
    """Raised for an invalid value whose fault `Kind.expects` would not explain. The text is a clause that does."""


@dataclass(frozen=True, slots=True)
class Kind:
    """Says how one type of setting is parsed, shown and described. `read` returns the value or raises ValueError;
    `show` formats it as a user would type it; `mask` formats it with its secrets hidden. `brief` replaces `expects` in
    the reference, whose introduction explains the formats."""

    name: str
    expects: str
    read: Callable[[object], object]
    show: Callable[[object], str] = str
    is_switch: bool = False
    is_list: bool = False
    is_path: bool = False
    is_secret: bool = False
    mask: Callable[[object], str] = lambda value: MASK if value else ""
    brief: str | None = None

    def told(self, value: object) -> str:
        """Formats a value as a user would type it, with secrets masked."""
        return self.mask(value) if self.is_secret else self.show(value)


def text(name: str = "text", *, pattern: str = ".*", expects: str = "a string", is_secret: bool = False) -> Kind:
    """Returns the kind for text that matches `pattern` completely."""
    compiled = re.compile(pattern)

    def read(given: object) -> str:
        if not isinstance(given, str) or not compiled.fullmatch(given):
            raise ValueError
        return given

    return Kind(name, expects, read, is_secret=is_secret, brief="" if pattern == ".*" else None)


def path(name: str, expects: str, *, is_needed: bool = False) -> Kind:
    """Returns the kind for the path of a file or folder, on one line. A leading `~` must resolve to a user's home. An
    empty path means none, and is refused if `is_needed`."""

    def read(given: object) -> str:
        if not isinstance(given, str) or not re.fullmatch(r"[^\n\0]*", given) or (is_needed and not given):
            raise ValueError
        with_home(given)
        return given

    return Kind(name, expects, read, is_path=True, brief="")


def with_home(given: str) -> Path:
    """Returns the path with its `~` expanded. Raises ValueError if there is no such user."""
    try:
        return Path(given).expanduser()
    except RuntimeError as error:
        raise ValueError(str(error)) from error


def integer(low: int, high: int) -> Kind:
    """Returns the kind for a whole number from `low` to `high`."""

    def read(given: object) -> int:
        number = int(given) if isinstance(given, str) and re.fullmatch(r"-?[0-9]{1,18}", given) else given
        if not isinstance(number, int) or isinstance(number, bool) or not low <= number <= high:
            raise ValueError
        return number

    return Kind("number", f"a whole number from {low} to {high}", read, brief=f"{low}..{high}")


def switch() -> Kind:
    """Returns the kind for true or false."""

    def read(given: object) -> bool:
        value = _WORDS.get(given.lower()) if isinstance(given, str) else given
        if not isinstance(value, bool):
            raise ValueError
        return value

    return Kind("switch", "true or false", read, lambda value: "true" if value else "false", is_switch=True, brief="")


def choice(*words: str) -> Kind:
    """Returns the kind for one of the words."""

    def read(given: object) -> str:
        if not isinstance(given, str) or given.lower() not in words:
            raise ValueError
        return given.lower()

    return Kind("|".join(words), "one of " + ", ".join(words), read, brief=", ".join(words))


def size(low: int, high: int) -> Kind:
    """Returns the kind for a size in bytes, with an optional unit (kB, MB, GB: powers of 1,000; KiB, MiB, GiB: powers
    of 1,024)."""

    def read(given: object) -> int:
        count = given
        if isinstance(given, str):
            match = _SIZE.fullmatch(given.strip())
            if match is None:
                raise ValueError
            count = int(match[1]) * _SIZE_UNITS[match[2].lower()]
        if not isinstance(count, int) or isinstance(count, bool) or not low <= count <= high:
            raise ValueError
        return count

    expects = f'a size from {show_size(low)} to {show_size(high)}, such as "256MB" or "256MiB"'
    return Kind("size", expects, read, show_size, brief=f"{show_size(low)}..{show_size(high)}")


def duration(low_ms: int, high_ms: int) -> Kind:
    """Returns the kind for a time in ms: seconds, or a number with a unit (ms, s, m, h, d)."""

    def read(given: object) -> int:
        time_ms = parse_duration_ms(str(given))
        if not low_ms <= time_ms <= high_ms:
            raise ValueError
        return time_ms

    expects = f'a time from {show_duration(low_ms)} to {show_duration(high_ms)}, such as "10s" (s, ms, m, h)'
    return Kind("time", expects, read, show_duration, brief=f"{show_duration(low_ms)}..{show_duration(high_ms)}")


def origins() -> Kind:
    """Returns the kind for web origins, as a TOML list or separated by commas."""
    return _list(_ORIGIN, 'web origins such as "http://localhost:3000"')


def name_patterns() -> Kind:
    """Returns the kind for queue names with `*` and `?`, as a TOML list or separated by commas."""
    return _list(_NAME_PATTERN, 'names of queues such as "orders-*"')


def networks() -> Kind:
    """Returns the kind for addresses and networks, as a TOML list or separated by commas."""
    texts = _list(re.compile(r"[0-9A-Fa-f:./]{2,60}"), 'addresses or networks such as "10.0.0.0/8"')

    def read(given: object) -> tuple[Network, ...]:
        chosen = texts.read(given)
        assert isinstance(chosen, tuple)
        return tuple(ip_network(text) for text in chosen)

    return replace(texts, read=read)


def hosts() -> Kind:
    """Returns the kind for the entries of `AllowedHosts`, as a TOML list or separated by commas."""
    texts = _list(re.compile(r"\S{1,255}"), 'hosts such as "hooks.example.org", "*.example.org" or "10.0.0.0/8"')

    def read(given: object) -> tuple[str, ...]:
        chosen = texts.read(given)
        assert isinstance(chosen, tuple)
        AllowedHosts(chosen)
        return chosen

    return replace(texts, read=read)


def listed(pattern: str, expects: str) -> Kind:
    """Returns the kind for texts that each match `pattern` completely, as a TOML list or separated by commas."""
    return _list(re.compile(pattern), expects)


def addresses(pattern: str, expects: str) -> Kind:
    """Returns a kind like that of `listed`, for URLs that may hold a password."""

    def mask(given: object) -> str:
        return ",".join(map(without_login, given)) if isinstance(given, tuple) else MASK

    return replace(listed(pattern, expects), is_secret=True, mask=mask)


def connection_string() -> Kind:
    """Returns the kind for a URL or a key=value string of libpq, which may hold a password. It can't be given as empty:
    after a secret that failed to arrive, the server would run without its database."""

    def read(given: object) -> str:
        if not isinstance(given, str):
            raise ValueError
        if not _POSTGRES_URL.fullmatch(given := given.strip()):
            conninfo.split(given)
        return given

    def mask(given: object) -> str:
        if not given:
            return ""
        if _POSTGRES_URL.fullmatch(str(given)):
            return without_login(str(given))
        pairs = [f"{key}={value}" for key, value in conninfo.split(str(given)).items()]
        shown = [pair for pair in pairs if _PLACE_PAIR.fullmatch(pair)]
        return " ".join(shown if shown == pairs else [*shown, MASK])

    expects = (
        'a URL such as "postgresql://cqs@db1,db2/cqs", or pairs such as "host=db1,db2 user=cqs", with single quotes '
        "around a value that is empty or has spaces"
    )
    return Kind("URL", expects, read, is_secret=True, mask=mask)


def command() -> Kind:
    """Returns the kind for a line for the shell, which may hold a secret. One that is in quotes as a whole is refused,
    so that the quotes which a .env file leaves are removed, and all others are kept."""
    kind = text("command", pattern=r"""(?!"[^"]*"\Z|'[^']*'\Z)[^\0]*""", is_secret=True)
    return replace(
        kind,
        expects="a shell command, without quotes around all of it",
        read=lambda given: kind.read(given.strip() if isinstance(given, str) else given),
        brief="",
    )


def without_login(url: str) -> str:
    """Returns the URL with its user and password masked. If the URL has an unusual form, all but its scheme is
    masked."""
    scheme, mark, rest = url.partition("://")
    _, at, place = rest.rpartition("@")
    if not _PLACE.fullmatch(place):
        return f"{scheme}{mark}{MASK}"
    return f"{scheme}{mark}{MASK if at else ''}{at}{place}"


def _list(pattern: re.Pattern[str], expects: str) -> Kind:
    def read(given: object) -> tuple[str, ...]:
        parts = [part.strip() for part in _ITEM.findall(given)] if isinstance(given, str) else given
        if not isinstance(parts, list):
            raise ValueError
        chosen = tuple(part for part in parts if part != "")
        if not all(isinstance(part, str) and pattern.fullmatch(part) for part in chosen):
            raise ValueError
        return chosen

    several = f"{expects}; several are separated by commas, or an array in TOML"
    return Kind("list", several, read, _show_list, is_list=True, brief=f"list of {expects}")


def base_url() -> Kind:
    """Returns the kind for an http(s) URL with scheme, host, port and an optional path; or "" for none."""

    def read(given: object) -> str:
        if not isinstance(given, str):
            raise ValueError
        parts = urlsplit(given)
        is_usable = parts.scheme in ("http", "https") and parts.hostname and not (parts.query or parts.fragment)
        if (given and not is_usable) or re.search(r"[\s\x00-\x1f]", given):
            raise ValueError
        return given.rstrip("/")

    return Kind("URL", 'a URL such as "https://queues.example.org"', read)


def archive_url() -> Kind:
    """Returns the kind for `s3://bucket/prefix` or the path of a folder. An empty value means none. A refused value is
    not shown: it may hold a key."""
    folder = path("URL", 'a URL such as "s3://bucket/prefix", or the path of a folder')

    def read(given: object) -> object:
        if isinstance(given, str) and re.match(r"\W*\w+:", given) and not _S3_URL.fullmatch(given):
            raise ValueError
        return folder.read(given)

    return replace(folder, read=read, is_secret=True, mask=str, brief=None)


def show_size(value: object) -> str:
    """Returns the size in the largest unit that divides it."""
    if isinstance(value, int) and value:
        for unit, factor in _SHOWN_UNITS:
            if value % factor == 0:
                return f"{value // factor}{unit}"
    return str(value)


def show_duration(value: object) -> str:
    """Returns the duration in seconds if that is exact, else in milliseconds."""
    if isinstance(value, int) and value % 1_000 == 0:
        return f"{value // 1_000}s"
    return f"{value}ms"


def _show_list(value: object) -> str:
    return ",".join(map(str, value)) if isinstance(value, tuple) else str(value)
