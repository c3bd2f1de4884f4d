"""Reads the heartbeats of all nodes, at a cost for each node that does not grow with their number.

In a small cluster every node reads them at every heartbeat. In a large one, about READERS nodes do so each second, in
turns, and publish a digest of what they found. The other nodes read only the digest. If it differs from their own, they
read all heartbeats:

    node A, in its turn                  store                    node B
    ───────────────────                  ─────                    ──────
    reads all: C is gone ──────────────► digest 2
                                         digest 2 ──────────────► has digest 1, so it reads all: C is gone

The digest leaves out what changes all the time: the time of a heartbeat, and the load. It also leaves out the store's
saturation, which must cause no reads. It expires, so if nobody publishes it, all nodes read all heartbeats.

Nodes that must not serve together never rely on the digest to see each other. A node whose heartbeat says something
new, or may have expired, must read all after writing it. So of two nodes, the one that changed last has seen what the
other one says now.
"""

from collections.abc import Sequence
from hashlib import blake2b

import msgspec

from cqs.store.coordination import Coordination, Node

READERS = 4
"""About this many nodes do a duty at a time, where nodes take turns."""
DIGEST_TTL_MS = 3_000


class Roster:
    """Reads the heartbeats of all nodes, or in a large cluster only their digest while that is unchanged. Belongs to
    one event loop. Coroutines raise StoreUnavailable, OutcomeUnknown."""

    def __init__(self, coordination: Coordination) -> None:
        self._coordination = coordination
        self._found: Sequence[Node] = ()
        self._digest = ""
        self._announced: Node | None = None
        """What this node's heartbeats have said since before a complete read."""
        self.is_recalled = False
        """Whether the last result came from an earlier read, so its times and loads are old."""

    @property
    def stride(self) -> int:
        """The number of turns after which a node has its next one; 1 in a small cluster."""
        return max(1, len(self._found) // READERS)

    def is_turn(self, name: str, number: int) -> bool:
        """Returns whether the turn with this number is the named node's."""
        return (number + sum(node.name < name for node in self._found)) % self.stride == 0

    async def read(self) -> Sequence[Node]:
        """Returns all heartbeats, from the store."""
        found = self._found = await self._coordination.nodes()
        self._digest, self.is_recalled = _compute_digest(found) if self.stride > 1 else "", False
        return found

    async def follow(self, me: Node, store_ms: int, *, may_recall: bool) -> Sequence[Node]:
        """Returns all heartbeats, after this node has written `me`. `store_ms` is the store's time before that write.
        With `may_recall`, the heartbeats need not be read if the digest shows no change."""
        announced, self._announced = self._announced, None
        is_same = may_recall and announced == _strip(me)
        is_spared = is_same and not self.is_turn(me.name, store_ms // 1_000)
        if is_spared and await self._coordination.read_digest() == self._digest:
            found, self.is_recalled = self._found, True
        else:
            found = await self.read()
            if self._digest:
                await self._coordination.publish_digest(self._digest, store_ms, DIGEST_TTL_MS)
        self._announced = _strip(me)
        return found


def _strip(node: Node) -> Node:
    """UNSET keeps a field out of the JSON, so a version that lacks the field computes the same digest."""
    return msgspec.structs.replace(node, beat_ms=0, load=None, is_store_saturated=msgspec.UNSET)


def _compute_digest(nodes: Sequence[Node]) -> str:
    return blake2b(msgspec.json.encode([_strip(node) for node in nodes]), digest_size=16).hexdigest()
