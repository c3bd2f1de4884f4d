"""The message search filter: text, ID, group, tenant, attribute, a path in a JSON body, source queue and time of
arrival. A message must match all given conditions. A time without a zone is in UTC, as all that the console shows."""

import re
from collections.abc import Mapping
from datetime import UTC

import msgspec

from cqs.model import ids
from cqs.model.message import Message
from cqs.model.message_filter import Filter
from cqs.util.moment import EXAMPLES, parse_moment_ms
from cqs.util.search import compose, contains

from ..context import RequestContext
from ..render.envelopes import read_envelope
from .tenant import UNGROUPED

FIELDS = ("text", "id", "group", "tenant", "attribute", "json", "from", "since", "until")
_STEP = re.compile(r"\[([0-9]{1,6})\]|([^.\[\]]+)")


class MessageFilter(Filter, frozen=True, kw_only=True):
    """Extends `Filter` by the console's search box and JSON path. A condition that is None matches every message."""

    search: str | None = None
    """What the search box holds: a part of the body, an ID, or `name=value` of an attribute or a JSON path."""
    json_path: str | None = None
    json_value: str | None = None

    def matches(self, message: Message) -> bool:
        """Returns whether the message's content meets the conditions. The JSON path may match a topic's envelope or the
        message in it."""
        if not super().matches(message) or (self.search is not None and not _is_found(message, self.search)):
            return False
        if self.json_path is None or self._has(message.body):
            return True
        envelope = read_envelope(message.body)
        return envelope is not None and self._has(envelope.message)

    def _has(self, body: str) -> bool:
        found = at_path(body, self.json_path or "")
        if self.json_value is None:
            return found is not None
        return found is not None and compose(_as_text(found[0])) == compose(self.json_value)


def _is_found(message: Message, search: str) -> bool:
    """Tries every meaning of the search, since `a=b` may be text, an attribute or a JSON path."""
    if contains(message.body, search):
        return True
    name, has_value, value = (part.strip() for part in search.partition("="))
    if not (name and has_value):
        return name.lower() == message.message_id
    meanings = Filter(attribute=name, attribute_value=value), MessageFilter(json_path=name, json_value=value)
    return any(one.matches(message) for one in meanings)


def read_filter(context: RequestContext) -> MessageFilter:
    """Returns the filter in the URL. Raises as `parse_filter`."""
    return parse_filter({name: context.query(name) for name in FIELDS}, context.now_ms)


def parse_filter(fields: Mapping[str, str], now_ms: int) -> MessageFilter:
    """Returns the filter of these FIELDS. An empty field matches any message, and UNGROUPED those without a group.
    Raises InvalidParameterValue if the times are in the wrong order."""
    given = {name: fields.get(name, "").strip() for name in FIELDS}
    attribute, has_value, value = given["attribute"].partition("=")
    path, has_json_value, json_value = given["json"].partition("=")
    wanted = MessageFilter(
        search=fields.get("text") or None,
        message_id=normalize_id(given["id"]) or None,
        group=_read_name(given["group"]),
        tenant=_read_name(given["tenant"]),
        attribute=attribute.strip() or None,
        attribute_value=value.strip() if has_value else None,
        json_path=path.strip() or None,
        json_value=json_value.strip() if has_json_value else None,
        source=given["from"] or None,
        since_ms=_read_moment(given["since"], now_ms),
        until_ms=_read_moment(given["until"], now_ms),
    )
    wanted.check_times()
    return wanted


def normalize_id(text: str) -> str:
    """Returns an id that CQS has made in lower case, and any other text as it is."""
    return text.lower() if ids.read_time_ms(text.lower()) else text


def read_wanted_id(context: RequestContext) -> str:
    """Returns the id of a message or a publish that a list is searched for, or "" if it is searched for none."""
    texts = (context.query(name).strip().lower() for name in ("id", "text"))
    return next(filter(ids.read_time_ms, texts), "")


def _read_name(text: str) -> str | None:
    return "" if text == UNGROUPED else text or None


def is_filtering(context: RequestContext) -> bool:
    return read_filter(context) != MessageFilter()


def describe_unused(context: RequestContext) -> list[str]:
    """Returns a sentence for each field of the URL that is filled in, but sets no condition."""
    unused = list_unused({name: context.query(name) for name in FIELDS}, read_filter(context))
    return [f"The filter {field} has no effect: it needs {needed}." for field, needed in unused]


def list_unused(fields: Mapping[str, str], wanted: MessageFilter) -> list[tuple[str, str]]:
    """Returns each field that is filled in but sets no condition of `wanted`, and what it needs."""
    name, time = "a name before the =", f"a time such as {EXAMPLES}"
    needs = (
        ("attribute", wanted.attribute, name),
        ("json", wanted.json_path, name),
        ("since", wanted.since_ms, time),
        ("until", wanted.until_ms, time),
    )
    return [(field, needed) for field, value, needed in needs if value is None and fields.get(field, "").strip()]


def at_path(body: str, path: str) -> tuple[object] | None:
    """Returns the value at a path such as `a.b[0].c` in a JSON body, in a tuple of one. Returns None if there is none,
    or if the body is not JSON."""
    try:
        value: object = msgspec.json.decode(body)
    except ValueError, RecursionError:
        return None
    for index, name in _STEP.findall(path.removeprefix("$").removeprefix(".")):
        if isinstance(value, dict) and name in value:
            value = value[name]
        elif isinstance(value, list) and index and int(index) < len(value):
            value = value[int(index)]
        else:
            return None
    return (value,)


def _as_text(value: object) -> str:
    return value if isinstance(value, str) else msgspec.json.encode(value).decode()


def _read_moment(text: str, now_ms: int) -> int | None:
    try:
        return parse_moment_ms(text, now_ms, UTC)
    except ValueError:
        return None
