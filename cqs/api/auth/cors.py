"""Which web pages may call the API. Open mode accepts any credentials, so a page in a developer's browser could purge
every queue on localhost. Therefore requests that a browser sends for a page that is not listed are refused before
anything happens.

    what the browser sends                        meaning                                       answer
    Origin: listed                                a page that may                               served, CORS headers
    Origin: another, under a checked signature    the holder of a key                           served, no CORS headers
    Origin: another, or null                      a page that may not                           403
    no Origin, Sec-Fetch-Site: none               typed into the address bar                    served
    no Origin, Sec-Fetch-Site: anything else      an image, a link, DNS rebinding               403
    neither, GET, Host may be a public name       perhaps DNS rebinding over plain http         403, open
    neither, GET, Host is 0.0.0.0 or the like     perhaps an image, unmarked by browsers        403, open
    neither                                       no browser: an SDK, curl                      served

The signature must cover the Origin header. Otherwise a proxy that signs whatever it gets would lend its key to a page.
"""

import re
from collections.abc import Sequence
from enum import Enum
from ipaddress import ip_address
from urllib.parse import urlsplit

from cqs.api.errors import HostRefused, OriginRefused
from cqs.api.request import FETCH_SITE, ORIGIN, Head, Headers

LOCAL = ("http://localhost:*", "http://127.0.0.1:*", "http://[::1]:*")
_PORT = re.compile(rb":[0-9]*\Z")
_PRIVATE_NAME = re.compile(
    rb".*\.(internal|local|localdomain|home\.arpa|test|svc|default|dns\.podman|(?!xn--)[^.]*[-_0-9][^.]*)", re.DOTALL
)
"""Matches the names that only a private network has: nobody can register one. The last alternative is for a Compose
network or a Kubernetes namespace, since a top-level domain has only letters."""
_SIGNS_ORIGIN = re.compile(rb"AWS4-HMAC-SHA256 Credential=[^, ]+, ?SignedHeaders=(?:[^,; ]+;)*origin[;,]")
_ANY_PORT = ":*"
_PREFLIGHT_SECONDS = b"600"
_EXPOSED = b"x-amzn-RequestId, x-amzn-query-error, x-amz-retry-after"


class Unsigned(Enum):
    """Tells from where requests without a signature are accepted: a web page could forge those."""

    NOWHERE = "nowhere"
    LOOPBACK = "loopback"
    """The server listens only there, so no client has a reason to use a public name for it."""
    ANYWHERE = "anywhere"
    """Clients also use the names of a private network."""


class Origins:
    """Decides which web pages may call the API. An allowed origin is `scheme://host[:port]`, with `:*` for any port, or
    `*` for all. `own_urls` are the server's own URLs. Their host names are accepted in a Host header, but that
    does not make them allowed origins."""

    def __init__(
        self, allowed: Sequence[str] = LOCAL, unsigned: Unsigned = Unsigned.NOWHERE, own_urls: Sequence[str] = ()
    ) -> None:
        self._own_names = {(urlsplit(url).hostname or "").removesuffix(".").encode() for url in own_urls}
        self._unsigned = unsigned
        patterns = [
            re.escape(origin.removesuffix(_ANY_PORT)) + (r"(?::[0-9]{1,5})?" if origin.endswith(_ANY_PORT) else "")
            for origin in allowed
            if origin != "*"
        ]
        if "*" in allowed:
            patterns.append(".*")
        self._allowed = re.compile("|".join(patterns).encode(), re.IGNORECASE) if patterns else None

    def check(self, head: Head, method: bytes, *, is_verified: bool = False) -> None:
        """Refuses, with OriginRefused, a request that a browser may have sent for a page that is not listed.
        `is_verified` means that the request's signature is checked next."""
        origin = head.get(ORIGIN)
        if origin is not None:
            is_signed = is_verified and _SIGNS_ORIGIN.match(head.get(b"authorization", b""))
            if not (is_signed or self._is_allowed(origin)):
                raise OriginRefused(origin.decode("latin-1")[:200])
        elif FETCH_SITE in head and head[FETCH_SITE] != b"none":
            raise OriginRefused("")
        elif method == b"GET" and self._unsigned is not Unsigned.NOWHERE:
            self._check_host(head.get(b"host", b"").lower())

    def _check_host(self, host: bytes) -> None:
        """Refuses a GET whose Host header suggests that a web page sent it. Browsers send Origin with every POST, but
        over plain http send nothing that identifies a page's GET to its own host."""
        is_listed = self._is_allowed(b"http://" + host) or self._is_allowed(b"https://" + host)
        if not (is_listed or self._is_safe_host(_PORT.sub(b"", host))):
            raise HostRefused(host.decode("latin-1")[:200])

    def _is_safe_host(self, name: bytes) -> bool:
        """Returns whether an unsigned GET may name this host. A name is accepted only if no stranger can point it to
        this server in the DNS. IP addresses are accepted, except the unspecified address and IPv4 addresses written as
        IPv6. Those reach loopback, but browsers do not treat them so, and send a page's requests there unmarked."""
        try:
            address = ip_address(name.strip(b"[]").decode("latin-1"))
        except ValueError:
            bare = name.removesuffix(b".")
            is_own = b"." not in bare or bare.endswith(b".localhost") or bare in self._own_names
            return is_own or (self._unsigned is Unsigned.ANYWHERE and _PRIVATE_NAME.fullmatch(bare) is not None)
        return not address.is_unspecified and getattr(address, "ipv4_mapped", None) is None

    def cors_headers(self, head: Head) -> Headers:
        """Returns the headers that let the page read the answer; none for callers that are not pages, or not listed."""
        origin = head.get(ORIGIN)
        if origin is None or not self._is_allowed(origin):
            return []
        return [
            (b"Access-Control-Allow-Origin", origin),
            (b"Access-Control-Expose-Headers", _EXPOSED),
            (b"Vary", b"Origin"),
        ]

    def preflight_headers(self, head: Head) -> Headers:
        """Returns the headers that answer OPTIONS with what a listed page may send; sent in addition to
        `cors_headers`."""
        asked = head.get(b"access-control-request-headers", b"*")
        return [
            (b"Access-Control-Allow-Methods", b"GET, POST, OPTIONS"),
            (b"Access-Control-Allow-Headers", asked),
            (b"Access-Control-Max-Age", _PREFLIGHT_SECONDS),
        ]

    def _is_allowed(self, origin: bytes) -> bool:
        return self._allowed is not None and self._allowed.fullmatch(origin) is not None
