"""Redacts the details of a server's problems for strangers, who are all but its operators (`cqs.util.operators`).

Details name hosts, roles, tables and paths, and quote other programs. No filter could find all of those, so a stranger
gets only fixed sentences.
"""

from collections.abc import Iterable
from enum import StrEnum
from typing import Any, Protocol

from cqs.util.net import parse_address

SEE_LOG = "The server's log has the details."
UNAVAILABLE = f"This server can't serve now. {SEE_LOG}"
ELSEWHERE = "elsewhere"
"""The word that replaces the active server's name. `cqs drain` waits until an active server is named."""
STANDING_BY, ACTIVE_IS = "This server stands by.", "The active server is"
"""The first begins the refusal of a standby that could take over, and the second precedes a name in it."""
_FORWARDED = (b"forwarded", b"x-real-ip", b"via")


class Refusal(StrEnum):
    """Lists the openings of a refusal that anybody may read; details may follow them. The commands and servers of other
    versions read them too, so they never change."""

    STOPPING = "stopping"
    DRAINING = "draining"
    NONE_ACTIVE = f"{STANDING_BY} No server is active yet."
    UNFIT_STANDBY = "This server stands by, and can't take over."
    CHANGING = "This server is taking over or handing over."
    NO_DATABASE = "This server can't use the database."
    TERM_LAPSED = "This server could not renew its term in time."
    NO_STORE = "The store is unreachable: nothing is served."
    SHEDDING = "This node can't reach a Redis server that other nodes reach, so it delivers nothing from that server."
    INTERRUPTED = "This node's heartbeats were interrupted, so another node may have served in its place."


class HttpRequest(Protocol):
    """Describes the part of aiohttp's request that tells who sent it."""

    @property
    def remote(self) -> str | None: ...

    @property
    def raw_headers(self) -> Iterable[tuple[bytes, bytes]]: ...

    def get_extra_info(self, name: str) -> Any: ...


def redact_refusal(reason: str) -> str:
    """Returns a stranger's version of why a server does not serve; "" stays ""."""
    if reason.startswith(opening := f"{STANDING_BY} {ACTIVE_IS} "):
        return f"{opening}{ELSEWHERE}."
    return reason and next((one.value for one in Refusal if reason.startswith(one)), UNAVAILABLE)


def is_from_here(request: HttpRequest) -> bool:
    """Returns whether the request comes from this machine, as `is_local` judges it."""
    own_address = (request.get_extra_info("sockname") or [""])[0]
    return is_local(request.remote or "", request.raw_headers, own_address)


def is_local(peer: str, headers: Iterable[tuple[bytes, bytes]], own_address: str = "") -> bool:
    """Returns whether a request came from loopback or `own_address`, through no proxy that identifies itself, and to a
    name of this machine. The check of the name prevents DNS rebinding."""
    head = {name.lower(): value for name, value in headers}
    if any(name in _FORWARDED or name.startswith(b"x-forwarded-") for name in head):
        return False
    host = head.get(b"host", b"").decode("latin-1").lower()
    name = host.rpartition("]")[0].removeprefix("[") if host.startswith("[") else host.partition(":")[0]
    is_local_name = name == "localhost" or name.endswith(".localhost") or _is_own(name, own_address)
    return is_local_name and _is_own(peer, own_address)


def _is_own(address: str, own_address: str) -> bool:
    found = parse_address(address)
    return found is not None and (found.is_loopback or found == parse_address(own_address))
