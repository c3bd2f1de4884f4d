"""A blocking client of SQS's JSON protocol, on the standard library alone. It keeps one connection open, and reconnects
if the server has closed it between two calls."""

from __future__ import annotations

import http.client
import json
import select
import socket
import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlsplit

from cqs.client.signer import Keys, sign_headers
from cqs.errors import ConfigError, CqsError
from cqs.limits import LIST_RESULTS_MAX
from cqs.queue import name_of_arn

TIMEOUT_S = 30.0
"""For a response, in addition to the time that the call itself waits."""
_HINTS = {
    "MissingAuthenticationToken": ": set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to a key of this server",
    "InvalidClientTokenId": ": AWS_ACCESS_KEY_ID is {}, which is no key of this server, or a disabled one",
}
_NOT_FOUND = ("NonExistentQueue", "QueueDoesNotExist", "ResourceNotFoundException")


class CallFailed(CqsError):
    """The server refused the call or could not be reached. `code` is SQS's error code and `status` the HTTP status;
    "" and 0 without a response."""

    def __init__(self, text: str, code: str = "", status: int = 0) -> None:
        super().__init__(text)
        self.code = code
        self.status = status

    @property
    def is_not_found(self) -> bool:
        return self.code.endswith(_NOT_FOUND)

    @property
    def is_unknown_action(self) -> bool:
        return self.code == "UnknownOperationException"

    def hinted(self, hint: str) -> CallFailed:
        """The same failure, with what to do."""
        return CallFailed(f"{str(self).removesuffix('.')}: {hint}", self.code, self.status)


