"""Finds the server that a command talks to, and the credentials for it.

The endpoint is `--endpoint`, else AWS_ENDPOINT_URL_SQS, AWS_ENDPOINT_URL or CQS_ENDPOINT, else where `cqs serve` would
listen according to its own settings (CQS_PUBLIC_URL, CQS_HOST, CQS_PORT, CQS_CONFIG). Requests are signed if
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are set. An https server's certificate is verified against AWS_CA_BUNDLE
(which `aws` uses, too), else against the system's authorities.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

from cqs.client.http import Client
from cqs.client.signer import Keys
from cqs.errors import ConfigError

_IN_HEADERS = ("AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN", "AWS_REGION", "AWS_DEFAULT_REGION")


def endpoint_of(given: str | None, environ: Mapping[str, str] = os.environ) -> str:
    """The server's endpoint, as described above. Raises ConfigError for wrong settings."""
    own = environ.get("CQS_ENDPOINT")
    for value in (given, environ.get("AWS_ENDPOINT_URL_SQS"), environ.get("AWS_ENDPOINT_URL"), own):
        if value:
            return value
    from cqs.config.load import load
    from cqs.runtime.sockets import local_url

    listening = load({}, environ).config.listening
    return listening.public_url or local_url(listening)


def client_of(given: str | None, environ: Mapping[str, str] = os.environ) -> Client:
    """A client for the server that flag and environment select. Raises ConfigError for unusable values."""
    for name in _IN_HEADERS:
        if not re.fullmatch(r"[!-~]*", environ.get(name, "")):
            raise ConfigError(f"{name}: can't be used; expected letters, digits and signs, without spaces")
    region = environ.get("AWS_REGION") or environ.get("AWS_DEFAULT_REGION") or "us-east-1"
    key_id, secret = environ.get("AWS_ACCESS_KEY_ID", ""), environ.get("AWS_SECRET_ACCESS_KEY", "")
    keys = Keys(key_id, secret, environ.get("AWS_SESSION_TOKEN", "")) if key_id and secret else None
    return Client(endpoint_of(given, environ), region=region, keys=keys, ca_file=environ.get("AWS_CA_BUNDLE", ""))
