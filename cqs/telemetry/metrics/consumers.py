"""Counts what each consumer of a queue does on this node. `cqs.node.consumers` adds up the nodes.

    a receive ──► its source, as the request has it ──► tally ◄── receipt handle ◄── a delete
                  (parsed only when it is new)

A consumer is a user, an address, an SDK and an application's name. Clients choose the last two, so every table here has
a limit. Consumers that find no room share one tally of their queue.
"""

import re
from collections import deque
from collections.abc import Hashable
from dataclasses import dataclass, field
from itertools import islice
from typing import NamedTuple

from cqs.model.identity import Role

TOTAL_MAX, PER_QUEUE_MAX, PER_HOST_MAX = 20_000, 1_000, 16
"""How many consumers are told apart: in all, of a queue, and of one user and address on a queue."""
SOURCES_MAX, SOURCE_BYTES_MAX = 20_000, 512
HANDLES_MAX = 50_000
TEXT_MAX, USER_MAX = 64, 256
MINUTE_S = 60.0
OTHERS = "(others)"
_SDK = re.compile(r"(?:^| )((?:aws-cli|aws-sdk-[\w-]+|boto3|aiobotocore|botocore)/[^ ]+)", re.IGNORECASE)
_APPLICATION = re.compile(r"(?:^| )app[/#]([^ ]+)")
_UNSHOWN = re.compile(r"[^ -~]")


class Consumer(NamedTuple):
    """Identifies a consumer, in the same way on every node. A part that is not known is ""."""

    user: str
    address: str
    sdk: str
    application: str

    def redact_for(self, role: Role) -> Consumer:
        """Returns the consumer as a user of this role may see it. A read-only user sees no address."""
        return self._replace(address="") if role is Role.READ_ONLY else self


def read_agent(header: bytes) -> tuple[str, str]:
    """Returns the SDK and the application's name in a User-Agent. The rest differs between the calls of one program."""
    text = _UNSHOWN.sub("?", header[:2_048].decode("latin-1"))
    sdk, application = _SDK.search(text), _APPLICATION.search(text)
    return (sdk[1] if sdk else text.partition(" ")[0])[:TEXT_MAX], application[1][:TEXT_MAX] if application else ""


class Sample(NamedTuple):
    """Holds a tally's counts at one time."""

    at_s: float
    received: int
    deleted: int
    settled: int


@dataclass(slots=True, eq=False)
class Tally:
    """Counts the messages of one consumer of one queue. Times are those of the monotonic clock."""

    uid: int
    consumer: Consumer
    active_s: float
    """When it was first seen, or last seen to have got or deleted a message."""
    samples: deque[Sample]
    polled_s: float | None = None
    received: int = 0
    deleted: int = 0
    """A delete counts for the consumer that has received the message, if that was on this node."""
    settled: int = 0
    """The jobs that it has requeued or dead-lettered. They clear it of never deleting, as a delete does."""
    deleted_s: float | None = None
    undeleted: list[float] = field(default_factory=list)
    """When it first and last got messages since its last delete, if it has."""

    def fold(self, now_s: float) -> None:
        """Takes a sample, and notes the times of what has happened since the last one."""
        last = self.samples[-1]
        if self.has_just_deleted:
            self.active_s, self.deleted_s, self.undeleted = now_s, now_s, []
        elif self.received > last.received:
            self.active_s, self.undeleted = now_s, [self.undeleted[0] if self.undeleted else now_s, now_s]
        self.samples.append(Sample(now_s, self.received, self.deleted, self.settled))
        while now_s - self.samples[1].at_s >= MINUTE_S:
            self.samples.popleft()

    def measure_rates(self, now_s: float) -> tuple[float, float]:
        """Returns the messages that it receives and deletes in a minute, by about the last minute."""
        first = self.samples[0]
        minutes = max(1.0, (now_s - first.at_s) / MINUTE_S)
        return (self.received - first.received) / minutes, (self.deleted - first.deleted) / minutes

    @property
    def has_just_deleted(self) -> bool:
        """Whether it has deleted or settled a message since the last sample."""
        return (self.deleted, self.settled) != (self.samples[-1].deleted, self.samples[-1].settled)

    @property
    def seen_s(self) -> float:
        """When it last gave a sign of life."""
        return max(self.active_s, self.polled_s or self.active_s)


class Consumers:
    """Keeps the tallies of this node, and what `cqs.node.consumer_watch` has concluded. Belongs to the event loop."""

    def __init__(self) -> None:
        self.by_uid: dict[int, dict[Consumer, Tally]] = {}
        self.by_source: dict[Hashable, Tally] = {}
        """A cache, which spares a call the parsing of its headers."""
        self.by_handle: dict[str, Tally] = {}
        """The latest receipt handles with which nothing was deleted on this node, the oldest first."""
        self.unpolled: dict[int, float] = {}
        """By uid, the queues whose messages wait while nobody polls, with the seconds for which they have."""
        self.not_deleting: dict[int, dict[Consumer, float]] = {}
        """By uid, the consumers that receive and never delete, with the time until which that holds."""
        self._count = 0
        self._hosts: dict[tuple[int, str, str], int] = {}

    def admit(self, uid: int, consumer: Consumer, now_s: float) -> Tally:
        """Returns the consumer's tally, or a shared one if it is new and there is no room."""
        tallies, host = self.by_uid.setdefault(uid, {}), (uid, consumer.user, consumer.address)
        if consumer not in tallies and self._hosts.get(host, 0) >= PER_HOST_MAX:
            consumer = consumer._replace(sdk=OTHERS, application="")
        if consumer not in tallies and (len(tallies) >= PER_QUEUE_MAX or self._count >= TOTAL_MAX):
            consumer, host = Consumer(OTHERS, "", "", ""), (uid, OTHERS, "")
        if consumer not in tallies:
            tallies[consumer] = Tally(uid, consumer, now_s, deque([Sample(now_s, 0, 0, 0)]))
            self._count, self._hosts[host] = self._count + 1, self._hosts.get(host, 0) + 1
        return tallies[consumer]

    def remember(self, source: Hashable, size: int, tally: Tally) -> None:
        """Caches the tally of a source whose headers have this size."""
        if len(self.by_source) >= SOURCES_MAX:
            self.by_source.clear()
        if size <= SOURCE_BYTES_MAX:
            self.by_source[source] = tally

    def drop_old_handles(self) -> None:
        self.by_handle = dict(islice(self.by_handle.items(), len(self.by_handle) - HANDLES_MAX * 3 // 4, None))

    def forget(self, tallies: set[Tally]) -> None:
        for one in tallies:
            host = one.uid, one.consumer.user, one.consumer.address
            del self.by_uid[one.uid][one.consumer]
            self._count, self._hosts[host] = self._count - 1, self._hosts[host] - 1
            if not self._hosts[host]:
                del self._hosts[host]
            if not self.by_uid[one.uid]:
                del self.by_uid[one.uid]
        if tallies:
            self.by_source = {source: one for source, one in self.by_source.items() if one not in tallies}
            self.by_handle = {handle: one for handle, one in self.by_handle.items() if one not in tallies}
