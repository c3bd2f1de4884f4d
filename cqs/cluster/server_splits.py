"""Detects a name in the list of cache servers that leads two nodes to different servers: `localhost`, or an address
that failed over while one node kept its connection.

Nodes report which process they reach by each name. If two differ for SPLIT_HEARTBEATS, the older node reconnects, and
the newer one does not use the name until both reach the same process.
"""

from __future__ import annotations

from collections.abc import Sequence

from cqs.cache.router import Router
from cqs.store.coordination import Node, is_older

SPLIT_HEARTBEATS = 3


class ServerSplits:
    """Stops nodes from using different Redis processes under one server's name."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self._splits: dict[tuple[str, str, str, str], int] = {}
        """Heartbeats in a row at which a node reached, by a name, a process other than this node's."""

    @property
    def is_settled(self) -> bool:
        """Whether every difference has been seen for SPLIT_HEARTBEATS, and so is dealt with."""
        return all(count >= SPLIT_HEARTBEATS for count in self._splits.values())

    def check(self, me: Node, others: Sequence[Node]) -> None:
        """Compares the processes that this node reaches with those of `others`, from one read of the heartbeats."""
        before, self._splits = self._splits, {}
        for name, server in self._router.servers.items():
            required = ""
            for node in others:
                its = node.run_ids.get(name)
                if its is None or name in node.lost or server.run_id in ("", its):
                    continue
                split = node.incarnation, name, server.run_id, its
                count = self._splits[split] = before.get(split, 0) + 1
                if is_older(node, me) and count >= SPLIT_HEARTBEATS:
                    required = its
                elif count == SPLIT_HEARTBEATS:
                    server.doubt(its)
            server.keep_from(required)
