"""Gets the keys of one issuer: from a file, from its discovery document, or from the API server of Kubernetes."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urljoin, urlsplit

import msgspec

from cqs.auth.oidc.claims import quote
from cqs.config.issuers import IssuerEntry, is_local
from cqs.config.values import with_home
from cqs.errors import ConfigError, CqsError, UnreadableText
from cqs.model.trusts import KUBERNETES
from cqs.store import config_map
from cqs.util.net import with_port
from cqs.util.text import decode_text, read_bytes
from cqs.util.tls import build_client_context, get_https_context

if TYPE_CHECKING:
    from cqs.auth.oidc.jose import Key

FETCH_S_MAX = 5.0
"""The time for the discovery document and the keys together."""
BYTES_MAX = 1 << 20
REDIRECTS_MAX = 3

type Document = Mapping[str, Any]


class SourceFailed(CqsError):
    """Raised when a file or an answer of the issuer can't be had or used. The text is for operators."""


class Source:
    """Knows where an issuer's keys are. It keeps nothing: each call reads the files again, since they are rotated."""

    def __init__(self, entry: IssuerEntry, environ: Mapping[str, str]) -> None:
        """Raises ConfigError for `kubernetes` outside a pod."""
        self.entry, self._base = entry, entry.url.rstrip("/")
        if entry.url == KUBERNETES:
            host, port = environ.get("KUBERNETES_SERVICE_HOST"), environ.get("KUBERNETES_SERVICE_PORT", "443")
            if not host or not port.isdecimal():
                raise ConfigError(
                    "oidc_issuers: kubernetes works only in a pod, where KUBERNETES_SERVICE_HOST and "
                    "KUBERNETES_SERVICE_PORT are set; elsewhere, give the issuer's URL"
                )
            self._base = f"https://{with_port(host, int(port))}"
            ca, token = (str(config_map.CREDENTIALS / name) for name in ("ca.crt", "token"))
            self.entry = replace(entry, ca=entry.ca or ca, token=entry.token or token)

    def check_files(self) -> None:
        """Raises SourceFailed if one of the entry's files can't be used. Blocks."""
        if self.entry.keys and not self._read_keys():
            raise SourceFailed(f"The file {self.entry.keys} has no public key for signatures that CQS accepts.")
        if self.entry.ca:
            self.build_context()
        self._read_authorization()

    def build_context(self) -> ssl.SSLContext:
        """Returns the TLS context for calls to the issuer. Blocks, and raises SourceFailed."""
        try:
            return build_client_context(with_home(self.entry.ca)) if self.entry.ca else get_https_context()
        except OSError as error:
            reason = "it has no PEM certificate" if isinstance(error, ssl.SSLError) else error.strerror
            raise SourceFailed(f"The file {self.entry.ca} can't be read: {reason}.") from error

    async def load(self) -> tuple[Document, list[Key]]:
        """Returns the discovery document and the keys. With a file of keys, the document has only `issuer`. Raises
        SourceFailed."""
        try:
            async with asyncio.timeout(FETCH_S_MAX):
                if self.entry.keys:
                    return {"issuer": self.entry.url}, await asyncio.to_thread(self._read_keys)
                return await self._fetch()
        except TimeoutError:
            raise SourceFailed(f"{self.entry.keys or self._base} did not answer in {FETCH_S_MAX:g} seconds.") from None

    async def _fetch(self) -> tuple[Document, list[Key]]:
        url = f"{self._base}/.well-known/openid-configuration"
        try:
            document = msgspec.json.decode(await self._get(url), type=dict[str, Any])
        except msgspec.DecodeError, RecursionError:
            raise SourceFailed(f"{url} is no discovery document.") from None
        name, keys_url = document.get("issuer"), document.get("jwks_uri")
        if self.entry.url == KUBERNETES and name and isinstance(name, str):
            keys_url = f"{self._base}/openid/v1/jwks"  # A pod often can't reach the address in `jwks_uri`.
        elif name != self.entry.url:
            raise SourceFailed(f"{url} names the issuer {quote(name)}. The setting must have exactly that name.")
        if not isinstance(keys_url, str):
            raise SourceFailed(f"{url} has no jwks_uri.")
        return document, _parse_keys(await self._get(keys_url), keys_url)

    async def _get(self, url: str) -> str:
        """Returns the text at the URL. Follows redirects only within its origin. Sends the bearer token only to the
        origin that the administrator has named."""
        import aiohttp

        try:
            if not (url.startswith("https://") or (is_local(url) and is_local(self._base))):
                raise SourceFailed(f"{quote(url)} is not an https URL.")
            context, authorization = await asyncio.to_thread(lambda: (self.build_context(), self._read_authorization()))
            headers = authorization if _find_origin(url) == _find_origin(self._base) else {}
            async with aiohttp.ClientSession(headers=headers, proxy=self.find_proxy(url)) as session:
                for _ in range(REDIRECTS_MAX + 1):
                    async with session.get(url, ssl=context, allow_redirects=False) as answer:
                        if answer.status == 200:
                            data = bytearray()
                            async for chunk in answer.content.iter_any():
                                data += chunk
                                if len(data) > BYTES_MAX:
                                    raise SourceFailed(f"{url} sent more than {BYTES_MAX >> 20} MiB.")
                            return decode_text(bytes(data), url)
                        if answer.status not in (301, 302, 303, 307, 308):
                            raise SourceFailed(f"{url} answered with status {answer.status}.")
                        target = urljoin(url, answer.headers.get("Location", ""))
                    if _find_origin(target) != _find_origin(url):
                        raise SourceFailed(f"{url} redirects to another host, {quote(target)}.")
                    url = target
                raise SourceFailed(f"{url} redirects more than {REDIRECTS_MAX} times.")
        except aiohttp.ClientConnectorCertificateError as error:
            reason = getattr(error.certificate_error, "verify_message", "")
            raise SourceFailed(f"The certificate of {url} is not valid: {reason}. See the option ca=FILE.") from error
        except aiohttp.ClientResponseError as error:  # Its text has the proxy's URL, which may hold a password.
            raise SourceFailed(f"{url} can't be read: {quote(error.message)} (status {error.status}).") from None
        except (aiohttp.ClientError, OSError, ValueError, UnreadableText) as error:
            raise SourceFailed(f"{url} can't be read: {str(error).rstrip('.') or type(error).__name__}.") from error

    def find_proxy(self, url: str) -> str | None:
        """Returns the proxy that HTTPS_PROXY and NO_PROXY choose. Loopback and the pod's API server never have one."""
        from urllib.request import getproxies, proxy_bypass

        if self.entry.url == KUBERNETES or is_local(url) or proxy_bypass(urlsplit(url).netloc):
            return None
        proxy = getproxies().get("https")
        return proxy if proxy is None or "://" in proxy else f"http://{proxy}"

    def _read_keys(self) -> list[Key]:
        return _parse_keys(read_file(self.entry.keys), f"The file {self.entry.keys}")

    def _read_authorization(self) -> dict[str, str]:
        if not self.entry.token:
            return {}
        token = read_file(self.entry.token).strip()
        if not (token and token.isascii() and token.isprintable()):
            raise SourceFailed(f"The file {self.entry.token} must hold a token on one line.")
        return {"Authorization": f"Bearer {token}"}


def read_file(path: str) -> str:
    """Returns the text of a file of keys or of a token. Blocks, and raises SourceFailed."""
    try:
        return decode_text(read_bytes(Path(path).expanduser(), BYTES_MAX), path)
    except OSError as error:
        raise SourceFailed(f"The file {path} can't be read: {error.strerror}.") from error
    except UnreadableText as error:
        raise SourceFailed(f"The file {error}") from error


def _parse_keys(text: str, place: str) -> list[Key]:
    from cqs.auth.oidc.jose import parse_keys

    try:
        return parse_keys(text)
    except ValueError as error:
        raise SourceFailed(f"{place} can't be used: {error}.") from error


def _find_origin(url: str) -> tuple[str, str | None, int]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or (443 if parts.scheme == "https" else 80)
