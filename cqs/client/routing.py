"""Chooses the cluster node for a call on a queue's messages, so that the call bypasses the load balancer ("zero hop").
Does no I/O itself.

The view is the client's list of the cluster's nodes. Each response carries a view version, which changes with that
list. The producer is the client's name, by default its host and process id.

    call ──► endpoint ──► the response has a view version ──► in the background: DescribeCluster at the endpoint,
                                                              then at each node, to see that it is the one named
    call ──► the first usable node in the rank of (queue, producer); without one, the endpoint

Any node serves any queue, so a stale view is only slower, and no call waits for a new one. A server that sends no
version (embedded, strict, Amazon's) is never asked.

A process sends and receives at the same node, and a node wakes its own waiting receives first. Ranking by the queue
alone would keep every wake-up in one process, but also all calls of a hot queue.

Sends to a FIFO queue are ranked by the queue alone: one node joins them into one conditional write, where two would
race for the sequence. Its receives stay spread, since a node that is cut off from Redis answers them as empty, without
an error, and would hold up the whole queue.
"""

import functools
import math
import os
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from time import monotonic

from cqs.client.errors import CallFailed
from cqs.client.options import Settings
from cqs.errors import ConfigError
from cqs.model.queue import is_fifo_url, name_of_url
from cqs.model.sharding.rendezvous import Ring
from cqs.shapes.cluster import DescribeClusterResult
from cqs.util.net import parse_address

REFRESH_S_MIN = 1.0
"""The least time between two refreshes, whatever versions arrive."""
RETRY_S = 30.0
"""The time until a node that could not be used, or an endpoint that refused to name the nodes, is asked again."""
VIEW_S_MAX = 30.0
"""A view that no response has confirmed for this long is not used: its addresses may have new owners."""
_RANKS_CACHED_MAX = 4_096
Describe = Callable[[Settings], Awaitable[DescribeClusterResult]]


@dataclass(slots=True)
class _Node:
    settings: Settings
    worker_ids: list[str]
    is_usable: bool = False
    """While it is false, the node's calls go to the next node in rank."""
    probe_s: float = 0.0
    """The time at which to probe the node again, while it is not usable."""


class Routes:
    """Keeps a client's view of a cluster's nodes, and chooses the node for each call. Threads may share it, if only one
    refreshes at a time: a lost update costs one call a detour."""

    def __init__(self, given: Settings) -> None:
        self._given = given
        self._producer = given.producer or f"{socket.gethostname()} {os.getpid()}"
        self._nodes: dict[str, _Node] = {}
        """The nodes by URL, without those that drain. The dictionary is replaced, never changed."""
        self._version = ""
        self._confirmed_s = self._earliest_s = -math.inf
        self._due_s = math.inf

    @property
    def is_refresh_due(self) -> bool:
        return max(self._due_s, self._earliest_s) <= monotonic()

    def list_endpoints(self) -> list[str]:
        """Returns the URLs that calls may go to."""
        return [self._given.endpoint, *self._nodes]

    def pick(self, queue_url: str, *, is_send: bool = False) -> Settings:
        """Returns the usable node that ranks first for this queue and producer, or else the given endpoint."""
        nodes = self._nodes
        if nodes and monotonic() - self._confirmed_s < VIEW_S_MAX:
            producer = "" if is_send and is_fifo_url(queue_url) else self._producer
            for url in _rank(tuple(nodes), name_of_url(queue_url), producer):
                if (node := nodes[url]).is_usable:
                    return node.settings
        return self._given

    def note_version(self, version: str) -> None:
        """Takes a response's view version, which confirms the view or makes a refresh due. It is empty if the response
        had none."""
        if version == self._version:
            self._confirmed_s = monotonic()
        elif version:
            self._due_s = -math.inf

    def note_failure(self, route: Settings) -> None:
        """Avoids a node until it has answered a probe, and makes a refresh due."""
        if route is not self._given and (node := self._nodes.get(route.endpoint)):
            node.is_usable = False
        if self._nodes:
            self._due_s = -math.inf

    async def refresh(self, describe: Describe) -> None:
        """Reads the view, and probes the nodes that are not in use. Raises no CallFailed."""
        self._earliest_s = monotonic() + REFRESH_S_MIN
        try:
            self._adopt(await self._read_view(describe))
        except CallFailed as error:
            self._earliest_s = monotonic() + (REFRESH_S_MIN if error.is_transient else RETRY_S)
            return
        self._due_s = math.inf
        for node in self._nodes.values():
            if not node.is_usable and node.probe_s <= monotonic():
                node.is_usable = await self._probe(node, describe)
                node.probe_s = 0.0 if node.is_usable else monotonic() + RETRY_S
        self._due_s = min([self._due_s, *(node.probe_s for node in self._nodes.values() if not node.is_usable)])

    async def _read_view(self, describe: Describe) -> DescribeClusterResult:
        """Reads the list of nodes from the endpoint, else from a node in use: the endpoint may be a node that died.
        Raises CallFailed."""
        try:
            return await describe(self._given)
        except CallFailed:
            for node in self._nodes.values():
                if node.is_usable:
                    with suppress(CallFailed):
                        if (view := await describe(node.settings)).worker_id in node.worker_ids:
                            return view
            raise

    def _adopt(self, view: DescribeClusterResult) -> None:
        nodes = {}
        for listed in view.nodes:
            if not listed.draining and (settings := admit(self._given, listed.url)):
                known = self._nodes.get(settings.endpoint)
                is_same = known is not None and known.worker_ids == listed.worker_ids
                nodes[settings.endpoint] = known if known and is_same else _Node(settings, listed.worker_ids)
        self._nodes, self._version, self._confirmed_s = nodes, view.view_version, monotonic()

    async def _probe(self, node: _Node, describe: Describe) -> bool:
        """Asks a node who it is, and returns whether it can be used. Behind NAT, its address may be that of another
        cluster's node, which must get no message."""
        try:
            view = await describe(node.settings)
        except CallFailed:
            return False
        return view.ready and view.worker_id in node.worker_ids


def admit(given: Settings, url: str) -> Settings | None:
    """Returns the settings for a node that the endpoint `given` has listed, or None if credentials may not go there. An
    HTTPS endpoint may not name an HTTP node, and a remote endpoint may not name a loopback or link-local address."""
    try:
        node = given.redirect(url)
    except ConfigError:
        return None
    is_weaker = given.tls is not None and node.tls is None
    return None if is_weaker or (_is_local(node.host) and not _is_local(given.host)) else node


def _is_local(host: str) -> bool:
    with suppress(OSError):
        host = socket.inet_ntoa(socket.inet_aton(host))  # Also reads 127.1 and 0x7f000001, as the resolver does.
    if (address := parse_address(host)) is None:
        return host.rstrip(".").rpartition(".")[2] == "localhost"
    return address.is_loopback or address.is_unspecified or address.is_link_local


@functools.lru_cache(maxsize=_RANKS_CACHED_MAX)
def _rank(urls: tuple[str, ...], queue: str, producer: str) -> list[str]:
    return Ring(dict.fromkeys(urls, 1)).rank(f"{queue} {producer}".encode(errors="replace"))
