"""Notices that the keyspace of a running node was dropped, emptied or created anew, or has an unknown version.

Cassandra accepts a node's prepared writes for any keyspace of the same name, where they belong to no queue. So the node
reads the keyspace's secret and version once in each heartbeat's time.

    the keyspace                 the node
    ────────────                 ────────
    is dropped                   finds no table: refuses calls until it reads its secret again
    gets new tables              finds no secret, or another one: refuses calls until it is restarted
    is restored, with the secret still refuses, since its queues and caches are newer than the backup
    gets a higher version        (while the node is paused or cut off) refuses calls until it is upgraded

A missing table alone is not final, since a Cassandra node that has just joined may not know the schema yet.
"""

import re
from collections.abc import Callable

import structlog

from cqs.errors import StoreUnavailable
from cqs.model.features import SHARED_VERSIONS
from cqs.store.cassandra import schema
from cqs.store.cassandra.options import Options
from cqs.store.cassandra.statements import READ_TWO_META, whole
from cqs.store.cassandra.store import CassandraStore
from cqs.util.loops import DONE, Loop, Sleep

CHECK_S = 1.0
_NO_TABLE = re.compile("does not exist|unconfigured table", re.IGNORECASE)
_log = structlog.get_logger("cqs.store")


class KeyspaceWatch:
    """Compares the keyspace with the one that an open store began with. Belongs to one event loop."""

    def __init__(self, store: CassandraStore, options: Options) -> None:
        self._store, self._place = store, f"Keyspace {options.keyspace} at {options.place}"
        self._refusal = ""
        self._tell: Callable[[str], object] = str

    def subscribe(self, tell: Callable[[str], None]) -> None:
        """Tells this function, at once and after each check, why this node may not serve, as sentences; "" = it may."""
        self._tell = tell
        tell(self._refusal)

    def build_loop(self) -> Loop:
        return Loop("keyspace check", "A keyspace that was created anew is not noticed.", self.check, CHECK_S)

    async def check(self) -> Sleep | None:
        """Reads the secret and the version once. An outage changes nothing here, and the heartbeat reports it."""
        try:
            rows = whole(await self._store.session.read(READ_TWO_META, (schema.SECRET_NAME, schema.VERSION_NAME)))
            found = {row[0]: row[1] for row in rows}
            if found.get(schema.SECRET_NAME) == (await self._store.secret()).hex():
                version = found.get(schema.VERSION_NAME)
                is_known = version is None or version in map(str, SHARED_VERSIONS)
                self._refuse("" if is_known else f"{self._place} has schema version {version} now. Upgrade this node.")
                return None
        except StoreUnavailable as error:
            if _NO_TABLE.search(str(error)):
                self._refuse(f"{self._place} is missing. Restore it, and restart this node.")
            return None
        self._refuse(
            f"{self._place} was emptied or created anew, and the queues, messages and keys that this node has served "
            "from it are gone. Restore it, and restart this node."
        )
        _log.error("store_replaced", reason=self._refusal)
        return DONE

    def _refuse(self, refusal: str) -> None:
        self._refusal = refusal
        self._tell(refusal)
