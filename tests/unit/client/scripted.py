"""A server that answers as a test tells it to, and records the calls."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def succeed(request):
    """Every entry succeeds; a message's ID is its body."""
    results = [
        {"Id": entry["Id"], "MessageId": entry.get("MessageBody", "")[:20], "MD5OfMessageBody": ""}
        for entry in request.get("Entries", [])
    ]
    return 200, "", {"Successful": results[::-1]}


def hang_up(request):
    return None


def refuse(status, code, text="No."):
    return lambda request: (status, code, {"message": text})


def stand_by(request):
    return 503, "ServiceUnavailable", {"message": "This server stands by."}, ("X-CQS-Standby", "true")


class Held:
    """A step that succeeds once it is released."""

    def __init__(self):
        self.reached = threading.Event()
        self.released = threading.Event()

    def __call__(self, request):
        self.reached.set()
        self.released.wait(60)
        return succeed(request)


class ScriptedServer(ThreadingHTTPServer):
    """Each step answers one call; after the last, all succeed. The step `ready` answers /ready."""

    request_queue_size = 64

    def __init__(self, *steps, tls=None):
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.steps = list(steps)
        self.calls = []
        self.headers = []
        self.ready, self.ready_count = lambda request: (200, "", {}), 0

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.005,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, request, client_address):
        """Clients disconnect on purpose."""

    def list_batches(self, member="MessageBody"):
        return [[entry[member] for entry in call["Entries"]] for call in self.calls]


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        assert self.path == "/ready"
        self.server.ready_count += 1
        self.answer(self.server.ready({}))

    def do_POST(self):
        sent = self.rfile.read(int(self.headers["Content-Length"]))
        request = json.loads(sent) if "json" in self.headers["Content-Type"] else sent
        self.server.calls.append(request)
        self.server.headers.append(self.headers)
        self.answer((self.server.steps.pop(0) if self.server.steps else succeed)(request))

    def answer(self, answer):
        if answer is None:
            self.close_connection = True
            return
        status, code, members, *headers = answer
        body = members if isinstance(members, bytes) else json.dumps(members).encode()
        self.send_response_only(status)
        for header in headers:
            self.send_header(*header)
        self.send_header("x-amzn-query-error", f"{code};Sender")
        self.send_header("Content-Length", str(len(body)))
        if self.close_connection:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)
