"""An HTTP proxy that lets every call take effect, and closes the connection in place of some answers."""

import threading
from collections import Counter
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle
from urllib.parse import parse_qs


class LossyProxy(ThreadingHTTPServer):
    """Passes the calls of one client to these ports in turn, so a retry reaches another server than its first attempt.
    `should_lose` gets the call's number among those of its action, from 1, once the server has answered."""

    def __init__(self, ports, should_lose):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.ports, self.should_lose = cycle(ports), should_lose
        self.calls, self.lost = Counter(), Counter()

    def edit(self, headers, request, content):
        """Returns the body of the answer to a call, at its length. A subclass may record or change it."""
        return content

    def __enter__(self):
        threading.Thread(target=self.serve_forever, args=(0.005,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        proxy, request = self.server, self.rfile.read(int(self.headers["Content-Length"]))
        action = self.headers.get("X-Amz-Target", "").partition(".")[2] or parse_qs(request.decode())["Action"][0]
        with closing(HTTPConnection("127.0.0.1", next(proxy.ports), timeout=60)) as connection:
            connection.request("POST", self.path, request, self.headers)
            response = connection.getresponse()
            content = proxy.edit(self.headers, request, response.read())
        proxy.calls[action] += 1
        if proxy.should_lose(proxy.calls[action]):
            proxy.lost[action] += 1
            self.close_connection = True
        else:
            head = "".join(f"{name}: {value}\r\n" for name, value in response.getheaders())
            self.wfile.write(f"HTTP/1.1 {response.status} {response.reason}\r\n{head}\r\n".encode() + content)
