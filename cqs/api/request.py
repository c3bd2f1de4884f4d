"""The request and reply that pass between the HTTP server and the dispatcher. Both are raw bytes, so that signatures
are verified over what was received."""

import asyncio
import random
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from itertools import chain, count, repeat
from operator import add
from typing import Protocol

import msgspec

from cqs.util.fair_semaphore import Permit

SLICE_BYTES = 131_072
"""The most bytes of a body that are written at once. A larger answer reserves its memory with a permit, and is written
in slices as the client reads. Given the whole body, a transport would copy it, and TLS would hide it from flow control
and keep a buffer of its size for as long as the connection lasts."""

STANDBY = b"X-CQS-Standby", b"true"
"""The header of a refusal by a server that is not active, and has done nothing."""
HELD = b"x-cqs-held-ms"
"""The header that tells for how long a call has waited for a pair's active server. A client that sets it only shortens
its own wait."""
VIEW = b"x-cqs-view"
"""The header by which a client asks for the version of the cluster's list of nodes."""
ORIGIN, FETCH_SITE = b"origin", b"sec-fetch-site"
"""The headers by which a browser tells which page sends a request."""
JSON_TYPE = b"application/x-amz-json-1.0"

Headers = Sequence[tuple[bytes, bytes]]
Head = Mapping[bytes, bytes]
"""Header values by lower-case name; for a repeated name, the last value."""


class Client(Protocol):
    """Stands for the connection of a request, and tells whether its other end is still there. Belongs to the event
    loop."""

    is_forwarded: bool
    """Whether the other server of the pair forwards this client's requests."""
    run: asyncio.Task[None] | None
    """The task that has last worked on its request. A stopping server cancels it, and so all calls of its group."""

    def answer(self, reply: Reply) -> None:
        """Writes the reply to the current request."""

    def is_client_there(self) -> bool:
        """Returns whether the client is still connected. It is False also if it has closed only its half, and may still
        read an answer: both look the same."""

    def when_gone(self, call: Callable[[], None] | None) -> None:
        """Registers a function to call when the client disconnects, or calls it at once if it has. It replaces any
        earlier one, and None removes that."""

    def hold(self, permit: Permit) -> None:
        """Keeps the permit until the answer to the current request is written or lost."""


class _AlwaysConnected:
    is_forwarded = False
    run: asyncio.Task[None] | None = None

    def answer(self, reply: Reply) -> None:
        pass

    def is_client_there(self) -> bool:
        return True

    def when_gone(self, call: Callable[[], None] | None) -> None:
        pass

    def hold(self, permit: Permit) -> None:
        permit.resize(0)


ALWAYS_CONNECTED = _AlwaysConnected()
"""A client that does not disconnect."""


class Request(msgspec.Struct, frozen=True, gc=False):
    """Holds an HTTP request as received: `target` and `headers` not decoded, the body complete."""

    method: bytes
    target: bytes
    headers: Headers
    body: bytes = b""
    peer: str = ""
    """Address of the client, or of the proxy in front of the server."""
    client: Client = ALWAYS_CONNECTED
    head: Head | None = None
    """The header values by lower-case name, if the server has indexed them and no name is repeated; `headers` may be
    empty then."""
    is_secure: bool = False
    """Whether this connection uses TLS."""
    is_plain: bool = False
    """Whether it is known to be a POST without ORIGIN, FETCH_SITE and VIEW, as the requests of SDKs are."""
    signature: bytes = b""
    call_id: bytes = b""
    """If these two are set, it is a first attempt, and shares `head` with the client's others. That then lacks them and
    the length: the end of Authorization, and the values of amz-sdk-invocation-id and Content-Length."""
    is_json: bool = False
    """Whether it is known to be a POST to "/" with the content type of AWS JSON 1.0."""

    def complete_head(self) -> Head | None:
        """Returns `head` with all its values."""
        if not self.signature or self.head is None:
            return self.head
        head = dict(self.head)
        head[b"authorization"] += self.signature
        head[b"amz-sdk-invocation-id"], head[b"content-length"] = self.call_id, b"%d" % len(self.body)
        return head


