"""Answers LocalStack's health and init probes, so that scripts which wait for LocalStack work with CQS. No init scripts
run here, so every list of them is empty."""

from __future__ import annotations

from aiohttp import hdrs, web

from cqs.api.http.responses import SERVER

_HEALTH, _INIT = "/_localstack/health", "/_localstack/init"
_STAGES = ("BOOT", "START", "READY", "SHUTDOWN")
_STAGE_OF_PATH = {f"{_INIT}/{spelling}": stage for stage in _STAGES for spelling in (stage, stage.lower())}
PATHS = frozenset({_HEALTH, _INIT, *_STAGE_OF_PATH})


def answer_probe(path: str, *, is_ready: bool) -> web.Response:
    """Answers a health or init probe in LocalStack's format. `path` is one of PATHS; the status is that of /ready. Some
    scripts search the text for `"sqs": "running"` and some for `"sqs": "available"`, so it has both."""
    completed = {"BOOT": True, "START": True, "READY": is_ready, "SHUTDOWN": False}
    state: dict[str, object] = {
        "completed": completed if path == _INIT else completed[_STAGE_OF_PATH.get(path, "READY")],
        "services": dict.fromkeys(("sqs", "sns"), "running" if is_ready else "starting"),
        "features": {"sqs": "available", "sns": "available", "initScripts": "initialized"} if is_ready else {},
    }
    if path != _HEALTH:
        state["scripts"] = []
    return web.json_response(state, status=200 if is_ready else 503, headers={hdrs.SERVER: SERVER})
