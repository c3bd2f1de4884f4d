"""Queue URLs: accepted with any host, generated with the host that the client used.

http://anything:1/a/123456789012/orders    accepted: the last two segments of the path count; host, port, query and the
                                           path of a public URL, which a proxy may strip from requests, are ignored
123456789012/orders                        accepted: a path without a host, with or without its first slash
orders   …/orders   …/queue/orders         accepted: the caller's own queue of that name
…/dev/orders                               accepted in open mode, likewise: an account that is not twelve digits
<scheme>://<host>[:<port>]/<account>/<name>      generated: a configured public URL, else X-Forwarded-*, else Host
"""

import re
from functools import lru_cache
from urllib.parse import unquote

import structlog

from cqs.api.proxy_hints import explain_base_url
from cqs.api.request import Head
from cqs.errors import QueueDoesNotExist
from cqs.model import limits
from cqs.model.queue import Queue, QueueName

NAMES_CACHED_MAX = 4_096
URL_LENGTH_MAX = 2_048
"""The longest queue URL. A longer URL names no queue and is not cached: a request may contain megabytes."""
PEER_ACCOUNT = r"[A-Za-z0-9_.-]{1,64}"
"""Matches an account as other local SQS servers (peers) write it, which may be any word."""
_PEER_PATH = re.compile(rf"/(?![0-9]{{12}}/){PEER_ACCOUNT}/([^/?#]+)/?(?:[?#].*)?", re.DOTALL)
_QUEUE_PATH = re.compile(r"(?:(?:/[^?#]*)?/)?([0-9]{12})/([^/?#]{1,240})/?(?:[?#].*)?", re.DOTALL)
_OWN_PATH = re.compile(r"(?:/queue)?/(?![0-9]{12}(?:[/?#]|\Z))([^/?#]+)/?(?:[?#].*)?", re.DOTALL)
_URL = re.compile(r"(?:[A-Za-z][A-Za-z0-9+.-]*:)?//[^/?#]*(?=/)")
_HOST = re.compile(r"[A-Za-z0-9._-]{1,253}(?::[0-9]{1,5})?|\[[0-9A-Fa-f:.]{2,45}\](?::[0-9]{1,5})?")
_PORT = re.compile(r"[0-9]{1,5}")
_USUAL_PORTS = {"http": "80", "https": "443"}
_FALLBACK_HOST = "localhost"
_log = structlog.get_logger("cqs.api")


@lru_cache(NAMES_CACHED_MAX)
def resolve_name(url: str, account: str, is_open: bool) -> QueueName:
    """Returns the account and name in a QueueUrl, whatever its host. The account is the caller's, `account`, if the URL
    has none, and in open mode also if it is not twelve digits. Raises QueueDoesNotExist."""
    if name := parse_queue_url(url):
        return name
    own = parse_own_name(url) or (parse_peer_name(url) if is_open else None)
    if own is None:
        raise QueueDoesNotExist
    return QueueName(account, own)


def parse_queue_url(url: str) -> QueueName | None:
    """Returns which queue a queue URL, or just its path, names; None when it names none."""
    match = _QUEUE_PATH.fullmatch(url[_url_end(url) :]) if len(url) <= URL_LENGTH_MAX else None
    if match is None:
        return None
    return QueueName(match[1], unquote(match[2]) if "%" in match[2] else match[2])


def parse_own_name(url: str) -> str | None:
    """Returns the queue name in a URL or path without an account, as other servers write them, or a bare name; else
    None."""
    match = _OWN_PATH.fullmatch(url, _url_end(url)) if len(url) <= URL_LENGTH_MAX else None
    name = url if match is None else match[1]
    return name if limits.QUEUE_NAME.fullmatch(name) else None


def parse_peer_name(url: str) -> str | None:
    """Returns the queue name in a URL or path whose account is not twelve digits; else None."""
    match = _PEER_PATH.fullmatch(url, _url_end(url)) if len(url) <= URL_LENGTH_MAX else None
    return match[1] if match is not None and limits.QUEUE_NAME.fullmatch(match[1]) else None


def names_queue(path: str) -> bool:
    """Returns whether a request to this path may omit its QueueUrl."""
    return path != "/" and any(parse(path) for parse in (parse_queue_url, parse_own_name, parse_peer_name))


def parse_path(target: bytes) -> str:
    """Returns the path of a request target, which may also be a whole URL; without the query."""
    text = target.partition(b"?")[0].decode("latin-1")
    return text if text.startswith("/") else text[_url_end(text) :]


def parse_endpoint(url: str) -> str:
    """Returns the scheme and host of a URL, without a user and a password; "" for a path."""
    scheme, slashes, host = url[: _url_end(url)].partition("//")
    return scheme + slashes + host.rpartition("@")[2]


def _url_end(url: str) -> int:
    """Returns where the path starts."""
    match = _URL.match(url)
    return 0 if match is None else match.end()


def build_queue_url(base: str, queue: Queue) -> str:
    return f"{base}/{queue.account}/{queue.name}"


class BaseUrls:
    """Chooses the scheme and host of generated queue URLs: `public_url`, or without one the host that the client
    used."""

    def __init__(self, public_url: str = "", *, is_forwarded_trusted: bool = True, scheme: str = "http") -> None:
        self.public_url = public_url.rstrip("/")
        self._is_forwarded_trusted = is_forwarded_trusted
        self._scheme = scheme
        self._logged_hints: set[str] = set()

    def of(self, head: Head) -> str:
        """Returns the start of queue URLs for a request with these headers. Logs each kind of doubt about it once."""
        if self.public_url:
            return self.public_url
        host = _valid_host(head.get(b"host", b""))
        scheme = self._scheme
        if self._is_forwarded_trusted and (b"x-forwarded-host" in head or b"x-forwarded-proto" in head):
            forwarded_scheme = _first(head.get(b"x-forwarded-proto", b"")).lower()
            scheme = forwarded_scheme if forwarded_scheme in _USUAL_PORTS else scheme
            host = _valid_host(_first(head.get(b"x-forwarded-host", b"")).encode()) or host
            port = _first(head.get(b"x-forwarded-port", b""))
            if _PORT.fullmatch(port) and port != _USUAL_PORTS[scheme] and not re.search(r":[0-9]+\Z", host):
                host = f"{host}:{port}"
        if (hint := explain_base_url(head, host)) and hint not in self._logged_hints:
            self._logged_hints.add(hint)
            _log.warning("queue_urls_doubtful", host=host, hint=hint)
        return f"{scheme}://{host or _FALLBACK_HOST}"


def _valid_host(value: bytes) -> str:
    """Returns the host as text, "" when it is not a valid one: it is sent back in URLs."""
    text = value.decode("latin-1").strip()
    return text if _HOST.fullmatch(text) else ""


def _first(value: bytes) -> str:
    """Returns the first element of a comma-separated list: the one added by the proxy closest to the client."""
    return value.decode("latin-1").partition(",")[0].strip()
