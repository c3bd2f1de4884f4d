"""Resolves a client's endpoint, keys and other options from its arguments, the environment and the defaults."""

import copy
import os
import re
import ssl
from collections.abc import Mapping, Sequence
from typing import TypedDict
from urllib.parse import urlsplit

from cqs.client.role import AssumedRole
from cqs.client.signer import Keys
from cqs.errors import ConfigError
from cqs.util.tls import build_client_context

_ENDPOINT_DEFAULT = "http://127.0.0.1:9324"
_ATTEMPTS_DEFAULT = 5
_CONNECT_S, _NODE_CONNECT_S = 30.0, 1.0
_TAKEOVER_S = 10.0
_PRODUCER_LENGTH_MAX = 128
ZERO_HOP_VARIABLE = "CQS_ZERO_HOP"
TOKEN_FILE_VARIABLE = "AWS_WEB_IDENTITY_TOKEN_FILE"


class Options(TypedDict, total=False):
    """Lists the keywords of a client. An option that is absent or None comes from `environ`, by default the
    process's."""

    region: str | None
    """The region to sign for. The default is AWS_REGION, then AWS_DEFAULT_REGION, then us-east-1."""
    keys: Keys | None
    """The keys to sign with. They default to AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN. Without
    keys, the client assumes the role AWS_ROLE_ARN with the token in AWS_WEB_IDENTITY_TOKEN_FILE, provided that
    AWS_ENDPOINT_URL_STS (else AWS_ENDPOINT_URL) is one of its endpoints. Otherwise requests are not signed."""
    ca_file: str | None
    """The certificate authorities to trust. The default is AWS_CA_BUNDLE, then those of the system."""
    attempts: int | None
    """How often a call is tried; 1 means no retries. The default is AWS_MAX_ATTEMPTS, then 5."""
    auto_create: bool
    """Whether a server that creates queues on first use may do so for this client. The default is true."""
    zero_hop: bool | None
    """Whether calls go straight to a cluster's nodes, bypassing the load balancer at the endpoint. The default is
    CQS_ZERO_HOP, then true."""
    producer: str | None
    """The sender's name, which chooses the shard and the node. Without it, each process chooses a node."""
    environ: Mapping[str, str]


def find_endpoint(environ: Mapping[str, str]) -> str | None:
    return environ.get("AWS_ENDPOINT_URL_SQS") or environ.get("AWS_ENDPOINT_URL") or environ.get("CQS_ENDPOINT")


def split_endpoints(endpoint: str | Sequence[str]) -> list[str]:
    """Returns the URLs, unchecked. A comma that no scheme follows is part of a URL."""
    urls = re.split(r"\s*,\s*(?=\w+://)", endpoint if isinstance(endpoint, str) else ",".join(endpoint))
    return list(dict.fromkeys(url.rstrip("/") for url in urls))


def widen_endpoint(server: str, endpoint: str | None) -> str:
    """Returns the endpoint for a queue whose URL names `server`: the whole list in `endpoint` if `server` is in it, and
    otherwise `server` alone."""
    return endpoint if endpoint and server in split_endpoints(endpoint) else server


def has_role_at(endpoint: str | Sequence[str], environ: Mapping[str, str]) -> bool:
    """Returns whether there is a web identity token that AWS's SDKs would send to this endpoint. Any other is meant
    for AWS, as on EKS, and whoever receives it could assume the role there."""
    sts = environ.get("AWS_ENDPOINT_URL_STS") or environ.get("AWS_ENDPOINT_URL")
    return bool(sts and environ.get(TOKEN_FILE_VARIABLE) and {*split_endpoints(sts)} & {*split_endpoints(endpoint)})


