"""Opens and authenticates the connection over which the standby of a pair forwards calls to the active server. It uses
the same port as clients do.

    standby                                                  active server
    ───────                                                  ─────────────
    PREFACE, nonce ────────────────────────────────────────►
                   ◄──────────────────────────────────────── nonce, whether it serves, proof
    purpose, the client's address, its TLS, proof ─────────► from now on, HTTP

A proof is an HMAC with the active server's peer key. That server announces the key in the database, encrypted if it has
a master key. A proof covers both nonces, so it can't be replayed, and the TLS certificate that its side sees, so nobody
can be in between (as in RFC 5929). The certificate therefore needs no name or authority that the standby knows.
"""

import asyncio
import hashlib
import hmac
import secrets
import ssl
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import StrEnum
from typing import Any, NamedTuple, cast
from urllib.parse import urlsplit

from cqs.api.http.connections import FULL, IS_FORWARDED, Connections
from cqs.api.http.tls import TlsTransport
from cqs.auth.encryption import Cipher, DecryptionFailed
from cqs.util.resolver import RESOLVER, connect_first

PREFACE = b"CQS-PEER/1 "
HANDSHAKE_S_MAX = 2.0
_END = b"\r\n\r\n"
_MESSAGE_BYTES_MAX = 512
_PORTS = {"http": 80, "https": 443}
_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
_TLS.check_hostname, _TLS.verify_mode = False, ssl.CERT_NONE


class Purpose(StrEnum):
    """Tells why one server of a pair connects to the other."""

    FORWARD = "forward"
    PROBE = "probe"
    END_WAITS = "end-waits"
    """The caller stops, and asks that forwarded long polls be answered now."""


class Origin(NamedTuple):
    """Holds what a server knows of a client by its connection."""

    address: str = ""
    is_secure: bool = False


