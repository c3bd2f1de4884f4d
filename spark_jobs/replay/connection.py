"""One connection to any SQS server, on the wire format of `cqs.client`. Unlike that client, it never repeats a call,
reads the errors of other servers, and falls back on the Query protocol, which is all that some of them speak."""

from __future__ import annotations

import errno
import json
import os
import re
import socket
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from xml.etree import ElementTree

from cqs.client import CallFailed, Keys
from cqs.client.options import Settings
from cqs.client.wire import IDLE_S_MAX, Response, build_failure, build_post, build_request, encode_members, is_closed
from cqs.errors import ConfigError
from spark_jobs.common.errors import EndpointFailed
from spark_jobs.replay.query import SNS_ACTIONS, encode_form, read_xml

TIMEOUT_S = 60.0
"""It covers the longest long poll, and a server under overload."""
_CONNECT_S_MAX = 10.0
_READ_BYTES, _RESPONSE_BYTES_MAX = 65_536, 128 << 20
_TEXT_MAX = 200
_SECRETS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
_VARIABLES = (*_SECRETS, "AWS_REGION", "AWS_DEFAULT_REGION", "AWS_CA_BUNDLE")
_THROTTLED = re.compile("Throttl|OverLimit|RequestLimitExceeded")


@dataclass(frozen=True, slots=True)
class Access:
    """How to call a server. The driver finds it out, and its tasks use no variables of their own."""

    environ: Mapping[str, str] = field(default_factory=dict, repr=False)
    is_query: bool = False


def read_access() -> Access:
    """The keys, region and authorities in this process's environment."""
    return Access({name: os.environ[name] for name in _VARIABLES if os.environ.get(name)})


class NotSqs(CallFailed):
    """An HTTP response that no SQS server gives."""


class Connection:
    """Not thread-safe. Without keys, it signs with `name` as the access key ID. No error's text contains a key."""

    def __init__(self, endpoint: str, name: str, access: Access, timeout_s: float = TIMEOUT_S) -> None:
        """Raises EndpointFailed for an endpoint or a variable that can't be used."""
        try:
            self._settings = Settings(endpoint, {"environ": access.environ, "auto_create": False})
        except ConfigError as error:
            raise EndpointFailed(str(error)) from error
        self.has_keys = self._settings.keys is not None
        self._settings.keys = self._settings.keys or Keys(name, "unchecked")
        self.access = access
        self._timeout_s = timeout_s
        self._socket: socket.socket | None = None
        self._used_s = 0.0

    def call(self, action: str, request: Mapping[str, Any], *texts: str) -> dict[str, Any]:
        """The response, in which the members `texts` are texts. Raises CallFailed; without a response, its cause is the
        OSError."""
        response = self._exchange(action, request)
        try:
            members = read_xml(response.body, action) if self._is_query(action) else json.loads(response.body or b"{}")
        except (ValueError, LookupError, RecursionError, ElementTree.ParseError):
            members = None
        if isinstance(members, dict):
            if response.status == 200 and all(isinstance(members.get(name), str) for name in texts):
                return members
            if response.status != 200 and (code := response.code or str(members.get("__type", ""))):
                message = str(members.get("message") or members.get("Message") or "")
                code = self._quote(code.rpartition("#")[2])
                refusal = CallFailed(f"{response.status} {code}: {self._quote(message)}", code, response.status)
                refusal.is_transient |= bool(_THROTTLED.search(code))
                raise refusal
        body = self._quote(response.body.decode(errors="replace")) or "no body"
        raise NotSqs(f"it answers {action} with status {response.status} and {body}", status=response.status)

    def negotiate(self, action: str, request: Mapping[str, Any], *texts: str) -> dict[str, Any]:
        """Like `call`, for an action that may be repeated: tries the Query protocol if JSON is not understood, and
        keeps it in `access` if the server speaks it."""
        try:
            return self.call(action, request, *texts)
        except CallFailed as error:
            before = self.access
            if before.is_query or not (isinstance(error, NotSqs) or error.code in ("MissingAction", "InvalidAction")):
                raise
            self.access = Access(before.environ, is_query=True)
            try:
                return self.call(action, request, *texts)
            except CallFailed as second:
                if second.code and not error.is_transient:
                    raise
                self.access = before
            raise

    def call_and_disconnect(self, action: str, request: Mapping[str, Any]) -> None:
        """Leaves without reading the response. Raises CallFailed."""
        self._exchange(action, request, is_read=False)

    def close(self) -> None:
        """A later call connects again."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def _exchange(self, action: str, request: Mapping[str, Any], *, is_read: bool = True) -> Response:
        response, was_sent, size = Response(), False, 0
        try:
            connection = self._connect()
            was_sent, until_s = True, time.monotonic() + self._timeout_s
            connection.sendall(self._encode(action, request))
            while is_read and not response.is_complete:
                if size > _RESPONSE_BYTES_MAX or time.monotonic() > until_s:
                    raise OSError(errno.EPROTO, "its response does not end")
                data = connection.recv(_READ_BYTES)
                size += len(data)
                response.feed(data)
        except OSError as error:
            raise build_failure(self._settings, error, was_sent=was_sent) from error
        finally:
            self._used_s = time.monotonic()
            if not (response.is_complete and response.keeps_alive):
                self.close()
        return response

    def _connect(self) -> socket.socket:
        if self._socket and time.monotonic() - self._used_s < IDLE_S_MAX and not is_closed(self._socket.fileno()):
            return self._socket
        self.close()
        settings = self._settings
        self._socket = socket.create_connection((settings.host, settings.port), min(self._timeout_s, _CONNECT_S_MAX))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.settimeout(self._timeout_s)
        if settings.tls:
            self._socket = settings.tls.wrap_socket(self._socket, server_hostname=settings.host)
        return self._socket

    def _is_query(self, action: str) -> bool:
        return self.access.is_query or action in SNS_ACTIONS

    def _encode(self, action: str, request: Mapping[str, Any]) -> bytes:
        if not self._is_query(action):
            return build_request(self._settings, action, encode_members(request))
        service = "sns" if action in SNS_ACTIONS else "sqs"
        headers = {"Host": self._settings.authority, "Content-Type": "application/x-www-form-urlencoded"}
        return build_post(self._settings, service, headers, encode_form(action, request))

    def _quote(self, text: str) -> str:
        """A server's words as one short line, without the keys: Amazon's repeat the session token. A key as short as
        "x" is replaced only as a word."""
        for name in _SECRETS:
            if value := self.access.environ.get(name):
                text = re.sub(re.escape(value) if len(value) >= 8 else rf"\b{re.escape(value)}\b", f"${name}", text)
        return "".join(sign if sign.isprintable() else "?" for sign in " ".join(text.split())[:_TEXT_MAX])
