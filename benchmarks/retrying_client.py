"""An HTTP client that retries as botocore 1.45 does by default, for a fraction of its CPU. It has no quota of retries.

`cqs.client` would not do for that: it never repeats a send whose outcome is unknown. Requests are not signed.
"""

import asyncio
import random
import re
import uuid
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, cast
from urllib.parse import urlsplit

import msgspec

from cqs.client import sns
from cqs.client.wire import Response

ATTEMPTS = 3
BACKOFF_S, THROTTLED_BACKOFF_S = 0.05, 1.0
"""The longest pause before the second attempt, after an error and after throttling. It then doubles."""
RETRY_AFTER_S_MAX = 5.0
"""The most by which the header x-amz-retry-after lengthens a pause."""
TIMEOUT_S = 60.0
_SENDS = ("SendMessage", "SendMessageBatch", "Publish")
_SNS_ACTIONS = ("CreateTopic", "Subscribe", "Publish")
_SNS_MEMBER = re.compile(r"<(\w+)>([^<]*)</\1>")


class Error(NamedTuple):
    """The failure of one attempt. `status` is 0 without a response, and `code` then names the exception."""

    action: str
    status: int
    code: str

    @property
    def is_throttling(self) -> bool:
        return self.status == 429 or "Throttl" in self.code

    @property
    def is_transient(self) -> bool:
        return self.is_throttling or self.status == 0 or self.status >= 500

    def __str__(self) -> str:
        return f"{self.action} {self.status} {self.code}"


class GaveUp(Exception):
    """A call's last attempt failed, or an error was not worth another one."""


class _Response(Response):
    """Also reads how long the server asks the client to wait."""

    retry_after_s = 0.0

    def on_header(self, name: bytes, value: bytes) -> None:
        super().on_header(name, value)
        if name.lower() == b"x-amz-retry-after":
            self.retry_after_s = int(value) / 1_000


class _Connection(asyncio.Protocol):
    """A keep-alive connection with one request at a time."""

    transport: asyncio.Transport
    _response: _Response
    _answered: asyncio.Future[_Response] | None = None

    def exchange(self, request: bytes) -> asyncio.Future[_Response]:
        """The future raises OSError."""
        self._response, self._answered = _Response(), asyncio.get_running_loop().create_future()
        self.transport.write(request)
        return self._answered

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        if self._answered is None or self._answered.done():
            self.transport.close()
            return
        try:
            self._response.feed(data)
        except OSError as error:
            self._answered.set_exception(error)
        if self._response.is_complete:
            self._answered.set_result(self._response)

    def connection_lost(self, exc: Exception | None) -> None:
        self.data_received(b"")


class RetryingClient:
    """Makes any number of calls at once, each on a connection of its own. Like a load balancer, it chooses an endpoint
    for each attempt. `observe` is called after each attempt, with None if it succeeded."""

    def __init__(
        self,
        endpoints: Sequence[str],
        rng: random.Random,
        observe: Callable[[Error | None], None],
        send_timeout_s: float = TIMEOUT_S,
    ) -> None:
        self._authorities = [urlsplit(endpoint).netloc for endpoint in endpoints]
        self._idle: dict[str, list[_Connection]] = {authority: [] for authority in self._authorities}
        self._rng, self._observe, self._send_timeout_s = rng, observe, send_timeout_s

    def close(self) -> None:
        """Closes the idle connections. The others close when their calls are cancelled."""
        for connections in self._idle.values():
            while connections:
                connections.pop().transport.close()

    async def call(self, action: str, /, **members: object) -> dict[str, Any]:
        """Returns the members of the result. Raises GaveUp."""
        is_sns = action in _SNS_ACTIONS
        if is_sns:
            kind, body = "application/x-www-form-urlencoded", sns.encode_members(action, members)
        else:
            kind, body = f"application/x-amz-json-1.0\r\nX-Amz-Target: AmazonSQS.{action}", msgspec.json.encode(members)
        headers = f"Content-Type: {kind}\r\nContent-Length: {len(body)}\r\namz-sdk-invocation-id: {uuid.uuid4()}\r\n"
        for attempt in range(1, ATTEMPTS + 1):
            try:
                numbered = f"{headers}amz-sdk-request: attempt={attempt}; max={ATTEMPTS}\r\n"
                response = await self._post(numbered, body, self._send_timeout_s if action in _SENDS else TIMEOUT_S)
            except OSError as failure:
                error, asked_s = Error(action, 0, type(failure).__name__), 0.0
            else:
                if response.status == 200:
                    self._observe(None)
                    return _decode(response.body, is_sns)
                error, asked_s = Error(action, response.status, _find_code(response, is_sns)), response.retry_after_s
            self._observe(error)
            if attempt == ATTEMPTS or not error.is_transient:
                break
            await asyncio.sleep(choose_pause_s(error, attempt, asked_s, self._rng.random()))
        raise GaveUp(str(error))

    async def _post(self, headers: str, body: bytes, timeout_s: float) -> _Response:
        """Raises OSError, of which TimeoutError is one."""
        authority = self._rng.choice(self._authorities)
        async with asyncio.timeout(timeout_s):
            connection = await self._connect(authority)
            try:
                head = f"POST / HTTP/1.1\r\nHost: {authority}\r\n{headers}\r\n"
                response = await connection.exchange(head.encode() + body)
            except BaseException:
                connection.transport.abort()
                raise
        if response.keeps_alive:
            self._idle[authority].append(connection)
        else:
            connection.transport.close()
        return response

    async def _connect(self, authority: str) -> _Connection:
        idle = self._idle[authority]
        while idle:
            if not (connection := idle.pop()).transport.is_closing():
                return connection
        host, _, port = authority.rpartition(":")
        _, connection = await asyncio.get_running_loop().create_connection(_Connection, host, int(port))
        if connection.transport.is_closing():
            raise ConnectionResetError("it closed the connection")
        return connection


def choose_pause_s(error: Error, attempt: int, asked_s: float, jitter: float) -> float:
    """Returns the pause after a failed attempt. `asked_s` is the wait that the server asked for, and `jitter` is from 0
    to 1."""
    own_s: float = jitter * (THROTTLED_BACKOFF_S if error.is_throttling else BACKOFF_S) * 2 ** (attempt - 1)
    return max(own_s, min(asked_s, own_s + RETRY_AFTER_S_MAX))


def _decode(body: bytes, is_sns: bool) -> dict[str, Any]:
    return dict(_SNS_MEMBER.findall(body.decode()) if is_sns else msgspec.json.decode(body or b"{}"))


def _find_code(response: Response, is_sns: bool) -> str:
    """Returns "" for an answer that is not of the protocol, such as a load balancer's."""
    try:
        return str(_decode(response.body, is_sns).get("Code" if is_sns else "__type", "")).rpartition("#")[2]
    except ValueError, TypeError:
        return ""