class Rest(Protocol):
    """Streams the remainder of a large reply that is still arriving from the other server of a pair."""

    @property
    def length(self) -> int:
        """Returns the length of the whole body."""

    async def read(self) -> bytes:
        """Returns the next part; b"" means that there is none. Raises OSError."""

    def close(self) -> None:
        """Releases the connection to the other server. Call it once, whether or not all was read."""


class Reply(msgspec.Struct, gc=False):
    """Holds an encoded HTTP response. The HTTP server adds Content-Length, Date and Server. If it can't write the
    reply, it awaits `undelivered`, once."""

    status: int
    body: bytes
    content_type: str = ""
    request_id: str = ""
    more: tuple[tuple[bytes, bytes], ...] = ()
    """Further header fields. A forwarded reply has all its fields here."""
    undelivered: Callable[[], Awaitable[None]] | None = None
    rest: Rest | None = None
    """The remainder of a forwarded reply. It follows only a `body` of more than SLICE_BYTES."""

    @property
    def headers(self) -> Headers:
        named = (b"x-amzn-RequestId", self.request_id), (b"Content-Type", self.content_type)
        return [*[(name, value.encode()) for name, value in named if value], *self.more]

    @property
    def length(self) -> int:
        return len(self.body) if self.rest is None else self.rest.length

    async def slice(self) -> AsyncGenerator[bytes]:
        """Yields the whole body in parts. Raises OSError if the rest breaks off."""
        for start in range(0, len(self.body), SLICE_BYTES):
            yield self.body[start : start + SLICE_BYTES]
        while self.rest is not None and (part := await self.rest.read()):
            yield part


async def await_reply(submit: Callable[[Request], None], request: Request) -> Reply:
    """Submits the request, and returns its reply instead of giving it to the client. If this is cancelled, so is the
    call."""
    client = _Awaited(request.client)
    submit(msgspec.structs.replace(request, client=client))
    try:
        return await client.reply
    except asyncio.CancelledError:
        client.leave()
        raise


class _Awaited:
    """Stands in for a client while a coroutine awaits its reply."""

    def __init__(self, client: Client) -> None:
        self._client, self.is_forwarded = client, client.is_forwarded
        self._gone: Callable[[], None] | None = None
        self.run: asyncio.Task[None] | None = None
        self.reply: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()

    def answer(self, reply: Reply) -> None:
        self.run = None
        if not self.reply.cancelled():
            self.reply.set_result(reply)

    def leave(self) -> None:
        if self.run is not None:
            self.run.cancel()
        if self._gone is not None:
            self._gone()

    def is_client_there(self) -> bool:
        return not self.reply.cancelled() and self._client.is_client_there()

    def when_gone(self, call: Callable[[], None] | None) -> None:
        self._gone = call
        self._client.when_gone(call)

    def hold(self, permit: Permit) -> None:
        self._client.hold(permit)


def index_headers(headers: Headers) -> Head:
    return {name.lower(): value for name, value in headers}


def is_from_command(head: Head) -> bool:
    """Returns whether the request is from a `cqs` command or worker. Those turn `auto_create` off."""
    return head.get(b"x-cqs-auto-create") == b"false"


def read_held_ms(head: Head) -> int:
    """Returns for how long a server of the pair has held the call, or 0."""
    digits = head.get(HELD, b"")[:9]
    return int(digits) if digits.isdigit() else 0


_THOUSANDS_MIN = 10**8
"""The least number of nine digits."""
_ENDINGS = [f"{number:03}" for number in range(1_000)]


class RequestIds:
    """Generates one ID for every reply, to find its request in the log. In the form of a UUID: the first part is random
    per process, the last part is a decimal counter."""

    __slots__ = ("next",)

    def __init__(self, rng: random.Random) -> None:
        number = rng.getrandbits(80)
        start = f"{number >> 48:08x}-{number >> 32 & 0xFFFF:04x}-{number >> 16 & 0xFFFF:04x}-{number & 0xFFFF:04x}"
        thousands = count(_THOUSANDS_MIN + rng.getrandbits(36) // 1_000)
        blocks = (map(add, repeat(f"{start}-{thousand}"), _ENDINGS) for thousand in thousands)
        self.next: Callable[[], str] = chain.from_iterable(blocks).__next__
