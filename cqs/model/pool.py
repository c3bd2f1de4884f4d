"""The settings of a pool. A pool is a standard queue whose tenants take turns, so that one tenant's backlog does not
hold up the others (the QuiCK paper). Within a tenant, its zones take turns.

    pool ─┬─ tenant acme ─┬─ zone acme/user-17     messages by priority, then by vesting time
          │               └─ zone acme/user-90
          └─ tenant ""  ──── zone ""               local items: messages without a group

A zone is a message group, and its tenant the part of its name before the first `/`. Neither is created or deleted. A
message's vesting time is when it becomes ready. A sender may give a message a key, which keeps duplicates out of its
zone.

A pool's message has no FIFO sequence number. Its `sequence` holds the priority in the last decimal digit, and a digest
of the key in the other digits. So the cache can be filled without reading any attributes. 0 means the default priority
and no key, which suits messages that were sent before their queue became a pool.
"""

from hashlib import blake2b

import msgspec

PRIORITY_DEFAULT, PRIORITY_MAX = 5, 9
DELIVER_AT = "cqs.deliver-at"
"""The message attribute with the time at which a job is due. The error that refuses its value names it."""
KEY_LENGTH_MAX = 256
WEIGHT_MAX = 100
_DIGEST_MAX = 1 << 59


class TenantLimits(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Holds the limits that are set for one tenant. None stands for the pool's default, and 0 for no limit.
    `concurrency` counts messages in flight, `rate` deliveries a second."""

    weight: int | None = None
    concurrency: int | None = None
    rate: int | None = None
    is_paused: bool | None = None


class Limits(msgspec.Struct, frozen=True):
    """Holds the limits in effect for a tenant."""

    weight: int
    concurrency: int
    rate: int
    is_paused: bool


_DEFAULTS = TenantLimits()


class Pool(msgspec.Struct, frozen=True, kw_only=True):
    """Holds a pool's settings; 0 = no limit. `version` is above 0 and grows with each change."""

    version: int = 1
    dequeue_max: int = 1
    """How many messages a zone delivers in one turn."""
    zone_concurrency: int = 0
    tenant_concurrency: int = 0
    tenant_rate: int = 0
    tenants: dict[str, TenantLimits] = {}
    """The tenants that have limits of their own, by name."""

    def get_limits(self, tenant: str) -> Limits:
        own = self.tenants.get(tenant, _DEFAULTS)
        return Limits(
            own.weight or 1,
            self.tenant_concurrency if own.concurrency is None else own.concurrency,
            self.tenant_rate if own.rate is None else own.rate,
            bool(own.is_paused),
        )

    def is_limited(self, tenant: str) -> bool:
        """Returns whether a pause or a limit may hold up the tenant's messages."""
        limits = self.get_limits(tenant)
        return bool(limits.is_paused or limits.concurrency or limits.rate or self.zone_concurrency)

    @property
    def may_block(self) -> bool:
        """Returns whether a message in flight can hold up others."""
        return bool(self.zone_concurrency or self.tenant_concurrency or self.tenants)


class Selection(msgspec.Struct, frozen=True, kw_only=True):
    """Selects some of a pool's zones: those that match all fields. `prefix` is of the zone's whole name."""

    tenant: str | None = None
    zone: str | None = None
    prefix: str = ""


def name_dead_letter_queue(pool: str) -> str:
    """Returns the name of the dead-letter queue that CQS creates for a pool. A queue's name has up to 80 characters."""
    return f"{pool[:75]}-dead"


def tenant_of(zone: str | None) -> str:
    return zone.partition("/")[0] if zone else ""


def pack_sequence(priority: int, key: str | None) -> int:
    """Packs a message's priority and the digest of its key into its `sequence`."""
    digest = 0 if key is None else int.from_bytes(blake2b(key.encode(), digest_size=8).digest()) % _DIGEST_MAX + 1
    return digest * 10 + (priority - PRIORITY_DEFAULT) % 10


def unpack_priority(sequence: int) -> int:
    return (sequence + PRIORITY_DEFAULT) % 10


def unpack_digest(sequence: int) -> int:
    """Returns the digest of the message's key, or 0 if it has no key."""
    return sequence // 10