class Client:
    """Calls actions of one server. Not thread-safe."""

    def __init__(
        self, endpoint: str, *, region: str = "us-east-1", keys: Keys | None = None, ca_file: str = ""
    ) -> None:
        """Raises ConfigError for an invalid endpoint URL or an unusable `ca_file`."""
        wrong = ConfigError(f"endpoint: {endpoint!r} can't be used; expected a URL such as http://127.0.0.1:9324")
        try:
            parts = urlsplit(endpoint)
            host, port = parts.hostname, parts.port
            (host or "").encode("idna")
        except ValueError as error:
            raise wrong from error
        if parts.scheme not in ("http", "https") or not host or not endpoint.isascii():
            raise wrong
        self.endpoint = endpoint.rstrip("/")
        self._host = parts.netloc.rpartition("@")[2]
        self._path = parts.path.rstrip("/") + "/"
        self._region = region
        self._keys = keys
        self._connection = http.client.HTTPConnection(host, port, timeout=TIMEOUT_S)
        if parts.scheme == "https":
            context = _build_tls_context(ca_file)
            self._connection = http.client.HTTPSConnection(host, port, timeout=TIMEOUT_S, context=context)

    def call(self, action: str, *, wait_s: float = 0, **members: object) -> dict[str, Any]:
        """Returns the response; members that are None are not sent. Raises CallFailed."""
        status, code, text = self._exchange(action, members, TIMEOUT_S + wait_s)
        try:
            response = json.loads(text) if text else {}
        except ValueError:
            response = None
        if not isinstance(response, dict):
            raise CallFailed(f"{self.endpoint} does not speak SQS's JSON protocol (status {status})", status=status)
        if status != 200:
            message, hint = str(response.get("message", f"status {status}")), self._hint(code)
            raise CallFailed(message.removesuffix(".") + hint if hint else message, code, status)
        return response

    def call_and_disconnect(self, action: str, **members: object) -> None:
        """Sends the request and closes the connection without reading the response. Raises CallFailed."""
        with self._connected(TIMEOUT_S):
            self._write(action, members)
        self.close()

    def queue_url(self, name: str) -> str:
        """The URL of the queue with this name or ARN; a URL is returned unchanged. Raises CallFailed, which names the
        queue and what to do if there is none."""
        if "/" in name:
            return name
        key = name_of_arn(name)
        owner, queue = (None, name) if key is None else (key.account, key.name)
        try:
            return str(self.call("GetQueueUrl", QueueName=queue, QueueOwnerAWSAccountId=owner)["QueueUrl"])
        except CallFailed as error:
            if not error.is_not_found:
                raise
            raise error.hinted(f"{name!r}; `cqs ls` lists the queues, `cqs create` creates one") from error

    def find_queue(self, name: str) -> str | None:
        """As `queue_url`; None if there is no such queue."""
        try:
            return self.queue_url(name)
        except CallFailed as error:
            if not error.is_not_found:
                raise
            return None

    def queue_arn(self, name: str) -> str:
        """The ARN of the queue with this name, URL or ARN. Raises CallFailed."""
        answer = self.call("GetQueueAttributes", QueueUrl=self.queue_url(name), AttributeNames=["QueueArn"])
        return str(answer["Attributes"]["QueueArn"])

    def list_queues(self, **filters: object) -> list[str]:
        """The URLs from all pages of ListQueues. Raises CallFailed."""
        urls: list[str] = []
        token = None
        while True:
            page = self.call("ListQueues", wait_s=0, MaxResults=LIST_RESULTS_MAX, NextToken=token, **filters)
            urls += page.get("QueueUrls", [])
            if not (token := page.get("NextToken")):
                return urls

    def close(self) -> None:
        self._connection.close()

    def _hint(self, code: str) -> str:
        """What to do about an error, where SQS's text does not say."""
        if code == "InvalidClientTokenId" and self._keys is not None and self._keys.token:
            return ", and without AWS_SESSION_TOKEN"
        if (code == "MissingAuthenticationToken") is (self._keys is None):
            return _HINTS.get(code, "").format(self._keys and self._keys.key_id)
        return ""

    def _exchange(self, action: str, members: Mapping[str, object], timeout_s: float) -> tuple[int, str, bytes]:
        """Status, error code and body."""
        with self._connected(timeout_s):
            self._write(action, members)
            response = self._connection.getresponse()
            code = response.headers.get("x-amzn-query-error", "").partition(";")[0]
            return response.status, code, response.read()

    def _write(self, action: str, members: Mapping[str, object]) -> None:
        body = json.dumps({name: value for name, value in members.items() if value is not None}).encode()
        headers = {
            "Host": self._host,
            "Content-Type": "application/x-amz-json-1.0",
            "X-Amz-Target": f"AmazonSQS.{action}",
            "x-amzn-query-mode": "true",
            "X-CQS-Auto-Create": "false",
        }
        if self._keys is not None:
            headers = sign_headers(self._keys, self._region, self._path, headers, body, datetime.now(UTC))
        self._connection.request("POST", self._path, body, headers)

    @contextmanager
    def _connected(self, timeout_s: float) -> Iterator[None]:
        """Prepares the connection for one call. A network error in the block closes it and raises CallFailed."""
        connection = self._connection
        connection.timeout = timeout_s
        if connection.sock is not None and _is_closed(connection.sock):
            connection.close()
        try:
            if connection.sock is not None:
                connection.sock.settimeout(timeout_s)
            yield
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            raise CallFailed(f"no answer from {self.endpoint}: {_reason(error)}") from error


def _is_closed(sock: socket.socket) -> bool:
    """Whether the server has closed an idle connection: it sends nothing else between two calls."""
    poll = select.poll()
    poll.register(sock, select.POLLIN)
    return bool(poll.poll(0))


def _reason(error: Exception) -> str:
    match error:
        case ssl.SSLCertVerificationError():
            return f"{error.verify_message}; AWS_CA_BUNDLE may name a file with its authority"
        case ssl.SSLError(reason="WRONG_VERSION_NUMBER"):
            return "it does not speak HTTPS; perhaps HTTP (http://…)"
        case ConnectionRefusedError():
            return f"{error.strerror}; `cqs serve` starts a server, --endpoint or AWS_ENDPOINT_URL_SQS names another"
        case ConnectionResetError() | BrokenPipeError():
            return "it closed the connection; perhaps it speaks HTTPS (https://…)"
    return getattr(error, "strerror", None) or str(error) or type(error).__name__


def _build_tls_context(ca_file: str) -> ssl.SSLContext:
    try:
        return ssl.create_default_context(cafile=ca_file or None)
    except OSError as error:
        raise ConfigError(f"AWS_CA_BUNDLE: {ca_file} has no certificates that can be used: {error}") from error
