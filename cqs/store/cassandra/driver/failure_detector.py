"""Keeps requests from waiting for a node that has just died or hangs, which the driver and Cassandra take 10 to 20 s to
call down.

A node that hangs keeps its connection. So while requests wait, all nodes are pinged, and one that sends nothing in
time while most others do is a suspect until it sends something. Any bytes count, since on a busy node the ping waits
behind other requests, or is dropped. Suspects are asked last. Their connections stay open, so a wrong suspicion costs
little. When most nodes are silent, or this process was, there is no better node to ask.

Other requests are sent to a second node when the first is slow; a conditional write must not be. It is given up
instead, with an unknown outcome as after a timeout, and its caller finds out what became of it:

    its coordinator is a suspect
    it is slow just after a node was lost     two writes compete, the live replicas accept one each, and their
                                              coordinator waits 2 s for the third vote

It may be slow for other reasons, so the next write to that partition gets more time, and the third all it needs.
"""

import asyncio
from collections.abc import Callable, Iterator, Set
from contextvars import copy_context
from functools import partial
from itertools import filterfalse
from math import inf
from typing import Any, NamedTuple

from cassandra import OperationTimedOut
from cassandra.connection import ConnectionException
from cassandra.policies import DCAwareRoundRobinPolicy, TokenAwarePolicy
from cassandra.protocol import OptionsMessage

from cqs.store.cassandra.driver.reactor import LoopConnection, send_over, settle
from cqs.util.loops import DONE, Loop, Sleep

PING_S = 0.1
ANSWER_S = 0.3
SLOW_S = (0.4, 0.8, inf)
"""The time after which a conditional write counts as slow, by how many in a row were given up for that."""
LOST_S = 30.0
"""How long Cassandra may go on waiting for a node that was lost."""
NODES_MIN = 3
"""The smallest number of nodes among which any is suspected. With fewer, the remaining nodes are no majority."""


class GivenUp(OperationTimedOut):  # type: ignore[misc]
    """Raised when a conditional write was not waited for any longer. Unlike a timeout, it does not say that the next
    will fail."""


class SuspectsLast(TokenAwarePolicy):  # type: ignore[misc]
    """Keeps the driver's order of coordinators, replicas first, with the suspects moved to its end. A query with the
    attribute `may_ask` skips the hosts for which that function is false when their turn comes. One with a `tried_host`
    asks that after the others. No query goes to a host in `excluded`."""

    def __init__(self, datacenter: str, suspects: Set[Any], excluded: Set[Any] = frozenset()) -> None:
        super().__init__(DCAwareRoundRobinPolicy(datacenter))
        self._suspects = suspects
        self._excluded = excluded

    def make_query_plan(self, working_keyspace: str | None = None, query: Any = None) -> Iterator[Any]:
        plan: Iterator[Any] = super().make_query_plan(working_keyspace, query)
        if self._excluded and query is not None:
            plan = filterfalse(self._excluded.__contains__, plan)
        if (tried := getattr(query, "tried_host", None)) is not None:
            plan = iter(sorted(plan, key=lambda host: host == tried))
        if self._suspects:
            plan = iter(sorted(plan, key=self._suspects.__contains__))
        return filter(query.may_ask, plan) if hasattr(query, "may_ask") else plan


class _Conditional(NamedTuple):
    response: Any
    began_s: float
    patience: int
    """An index of SLOW_S."""


class FailureDetector:
    """Pings the nodes while requests wait, and marks as suspects those that do not answer. Belongs to the event loop of
    `reactor`."""

    def __init__(
        self,
        reactor: type[LoopConnection],
        pools: Callable[[], dict[Any, Any]],
        waiting: Callable[[], int],
        suspects: set[Any],
        now_s: Callable[[], float],
    ) -> None:
        """`pools`: by host of this data centre, the driver's pool, or None if it has no open one. `waiting`: how many
        requests wait. `suspects`: the set of hosts that this keeps up to date."""
        self._reactor = reactor
        self._list_pools = pools
        self._waiting = waiting
        self._suspects = suspects
        self._now_s = now_s
        self._conditionals: dict[asyncio.Future[Any], _Conditional] = {}
        self._given_up: dict[bytes, int] = {}
        """By partition, the patience with its next conditional write."""
        self._lost_s: float | None = None
        self.watching: asyncio.Task[None] | None = None
        self._context = copy_context()
        """The server's context, in which the pings run whoever starts them."""

    def watch(self) -> None:
        """Starts the pings. Call it when a request is about to wait, unless they run as `watching`."""
        effect = "Calls wait longer for a Cassandra node that has failed."
        self.watching = self._context.run(Loop("failure detector", effect, self._step, PING_S).start)

    def guard(self, waiter: asyncio.Future[Any], response: Any, *, is_local: bool) -> None:
        """Fails `waiter` with GivenUp when the conditional write of the driver's `response` is given up.
        `is_local`: it involves no other data centre, which would be a reason to be slow."""
        patience = self._given_up.pop(response.query.routing_key, 0) if is_local else -1
        self._conditionals[waiter] = _Conditional(response, self._now_s(), patience)
        waiter.add_done_callback(self._conditionals.pop)

    async def close(self) -> None:
        """Sends no more pings. Idempotent."""
        if self.watching is not None:
            self.watching.cancel()
            await asyncio.gather(self.watching, return_exceptions=True)

    async def _step(self) -> Sleep | None:
        if not self._waiting():
            self.watching = None
            return DONE
        await self.check()
        return None

    async def check(self) -> None:
        """Pings the nodes once, and acts on it. Takes at most ANSWER_S."""
        pools = self._list_pools()
        asked = {host: pool for host, pool in pools.items() if pool is not None and host not in self._suspects}
        if len(pools) < NODES_MIN or not asked:
            return
        pings = {host: self._ping(pool) for host, pool in asked.items()}
        await asyncio.wait(pings.values(), timeout=ANSWER_S)
        answered = sum(ping.done() and ping.result() for ping in pings.values())
        if answered == len(pools):
            self._lost_s = None
            self._given_up.clear()
        elif 2 * answered > len(pools):
            for host, ping in pings.items():
                if not ping.done():
                    self._suspects.add(host)
                    ping.add_done_callback(partial(self._clear_suspicion, host))
            self._give_up()

    def _ping(self, pool: Any) -> asyncio.Future[bool]:
        """Pings a node. The future becomes True when the node sends anything, and False when its connection ends."""
        ping: asyncio.Future[bool] = self._reactor.loop.create_future()

        def answered(answer: object) -> None:
            self._reactor.tell(not isinstance(answer, ConnectionException), ping)

        for connection in pool.get_connections():
            connection.heard = ping
        if not send_over(pool, OptionsMessage(), answered):
            ping.set_result(False)
        return ping

    def _clear_suspicion(self, host: Any, _: object) -> None:
        self._suspects.discard(host)

    def _give_up(self) -> None:
        now_s = self._now_s()
        if self._lost_s is None:
            self._lost_s = now_s
        is_just_lost = now_s - self._lost_s < LOST_S
        for waiter, (response, began_s, patience) in self._conditionals.items():
            if not self._suspects.isdisjoint(response.attempted_hosts):
                settle(waiter, GivenUp())
            elif is_just_lost and now_s - began_s >= SLOW_S[patience]:
                self._given_up[response.query.routing_key] = patience + 1
                settle(waiter, GivenUp())
