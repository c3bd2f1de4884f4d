"""Verifies tokens with the cached keys of the issuers that the settings name.

Keys are fetched again once they are KEYS_AGE_S_MAX old, so a withdrawn key stops working. They are also fetched when
none of them fits a token, so a new key works at once. Anyone can send such tokens, so they cause one fetch in RETRY_S
at most. While fetches fail, the last keys stay in use. A file of keys is read for each token.
"""

from __future__ import annotations

import asyncio
import math
import os
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

import structlog

from cqs.auth.oidc.claims import BadToken, Claims, IssuerUnreachable, TokenExpired, quote
from cqs.auth.oidc.source import Document, Source, SourceFailed
from cqs.config.issuers import IssuerEntry
from cqs.errors import ConfigError
from cqs.model.trusts import KUBERNETES
from cqs.util.clock import Clock
from cqs.util.failures import report_failure, report_success
from cqs.util.loops import Loop
from cqs.util.plural import counted

if TYPE_CHECKING:
    from cqs.auth.oidc.jose import Key, Token

KEYS_AGE_S_MAX = 300.0
RETRY_S = 5.0
WATCH_S = 30.0
LEEWAY_MS = 30_000
"""How far the clocks of an issuer and of this server may differ."""
_log = structlog.get_logger("cqs.issuers")


class Issuer:
    """Caches the discovery document and the keys of one issuer. One fetch runs at a time, and callers share it."""

    def __init__(self, source: Source, clock: Clock, *, is_logged: bool) -> None:
        self.source, self._clock, self._is_logged = source, clock, is_logged
        self.name = "" if source.entry.url == KUBERNETES else source.entry.url
        """The claim `iss` of its tokens, or "" until Kubernetes has told it."""
        self.document: Document = {}
        self.keys: list[Key] = []
        self.failure = ""
        """Why the last fetch failed, or "" if it did not."""
        self._fetch: asyncio.Task[None] | None = None
        self._fetched_s = self._retried_s = -math.inf

    async def refresh(self, age_s_max: float = KEYS_AGE_S_MAX) -> bool:
        """Fetches, unless the last attempt ended less than `age_s_max` ago. Returns whether it fetched."""
        if not self.source.entry.keys and self._clock.monotonic_s() - self._fetched_s < age_s_max:
            return False
        if self._fetch is None:
            self._fetch = asyncio.create_task(self._load())
        await asyncio.shield(self._fetch)
        return True

    async def retry(self) -> None:
        """Fetches because something is missing, unless that was done less than RETRY_S ago."""
        if self._fetch is None:
            if self._clock.monotonic_s() - self._retried_s < RETRY_S:
                return
            self._retried_s = self._clock.monotonic_s()
        await self.refresh(0)

    async def check_signature(self, token: Token) -> None:
        """Raises BadToken or IssuerUnreachable unless one of the issuer's keys has signed the token."""
        is_fresh = await self.refresh()
        if any(map(token.is_signed_by, token.select(self.keys))):
            return
        if not is_fresh:
            await self.retry()
            if any(map(token.is_signed_by, token.select(self.keys))):
                return
        if token.select(self.keys):
            raise BadToken("The token's signature is not valid for the issuer's key.")
        if self.failure:
            raise self.explain_failure()
        raise BadToken(f"The issuer {self.name} has no key with the id {quote(token.key_id)}.")

    def explain_failure(self) -> IssuerUnreachable:
        return IssuerUnreachable(self.source.entry.url, self.failure)

    async def _load(self) -> None:
        try:
            self.document, self.keys = await self.source.load()
            self.name = self.document["issuer"]
            failure = "" if self.keys else "It has no public key for signatures that CQS accepts."
        except SourceFailed as error:
            failure = str(error)
        finally:
            self._fetch, self._fetched_s = None, self._clock.monotonic_s()
        if self._is_logged and failure != self.failure:
            if failure:
                _log.warning("issuer_failed", issuer=self.source.entry.url, reason=failure, known_keys=len(self.keys))
            else:
                _log.info("issuer_recovered", issuer=self.source.entry.url)
        self.failure = failure


