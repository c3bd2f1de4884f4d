"""An HTTP proxy between a replay and a server that plants one fault in each queue, by the number that ends its name."""

import json
import re
import threading
import uuid
from collections import Counter, defaultdict
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

FAULTS = ("none", "swap in a response", "swap responses", "repeat", "drop sends", "swallow", "change", "invent")
SWAPS, REPEATS, DROPPED, SWALLOWED, CHANGED = 4, 7, 5, 2, 3


class Wire:
    """For queues with one sender and one receiver, which starts when all is sent and gets ten messages at a time."""

    def __init__(self, port):
        self._port = port
        self._calls = Counter()
        self._held = defaultdict(list)

    def answer(self, headers, request):
        action = headers["X-Amz-Target"].partition(".")[2]
        number = re.search(r"-(\d)(\.fifo)?$", request.get("QueueUrl", ""))
        fault = FAULTS[int(number[1])] if number else "none"
        self._calls[fault, action] += 1
        if (fault, action) == ("drop sends", "SendMessage") and self._calls[fault, action] <= DROPPED:
            return 200, {"MessageId": str(uuid.uuid4())}
        if request.get("ReceiptHandle") == "gone":
            return 200, {}
        status, response = self._forward(headers, request)
        if action == "ReceiveMessage":
            messages = response.get("Messages", [])
            if self._calls[fault, action] == 1:
                response["Messages"] = self._spoil(fault, messages, headers, request["QueueUrl"])
            else:
                response["Messages"] = messages or self._held.pop(fault, [])
        return status, response

    def _spoil(self, fault, messages, headers, url):
        def take(count):
            for one in messages[:count]:
                delete = {"QueueUrl": url, "ReceiptHandle": one["ReceiptHandle"]}
                self._forward(headers | {"X-Amz-Target": "AmazonSQS.DeleteMessage"}, delete)
            return [one | {"ReceiptHandle": "gone"} for one in messages[:count]]

        if fault == "swap in a response":
            return [messages[place ^ 1] for place in range(2 * SWAPS)] + messages[2 * SWAPS :]
        if fault == "swap responses":
            self._held[fault] = take(1)
            return messages[1:]
        if fault == "repeat":
            self._held[fault] = [one | {"ReceiptHandle": "gone"} for one in messages[:REPEATS]]
        if fault == "swallow":
            return messages[len(take(SWALLOWED)) :]
        if fault == "change":
            bodies = ("garbage", messages[1]["Body"] + "x", messages[2]["Body"].replace(" 2 ", " 3 ", 1))
            return [one | {"Body": body} for one, body in zip(messages, bodies, strict=False)] + messages[CHANGED:]
        if fault == "invent":
            return [*messages, {"MessageId": "invented", "Body": "from nowhere", "ReceiptHandle": "gone"}]
        return messages

    def _forward(self, headers, request):
        with closing(HTTPConnection("127.0.0.1", self._port, timeout=30)) as connection:
            connection.request("POST", "/", json.dumps(request), headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "{}")


@contextmanager
def faulty_proxy(port):
    """Yields its URL."""
    wire = Wire(port)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            headers = {name: self.headers[name] for name in ("X-Amz-Target", "Content-Type", "Authorization")}
            status, response = wire.answer(headers, request)
            body = json.dumps(response).encode()
            self.send_response(status)
            self.send_header("Content-Type", "application/x-amz-json-1.0")
            self.send_header("Content-Length", str(len(body)))
            self.send_header("Connection", "close")
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
