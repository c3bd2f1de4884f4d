"""Lets the nodes of a cluster coordinate through Cassandra's tables.

Heartbeats and the leases of leaders end by TTL. Conditional writes change leaderships, the list of cache servers, and
homes (the data centre that serves each shard). A dirty mark says that the cache may be wrong about some messages.

Writes that are not stamped by the store carry their node's clock. So no run of a node overwrites what another run
wrote: each has its own heartbeat row and marks. A mark is removed with a stamp that is a minute ahead, so that a write
still under way does not bring it back, or with the stamp it was read with, if that is later.

Announcements of changes are in the table `news`, with a partition for each minute. A node reads the current minute and
those since its last look. Rows have the server's own timestamps, so nodes remember which announcements they have read,
rather than a point in time.
"""

import asyncio
from collections import deque
from uuid import UUID

import msgspec

from cqs.errors import CqsError
from cqs.model import ids
from cqs.model.sharding.server_list import ServerList
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.clock import store_ms
from cqs.store.cassandra.driver.connect import MESSAGES, PLAIN
from cqs.store.cassandra.driver.lwt import decide
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.statements import Write, whole
from cqs.store.coordination import PERIOD_MS, Announcement, DirtyMark, Home, Node, in_order
from cqs.store.definitions import Definitions
from cqs.util.clock import Clock

MINUTE_MS = 60_000
LOOK_BACK_MINUTES = 1
"""How many more minutes of announcements are read on either side. Nodes' clocks differ by less than this."""
MINUTES_MAX = 60
REMOVAL_AHEAD_MS = 60_000
"""How far a removal's timestamp is ahead. That is more than clocks differ, and less than Cassandra's guardrail
maximum_timestamp is commonly set to."""
RENEWED_KEPT = 16
PROBES = 16
"""Partitions that are read to find out whether any of them has its quorum."""
_ACTIVE, _ACTIVE_TTL_S = "active in", 3 * PERIOD_MS // 1_000
"""The key prefix and the TTL of the marks that say which queues got messages in a period. A period's partition is read
for two periods, so no read meets an expired mark."""
_encode = msgspec.json.Encoder().encode


