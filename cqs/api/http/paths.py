"""Tells calls of the API from requests for pages, as far as that is possible without the mounted applications."""

import re
from urllib.parse import unquote

from cqs.api.http.framing import RequestHead
from cqs.api.http.head_parser import API_PATH
from cqs.api.http.site import Site
from cqs.api.request import Reply

_match_api_target = re.compile(rb"(?:%b)(?:\?|\Z)" % API_PATH).match
_find_action = re.compile(rb"\?(?:.*&)?Action(?:[=&]|\Z)").match


def may_be_page(head: RequestHead) -> bool:
    """Returns whether the request may be for a page. If not, it is a call of the API."""
    return not _match_api_target(head.target) or (head.target == b"/" and is_from_browser(head))


def is_from_browser(head: RequestHead) -> bool:
    """Returns whether a browser asks for a page, rather than an SDK that calls an action by GET."""
    return head.method == b"GET" and b"text/html" in head.fields.get(b"accept", b"")


def has_action_in_query(head: RequestHead) -> bool:
    return _find_action(head.target, head.target.find(b"?")) is not None


def refuse_disabled(site: Site, head: RequestHead, body: bytes) -> Reply | None:
    """Returns a reply that says why the request's route is off, if it is. A call of the API is let through, since its
    path may be that of a queue named `metrics`."""
    if not may_be_page(head) or b"x-amz-target" in head.fields or has_action_in_query(head) or b"Action=" in body:
        return None
    path = "/admin" if head.target == b"/" else unquote(head.path)
    for prefix, reason in site.disabled.items():
        if f"{path}/".startswith(f"{prefix}/"):
            return Reply(404, f"{reason}\n".encode(), "text/plain; charset=utf-8")
    return None
