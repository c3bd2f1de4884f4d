"""The contract by which the nodes of a cluster coordinate through the store.

They share heartbeats, leaderships, the list of Redis servers, announcements of changes, and each shard's home, which is
the data centre that serves it. They also leave marks: a dirty mark says that the cache may be wrong about some
messages, and an activity mark says that a queue gets new messages.

    beat ──► nodes                              lead ──► one holder per name, until its lease ends
    mark_dirty ──► dirty_marks ──► repaired     take_home: conditional, epoch + 1
    announce ──► read_announcements, at every node
    mark_active ──► activity_marks              replace_server_list: conditional, revision + 1

None of this is done per message. Leases end by the store's clock. A holder counts from BEFORE it asked, on its own
monotonic clock, and stops when `ttl_ms` has passed, so it always stops before its lease ends. Calls raise
`StoreUnavailable`; the effects of calls that returned survive the loss of any cache. `MemoryCoordination` serves
one-process clusters and tests.
"""

from collections.abc import Iterable
from typing import Protocol

import msgspec

from cqs.model.features import Feature
from cqs.model.sharding.load import Report
from cqs.model.sharding.server_list import ServerList
from cqs.util.clock import Clock

PERIOD_MS = 300_000
"""The length of the periods by which activity marks are kept. A period's number is the time divided by this. All
versions must agree on it."""
_PURGE_EVERY = 1_024
"""Expired leases leave memory once in this many new ones."""


