"""Finds out whether `public_url` leads to a server that takes calls. It needs no key, and changes nothing."""

import http.client
import json
from contextlib import closing, suppress
from typing import Any
from urllib.parse import urlsplit

from cqs.cli.doctor.endpoint_checks import CHECK_BALANCER
from cqs.cli.doctor.running_server import build_unverified_context
from cqs.util.finding import Finding, error, ok, warning

ANSWER_S_MAX = 10.0
_ANSWER_BYTES_MAX = 65_536


def check_public_url(url: str, *, is_running: bool) -> Finding:
    """Checks that the URL leads to a server that takes calls. `is_running` says that a server listens on this machine.
    Only then is a balancer without servers an error, since the doctor is also run before a first start. Silence is a
    warning, since a firewall may let only clients through."""
    part, try_it = f"public_url {url}", f"run `cqs doctor --endpoint {url}` on a client's machine"
    try:
        status, state = _ask_accepting(url)
    except (OSError, ValueError, http.client.HTTPException) as failure:
        return warning(part, f"this machine gets no answer from it: {failure}", f"once the servers run, {try_it}")
    if status == 200 and "status" in state:
        return ok(part, "it leads to a server that takes calls")
    if status < 500:
        return warning(part, f"its answer to /accepting (status {status}) is not that of a CQS server", try_it)
    if "reason" in state:
        return warning(part, f"it leads to a server that takes no calls: {state['reason']}", try_it)
    make_finding = error if is_running else warning
    return make_finding(part, f"it answers {status}, like a load balancer that reaches no server", CHECK_BALANCER)


def _ask_accepting(url: str) -> tuple[int, dict[str, Any]]:
    """Returns the status and the JSON of the URL's /accepting. Takes any certificate: it sends no secret, and this
    machine may not know the clients' authority."""
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=ANSWER_S_MAX)
    if parts.scheme == "https":
        connection = http.client.HTTPSConnection(parts.netloc, timeout=ANSWER_S_MAX, context=build_unverified_context())
    with closing(connection):
        connection.request("GET", parts.path.rstrip("/") + "/accepting")
        with connection.getresponse() as answer:
            with suppress(ValueError, TypeError):
                return answer.status, {**json.loads(answer.read(_ANSWER_BYTES_MAX))}
            return answer.status, {}
