"""An OpenID Connect issuer on loopback, which runs in a thread:

with Issuer() as issuer:
    start_server("--oidc-issuers", issuer.url)
    token = issuer.mint(sub="system:serviceaccount:shop:billing", lifetime_s=60)
"""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from joserfc import jwk, jws

AUDIENCE = "cqs"
SUBJECT = "system:serviceaccount:shop:billing"
DISCOVERY = "/.well-known/openid-configuration"
KEYS = "/openid/v1/jwks"


class Issuer:
    """Serves a discovery document and keys, and mints tokens. `tls` is a server's context. `name` is the claim `iss`,
    if that is not the URL."""

    def __init__(self, tls=None, name=None):
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        self._server.issuer = self
        if tls:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self.port = self._server.server_port
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"
        self.name = name or self.url
        self.document = {"issuer": self.name, "jwks_uri": self.url + KEYS}
        self.keys = []
        self.is_down = False
        self.bearer = None
        """The token that requests must have, if any."""
        self.pages = {}
        """Replaces or adds answers: by path, a function of the request that returns the status, headers and body."""
        self.requests = []
        """The path and the header Authorization of each request."""
        self.rotate()

    def __enter__(self):
        threading.Thread(target=self._server.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._server.server_close()

    def rotate(self, *, keep_old=True, kind="EC", size="P-256"):
        """Publishes a new key, which signs from now on, and returns it."""
        key = jwk.generate_key(kind, size, auto_kid=True)
        self.keys = [*self.keys, key] if keep_old else [key]
        return key

    def export_keys(self):
        return json.dumps({"keys": [key.as_dict(private=False) for key in self.keys]})

    def mint(self, *, lifetime_s=600, key=None, header=None, **claims):
        """Returns a signed token. A claim or a field of `header` that is None is left out."""
        key, now = key or self.keys[-1], int(time.time())
        claims = {"iss": self.name, "aud": AUDIENCE, "sub": SUBJECT, "iat": now, "exp": now + lifetime_s} | claims
        algorithm = {"EC": "ES256", "RSA": "RS256", "OKP": "Ed25519", "oct": "HS256"}[key.key_type]
        header = {"alg": algorithm, "kid": key.kid, "typ": "JWT"} | (header or {})
        header, claims = ({name: one for name, one in part.items() if one is not None} for part in (header, claims))
        registry = jws.JWSRegistry(algorithms=[header["alg"]], strict_check_header=False)
        return jws.serialize_compact(header, json.dumps(claims), key, registry=registry)

    def count_fetches(self):
        """Returns how often the discovery document was asked for."""
        return sum(path == DISCOVERY for path, _ in self.requests)

    def answer(self, request):
        path, authorization = request.path.partition("?")[0], request.headers["Authorization"]
        self.requests.append((path, authorization))
        if self.is_down:
            return 503, {}, ""
        if self.bearer and authorization != f"Bearer {self.bearer}":
            return 401, {}, ""
        if path in self.pages:
            return self.pages[path](request)
        body = {DISCOVERY: json.dumps(self.document), KEYS: self.export_keys()}.get(path)
        return (200, {"Content-Type": "application/json"}, body) if body else (404, {}, "")


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        status, headers, body = self.server.issuer.answer(self)
        data = body.encode() if isinstance(body, str) else body
        try:
            self.send_response(status)
            for name, value in {**headers, "Content-Length": str(len(data))}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(data)
        except OSError:
            pass  # The client has given up.

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass
