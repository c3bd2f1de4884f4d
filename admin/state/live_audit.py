"""The verdict of the streaming audit, fetched from the port that `audit_url` names."""

from http import HTTPStatus
from typing import Annotated, Literal

import aiohttp
import msgspec

from cqs.telemetry.audit.statement import Statement
from cqs.util.tls import get_https_context

from ..queries.statements import NUMBER_MAX, STALE_MS, is_proof_empty, parse_statement

TIMEOUT_S = 5
BYTES_MAX = 20_000_000
_Count = Annotated[int, msgspec.Meta(ge=-NUMBER_MAX, le=NUMBER_MAX)]
_Time = Annotated[int, msgspec.Meta(ge=0, lt=10**14)]


class Verdict(msgspec.Struct, frozen=True):
    """Holds the outcome of the streaming audit, with its reasons as sentences."""

    state: Literal["proven", "unproven", "violated"]
    reasons: tuple[str, ...] = ()


class Totals(msgspec.Struct, frozen=True):
    """Holds the streaming audit's counts of messages, summed over all queues."""

    acknowledged: _Count = 0
    waiting: _Count = 0
    lost: _Count = 0
    perhaps_ended: _Count = 0
    duplicates: _Count = 0


class Loss(msgspec.Struct, frozen=True):
    """Names a message that the streaming audit has found lost, or perhaps lost."""

    kind: str
    account: str | None = None
    queue: str | None = None
    message_id: str | None = None


class Figures(msgspec.Struct, frozen=True):
    """Holds the part of `figures.json` that the console shows. It covers all accounts."""

    verdict: Verdict
    totals: Totals
    lost: tuple[Loss, ...] = ()
    read_until_ms: _Time = 0

    def is_stale(self, now_ms: int) -> bool:
        """Returns whether the latest event read is too old, or so far ahead that a wrong clock would hide a
        standstill."""
        return abs(now_ms - self.read_until_ms) > STALE_MS


class LiveAudit(msgspec.Struct, frozen=True):
    """Holds either the figures, or the rest of a sentence that says why the audit gave none."""

    figures: Figures | None = None
    problem: str = ""
    statement: Statement | None = None


NOT_ANSWERED = LiveAudit(problem="has not answered yet")


async def fetch_live_audit(url: str, token: str) -> LiveAudit:
    """Fetches the streaming audit's figures. It takes at most TIMEOUT_S, and does not raise. `token` is the metrics
    token, or ""."""
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    try:
        async with (
            aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=TIMEOUT_S)) as session,
            session.get(
                f"{url.rstrip('/')}/figures.json", headers=headers, allow_redirects=False, ssl=get_https_context()
            ) as response,
        ):
            return await _parse_response(response)
    except aiohttp.ClientError, OSError, ValueError:
        return LiveAudit(problem="can't be reached")


async def _parse_response(response: aiohttp.ClientResponse) -> LiveAudit:
    if response.status == HTTPStatus.NO_CONTENT:
        return LiveAudit(problem="is running, but has not read a journal file yet")
    if response.status == HTTPStatus.UNAUTHORIZED:
        return LiveAudit(problem="does not accept this server's metrics_token; give both the same one")
    if response.status != HTTPStatus.OK:
        return LiveAudit(problem=f"answered with HTTP status {response.status}")
    content = bytearray()
    async for chunk in response.content.iter_any():
        content += chunk
        if len(content) > BYTES_MAX:
            return LiveAudit(problem=f"sent more than {BYTES_MAX:,} bytes")
    try:
        figures, statement = msgspec.json.decode(content, type=Figures), parse_statement(content)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return LiveAudit(problem="sent something other than an audit's figures")
    if is_proof_empty(figures.verdict.state, statement):
        figures = msgspec.structs.replace(figures, verdict=Verdict("unproven"))
    return LiveAudit(figures, statement=statement)