class Node(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a node, as it reports itself in each heartbeat."""

    name: str
    url: str = ""
    started_ms: int
    beat_ms: int
    """The node's clock at this heartbeat."""
    is_open: bool = False
    """The node serves requests and maintains the caches."""
    is_draining: bool = False
    """An operator is draining the node; it still serves requests that arrive."""
    version: str = ""
    """The version of the program."""
    features: tuple[str, ...] = ()
    """The names of the stored features that the node's version knows (`cqs.model.features`)."""
    lost: tuple[str, ...] = ()
    """The Redis servers that this node can't use."""
    servers: str = ""
    """The `text` of the list of Redis servers that the node uses; "" = it uses none."""
    revision: int = 0
    """The revision of the node's list of Redis servers. The node serves no shard from a place that this revision has
    changed."""
    configuration: str = ""
    """Identifies the list of Redis servers in the node's settings. It is "" if the node has no list, or has left."""
    run_ids: dict[str, str] = {}
    """The run id of the process that the node reaches by each listed name, even if it may not use it."""
    private_cache: str = ""
    """Identifies its cache if only its own workers share it; "" = it uses shared Redis servers."""
    load: Report | None = None
    """The load that the node has measured on sharded queues. It is None before the first measurement."""
    is_store_saturated: bool = False
    """The store limits what the node can serve (`cqs.node.saturation`)."""

    @property
    def incarnation(self) -> str:
        """Distinguishes this node from its earlier incarnations, even if its clock was set back in between."""
        return f"{self.name} {self.started_ms}"

    def knows(self, feature: Feature) -> bool:
        """Returns whether the node's version has the feature."""
        return feature.name in self.features


def in_order(nodes: Iterable[Node]) -> list[Node]:
    """Sorts nodes by name, then by the time of their start."""
    return sorted(nodes, key=lambda node: (node.name, node.started_ms))


def keep_newest(nodes: Iterable[Node]) -> list[Node]:
    """Returns, for each name, the node that was started last, in the order of the names."""
    return list({node.name: node for node in in_order(nodes)}.values())


class Home(msgspec.Struct, frozen=True):
    """A home is the data centre that serves a queue's shard; each change of home raises `epoch`."""

    queue_uid: int
    shard: int
    datacenter: str
    epoch: int
    taken_ms: int = 0
    """When the home was taken, by the store's clock."""


class DirtyMark(msgspec.Struct, frozen=True, kw_only=True):
    """Records a range of addresses that may be wrong in a cache, because the cache did not confirm one node's writes
    during an outage."""

    storage_id: int
    shard: int = 0
    node: str
    """The incarnation of the node that set the mark."""
    since_ms: int
    """When the outage began; marking again replaces the mark of the same node, shard and outage."""
    low_address: int
    high_address: int


class Announcement(msgspec.Struct, frozen=True):
    """Tells all nodes that something changed: `kind` says what, `subject` which one."""

    kind: str
    subject: str


class Coordination(Protocol):
    """Lets the nodes of a cluster share heartbeats, leaderships, homes, marks and announcements. Belongs to one event
    loop."""

    async def now_ms(self) -> int:
        """Returns the store's current time."""

    async def is_reached(self) -> bool:
        """Returns whether any part of the store answers the way a message's partition would have to. Never raises
        CqsError."""

    async def beat(self, node: Node, ttl_ms: int) -> None:
        """Reports the node as alive; without another heartbeat it counts as gone after `ttl_ms`."""

    async def nodes(self, datacenter: str = "") -> list[Node]:
        """Returns the live nodes of that data centre, by name and start; "" = this one. For another one, as far as
        replicated. Several of one name are duplicates, or an earlier incarnation whose time to live has not ended
        (`keep_newest`)."""

    async def publish_digest(self, digest: str, as_of_ms: int, ttl_ms: int) -> None:
        """Stores a digest of this data centre's heartbeats (`cqs.cluster.roster`) for `ttl_ms`. Of two, the one with
        the later `as_of_ms` stays."""

    async def read_digest(self) -> str | None:
        """Returns the digest of this data centre's heartbeats, or None if there is none or it has expired."""

    async def lead(self, name: str, holder: str, ttl_ms: int) -> bool:
        """Takes or renews a leadership's lease. Returns whether the holder has it now, for `ttl_ms` counted from before
        the call."""

    async def resign(self, name: str, holder: str) -> None:
        """Gives up the lease, if the holder has it."""

    async def read_server_list(self) -> ServerList | None:
        """Returns this data centre's list of cache servers; None if none is stored. Never older than one read
        before."""

    async def replace_server_list(self, servers: ServerList) -> bool:
        """Stores the list if it is the next revision; returns whether it was stored."""

    async def home(self, queue_uid: int, shard: int) -> Home | None:
        """Returns the shard's home, or None if no data centre has served it yet."""

    async def home_everywhere(self, queue_uid: int, shard: int) -> Home | None:
        """Returns the shard's home as `home` does, but asks every data centre if deletes must reach them all."""

    async def take_home(self, queue_uid: int, shard: int, known: Home | None) -> Home | None:
        """Makes this data centre the home, and returns the new home. Returns None if the home is no longer `known`."""

    async def mark_dirty(self, mark: DirtyMark, datacenter: str = "") -> None:
        """Stores the dirty mark for the nodes of that data centre, "" = this one. Durable when it returns."""

    async def dirty_marks(self) -> list[DirtyMark]:
        """Returns all marks of this data centre."""

    async def repaired(self, mark: DirtyMark) -> None:
        """Removes the mark; an identical one set later may not be seen. If its node's clock was far ahead, this holds
        only for a mark that the last `dirty_marks` returned."""

    async def mark_active(self, storage_id: int, period: int) -> None:
        """Records that messages are added to the queue in this period. Durable when it returns; ends by itself, but not
        before the next period has. Idempotent."""

    async def activity_marks(self, period: int) -> set[int]:
        """Returns the storage ids marked for the period, in any data centre as far as replicated."""

    async def announce(self, announcement: Announcement) -> None:
        """Publishes a change. Every node gets it from its next `read_announcements`."""

    async def read_announcements(self) -> list[Announcement] | None:
        """Returns the announcements that this node has not read yet, including its own. Returns None if the last read
        was too long ago to tell; the caller must then check everything."""


class MemoryCoordination:
    """Implements `Coordination` in memory. Instances that share a `MemoryCluster` act as several nodes."""

    def __init__(self, cluster: MemoryCluster, datacenter: str = "dc1") -> None:
        self._cluster = cluster
        self._datacenter = datacenter
        self._heard = len(cluster.news)

    async def now_ms(self) -> int:
        return self._cluster.clock.now_ms()

    async def is_reached(self) -> bool:
        return True

    async def beat(self, node: Node, ttl_ms: int) -> None:
        self._cluster.nodes[self._datacenter, node.incarnation] = (node, self._cluster.clock.now_ms() + ttl_ms)

    async def nodes(self, datacenter: str = "") -> list[Node]:
        now_ms, wanted = self._cluster.clock.now_ms(), datacenter or self._datacenter
        living = [
            node for (place, _), (node, end_ms) in self._cluster.nodes.items() if place == wanted and end_ms > now_ms
        ]
        return in_order(living)

    async def publish_digest(self, digest: str, as_of_ms: int, ttl_ms: int) -> None:
        digests, new = self._cluster.digests, (as_of_ms, digest, self._cluster.clock.now_ms() + ttl_ms)
        digests[self._datacenter] = max(new, digests.get(self._datacenter, new))

    async def read_digest(self) -> str | None:
        _, digest, end_ms = self._cluster.digests.get(self._datacenter, (0, "", 0))
        return digest if end_ms > self._cluster.clock.now_ms() else None

    async def lead(self, name: str, holder: str, ttl_ms: int) -> bool:
        now_ms = self._cluster.clock.now_ms()
        known = self._cluster.leaders.get(name)
        if known is not None and known[0] != holder and known[1] > now_ms:
            return False
        if known is None and len(self._cluster.leaders) % _PURGE_EVERY == 0:
            self._cluster.leaders = {key: one for key, one in self._cluster.leaders.items() if one[1] > now_ms}
        self._cluster.leaders[name] = (holder, now_ms + ttl_ms)
        return True

    async def resign(self, name: str, holder: str) -> None:
        if self._cluster.leaders.get(name, ("", 0))[0] == holder:
            del self._cluster.leaders[name]

    async def read_server_list(self) -> ServerList | None:
        return self._cluster.server_lists.get(self._datacenter)

    async def replace_server_list(self, servers: ServerList) -> bool:
        known = self._cluster.server_lists.get(self._datacenter)
        is_next = servers.revision == (known.revision if known else 0) + 1
        if is_next:
            self._cluster.server_lists[self._datacenter] = servers
        return is_next

    async def home(self, queue_uid: int, shard: int) -> Home | None:
        return self._cluster.homes.get((queue_uid, shard))

    home_everywhere = home

    async def take_home(self, queue_uid: int, shard: int, known: Home | None) -> Home | None:
        present = self._cluster.homes.get((queue_uid, shard))
        if (present and (present.datacenter, present.epoch)) != (known and (known.datacenter, known.epoch)):
            return None
        epoch = 1 if known is None else known.epoch + 1
        home = Home(queue_uid, shard, self._datacenter, epoch, self._cluster.clock.now_ms())
        self._cluster.homes[queue_uid, shard] = home
        return home

    async def mark_dirty(self, mark: DirtyMark, datacenter: str = "") -> None:
        self._cluster.marks[datacenter or self._datacenter, *_key_of(mark)] = mark

    async def dirty_marks(self) -> list[DirtyMark]:
        return [mark for key, mark in self._cluster.marks.items() if key[0] == self._datacenter]

    async def repaired(self, mark: DirtyMark) -> None:
        self._cluster.marks.pop((self._datacenter, *_key_of(mark)), None)

    async def mark_active(self, storage_id: int, period: int) -> None:
        self._cluster.active.setdefault(period, set()).add(storage_id)

    async def activity_marks(self, period: int) -> set[int]:
        cluster = self._cluster
        oldest = min(period, cluster.clock.now_ms() // PERIOD_MS) - 2
        cluster.active = {kept: marks for kept, marks in cluster.active.items() if kept >= oldest}
        return set(cluster.active.get(period, ()))

    async def announce(self, announcement: Announcement) -> None:
        self._cluster.news.append(announcement)

    async def read_announcements(self) -> list[Announcement] | None:
        start, self._heard = self._heard, len(self._cluster.news)
        return self._cluster.news[start:]


def _key_of(mark: DirtyMark) -> tuple[int, int, str, int]:
    return mark.storage_id, mark.shard, mark.node, mark.since_ms


class MemoryCluster:
    """Holds the state shared by the nodes of one process."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.nodes: dict[tuple[str, str], tuple[Node, int]] = {}
        self.digests: dict[str, tuple[int, str, int]] = {}
        self.leaders: dict[str, tuple[str, int]] = {}
        self.server_lists: dict[str, ServerList] = {}
        self.homes: dict[tuple[int, int], Home] = {}
        self.marks: dict[tuple[str, int, int, str, int], DirtyMark] = {}
        self.active: dict[int, set[int]] = {}
        self.news: list[Announcement] = []
