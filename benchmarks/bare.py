"""The control of the benchmarks: a bare SQS server, which shows what the machine and the clients can do.

    python -m benchmarks.bare PORT

It runs on the same Python and event loop as CQS, and speaks the JSON protocol on the loopback interface. It hands each
message to one receiver and then forgets it. It writes nothing to disk, and checks nothing.
"""

import asyncio
import sys
from collections import defaultdict, deque
from hashlib import md5
from itertools import count
from typing import Any, cast

import httptools
import msgspec
import uvloop

_Members = dict[str, Any]
_HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: application/x-amz-json-1.0\r\nContent-Length: %d\r\n\r\n"


class _Queue:
    """The messages that wait for a receiver, and the long polls that wait for a message, the oldest first."""

    def __init__(self) -> None:
        self._messages: deque[_Members] = deque()
        self._polls: dict[_Connection, tuple[int, asyncio.TimerHandle]] = {}
        self._ids = map(str, count())

    def send(self, entry: _Members) -> _Members:
        body, name = entry["MessageBody"], next(self._ids)
        digest = md5(body.encode(), usedforsecurity=False).hexdigest()
        self._messages.append({"MessageId": name, "ReceiptHandle": name, "MD5OfBody": digest, "Body": body})
        if self._polls:
            self._end_poll(next(iter(self._polls)))
        return {"MessageId": name, "MD5OfMessageBody": digest}

    def receive(self, connection: _Connection, count_max: int, wait_s: int) -> None:
        if self._messages or not wait_s:
            connection.answer({"Messages": [self._messages.popleft() for _ in range(count_max) if self._messages]})
        else:
            timer = asyncio.get_running_loop().call_later(wait_s, self._end_poll, connection)
            self._polls[connection] = count_max, timer

    def _end_poll(self, connection: _Connection) -> None:
        count_max, timer = self._polls.pop(connection)
        timer.cancel()
        self.receive(connection, count_max, 0)


class _Connection(asyncio.Protocol):
    def __init__(self, queues: defaultdict[str, _Queue]) -> None:
        self._queues, self._parser = queues, httptools.HttpRequestParser(cast(Any, self))
        self._action = self._body = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._parser.feed_data(data)

    def on_header(self, name: bytes, value: bytes) -> None:
        if name == b"X-Amz-Target":
            self._action = value.removeprefix(b"AmazonSQS.")

    def on_body(self, body: bytes) -> None:
        self._body += body

    def on_message_complete(self) -> None:
        members, self._body = msgspec.json.decode(self._body), b""
        queue = self._queues[members.get("QueueUrl", "")]
        match self._action:
            case b"SendMessage":
                self.answer(queue.send(members))
            case b"ReceiveMessage":
                queue.receive(self, members.get("MaxNumberOfMessages", 1), members.get("WaitTimeSeconds", 0))
            case b"SendMessageBatch":
                self.answer({"Successful": [{"Id": one["Id"], **queue.send(one)} for one in members["Entries"]]})
            case b"DeleteMessageBatch":
                self.answer({"Successful": [{"Id": one["Id"]} for one in members["Entries"]]})
            case b"CreateQueue":
                self.answer({"QueueUrl": f"http://127.0.0.1/000000000000/{members['QueueName']}"})
            case b"DeleteQueue":
                del self._queues[members["QueueUrl"]]
                self.answer({})
            case _:
                self.answer({})

    def answer(self, members: _Members) -> None:
        if not self._transport.is_closing():
            body = msgspec.json.encode(members)
            self._transport.write(_HEAD % len(body) + body)


async def listen(port: int) -> asyncio.Server:
    queues: defaultdict[str, _Queue] = defaultdict(_Queue)
    return await asyncio.get_running_loop().create_server(lambda: _Connection(queues), "127.0.0.1", port, backlog=2_048)


async def _serve(port: int) -> None:
    await (await listen(port)).serve_forever()


if __name__ == "__main__":
    uvloop.run(_serve(int(sys.argv[1])))
