"""Decides who is an operator. Without a login, only operators may read the details of a server's problems, and the
metrics of a server that checks keys, which name the queues of all accounts. /ready, /metrics and the streaming audit's
port all ask here.

    the server                  its operators
    has a token                 the token's bearers
    has none, checks keys       the programs on this machine that one of `local_uids` runs
    has none, and is open       all programs on this machine

A proxy or a tunnel on this machine comes from loopback too, and need not say what it is. Hence the check of the user.
"""

import asyncio
import hmac
import os
import pwd
import struct
from collections.abc import Collection
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from cqs.util.disclosure import HttpRequest, is_from_here

SOCKET_TABLES = Path("/proc/self/net/tcp"), Path("/proc/self/net/tcp6")
_ESTABLISHED = "01"
"""The state of an open connection. A socket that its process has closed can be listed as root's."""


class Operators:
    """Recognizes the requests of operators. `local_uids` is None for an open server."""

    def __init__(self, token: str = "", local_uids: Collection[int] | None = None) -> None:
        self.token = token
        self._local_uids = local_uids
        self._lock = asyncio.Lock()

    @property
    def is_open(self) -> bool:
        """Whether strangers may read the metrics too, without the details of problems."""
        return not self.token and self._local_uids is None

    def includes(self, request: HttpRequest) -> bool:
        """Returns whether an operator has sent the request. It may block, as `find_peer_uid` does."""
        if self.token:
            return _has_token(request, self.token)
        if not is_from_here(request):
            return False
        if self._local_uids is None:
            return True
        peer, own = request.get_extra_info("peername"), request.get_extra_info("sockname")
        return bool(peer and own and self._local_uids) and find_peer_uid(peer[:2], own[:2]) in self._local_uids

    async def recognize(self, request: HttpRequest) -> bool:
        """Returns what `includes` does, without blocking the event loop."""
        if self.token or not self._local_uids or not is_from_here(request):
            return self.includes(request)
        async with self._lock:  # A flood of requests takes only one thread.
            return await asyncio.to_thread(self.includes, request)


def build_operators(token: str, *, is_open: bool) -> Operators:
    """Returns the operators of this process. Those who need no token are its own user, who can read its data anyway,
    and the user of Prometheus' packages. A pod has none, since its sidecars often share the server's user."""
    if is_open:
        return Operators(token)
    if "KUBERNETES_SERVICE_HOST" in os.environ:
        return Operators(token, ())
    uids = {os.geteuid()}
    with suppress(KeyError):
        uids.add(pwd.getpwnam("prometheus").pw_uid)
    return Operators(token, uids)


def _has_token(request: HttpRequest, token: str) -> bool:
    header = next((value for name, value in request.raw_headers if name.lower() == b"authorization"), b"")
    scheme, _, given = header.partition(b" ")
    return scheme.lower() == b"bearer" and hmac.compare_digest(given.strip(), os.fsencode(token))


def find_peer_uid(peer: tuple[str, int], own: tuple[str, int]) -> int | None:
    """Returns the id of the user whose socket at `peer` is connected to `own`, or None if there is none. It blocks for
    a time that grows with the machine's connections.

    It reads the kernel's table of this machine's TCP sockets, which only Linux has.
    """
    ends = zip(_spell(*peer), _spell(*own), strict=False)
    wanted = [f": {source} {target} {_ESTABLISHED} " for source, target in ends]
    for table in SOCKET_TABLES:
        with suppress(OSError), table.open() as lines:
            for line in lines:
                if any(one in line for one in wanted):
                    return int(line.split()[7])
    return None


def _spell(host: str, port: int) -> list[str]:
    """Returns the ways in which the tables write an address. An IPv6 socket can have an IPv4 address."""
    address = ip_address(host)
    forms = [address, ip_address(f"::ffff:{address}")] if address.version == 4 else [address]
    texts = ("".join(f"{word:08X}" for (word,) in struct.iter_unpack("=I", one.packed)) for one in forms)
    return [f"{text}:{port:04X}" for text in texts]
