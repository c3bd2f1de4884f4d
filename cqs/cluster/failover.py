"""Takes a failed cache server out of use, and back in when it has been well for a while (the EQS paper's failover). The
stored list of servers records each as "in" or "out", and only those that are in hold queues.

    in ──most serving nodes have not reached it for DOWN_S, and another server is well──► out
    ▲                                                                                      │
    └── all have reached it for QUIET_S, doubled for each recent outage ◄──────────────────┘
        or most reach it, and no server that is in is well

Servers that stall together return together, but the heartbeats may tell of one before the other. So a server must
also have been down for ALONE_S, in total, while another was not:

    x  ── stalled ────────────────────┤ reached
    y  ── stalled ──────────────────────────┤ reached
                                        ▲ y has been down for DOWN_S, and x is well: y's queues would move

Every node watches, and the first by name writes. The write is conditional, so this needs no lease; waiting for the
leader's to expire would delay the failover if the leader died with the server. The report of a loss, the decision and
the new list each wait for a heartbeat, so a node that has just lost a server beats faster.
"""

from collections.abc import Sequence

import msgspec
import structlog

from cqs.cache.router import Router
from cqs.model.sharding.server_list import ListedServer, ServerList, ServerState
from cqs.store.coordination import Coordination, Node
from cqs.util.clock import Clock
from cqs.util.retry import Backoff

DOWN_S, ALONE_S = 3.0, 1.5
EXPECTED_S = 2 * DOWN_S
"""For this long after it has lost a server, a node expects a failover."""
QUIET_S, QUIET_S_MAX = 30.0, 1_800.0
FORGIVEN_MS = 3_600_000
"""The outages of a server that has been in for this long no longer count."""
_log = structlog.get_logger("cqs.servers")


def filter_serving(nodes: Sequence[Node]) -> list[Node]:
    """Returns the nodes whose reports on the cache servers count: they serve, and use the list."""
    return [node for node in nodes if node.is_open and node.servers]


def find_unreaching(nodes: Sequence[Node], name: str) -> list[Node]:
    """Returns the nodes that do not reach this server, or have not tried yet."""
    return [node for node in nodes if name in node.lost or name not in node.run_ids]


class Failover:
    """Takes a Redis server out of use when most nodes cannot reach it, and back in when it has recovered. Belongs to
    one event loop."""

    def __init__(self, coordination: Coordination, clock: Clock, router: Router) -> None:
        self._coordination = coordination
        self._clock = clock
        self._router = router
        self._down_s: dict[str, float] = {}
        """Since when most nodes have not reached each server, by the monotonic clock."""
        self._healthy_s: dict[str, float] = {}
        """Since when all nodes have reached each server."""
        self._alone_s: dict[str, float] = {}
        """How long each server has been down while another server in use was up."""
        self._any_up_s: float | None = None
        """The time of the last observation, or None if all servers in use were down then."""
        self._lost_s: dict[str, float] = {}
        """Since when this node has not reached each server that is in."""

    @property
    def is_expected(self) -> bool:
        """Whether this node has just lost a server that is in, and reaches another that could take its queues."""
        has_other = len(self._lost_s) < len(self._router.list.select(ServerState.IN))
        return has_other and any(self._clock.monotonic_s() - at_s < EXPECTED_S for at_s in self._lost_s.values())

    async def step(self, me: Node, nodes: Sequence[Node]) -> None:
        """Takes servers out or in, by what one heartbeat's live nodes report. `nodes` are in order of their names.
        Raises StoreUnavailable, OutcomeUnknown."""
        servers, serving = self._router.list, filter_serving(nodes)
        self._observe(servers, serving)
        lost = [name for name in me.lost if name in servers.select(ServerState.IN)]
        self._lost_s = {name: self._lost_s.get(name, self._clock.monotonic_s()) for name in lost}
        is_mine = [node.name for node in serving[:1]] == [me.name] and not self._router.refusal
        changed = self._choose(servers) if is_mine else []
        if changed and await self._coordination.replace_server_list(servers.revise(changed)):
            for server in changed:
                _log.warning(
                    "redis_taken_out" if server.state is ServerState.OUT else "redis_taken_in", server=server.name
                )

    def _observe(self, servers: ServerList, nodes: Sequence[Node]) -> None:
        now_s = self._clock.monotonic_s()
        counts = {name: len(find_unreaching(nodes, name)) for name in servers.listed}
        self._down_s = {name: self._down_s.get(name, now_s) for name, count in counts.items() if 2 * count > len(nodes)}
        self._healthy_s = {name: self._healthy_s.get(name, now_s) for name, count in counts.items() if not count}
        is_any_up = any(name not in self._down_s for name in servers.select(ServerState.IN))
        passed_s = now_s - self._any_up_s if is_any_up and self._any_up_s is not None else 0.0
        self._alone_s = {name: self._alone_s[name] + passed_s if name in self._alone_s else 0 for name in self._down_s}
        self._any_up_s = now_s if is_any_up else None

    def _choose(self, servers: ServerList) -> list[ListedServer]:
        """Returns the servers whose state must change, as they will be."""
        now_s, now_ms = self._clock.monotonic_s(), self._clock.now_ms()
        inside, outside = servers.select(ServerState.IN).values(), servers.select(ServerState.OUT).values()
        failed = [server for server in inside if now_s - self._down_s.get(server.name, now_s) >= DOWN_S]
        back = [server for server in outside if now_s - self._healthy_s.get(server.name, now_s) >= _quiet_s(server)]
        if failed and all(server.name in self._down_s for server in inside):
            back = [server for server in outside if server.name not in self._down_s]
            if not back:
                return []
        else:
            failed = [server for server in failed if self._alone_s[server.name] >= ALONE_S]
        return [
            *(_take_out(server, now_ms) for server in failed),
            *(msgspec.structs.replace(server, state=ServerState.IN, since_ms=now_ms) for server in back),
        ]


def _take_out(server: ListedServer, now_ms: int) -> ListedServer:
    outages = server.outages if now_ms - server.since_ms < FORGIVEN_MS else 0
    return msgspec.structs.replace(server, state=ServerState.OUT, since_ms=now_ms, outages=outages + 1)


def _quiet_s(server: ListedServer) -> float:
    return Backoff(QUIET_S, QUIET_S_MAX).compute_s(max(server.outages, 1))
