"""SQS's JSON protocol over HTTP/1.1, without I/O: builds requests, parses responses, and words failures."""

import errno
import json
import os
import select
import ssl
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any
from urllib.parse import unquote

import httptools
import msgspec

from cqs.client.errors import CallFailed
from cqs.client.options import Settings
from cqs.client.signer import sign_headers
from cqs.errors import join_hint

TIMEOUT_S = 30.0
"""How long to wait for a response, in addition to the wait of a long poll."""
IDLE_S_MAX = 20.0
"""How long an idle connection may be reused. If the server closed it just as a request left, the request's outcome
would be unknown."""
_HINTS = {
    "MissingAuthenticationToken": ": set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to a key of this server",
    "InvalidClientTokenId": ": AWS_ACCESS_KEY_ID is {}, which is no key of this server, or a disabled one",
}


def encode_members(members: Mapping[str, object]) -> bytes:
    """Returns the members that are not None as a JSON object."""
    present = {name: value for name, value in members.items() if value is not None}
    try:
        return msgspec.json.encode(present)
    except UnicodeEncodeError:  # A lone surrogate: escaped, it gets the server's own error.
        return json.dumps(present, default=msgspec.to_builtins).encode()


def build_request(settings: Settings, action: str, body: bytes, unsigned: str = "") -> bytes:
    """Returns the HTTP request for an action of SQS. `unsigned` has further header lines, which a proxy may drop."""
    if not (action.isascii() and action.isalnum()):
        raise ValueError(f"{action!r} is not the name of an action")
    headers = {
        "Host": settings.authority,
        "Content-Type": "application/x-amz-json-1.0",
        "X-Amz-Target": f"AmazonSQS.{action}",
        "x-amzn-query-mode": "true",
    }
    if not settings.auto_create:
        headers["X-CQS-Auto-Create"] = "false"
    if settings.producer:
        headers["X-CQS-Producer"] = settings.producer
    return build_post(settings, "sqs", headers, body, unsigned)


def build_post(settings: Settings, service: str, headers: Mapping[str, str], body: bytes, unsigned: str = "") -> bytes:
    """Returns the bytes of a POST request, signed for the service if there are keys."""
    if settings.keys is not None:
        headers = sign_headers(settings.keys, settings.region, settings.path, headers, body, datetime.now(UTC), service)
    elif (role := settings.role) is not None and role.keys is not None:
        now = datetime.now(UTC) + role.skew
        headers = sign_headers(role.keys, settings.region, settings.path, headers, body, now, service)
    fields = "".join([f"{name}: {value}\r\n" for name, value in headers.items()])
    return f"POST {settings.path} HTTP/1.1\r\n{fields}{unsigned}Content-Length: {len(body)}\r\n\r\n".encode() + body


def build_ready_request(settings: Settings) -> bytes:
    return f"GET {settings.path}ready HTTP/1.1\r\nHost: {settings.authority}\r\n\r\n".encode()


class Response:
    """Parses one HTTP response as it arrives. The `on_` methods are httptools' callbacks."""

    def __init__(self) -> None:
        self.status = 0
        self.code = ""
        self.view_version = self.hint = ""
        self.is_standby = False
        self.body = self.date = b""
        self.is_complete = False
        self.keeps_alive = False
        self._has_length = False
        self._chunks: list[bytes] = []
        self._parser = httptools.HttpResponseParser(self)

    def feed(self, data: bytes) -> None:
        """Parses the next bytes, where empty data means the end of the connection. Raises OSError if that is too early,
        or if the data is not HTTP."""
        if data:
            try:
                self._parser.feed_data(data)
            except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
                raise OSError(errno.EPROTO, "it does not speak HTTP") from error
        elif not self.status:
            raise ConnectionResetError("it closed the connection")
        elif self._has_length:
            raise OSError(errno.EPROTO, "it closed the connection in the middle of its response")
        else:
            self.on_message_complete()
        if self.is_complete:
            del self._parser  # They refer to each other, which would keep the body until a garbage collection.

    def on_header(self, name: bytes, value: bytes) -> None:
        name = name.lower()
        if name == b"x-amzn-query-error":
            self.code = value.partition(b";")[0].decode("latin-1")
        elif name == b"x-cqs-view":
            self.view_version = value.decode("latin-1")
        elif name == b"x-cqs-hint":
            self.hint = unquote(value.decode("latin-1"))
        elif name == b"x-cqs-standby":
            self.is_standby = value == b"true"
        elif name == b"date":
            self.date = value
        elif name in (b"content-length", b"transfer-encoding"):
            self._has_length = True

    def on_headers_complete(self) -> None:
        self.status = self._parser.get_status_code()
        self.keeps_alive = self._parser.should_keep_alive()

    def on_body(self, chunk: bytes) -> None:
        self._chunks.append(chunk)

    def on_message_complete(self) -> None:
        self.body = b"".join(self._chunks)
        self.is_complete = self.status >= 200


