"""Asks a server on this machine for its state, and finds out whether it uses the store that the settings name."""

import http.client
import json
import os
import ssl
import urllib.error
import urllib.request
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from cqs.api.http.responses import SERVER
from cqs.client.options import find_endpoint
from cqs.config import Config, Loaded
from cqs.server.runtime.sockets import local_url
from cqs.store.backend import Backend
from cqs.util.finding import Finding, warning
from cqs.util.net import parse_address

ANSWER_S_MAX = 5.0


def build_unverified_context() -> ssl.SSLContext:
    """Returns a TLS context that takes any certificate. Only for requests that carry no secret, or that stay on this
    machine."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def ask_readiness(url: str, *, is_local: bool = True, token: str = "") -> dict[str, Any] | None:
    """Returns the JSON of /ready, or None unless a CQS server answers at the address. A local one is called by a local
    name, and with its metrics `token`, or it would give no details."""
    trusting = build_unverified_context()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=trusting))
    with suppress(OSError, ValueError, http.client.HTTPException):
        request = urllib.request.Request(url + "/ready", headers={"Host": "localhost"} if is_local else {})
        if token:
            request.add_unredirected_header("Authorization", f"Bearer {token}")
        try:
            answer = opener.open(request, timeout=ANSWER_S_MAX)
        except urllib.error.HTTPError as refusal:
            answer = refusal
        with answer:
            return dict(json.load(answer)) if answer.headers["Server"] == SERVER else None
    return None


def check_same_store(loaded: Loaded[Config], backend: Backend) -> Finding | None:
    """Returns a warning if a server runs here while none holds the data directory. The server is not asked where its
    data is: it would have to tell anybody who reaches its port."""
    if backend.is_shared or not backend.is_durable:
        return None
    url = _find_local_url(loaded)
    if not url or ask_readiness(url) is None or not backend.is_unused():
        return None
    return warning(
        "store",
        f"the server at {url} uses another store than {backend.location}",
        "if you mean that server, give this command the --data-dir or --config that it got",
    )


def _find_local_url(loaded: Loaded[Config]) -> str:
    """Returns the URL of the server on this machine, or "" if it is unknown. Unless the settings choose a server, a
    loopback endpoint in the environment does."""
    if loaded.origins["port"] == loaded.origins["data_dir"] == "default":
        with suppress(ValueError):
            parts = urlsplit(find_endpoint(os.environ) or "")
            address = parse_address(parts.hostname or "")
            if parts.hostname == "localhost" or (address is not None and address.is_loopback):
                return f"{parts.scheme}://{parts.netloc}"
    listening = loaded.config.listening
    return local_url(listening) if listening.port else ""