class Settings:
    """Holds a client's checked options for one endpoint, completed from the environment and the defaults."""

    def __init__(self, endpoint: str | Sequence[str] | None, options: Options) -> None:
        """Raises ConfigError for a value that can't be used, and TypeError for an unknown keyword."""
        if unknown := options.keys() - Options.__optional_keys__:
            raise TypeError(f"unexpected keyword argument {min(unknown)!r}")
        environ = options.get("environ", os.environ)
        if endpoint is None:
            endpoint = find_endpoint(environ) or _ENDPOINT_DEFAULT
        self._ca_file = options.get("ca_file") or environ.get("AWS_CA_BUNDLE")
        self.tls: ssl.SSLContext | None = None
        first, *others = split_endpoints(endpoint)
        self._set_endpoint(first)
        self.has_others = bool(others)
        self.connect_s = _NODE_CONNECT_S if others else _CONNECT_S
        self.region = (
            _check("region", options.get("region") or "")
            or _read(environ, "AWS_REGION")
            or _read(environ, "AWS_DEFAULT_REGION")
            or "us-east-1"
        )
        self.keys = options.get("keys") or _read_keys(environ)
        if self.keys is not None:
            _check("keys", self.keys.key_id + self.keys.token)
        self.role = None if self.keys else _read_role(environ, endpoint)
        self.withholds_token = not (self.keys or self.role) and bool(environ.get(TOKEN_FILE_VARIABLE))
        attempts = _read_attempts(options.get("attempts"), environ)
        self.attempts = attempts or _ATTEMPTS_DEFAULT
        self.takeover_s = _TAKEOVER_S if others or attempts is None else 0.0
        """How long a call waits for a standby to take over, without using up attempts."""
        self.auto_create = options.get("auto_create", True)
        self.is_zero_hop = _read_zero_hop(options.get("zero_hop"), environ)
        self.producer = _check("producer", options.get("producer") or "")
        if len(self.producer) > _PRODUCER_LENGTH_MAX:
            raise ConfigError(f"producer: can't be used; expected at most {_PRODUCER_LENGTH_MAX} characters")
        self._others = [self.redirect(url) for url in others]

    @property
    def endpoints(self) -> list[Settings]:
        """The settings for each endpoint that was given, beginning with these."""
        return [self, *self._others]

    def join_endpoints(self) -> str:
        return ",".join(one.endpoint for one in self.endpoints)

    def redirect(self, url: str) -> Settings:
        """Returns a copy for a node or a further endpoint, which is given up sooner since there are others. Raises
        ConfigError."""
        node = copy.copy(self)
        node._set_endpoint(url)
        node.connect_s = _NODE_CONNECT_S
        return node

    def _set_endpoint(self, endpoint: str) -> None:
        wrong = ConfigError(f"endpoint: {endpoint!r} can't be used; expected a URL such as {_ENDPOINT_DEFAULT}")
        try:
            parts = urlsplit(endpoint)
            host, port = parts.hostname, parts.port
            (host or "").encode("idna")
        except ValueError as error:
            raise wrong from error
        if parts.scheme not in ("http", "https") or not host or not _fits_header(parts.netloc + parts.path):
            raise wrong
        if "," in host or parts.path.startswith("/,"):
            raise wrong
        is_tls = parts.scheme == "https"
        self.endpoint = endpoint.rstrip("/")
        self.host = host
        self.port = (443 if is_tls else 80) if port is None else port
        self.authority = parts.netloc.rpartition("@")[2]
        self.path = parts.path.rstrip("/") + "/"
        self.tls = (self.tls or _build_tls_context(self._ca_file)) if is_tls else None


def _fits_header(value: str) -> bool:
    return re.fullmatch(r"[!-~]*", value) is not None


def _check(name: str, value: str) -> str:
    if not _fits_header(value):
        raise ConfigError(f"{name}: can't be used; expected letters, digits and signs, without spaces")
    return value


def _read(environ: Mapping[str, str], name: str) -> str:
    return _check(name, environ.get(name, ""))


def _read_keys(environ: Mapping[str, str]) -> Keys | None:
    key_id, token = _read(environ, "AWS_ACCESS_KEY_ID"), _read(environ, "AWS_SESSION_TOKEN")
    secret = environ.get("AWS_SECRET_ACCESS_KEY")
    return Keys(key_id, secret, token) if key_id and secret else None


def _read_role(environ: Mapping[str, str], endpoint: str | Sequence[str]) -> AssumedRole | None:
    if not has_role_at(endpoint, environ):
        return None
    if not (arn := _read(environ, "AWS_ROLE_ARN")):
        raise ConfigError("AWS_ROLE_ARN: is not set; AWS_WEB_IDENTITY_TOKEN_FILE needs it to name the role")
    return AssumedRole(arn, environ[TOKEN_FILE_VARIABLE], _read(environ, "AWS_ROLE_SESSION_NAME") or "cqs-client")


def _read_attempts(given: int | None, environ: Mapping[str, str]) -> int | None:
    name, text = "attempts", str(given)
    if given is None:
        name, text = "AWS_MAX_ATTEMPTS", environ.get("AWS_MAX_ATTEMPTS", "")
        if not text:
            return None
    if not re.fullmatch(r"[1-9][0-9]{0,2}", text):
        raise ConfigError(f"{name}: {text!r} can't be used; expected a whole number from 1 to 999")
    return int(text)


def _read_zero_hop(given: bool | None, environ: Mapping[str, str]) -> bool:
    if given is not None:
        return given
    text = environ.get(ZERO_HOP_VARIABLE) or "true"
    if text.lower() not in ("true", "false", "1", "0"):
        raise ConfigError(f"{ZERO_HOP_VARIABLE}: {text!r} can't be used; expected true or false")
    return text.lower() in ("true", "1")


def _build_tls_context(ca_file: str | None) -> ssl.SSLContext:
    try:
        return build_client_context(ca_file or None)
    except OSError as error:
        raise ConfigError(f"AWS_CA_BUNDLE: {ca_file} has no certificates that can be used: {error}") from error