class Opened(NamedTuple):
    """Holds a connection after its handshake, and whether the other server said that it serves."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    is_serving: bool


def seal_key(key: bytes, master: Cipher | None) -> bytes:
    """Returns the peer key as it is announced in the database: encrypted, if there is a master key."""
    return master.encrypt(key, "peer key") if master and key else key


def open_key(announced: bytes, master: Cipher | None) -> bytes:
    """Decrypts an announced peer key. It is returned unchanged if it is in the clear, and also if it can't be
    decrypted, so that the handshake fails."""
    with suppress(DecryptionFailed):
        return master.decrypt(announced, "peer key") if master else announced
    return announced


async def connect(url: str, key: bytes, purpose: Purpose, origin: Origin) -> Opened:
    """Connects to another server, and performs the handshake. It must run in a task. Raises OSError unless the server
    with this key answers within HANDSHAKE_S_MAX. The first look-up of its name gets as long again, and no longer, since
    another of its URLs may need none."""
    parts, writer, nonce = urlsplit(url), None, _draw_nonce()
    host = parts.hostname or ""
    addresses = await RESOLVER.resolve(host, HANDSHAKE_S_MAX)
    try:
        async with asyncio.timeout(HANDSHAKE_S_MAX):
            reader, writer = await _open(addresses, host, parts.port or _PORTS[parts.scheme], parts.scheme)
            writer.write(PREFACE + nonce + _END)
            *said, proof = (await reader.readuntil(_END)).split()
        session = writer.get_extra_info("ssl_object")
        context = [hashlib.sha256(session.getpeercert(True)).digest() if session else b"", nonce, *said]
        if not hmac.compare_digest(proof, _prove(key, context)):
            raise ValueError
    except BaseException as error:
        if writer is not None:
            writer.transport.abort()
        if isinstance(error, ValueError | EOFError | asyncio.LimitOverrunError):
            raise OSError("it is a proxy or another server, or has too many connections") from error
        raise
    claim = [purpose.encode(), origin.address.encode() or b"-", b"%d" % origin.is_secure]
    writer.write(b" ".join([*claim, _prove(key, context + claim)]) + _END)
    return Opened(reader, writer, said[1] == b"1")


async def _open(
    addresses: Sequence[str], host: str, port: int, scheme: str
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    loop, reader = asyncio.get_running_loop(), asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(reader)
    if scheme != "https":
        plain, _ = await connect_first(addresses, lambda: protocol, host, port)
        return reader, asyncio.StreamWriter(plain, protocol, reader, loop)
    transport = TlsTransport(_TLS, lambda: protocol, host)
    await connect_first(addresses, lambda: transport, host, port)
    await transport.shake_hands()
    return reader, asyncio.StreamWriter(transport, protocol, reader, loop)


class Host(NamedTuple):
    """Holds what the accepting side needs of its server. `read_fingerprint`: SHA-256 of its certificate; b"" without
    TLS."""

    key: bytes
    read_fingerprint: Callable[[], bytes]
    is_serving: Callable[[], bool]


class Greeter(asyncio.Protocol):
    """Answers the handshake on a connection that has begun with PREFACE. It closes if the proof is wrong."""

    _transport: asyncio.Transport

    def __init__(self, host: Host, connections: Connections, serve: Callable[[], asyncio.Protocol]) -> None:
        """`serve` creates the protocol for the requests."""
        self._host, self._connections, self._serve = host, connections, serve
        self._received, self._context = b"", list[bytes]()
        self._due_s = asyncio.get_running_loop().time() + HANDSHAKE_S_MAX
        self.address = ""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.address = (transport.get_extra_info("peername") or [""])[0]
        if not self._connections.admit(self):
            self._transport.write(FULL)
            self._transport.close()

    def connection_lost(self, exc: Exception | None) -> None:
        self._connections.leave(self)

    def data_received(self, data: bytes) -> None:
        self._received += data
        message, end, rest = self._received.partition(_END)
        if len(message) > _MESSAGE_BYTES_MAX or (rest and not self._context):
            self.abort()
        elif end and not self._transport.is_closing():
            self._received = rest
            (self._accept if self._context else self._answer)(message)

    def _answer(self, greeting: bytes) -> None:
        said = [_draw_nonce(), b"%d" % self._host.is_serving()]
        self._context = [self._host.read_fingerprint(), greeting.removeprefix(PREFACE), *said]
        self._transport.write(b" ".join([*said, _prove(self._host.key, self._context)]) + _END)

    def _accept(self, message: bytes) -> None:
        *claim, proof = message.split(b" ")
        if len(claim) != 3 or not hmac.compare_digest(proof, _prove(self._host.key, self._context + claim)):
            self.abort()
            return
        purpose, address, is_secure = (word.decode() for word in claim)
        if purpose == Purpose.END_WAITS:
            for connection in self._connections:
                connection.end_forwarded_wait()
        if purpose != Purpose.FORWARD:
            self._transport.close()
            return
        self._connections.leave(self)
        protocol = self._serve()
        self._transport.set_protocol(protocol)
        seen = _ClientTransport(self._transport, Origin(address.removeprefix("-"), is_secure == "1"))
        protocol.connection_made(cast(asyncio.Transport, seen))
        if self._received and not self._transport.is_closing():
            protocol.data_received(self._received)

    def unread(self) -> int:
        return 0

    def abort(self) -> None:
        self._transport.abort()

    def sweep(self, now_s: float) -> None:
        if now_s > self._due_s:
            self.abort()

    def end_forwarded_wait(self) -> None:
        """Does nothing, since there is no request yet."""


class _ClientTransport:
    """Wraps a connection from another server, so that it reports the client's address and TLS as its own."""

    def __init__(self, transport: asyncio.Transport, origin: Origin) -> None:
        self._transport = transport
        self.write, self.is_closing = transport.write, transport.is_closing
        tls = transport.get_extra_info("sslcontext") if origin.is_secure else None
        self._facts = {"peername": (origin.address, 0), "sslcontext": tls, IS_FORWARDED: True}

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._facts[name] if name in self._facts else self._transport.get_extra_info(name, default)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)


def _draw_nonce() -> bytes:
    return secrets.token_hex(16).encode()


def _prove(key: bytes, parts: list[bytes]) -> bytes:
    """Returns the HMAC of the parts, each preceded by its length. The lengths keep one list from passing for another,
    and so an answer from passing for a claim."""
    return hmac.digest(key, b"".join(b"%d:%b" % (len(part), part) for part in parts), "sha256").hex().encode()
