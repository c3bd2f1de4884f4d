"""Leads back to a list as it was filtered, sorted and paged before an action.

An action names its next page by a bare URL. Each form also tells two full ones, so either way the list is found:

    list ──► POST                       `back`, the form's own page
    list ──► confirmation ──► POST      `came_from`, the page before that, from the Referer header
"""

from collections.abc import Iterable, Sequence
from urllib.parse import parse_qsl, urlsplit

FIELD = "came_from"


def choose(wanted: Sequence[str], visited: Iterable[str]) -> str:
    """Returns the first visited URL that shows one of the wanted pages, or else the first wanted one."""
    return next((url for url in visited if any(_shows(url, page) for page in wanted)), wanted[0])


def _shows(url: str, page: str) -> bool:
    full, bare = urlsplit(url), urlsplit(page)
    return full.path == bare.path and set(parse_qsl(bare.query)) <= set(parse_qsl(full.query))
