"""Opens the sockets that a server listens on, as the first step of its start, and derives its URLs.

Without authentication, anybody who reaches the port could purge every queue. So such a server listens beyond loopback
only if told to explicitly (`--open-to-network`).
"""

import errno
import ipaddress
import os
import socket
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path

from cqs.config.settings import Listening
from cqs.errors import CannotStart, ConfigError

BACKLOG = 1_024
PORTS_MAX = 20
"""How many free ports of the first address are tried for port 0. Each may be in use on another address."""
RESOLVER_FILE = Path("/etc/resolv.conf")
_ANY = {"0.0.0.0": "127.0.0.1", "::": "[::1]", "": "127.0.0.1"}
_ABSENT = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT, errno.EPROTONOSUPPORT)
_OPTIONAL = ("::1", "::")
"""The hosts that only a machine without IPv6 lacks."""


class _NoSuchAddress(CannotStart):
    """Raised when the machine does not have this address."""


class _PortInUse(CannotStart):
    """Raised when another socket has the port on this address."""


def open_sockets(listening: Listening, *, is_checked: bool = False) -> list[socket.socket]:
    """Opens one socket for each address of the hosts; port 0 becomes a free port, the same for all. Early connections
    wait in the backlog, and no second server can take the port meanwhile. `is_checked` says that requests are
    authenticated.

    An address that this machine lacks is left out if its host has another, or is a `::1` or `::` after the first host:
    in a container, IPv6 is often off. An address whose port is in use is never left out, since clients of `localhost`
    would then reach another program.

    Raises ConfigError for an unknown host, or one open to the network without permission; CannotStart if the port is in
    use, or if the machine has none of a host's addresses."""
    addresses = resolve_addresses(listening, is_checked=is_checked)
    for _ in range(0 if listening.port else PORTS_MAX - 1):
        with suppress(_PortInUse):
            return _bind_all(listening, addresses)
    return _bind_all(listening, addresses)


def resolve_addresses(listening: Listening, *, is_checked: bool) -> list[tuple[int, str]]:
    """Returns the family and address of each socket to listen on. Raises ConfigError like `open_sockets`."""
    addresses = _resolve_all(listening)
    is_open_allowed = is_checked or listening.is_open_to_network
    if not is_open_allowed and not all(_is_loopback(address) for _, address in addresses):
        raise ConfigError(
            f"host: {listening.host} is reachable from the network and no credentials are checked, so anyone could "
            "read and purge every queue; use 127.0.0.1, or --auth signed, or pass --open-to-network "
            "(CQS_OPEN_TO_NETWORK=true)"
        )
    return addresses


def is_local(listening: Listening) -> bool:
    """Returns whether the host has loopback addresses only. Raises ConfigError for an unknown host."""
    return all(_is_loopback(address) for _, address in _resolve_all(listening))


def local_url(listening: Listening, port: int | None = None) -> str:
    """Returns the server's URL for clients on this machine; `port` is the actual port if 0 was configured."""
    host = _list_hosts(listening)[0]
    reachable = _ANY.get(host) or (f"[{host}]" if ":" in host else host)
    return f"{'https' if listening.tls_cert else 'http'}://{reachable}:{port or listening.port}"


def advertised_url(listening: Listening) -> str:
    """Returns the server's URL for other machines, as far as this one can tell; "" if the port is not known yet."""
    if not listening.port:
        return ""
    is_any = _list_hosts(listening)[0] in _ANY
    return local_url(replace(listening, host=socket.gethostname()) if is_any else listening)


def list_addresses(listening: Listening, host_name: str) -> list[str]:
    """Returns the URLs at which another machine may reach the server. Its name may be unknown there, as a pod's is, so
    the addresses that it has here are listed too. May wait for a resolver."""
    if _list_hosts(listening)[0] not in _ANY:
        return [local_url(listening)]
    hosts = [host_name]
    with suppress(ConfigError):
        hosts += [address for _, address in _resolve(host_name) if not _is_loopback(address) and "%" not in address]
    return [local_url(replace(listening, host=host)) for host in hosts]


def list_own_urls(listening: Listening, environ: Mapping[str, str]) -> list[str]:
    """Returns URLs with the names that this machine has in its network, without asking a resolver. In a pod, these
    include SERVICE.NAMESPACE for each Service that Kubernetes has put in the environment."""
    domains: list[str] = []
    with suppress(OSError):
        for words in map(str.split, RESOLVER_FILE.read_text(errors="replace").splitlines()):
            domains += words[1:] if words[:1] in (["search"], ["domain"]) else []
    machine = socket.gethostname()
    names = [machine, *(f"{machine}.{domain}" for domain in domains)]
    services = [one.removesuffix("_SERVICE_HOST").replace("_", "-") for one in environ if one.endswith("_SERVICE_HOST")]
    for domain in domains:
        namespace, is_kubernetes, _ = domain.partition(".svc.")
        names += [f"{one}.{ending}" for one in services for ending in (namespace, domain) if is_kubernetes]
    return [local_url(listening), *(f"http://{name.lower()}" for name in names)]


def _list_hosts(listening: Listening) -> list[str]:
    return listening.host.split(",")


def _resolve_all(listening: Listening) -> list[tuple[int, str]]:
    return list(dict.fromkeys(address for host in _list_hosts(listening) for address in _resolve(host)))


def _resolve(host: str) -> list[tuple[int, str]]:
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    except (OSError, UnicodeError) as error:
        raise ConfigError(f"host: {host!r} is neither an address of this machine nor a name that resolves") from error
    return list(dict.fromkeys((int(family), str(address[0])) for family, _, _, _, address in found))


def _is_loopback(address: str) -> bool:
    return ipaddress.ip_address(address.partition("%")[0]).is_loopback


def _bind_all(listening: Listening, addresses: list[tuple[int, str]]) -> list[socket.socket]:
    """Opens the sockets on one port, or leaves none open."""
    sockets: list[socket.socket] = []
    absent: dict[tuple[int, str], _NoSuchAddress] = {}
    with ExitStack() as opened:
        for family, address in addresses:
            port = sockets[0].getsockname()[1] if sockets else listening.port
            try:
                sockets.append(opened.enter_context(_bind(family, address, port)))
            except _NoSuchAddress as error:
                absent[family, address] = error
        if absent:
            first, *later = _list_hosts(listening)
            for needed in map(_resolve, [first, *(host for host in later if host not in _OPTIONAL)]):
                if absent.keys() >= set(needed):
                    raise absent[needed[0]]
        opened.pop_all()
    return sockets


def _bind(family: int, address: str, port: int) -> socket.socket:
    try:
        opened = socket.socket(family, socket.SOCK_STREAM)
    except OSError as error:
        raise _reason(error, address, port) from error
    try:
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        opened.bind((address, port))
        opened.listen(BACKLOG)
    except (OSError, OverflowError) as error:
        opened.close()
        raise _reason(error, address, port) from error
    opened.setblocking(False)
    return opened


def _reason(error: OSError | OverflowError, address: str, port: int) -> CannotStart:
    code = error.errno if isinstance(error, OSError) else None
    if code == errno.EADDRINUSE:
        return _PortInUse(
            f"port {port} on {address} is in use; stop what uses it, or choose another (--port, CQS_PORT)"
        )
    if code == errno.EACCES:
        return CannotStart(f"port {port} on {address} needs privileges; choose one above 1023 (--port, CQS_PORT)")
    kind = _NoSuchAddress if code in _ABSENT else CannotStart
    return kind(f"can't listen on {address} port {port}: {os.strerror(code) if code else error}")