def decode_result[T](settings: Settings, response: Response, result: type[T]) -> T:
    """Decodes the response's body as the type `result`. Raises CallFailed for an error response, and for one that is
    not of the protocol."""
    status, code, body = response.status, response.code, response.body or b"{}"
    try:
        if status == 200:
            return msgspec.json.decode(body, type=result)
        refusal: dict[str, Any] = {**json.loads(body)}
    except (ValueError, TypeError) as error:
        text = f"{settings.endpoint} does not speak SQS's JSON protocol (status {status})"
        if status in (502, 503, 504):
            text = f"{settings.endpoint} answered {status}, as a load balancer does while no server behind it is ready"
        raise CallFailed(text, status=status) from error
    message = refusal.get("message", refusal.get("Message", f"status {status}"))  # ElasticMQ has the second
    raise build_refusal(settings, str(message), code, response)


def check_ready(settings: Settings, response: Response) -> None:
    """Raises CallFailed if /ready says that the server does not serve. A 404 may come from a proxy, and counts as
    ready."""
    if response.status >= 500:
        try:
            reason = str(json.loads(response.body)["reason"]).removesuffix(".")
        except ValueError, TypeError, KeyError:
            reason = f"status {response.status}"
        raise CallFailed(f"{settings.endpoint} is not ready: {reason}", status=response.status)


def build_refusal(settings: Settings, message: str, code: str, response: Response) -> CallFailed:
    """Returns the failure of a call that got an error response."""
    message, hint = join_hint(message, response.hint), _find_hint(code, settings)
    failure = CallFailed(message.removesuffix(".") + hint if hint else message, code, response.status)
    if response.is_standby and response.status == 503:
        failure.is_standby, failure.is_in_doubt = True, False
    return failure


def build_failure(settings: Settings, error: OSError, *, was_sent: bool) -> CallFailed:
    """Returns the failure of a call that got no response."""
    failure = CallFailed(f"no answer from {settings.endpoint}: {_explain(error, settings)}")
    failure.is_in_doubt = was_sent
    failure.is_transient = was_sent or not isinstance(error, ssl.SSLError) or isinstance(error, ssl.SSLEOFError)
    return failure


def is_closed(fd: int) -> bool:
    """Returns whether the server has closed an idle connection: it sends nothing else between two calls."""
    poll = select.poll()
    poll.register(fd, select.POLLIN)
    return bool(poll.poll(0))


def _find_hint(code: str, settings: Settings) -> str:
    """Returns what to do about an error, where SQS's text does not say."""
    keys = settings.keys
    if code == "MissingAuthenticationToken" and settings.withholds_token:
        return f"{_HINTS[code]}, or set AWS_ENDPOINT_URL_STS to {settings.endpoint} to assume AWS_ROLE_ARN there"
    if keys is not None and keys.token:
        return ": replace the keys and AWS_SESSION_TOKEN with new ones" if code == "ExpiredToken" else ""
    if (code == "MissingAuthenticationToken") is (keys is None):
        return _HINTS.get(code, "").format(keys and keys.key_id)
    return ""


def _explain(error: OSError, settings: Settings) -> str:
    match error:
        case ssl.SSLCertVerificationError():
            return f"{error.verify_message}; AWS_CA_BUNDLE may name a file with its authority"
        case ssl.SSLError(reason="WRONG_VERSION_NUMBER"):
            return "it does not speak HTTPS; perhaps HTTP (http://…)"
        case ConnectionRefusedError():
            refused = os.strerror(errno.ECONNREFUSED)
            if settings.has_others:
                return refused
            return f"{refused}; `cqs serve` starts a server, --endpoint or AWS_ENDPOINT_URL_SQS names another"
        case ConnectionResetError() | BrokenPipeError():
            hint = "; if every call ends so, perhaps it expects https://" if settings.tls is None else ""
            return f"it closed the connection, as a server does when it stops or restarts; see its log{hint}"
        case TimeoutError():
            return "timed out"
    return error.strerror or str(error) or type(error).__name__
