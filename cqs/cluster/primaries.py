"""Chooses each cache server's primary: the one process, among those that its address leads to, that nodes may use.

During a failover the old primary and the promoted replica both take writes, and `localhost` is another process on each
machine. So the stored list names the primary by its run id, and the router refuses any other. A new primary is a new
server: its shards begin a new term, which no node serves until all have left the old one (`cqs.cluster.server_lists`).

    node A                              store                       node B
    ──────                              ─────                       ──────
    reconnects, reaches Q: refused      revision 1: primary P       serves from P
    announces Q ──────────────────────────────────────────────────► reconnects, reaches Q: refused
                                        revision 2: primary Q ◄──── most nodes reach Q
    B announces 2: fills on Q                                       A announces 2: serves from Q

That is safe whichever process is chosen. This module only tries to choose one that all nodes reach.
"""

from collections import Counter
from collections.abc import Sequence

from msgspec.structs import replace

from cqs.cache.router import Router
from cqs.model.sharding.server_list import ListedServer, ServerList, ServerState
from cqs.store.coordination import Node

RECONNECT_HEARTBEATS = 4
"""While nodes reach different processes, each reconnects at once and again after this many heartbeats. One that does
not reach the primary goes on doing so."""


class Reconnects:
    """Makes this node reconnect while other nodes reach another process by a server's name, since an open connection
    does not notice that its address has moved."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self._disagreements: dict[tuple[str, str], int] = {}
        """By a server's name and the process that this node reaches: the heartbeats at which others reached another."""
        self._pending: Counter[str] = Counter()
        """By name, for how many more heartbeats a reconnect counts as under way."""
        self.is_settled = True
        """Whether the nodes agree, or have had time to reconnect."""

    @property
    def run_ids(self) -> dict[str, str]:
        """The processes for this node's heartbeat. It keeps naming one while it reconnects, or a single node with a
        wrong address would silence all others, and win."""
        return {name: one.run_id for name, one in self._router.servers.items() if one.is_reached or self._pending[name]}

    def check(self, nodes: Sequence[Node]) -> None:
        """Compares the processes that this node reaches with those in one read of the heartbeats."""
        before, self._disagreements, self.is_settled = self._disagreements, {}, True
        for name, server in self._router.servers.items():
            others = {_get_process(node, name) for node in nodes} - {server.run_id}
            count = before.get((name, server.run_id), 0) if others else 0
            self._pending[name] = 0 if server.is_reached else max(0, self._pending[name] - 1)
            if server.is_reached and any(others):
                is_new = count <= RECONNECT_HEARTBEATS
                if count % RECONNECT_HEARTBEATS == 0 and (is_new or not self._router.is_usable(name)):
                    server.reconnect()
                    self._pending[name] = RECONNECT_HEARTBEATS
                self.is_settled &= not is_new
                count += 1
            self._disagreements[name, server.run_id] = count


def choose_primary(server: ListedServer, nodes: Sequence[Node]) -> str:
    """Returns the run id of the process that most nodes reach; a tie goes to the oldest node's."""
    voters = [node for node in nodes if _get_process(node, server.name)]
    voters.sort(key=lambda node: (node.started_ms, node.name))
    votes = Counter(node.run_ids[server.name] for node in voters)
    return max(votes, key=votes.__getitem__, default=server.primary)


def revise_primaries(servers: ServerList, nodes: Sequence[Node]) -> ServerList | None:
    """Returns the next revision if any primary changes. Shards keep their term if a primary is listed for the first
    time and no node reaches another."""
    changed, renewed = [], []
    for name, server in servers.listed.items():
        if (primary := choose_primary(server, nodes)) != server.primary:
            changed.append(replace(server, primary=primary))
            former = {server.primary, *(_get_process(node, name) for node in nodes)} - {primary}
            if any(former) and server.state is ServerState.IN:
                renewed.append(name)
    return servers.revise(changed, renewed) if changed else None


def _get_process(node: Node, name: str) -> str:
    """Returns the run id that the node reaches by this name, or "" if it reaches none."""
    return node.run_ids.get(name, "")