class CassandraCoordination:
    """Implements `Coordination` over the session of an open store. Belongs to one event loop."""

    def __init__(self, session: Session, clock: Clock) -> None:
        self._session = session
        self._clock = clock
        self._nodes = Definitions(Node)
        self._server_lists = Definitions(ServerList)
        self._seen: dict[UUID, int] = {}
        """Stamp and minute of the news this node has heard."""
        self._minute = clock.now_ms() // MINUTE_MS
        self._marked_us: dict[cql.Row, int] = {}
        """The write timestamps of the dirty marks that were read last, by key."""
        self._renewed: deque[tuple[str, str]] = deque(maxlen=RENEWED_KEPT)
        """Name and holder of the leases that were renewed last. Their next renewal needs no read."""

    @property
    def datacenter(self) -> str:
        """This node's data centre."""
        return self._session.datacenter

    async def now_ms(self) -> int:
        return await store_ms(self._session)

    async def is_reached(self) -> bool:
        asked = [self._session.read(cql.PROBE, ("probe", str(number))) for number in range(PROBES)]
        answers = await asyncio.gather(*asked, return_exceptions=True)
        return not all(isinstance(answer, CqsError) for answer in answers)

    async def beat(self, node: Node, ttl_ms: int) -> None:
        values = (self.datacenter, node.incarnation, _encode(node).decode(), _ttl_s(ttl_ms))
        await self._session.write([Write(cql.BEAT, values)])

    async def nodes(self, datacenter: str = "") -> list[Node]:
        return in_order(self._nodes.all(await self._session.read(cql.READ_NODES, (datacenter or self.datacenter,))))

    async def publish_digest(self, digest: str, as_of_ms: int, ttl_ms: int) -> None:
        await self._session.write(
            [Write(cql.SAVE_DIGEST, (self._digest_key, digest, as_of_ms * 1_000, _ttl_s(ttl_ms)))]
        )

    async def read_digest(self) -> str | None:
        rows = whole(await self._session.read(cql.READ_DIGEST, (self._digest_key,)))
        return rows[0][0] if rows else None

    @property
    def _digest_key(self) -> str:
        """The key of the heartbeats' digest: a partition of its own."""
        return f"digest of {self.datacenter}"

    async def lead(self, name: str, holder: str, ttl_ms: int) -> bool:
        """Takes or renews a leadership's lease. While another holds the lease, this costs one read and no Paxos round.
        The read can only refuse: a lease is granted by a conditional write alone."""
        if (name, holder) in self._renewed:
            self._renewed.remove((name, holder))
        elif any(known != holder for (known,) in whole(await self._session.read(cql.READ_LEAD, (name,)))):
            return False
        ttl_s = _ttl_s(ttl_ms)

        async def renew() -> bool:
            return (await self._decide(Write(cql.RENEW_LEAD, (ttl_s, holder, name, holder))))[0]

        if await renew():
            self._renewed.append((name, holder))
            return True
        return (await decide(self._session, [Write(cql.TAKE_LEAD, (name, holder, ttl_s))], renew))[0]

    async def resign(self, name: str, holder: str) -> None:
        await self._decide(Write(cql.RESIGN_LEAD, (name, holder)))

    async def read_server_list(self) -> ServerList | None:
        return self._decode_server_list(await self._read_server_list())

    async def replace_server_list(self, servers: ServerList) -> bool:
        before, text = await self._read_server_list(), _encode(servers).decode()
        known = self._decode_server_list(before)
        if servers.revision != (known.revision if known else 0) + 1:
            return False
        name = self._server_list_name
        write = Write(cql.REPLACE_META, (text, name, before)) if known else Write(cql.FIRST_META, (name, text))

        async def is_ours() -> bool:
            return await self._read_server_list() == text

        return (await decide(self._session, [write], is_ours))[0]

    @property
    def _server_list_name(self) -> str:
        return f"redis servers {self.datacenter}"

    async def _read_server_list(self) -> str | None:
        rows = whole(await self._session.read(cql.READ_META, (self._server_list_name,)))
        return rows[0][0] if rows else None

    def _decode_server_list(self, text: str | None) -> ServerList | None:
        return None if text is None else self._server_lists.one(text, self._server_list_name)

    async def home(self, queue_uid: int, shard: int) -> Home | None:
        return await self._read_home(queue_uid, shard, PLAIN)

    async def home_everywhere(self, queue_uid: int, shard: int) -> Home | None:
        return await self._read_home(queue_uid, shard, MESSAGES)

    async def _read_home(self, queue_uid: int, shard: int, profile: str) -> Home | None:
        rows = whole(await self._session.read(cql.READ_HOME, (queue_uid, shard), profile))
        if not rows:
            return None
        datacenter, epoch, taken_us = rows[0]
        return Home(queue_uid, shard, datacenter, epoch, taken_us // 1_000)

    async def take_home(self, queue_uid: int, shard: int, known: Home | None) -> Home | None:
        datacenter, epoch = self.datacenter, 1 if known is None else known.epoch + 1
        if known is None:
            write = Write(cql.FIRST_HOME, (queue_uid, shard, datacenter, 1))
        else:
            condition = (queue_uid, shard, known.datacenter, known.epoch)
            write = Write(cql.MOVE_HOME, (datacenter, epoch, *condition))

        async def present() -> Home | None:
            home = await self.home(queue_uid, shard)
            return home if home is not None and (home.datacenter, home.epoch) == (datacenter, epoch) else None

        async def is_ours() -> bool:
            return await present() is not None

        is_taken, _ = await decide(self._session, [write], is_ours)
        return await present() if is_taken else None

    async def mark_dirty(self, mark: DirtyMark, datacenter: str = "") -> None:
        low, high = mark.low_address, mark.high_address
        addresses = (ids.key_of(low), ids.tail_of(low), ids.key_of(high), ids.tail_of(high))
        await self._session.write([Write(cql.MARK_DIRTY, (datacenter or self.datacenter, *_key_of(mark), *addresses))])

    async def dirty_marks(self) -> list[DirtyMark]:
        rows = whole(await self._session.all(cql.READ_DIRTY, (self.datacenter,)))
        self._marked_us = {row[:4]: row[-1] for row in rows}
        return [
            DirtyMark(
                storage_id=storage_id,
                shard=shard,
                node=node,
                since_ms=since_ms,
                low_address=ids.pack(low_at, low_tail),
                high_address=ids.pack(high_at, high_tail),
            )
            for storage_id, shard, node, since_ms, low_at, low_tail, high_at, high_tail, _ in rows
        ]

    async def repaired(self, mark: DirtyMark) -> None:
        key = _key_of(mark)
        stamp = max((self._clock.now_ms() + REMOVAL_AHEAD_MS) * 1_000, self._marked_us.get(key, 0))
        await self._session.write([Write(cql.CLEAN, (stamp, self.datacenter, *key))])

    async def mark_active(self, storage_id: int, period: int) -> None:
        await self._session.write([Write(cql.MARK_ACTIVE, (f"{_ACTIVE} {period}", storage_id, _ACTIVE_TTL_S))])

    async def activity_marks(self, period: int) -> set[int]:
        return {storage_id for (storage_id,) in await self._session.all(cql.READ_ACTIVE, (f"{_ACTIVE} {period}",))}

    async def announce(self, news: Announcement) -> None:
        minute = self._clock.now_ms() // MINUTE_MS
        await self._session.write([Write(cql.ANNOUNCE, (minute, news.kind, news.subject))])

    async def read_announcements(self) -> list[Announcement] | None:
        now = self._clock.now_ms() // MINUTE_MS
        first = self._minute - LOOK_BACK_MINUTES
        is_too_long = now - first > MINUTES_MAX
        fresh: list[Announcement] = []
        seen: dict[UUID, int] = {}
        minutes = range(now - LOOK_BACK_MINUTES if is_too_long else first, now + LOOK_BACK_MINUTES + 1)
        for minute, stamps in sorted((await self._find_unseen(minutes)).items()):
            for stamp, one in await self._read_news(minute, stamps):
                seen[stamp] = minute
                fresh.append(one)
        self._minute = now
        self._seen |= seen  # Only now, when all was read: minutes are partitions, and one may be out of reach.
        self._seen = {stamp: minute for stamp, minute in self._seen.items() if minute >= now - 2 * LOOK_BACK_MINUTES}
        return None if is_too_long else fresh

    async def _find_unseen(self, minutes: range) -> dict[int, list[UUID]]:
        """Returns the stamps of the news that this node has not heard, by minute. During an outage there may be a lot
        of news, so only these are read in full."""
        unseen: dict[int, list[UUID]] = {}
        for asked in cql.split_keys(minutes, cql.PARTITION_KEYS_MAX):
            for minute, stamp in await self._session.all(cql.NEWS_STAMPS, (asked,)):
                if stamp not in self._seen:
                    unseen.setdefault(minute, []).append(stamp)
        return unseen

    async def _read_news(self, minute: int, unseen: list[UUID]) -> list[tuple[UUID, Announcement]]:
        found: list[tuple[UUID, Announcement]] = []
        for asked in cql.split_keys(unseen):
            rows = whole(await self._session.read(cql.READ_NEWS, (minute, asked)))
            found += [(stamp, Announcement(kind, subject)) for stamp, kind, subject in rows]
        return found

    async def _decide(self, write: Write) -> tuple[bool, object]:
        async def maybe() -> bool:
            return False

        return await decide(self._session, [write], maybe)


def _key_of(mark: DirtyMark) -> tuple[object, ...]:
    return mark.storage_id, mark.shard, mark.node, mark.since_ms


def _ttl_s(ttl_ms: int) -> int:
    return max(1, ttl_ms // 1_000)
