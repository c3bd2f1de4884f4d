"""The conditions by which peeks, redrives and the console select messages.

Times are those of a message's arrival in its queue: its send, its move to a dead-letter queue, or the delete that
archived it. An address begins with that time, so a range of times is a range of addresses, and nothing outside it is
read. Only an imported message has arrived before the time in its address (`cqs.service.arrivals`).
"""

import re

import msgspec

from cqs.errors import InvalidParameterValue
from cqs.model import ids
from cqs.model.envelopes import read_envelope
from cqs.model.jobs.job_id import read_job_id
from cqs.model.letter_kind import Kind, classify
from cqs.model.message import Message
from cqs.model.pool import tenant_of
from cqs.util.search import compose, contains

_STEP = re.compile(r"\[([0-9]{1,6})\]|([^.\[\]]+)")


class Filter(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Selects the messages that meet every condition that is not None. An empty `group`, `tenant` or `source` selects
    the messages without one."""

    text: str | None = None
    """A part of the body, as `contains` finds it."""
    message_id: str | None = None
    """The id of a message or of a job."""
    any_id: frozenset[str] | None = None
    """With ids, a range of times only says where their addresses lie."""
    group: str | None = None
    tenant: str | None = None
    attribute: str | None = None
    attribute_value: str | None = None
    source: str | None = None
    """The name of the queue from which the message was dead-lettered or archived."""
    since_ms: int | None = None
    until_ms: int | None = None
    """The first time of arrival that is not selected."""
    search: str | None = None
    """What the console's search box holds: a part of the body, an id, or `name=value` of an attribute or a JSON
    path."""
    json_path: str | None = None
    """A path in a JSON body. It may match a topic's envelope or the message in it."""
    json_value: str | None = None
    shape: str | None = None
    """This and `error` are parts of a dead letter's `Kind`."""
    error: str | None = None

    @property
    def is_empty(self) -> bool:
        return self == EVERYTHING

    @property
    def is_timed(self) -> bool:
        return self.since_ms is not None or self.until_ms is not None

    @property
    def start(self) -> int:
        """The lowest address that may match."""
        return min(ids.first_at(self.since_ms or 0), ids.END - 1)

    @property
    def end(self) -> int:
        """A number above every address that may match, except those of imported messages."""
        return ids.END if self.until_ms is None else min(ids.first_at(self.until_ms), ids.END)

    def check_times(self) -> None:
        """Raises InvalidParameterValue if the range of times ends before it begins."""
        if self.until_ms is not None and (self.since_ms or 0) > self.until_ms:
            raise InvalidParameterValue('The time "since" is after the time "until", so nothing can match.')

    def admits(self, address: int, group: str | None) -> bool:
        """Returns whether a message may match, as far as that can be told without reading it."""
        return self.start <= address and self.group in (None, group or "") and self.tenant in (None, tenant_of(group))

    def matches(self, message: Message) -> bool:
        """Returns whether the message meets all conditions."""
        is_any_kind = self.shape is None and self.error is None
        return self.matches_content(message) and (is_any_kind or self.matches_kind(classify(message)))

    def matches_kind(self, kind: Kind) -> bool:
        """Returns whether a dead letter of this kind meets the conditions on its shape and its error."""
        return self.shape in (None, kind.shape) and self.error in (None, kind.error)

    def matches_content(self, message: Message) -> bool:
        """Returns whether the message meets the conditions that `matches_kind` leaves out."""
        return (
            self.admits(message.address, message.group)
            and self._is_in_time(message)
            and self._has_fields(message)
            and (self.search is None or _is_found(message, self.search))
            and (self.json_path is None or self._has_json(message.body) or self._has_published_json(message.body))
        )

    def _is_in_time(self, message: Message) -> bool:
        at_ms = message.arrival_ms if self.any_id is None else ids.ms_of(message.address)
        return (self.since_ms or 0) <= at_ms and (self.until_ms is None or at_ms < self.until_ms)

    def _has_fields(self, message: Message) -> bool:
        if self.source not in (None, (message.source_arn or "").rpartition(":")[2]):
            return False
        if self.message_id is not None and self.message_id not in list_ids(message):
            return False
        if self.any_id is not None and self.any_id.isdisjoint(list_ids(message)):
            return False
        if self.text is not None and not contains(message.body, self.text):
            return False
        return self.attribute is None or any(
            one.name == self.attribute and self._is_value(one.value) for one in message.attributes
        )

    def _is_value(self, value: bytes) -> bool:
        wanted = self.attribute_value
        return wanted is None or compose(value.decode(errors="surrogateescape")) == compose(wanted)

    def _has_json(self, body: str) -> bool:
        found = at_path(body, self.json_path or "")
        return found is not None and (
            self.json_value is None or compose(_as_text(found[0])) == compose(self.json_value)
        )

    def _has_published_json(self, body: str) -> bool:
        envelope = read_envelope(body)
        return envelope is not None and self._has_json(envelope.message)


EVERYTHING = Filter()


def list_ids(message: Message) -> set[str]:
    """Returns the ids that name a message: its own, its address, and that of its job."""
    return {message.message_id, ids.text_of(message.address), read_job_id(message)}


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


def _is_found(message: Message, search: str) -> bool:
    """Tries every meaning of the search, since `a=b` may be text, an attribute or a JSON path."""
    if contains(message.body, search):
        return True
    name, has_value, value = (part.strip() for part in search.partition("="))
    if not (name and has_value):
        return name.lower() == message.message_id
    meanings = Filter(attribute=name, attribute_value=value), Filter(json_path=name, json_value=value)
    return any(one.matches(message) for one in meanings)
