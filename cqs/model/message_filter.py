"""The conditions by which peeks, redrives and the console select messages.

Times are those of a message's arrival in its queue: its send, its move to a dead-letter queue, or the delete that
archived it. An address begins with that time, so a range of times is a range of addresses, and nothing outside it is
read.
"""

import msgspec

from cqs.errors import InvalidParameterValue
from cqs.model import ids
from cqs.model.jobs.job_id import read_job_id
from cqs.model.message import Message
from cqs.model.pool import tenant_of
from cqs.util.search import compose, contains


class Filter(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Selects the messages that meet every condition that is not None. An empty `group`, `tenant` or `source` selects
    the messages without one."""

    text: str | None = None
    """A part of the body, as `contains` finds it."""
    message_id: str | None = None
    """The id of a message or of a job."""
    any_id: frozenset[str] | None = None
    group: str | None = None
    tenant: str | None = None
    attribute: str | None = None
    attribute_value: str | None = None
    source: str | None = None
    """The name of the queue from which the message was dead-lettered or archived."""
    since_ms: int | None = None
    until_ms: int | None = None
    """The first time of arrival that is not selected."""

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
        """A number above every address that may match."""
        return ids.END if self.until_ms is None else min(ids.first_at(self.until_ms), ids.END)

    def check_times(self) -> None:
        """Raises InvalidParameterValue if the range of times ends before it begins."""
        if self.until_ms is not None and (self.since_ms or 0) > self.until_ms:
            raise InvalidParameterValue('The time "since" is after the time "until", so nothing can match.')

    def admits(self, address: int, group: str | None) -> bool:
        """Returns whether the time, group and tenant match, which can be told without reading the message."""
        is_in_time = self.start <= address < self.end
        return is_in_time and self.group in (None, group or "") and self.tenant in (None, tenant_of(group))

    def matches(self, message: Message) -> bool:
        """Returns whether the message meets all conditions."""
        if not self.admits(message.address, message.group):
            return False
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


EVERYTHING = Filter()


def list_ids(message: Message) -> set[str]:
    """Returns the ids that name a message: its own, its address, and that of its job."""
    return {message.message_id, ids.text_of(message.address), read_job_id(message)}
