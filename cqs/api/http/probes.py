"""The answers to health probes: /health, /ready, /accepting, and those of LocalStack. They need no aiohttp, so that a
server can say that it is ready before it has loaded that."""

import asyncio
import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from cqs.api.http.framing import CLOSE, RequestHead, frame_body
from cqs.api.http.limits import HttpLimits, check_head
from cqs.api.http.responses import ReplyWriter, announce
from cqs.api.http.site import Site
from cqs.api.request import Reply
from cqs.util.disclosure import HttpRequest, redact_refusal

RECOGNIZE_S_MAX = 0.5
"""How long a probe waits to learn who is asking. The threads that find that out may all be waiting for a hung disk."""
_HEALTH_PATHS = frozenset({"/health", "/healthz"})
_READY_PATHS = frozenset({"/ready", "/readyz"})
_ACCEPTING_PATH = "/accepting"
_LOCALSTACK_HEALTH, _LOCALSTACK_INIT = "/_localstack/health", "/_localstack/init"
_STAGES = ("BOOT", "START", "READY", "SHUTDOWN")
_STAGE_OF_PATH = {f"{_LOCALSTACK_INIT}/{spelling}": stage for stage in _STAGES for spelling in (stage, stage.lower())}
PROBE_PATHS = _HEALTH_PATHS | _READY_PATHS | {_ACCEPTING_PATH, _LOCALSTACK_HEALTH, _LOCALSTACK_INIT, *_STAGE_OF_PATH}


class Answer(NamedTuple):
    """Holds the status of a probe's response, and the members of its JSON."""

    status: int
    state: dict[str, object]


async def answer_request(site: Site, path: str, request: HttpRequest) -> Answer:
    """Answers a request for one of PROBE_PATHS. It finds out who is asking only if there are details to hide."""
    public = answer_probe(site, path, is_operator=False)
    if "reason" in public.state or "troubles" in public.state:
        with suppress(TimeoutError):
            if await asyncio.wait_for(site.operators.recognize(request), RECOGNIZE_S_MAX):
                return answer_probe(site, path, is_operator=True)
    return public


def answer_probe(site: Site, path: str, *, is_operator: bool) -> Answer:
    """Answers a request for one of PROBE_PATHS. Only an operator gets the details of problems."""
    if path in _HEALTH_PATHS:
        return _describe_health("", site.facts)
    if path in _READY_PATHS:
        if is_operator:
            return _describe_health(site.why_not_ready(), site.facts, site.troubles())
        return _describe_health(redact_refusal(site.why_not_ready()), site.facts, site.public_troubles())
    if path == _ACCEPTING_PATH:
        reason = (site.why_not_accepting or site.why_not_ready)()
        return _describe_health(reason if is_operator else redact_refusal(reason), site.facts)
    return _answer_localstack(path, is_ready=not site.why_not_ready())


def answer_early(site: Site, head: RequestHead, limits: HttpLimits) -> bytes | None:
    """Returns a last response for the connection without aiohttp, if the request is a probe without a query or a body,
    and all is well. Anything else is for the router, which knows who may read of a problem. Raises HttpError."""
    path = head.target.decode("latin-1")
    if not site.is_ready_before_loading or head.method not in (b"GET", b"HEAD") or path not in PROBE_PATHS:
        return None
    check_head(head, limits, is_page=True)
    if not frame_body(head, limits.header_bytes_max, is_decoded=False).is_complete:
        return None
    status, state = answer_probe(site, path, is_operator=False)
    if status != 200 or "troubles" in state:
        return None
    body = json.dumps(state).encode()
    reply = Reply(status, body * (head.method == b"GET"), "application/json; charset=utf-8")
    return ReplyWriter().serialize(announce(reply, CLOSE), len(body))


def _describe_health(problem: str, facts: Mapping[str, str], troubles: Sequence[str] = ()) -> Answer:
    state: dict[str, object] = {"status": "unavailable", "reason": problem} if problem else {"status": "ok"}
    if troubles and not problem:
        state = {"status": "degraded", "troubles": list(troubles)}
    elif troubles and facts.get("role") == "standby":  # It is never ready.
        state["troubles"] = list(troubles)
    return Answer(503 if problem else 200, {**state, **facts})


def _answer_localstack(path: str, *, is_ready: bool) -> Answer:
    """Answers a health or init probe in LocalStack's format. No init scripts run here, and the status is that of
    /ready. Some scripts search the text for `"sqs": "running"` and some for `"sqs": "available"`, so it has both."""
    completed = {"BOOT": True, "START": True, "READY": is_ready, "SHUTDOWN": False}
    state: dict[str, object] = {
        "completed": completed if path == _LOCALSTACK_INIT else completed[_STAGE_OF_PATH.get(path, "READY")],
        "services": dict.fromkeys(("sqs", "sns"), "running" if is_ready else "starting"),
        "features": {"sqs": "available", "sns": "available", "initScripts": "initialized"} if is_ready else {},
    }
    if path != _LOCALSTACK_HEALTH:
        state["scripts"] = []
    return Answer(200 if is_ready else 503, state)