class Issuers:
    """The issuers whose tokens a server accepts. Belongs to one event loop, and needs no closing."""

    def __init__(
        self,
        entries: Iterable[IssuerEntry],
        clock: Clock,
        environ: Mapping[str, str] = os.environ,
        *,
        is_logged: bool = True,
    ) -> None:
        """Checks the entries' files, but calls nobody. Raises ConfigError."""
        self._clock = clock
        self.all = [Issuer(Source(entry, environ), clock, is_logged=is_logged) for entry in entries]
        self._cluster = next((one for one in self.all if one.source.entry.url == KUBERNETES), None)
        for issuer in self.all:
            try:
                issuer.source.check_files()
            except SourceFailed as error:
                raise ConfigError(f"oidc_issuers: {issuer.source.entry.url}: {error}") from error

    async def verify(self, text: str) -> Claims:
        """Returns the claims of a token that one of the issuers has signed, and that is valid now. The caller must
        check the audience and the subject. Raises BadToken, TokenExpired or IssuerUnreachable."""
        if not self.all:
            raise BadToken("This server accepts no tokens, since its setting oidc_issuers is empty.")
        from cqs.auth.oidc.jose import Token

        token = Token(text)
        issuer = await self.find(token.claims.issuer)
        await issuer.check_signature(token)
        now_ms = self._clock.now_ms()
        if (late_ms := now_ms - token.claims.expires_ms) >= LEEWAY_MS:
            raise TokenExpired(f"The token expired {counted(late_ms // 1_000, 'second')} ago.")
        if (early_ms := token.begins_ms - now_ms) > LEEWAY_MS:
            raise BadToken(f"The token becomes valid only in {counted(early_ms // 1_000, 'second')}. Check the clocks.")
        return replace(token.claims, alias=KUBERNETES) if issuer is self._cluster else token.claims

    async def find(self, name: str) -> Issuer:
        """Returns the issuer whose tokens have this `iss`. Raises BadToken, or IssuerUnreachable if it may be the
        cluster, whose name is not known yet."""
        if found := next((one for one in self.all if one.name == name and one is not self._cluster), None):
            return found
        if cluster := self._cluster:
            if not (await cluster.refresh() or cluster.name):
                await cluster.retry()
            if not cluster.name:
                raise cluster.explain_failure()
            if cluster.name == name:
                return cluster
        is_near = any(one.name.rstrip("/") == name.rstrip("/") for one in self.all)
        hint = " It must match exactly, including a slash at its end." if is_near else ""
        raise BadToken(f"The issuer {quote(name)} is not in the server's setting oidc_issuers.{hint}")

    async def discover(self, name: str) -> Document:
        """Returns the issuer's discovery document, or the last one while it is down. Raises as `find` does."""
        issuer = await self.find(name)
        if not (await issuer.refresh() or issuer.document):
            await issuer.retry()
        if not issuer.document:
            raise issuer.explain_failure()
        return issuer.document

    async def refresh(self) -> None:
        """Fetches the keys that are about to be too old, and those whose last fetch failed."""
        await asyncio.gather(*(one.refresh(0 if one.failure else KEYS_AGE_S_MAX - 2 * WATCH_S) for one in self.all))

    def list_failures(self) -> dict[str, str]:
        """Returns the entries whose last fetch has failed, each with the reason."""
        return {one.source.entry.url: one.failure for one in self.all if one.failure}

    def build_loop(self) -> Loop:
        """Returns the loop that keeps the keys fresh, so that no call waits for them. An issuer that keeps failing
        makes the node degraded, but leaves it ready."""
        effect = "Tokens that an issuer signs with a new key are refused."
        return Loop("keys of issuers", effect, self._watch, WATCH_S, self._clock, first_s=0)

    async def _watch(self) -> None:
        await self.refresh()
        for issuer in self.all:
            if issuer.failure:
                report_failure(SourceFailed(f"{issuer.source.entry.url}: {issuer.failure}"), issuer.source.entry.url)
            else:
                report_success(issuer.source.entry.url)
