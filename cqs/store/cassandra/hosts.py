"""The hosts of the cluster, as the driver knows them."""

from __future__ import annotations

from typing import Any

from cassandra.cluster import Cluster, Session

from cqs.store.report import StoreHost


def hosts_of(cluster: Cluster) -> tuple[StoreHost, ...]:
    """By data centre and address. Queries no host: one of them notifies the driver of changes, and for hosts it has
    connections to, the driver knows by itself whether they answer. A host whose connection broke is not asked any more,
    but the driver calls it down only when one of its two threads has time, which may be after the outage."""
    sessions = tuple(cluster.sessions)
    found = [
        StoreHost(
            address=str(host.address),
            datacenter=host.datacenter or "",
            rack=host.rack or "",
            version=host.release_version or "",
            is_up=False if any(_is_down(session, host) for session in sessions) else host.is_up,
        )
        for host in cluster.metadata.all_hosts()
    ]
    return tuple(sorted(found, key=lambda host: (host.datacenter, host.address)))


def is_half_down(session: Session, datacenter: str) -> bool:
    """Whether half of that data centre's hosts or more are down, as `hosts_of` would tell. Cheap enough for each
    request."""
    down = [_is_down(session, host) for host in session.cluster.metadata.all_hosts() if host.datacenter == datacenter]
    return 2 * sum(down) >= len(down) > 0


def _is_down(session: Session, host: Any) -> bool:
    pool = session._pools.get(host)
    return host.is_up is False or (pool is not None and pool.is_shutdown)
