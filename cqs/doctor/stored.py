"""Reads what a starting server would find in its store, which a server may be using."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from cqs.clock import Clock
from cqs.config import Config
from cqs.errors import ConfigError, StoreUnavailable
from cqs.identity import Identities
from cqs.queue import Queue
from cqs.runtime.backends import cassandra_options, resolve_data_dir
from cqs.sharding.server_list import ServerList
from cqs.store.sqlite import probe as sqlite_probe
from cqs.topic import Topic


class Stored(NamedTuple):
    queues: list[Queue]
    identities: Identities
    topics: Sequence[Topic] = ()
    servers: ServerList | None = None
    """A cluster's list of Redis servers."""


async def read_stored(config: Config, clock: Clock) -> Stored | None:
    """Changes nothing. None if the store can't be read, which its own checks explain."""
    if config.storage.is_in_memory:
        return Stored([], Identities(version=0))
    try:
        if not config.backends.cassandra:
            return Stored(*sqlite_probe.read_definitions(resolve_data_dir(config.storage)))
        options = cassandra_options(config.backends)
        from cqs.store.cassandra import probe as cassandra_probe

        return Stored(*await cassandra_probe.read_definitions(options, clock))
    except (ConfigError, StoreUnavailable):
        return None
