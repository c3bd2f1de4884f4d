"""A minimal client: one keep-alive connection, SQS's JSON protocol, the few SNS actions that a load needs, and a
distinct error for unknown outcomes."""

import asyncio
import json
from types import TracebackType
from typing import Any, Self
from urllib.parse import urlencode
from xml.etree import ElementTree

SNS_ACTIONS = ("CreateTopic", "Subscribe", "Unsubscribe", "Publish", "GetSubscriptionAttributes")
FORM = "application/x-www-form-urlencoded"


def encode_sns(action: str, members: dict[str, Any]) -> str:
    """A dict among the members stands for attributes, of a message only those of type String."""
    form = {"Action": action, "Version": "2010-03-31"}
    for name, value in members.items():
        if not isinstance(value, dict):
            form[name] = value
            continue
        for number, (key, text) in enumerate(value.items(), 1):
            entry = {"key": key, "value": text}
            if name == "MessageAttributes":
                entry = {"Name": key, "Value.DataType": "String", "Value.StringValue": text}
            form |= {f"{name}.entry.{number}.{part}": word for part, word in entry.items()}
    return urlencode(form)


def decode_sns(body: str | bytes) -> dict[str, Any]:
    """The texts of a response by the names of their elements, or of their attributes, without the request's id."""
    root = ElementTree.fromstring(body)
    texts = {one.tag.rpartition("}")[2]: one.text for one in root.iter() if not len(one)}
    texts |= {one.findtext("{*}key", ""): one.findtext("{*}value") for one in root.iterfind(".//{*}entry")}
    return {name: text for name, text in texts.items() if name != "RequestId"}


class ConnectionLost(Exception):
    """No response came: the call may or may not have taken effect."""


class Refused(Exception):
    """The server responded with an error. A 4xx means that nothing was done."""

    def __init__(self, status: int, answer: dict[str, Any]) -> None:
        super().__init__(f"{status} {answer}")
        self.status = status


class RawClient:
    """Not safe for concurrent calls: use one client per task. `producer`: the header X-CQS-Producer."""

    def __init__(self, port: int, producer: str = "") -> None:
        self._port = port
        self._header = f"X-CQS-Producer: {producer}\r\n" if producer else ""
        self._reader: asyncio.StreamReader | None = None
        self._writer: asyncio.StreamWriter | None = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        if self._writer is not None:
            self._writer.close()
        self._reader = self._writer = None

    async def call(self, action: str, headers: str = "", /, **members: Any) -> dict[str, Any]:
        """Returns the response. `headers` are whole lines. Raises Refused or ConnectionLost."""
        is_sns = action in SNS_ACTIONS
        kind = FORM if is_sns else f"application/x-amz-json-1.0\r\nX-Amz-Target: AmazonSQS.{action}"
        try:
            request = encode_sns(action, members) if is_sns else json.dumps(members)
            status, body = await self._exchange(f"{headers}Content-Type: {kind}", request.encode())
        except (OSError, EOFError, asyncio.IncompleteReadError) as error:
            self.close()
            raise ConnectionLost(action) from error
        answer = decode_sns(body) if is_sns else dict(json.loads(body or b"{}"))
        if status != 200:
            raise Refused(status, answer)
        return answer

    async def _exchange(self, lines: str, body: bytes) -> tuple[int, bytes]:
        if self._reader is None or self._writer is None:
            self._reader, self._writer = await asyncio.open_connection("127.0.0.1", self._port)
        self._writer.write(
            f"POST / HTTP/1.1\r\nHost: 127.0.0.1:{self._port}\r\n{lines}\r\n{self._header}"
            f"Content-Length: {len(body)}\r\n\r\n".encode()
            + body
        )
        head = (await self._reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")
        headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in head[1:])}
        return int(head[0].split()[1]), await self._reader.readexactly(int(headers["content-length"]))
