"""Finds out whether a failover of PostgreSQL could lose commits, because they need not wait for a replica.

A replica is whatever could be promoted. Subscribers of logical replication and the programs that make backups are none,
but PostgreSQL takes their confirmations too, if `synchronous_standby_names` has their names or `*`:

    primary ──► subscriber    confirms the commit, which is acknowledged
            └─► replica       lags, and is promoted without it

An unused slot may be a replica's or a backup program's. It counts as a replica only if it holds back the vacuum, which
nothing else asks for.

Only members of pg_monitor see a receiver's state. For other users, its name decides whether it confirms commits.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple

from cqs.store.postgres.connection import Connection, Pool
from cqs.store.risks import Risk

VIEWS = ("pg_stat_replication", "pg_stat_activity", "pg_replication_slots")
"""What `read_replication` reads. Every user may, unless an administrator has revoked that."""
OR_DISK_REPLICATED = "or set disk_replicated, if your provider replicates the disk"
_COPIERS = ("pg_basebackup", "barman_streaming_backup")
"""The default names of the programs that make base backups. They confirm no commits."""
_ARCHIVERS = ("pg_receivewal", "barman_receive_wal")
"""The default names of the programs that archive the write-ahead log."""
_READ = """SELECT current_setting('synchronous_standby_names'),
    ARRAY(
        SELECT (
            lower(sender.application_name),
            activity.datid IS NULL AND sender.application_name <> ALL ($1::text[] || $2::text[])
                AND sender.state IS DISTINCT FROM 'backup',
            coalesce(sender.sync_state <> 'async', sender.application_name <> ALL ($1::text[]))
        ) FROM pg_stat_replication sender JOIN pg_stat_activity activity USING (pid) ORDER BY pid
    ),
    ARRAY(
        SELECT (slot_name::text, xmin IS NOT NULL) FROM pg_replication_slots
        WHERE slot_type = 'physical' AND NOT active ORDER BY slot_name
    )"""


class Receiver(NamedTuple):
    """Describes a program to which the primary is sending its write-ahead log."""

    name: str
    is_replica: bool
    can_confirm: bool
    """If it is named, commits wait for it: now, or as soon as a receiver that is named before it is away."""


class Slot(NamedTuple):
    """Describes a physical replication slot that nobody uses now."""

    name: str
    is_replica: bool


class Replication(NamedTuple):
    """Holds a primary's `synchronous_standby_names`, its receivers, and its unused slots."""

    standby_names: str
    receivers: Sequence[Receiver] = ()
    idle_slots: Sequence[Slot] = ()

    @property
    def is_stalled(self) -> bool:
        """Whether commits wait for a receiver that is not connected."""
        return len(self._list_confirming()) < self._parse_names()[0]

    def find_risk(self) -> Risk | None:
        """Returns the risk, if a commit can be confirmed that every replica lacks."""
        needed, names = self._parse_names()
        slots = [f"the unused slot {one.name}" for one in self.idle_slots if one.is_replica]
        replicas = [one.name or "without a name" for one in self.receivers if one.is_replica] + slots
        others = [one.name for one in self._list_confirming() if not one.is_replica]
        may_have_replica = replicas or names - set(others)  # Any further name, or `*`, may mean a replica that is away.
        if len(others) < needed or not may_have_replica:
            return None
        loss = "so a failover loses acknowledged messages"
        if needed:
            listed = ", ".join(dict.fromkeys(name or "without a name" for name in others))
            return Risk(
                f"Receivers that are no replicas ({listed}) can confirm PostgreSQL's commits, {loss}",
                f"list only the names of replicas in synchronous_standby_names, and no *; {OR_DISK_REPLICATED}",
            )
        unused = "; or drop the slot, if its replica is gone for good" if slots else ""
        return Risk(
            f"PostgreSQL's replication is asynchronous ({', '.join(replicas)}), {loss}",
            f"name a replica in synchronous_standby_names{unused}; {OR_DISK_REPLICATED}",
        )

    def _list_confirming(self) -> list[Receiver]:
        _, names = self._parse_names()
        return [one for one in self.receivers if one.can_confirm and names & {"*", one.name}]

    def _parse_names(self) -> tuple[int, set[str]]:
        """Returns how many answers a commit needs, and from whom. The setting is
        `[[FIRST | ANY] number (] name, ... [)]`."""
        setting = self.standby_names.lower()
        numbered = re.fullmatch(r"\s*(?:first|any)?\s*([0-9]+)\s*\((.*)\)\s*", setting, re.DOTALL)
        needed, listed = (int(numbered[1]), numbered[2]) if numbered else (int(bool(setting)), setting)
        return needed, {quoted or bare for quoted, bare in re.findall(r'"([^"]*)"|([^\s,]+)', listed)}


async def read_replication(primary: Connection | Pool) -> Replication:
    """Reads the primary's present replication. Raises StoreUnavailable."""
    ((standby_names, receivers, idle_slots),) = await primary.query(_READ, _COPIERS, _ARCHIVERS)
    return Replication(standby_names, [Receiver(*one) for one in receivers], [Slot(*one) for one in idle_slots])
