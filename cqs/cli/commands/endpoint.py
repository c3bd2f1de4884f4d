"""Finds the server that a command talks to, and the credentials for it.

The endpoint is `--endpoint`, else AWS_ENDPOINT_URL_SQS, AWS_ENDPOINT_URL or CQS_ENDPOINT, else where `cqs serve` would
listen according to its own settings (CQS_PUBLIC_URL, CQS_HOST, CQS_PORT, CQS_CONFIG). Requests are signed if
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are set, or else as a role (`cqs.client.options`). An https server's
certificate is verified against AWS_CA_BUNDLE (which `aws` uses, too), else against the system's authorities.
"""

import os
from collections.abc import Mapping

from cqs.client import Client
from cqs.client.options import find_endpoint


def endpoint_of(given: str | None, environ: Mapping[str, str] = os.environ) -> str:
    """Returns the server's endpoint, as described above. Raises ConfigError for wrong settings."""
    if endpoint := given or find_endpoint(environ):
        return endpoint
    from cqs.config.load import load
    from cqs.server.runtime.sockets import local_url

    listening = load({}, environ).config.listening
    return listening.public_url or local_url(listening)


def client_of(given: str | None, environ: Mapping[str, str] = os.environ, kind: type[Client] = Client) -> Client:
    """Returns a client for the server that flag and environment select. It creates no mistyped queue and looks for no
    other node. A plain `Client` repeats no call, so that a command fails at once. Raises ConfigError for unusable
    values."""
    return kind(endpoint_of(given, environ), attempts=1, auto_create=False, zero_hop=False, environ=environ)


def read_target_environ() -> dict[str, str]:
    """Returns the environment for the second server of a command: a variable TO_AWS_… replaces AWS_…."""
    environ = dict(os.environ)
    if "TO_AWS_ACCESS_KEY_ID" in environ:
        environ.pop("AWS_SESSION_TOKEN", None)
    elif "TO_AWS_ROLE_ARN" in environ:
        environ.pop("AWS_ACCESS_KEY_ID", None)
        environ.pop("AWS_SECRET_ACCESS_KEY", None)
    return environ | {
        name.removeprefix("TO_"): value for name, value in os.environ.items() if name.startswith("TO_AWS_")
    }
