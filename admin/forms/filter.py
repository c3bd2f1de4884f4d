"""The message search filter: text, ID, group, tenant, attribute, a path in a JSON body, source queue and time of
arrival. A message must match all given conditions. A time without a zone is in UTC, as all that the console shows."""

from collections.abc import Mapping
from datetime import UTC

from cqs.model import ids, limits
from cqs.model.message_filter import Filter
from cqs.util.moment import EXAMPLES, parse_moment_ms

from ..context import RequestContext
from .problems import Problems
from .tenant import UNGROUPED

FIELDS = ("text", "id", "group", "tenant", "attribute", "json", "from", "since", "until")


def read_filter(context: RequestContext) -> Filter:
    """Returns the filter in the URL. Raises as `parse_filter`."""
    return parse_filter({name: context.query(name) for name in FIELDS}, context.now_ms)


def parse_filter(fields: Mapping[str, str], now_ms: int) -> Filter:
    """Returns the filter of these FIELDS. An empty field matches any message, and UNGROUPED those without a group.
    Spaces around a value are dropped. Raises BadInput for a field that is filled in but sets no condition, for an
    impossible name, and for times in the wrong order."""
    given = {name: fields.get(name, "").strip() for name in FIELDS}
    attribute, has_value, value = given["attribute"].partition("=")
    path, has_json_value, json_value = given["json"].partition("=")
    wanted = Filter(
        search=given["text"] or None,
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
    with Problems() as problems:
        for field, chosen in (("group", wanted.group), ("tenant", wanted.tenant)):
            if chosen and not limits.GROUP_OR_DEDUP_ID.fullmatch(chosen):
                problems.add(field, f"The name of a {field} has up to 128 ASCII characters, and no space.")
        if "/" in given["tenant"]:
            problems.add("tenant", "The name of a tenant has no slash. Enter a zone as the message group.")
        name, time = "a name before the =", f"a time such as {EXAMPLES}"
        for field, condition, needed in (
            ("json", wanted.json_path, name),
            ("attribute", wanted.attribute, name),
            ("since", wanted.since_ms, time),
            ("until", wanted.until_ms, time),
        ):
            if given[field] and condition is None:
                problems.add(field, f"The field {field} needs {needed}.")
        with problems.check("until"):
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
    return read_filter(context) != Filter()


def _read_moment(text: str, now_ms: int) -> int | None:
    try:
        return parse_moment_ms(text, now_ms, UTC)
    except ValueError:
        return None
