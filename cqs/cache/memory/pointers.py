"""Decides whose turn it is in a pool, a queue whose tenants take turns (the QuiCK paper's top-level queue).

A zone is a message group, and its tenant is the group id up to the first `/`. Tenants wait in one line, and each
tenant's zones in another. A pointer is a place in such a line: bytes that sort in the order of service.

    tenants   initech   acme   hooli          by virtual time, then by arrival
                │        │       │
    zones     user-2   user-17  ...           each tenant's, by arrival
                       user-90

    a tenant's pointer   virtual time │ arrival number │ tenant's path
    a zone's pointer     tenant's path │ arrival number │ rest of the zone's path

Only what can be served has a pointer: a zone with a ready message and below its limit; a tenant with such a zone, not
paused, and below its limits. So the head of the line is always the answer, whatever else the pool holds.

Weights are stride scheduling: a tenant that has had its turn, or arrives, lines up STRIDE / weight after the tenant
that was served last. With equal weights that is round robin.

A tenant's rate spaces its deliveries as a queue's does (`cqs.cache.pace`). Each delivery opens a rate window. While the
next slot is in the future, the window holds the tenant out of line. Then it lasts for the slack, after which the last
slot no longer matters, and is forgotten.
"""

from cqs.cache import pace
from cqs.cache.interface import REOFFERED_MAX
from cqs.cache.memory.sorted_set import Deadlines, SortedSet
from cqs.cache.paths import END, cut_tenant, cut_zone, decode_name, encode_tenant
from cqs.model.pool import Limits, Pool

STRIDE = 55_440
"""The virtual time between two turns of a tenant of weight 1. It is divisible by every weight up to 12."""
_SLACK_MS = pace.SLACK_US // 1_000 + 1
_TIME_BYTES, _ARRIVAL_BYTES = 7, 6


class Pointers:
    """Decides which tenant and zone of a pool is served next, within their weights and limits. Tenants and zones are
    given as paths (`cqs.cache.paths`). `ready` and `in_flight` are the pool's own sets; call `offer` after each change
    to them."""

    def __init__(self, pool: Pool, ready: SortedSet, in_flight: SortedSet) -> None:
        self.pool = pool
        self._default_limits = pool.get_limits("")
        """The limits of every tenant, as long as no tenant has its own."""
        self.tenants, self.zones = SortedSet(), SortedSet()
        self.rate_windows = Deadlines()
        self._ready, self._in_flight = ready, in_flight
        self._pointer_by_path: dict[bytes, bytes] = {}
        self._paced_us: dict[bytes, int] = {}
        """The last slot of each tenant that has a rate window."""
        self._held: set[bytes] = set()
        self._arrivals = self._virtual_time = 0

    def __len__(self) -> int:
        return len(self._pointer_by_path)

    def head(self) -> bytes | None:
        """Returns the zone whose turn it is."""
        first = self.tenants.first()
        return None if first is None else self.list_zones(first[_TIME_BYTES + _ARRIVAL_BYTES :], 1)[0]

    def list_zones(self, tenant: bytes, limit: int) -> list[bytes]:
        """Returns the tenant's first zones in line."""
        return [tenant + pointer[len(tenant) + _ARRIVAL_BYTES :] for pointer in self.zones.page(tenant, b"", limit)]

    def can_serve(self, zone: bytes) -> bool:
        return zone in self._pointer_by_path and cut_tenant(zone) in self._pointer_by_path

    def offer(self, zone: bytes) -> None:
        """Puts the zone and its tenant in line if they can be served, and takes them out if not. A pointer that is
        already in line keeps its place."""
        tenant, limit = cut_tenant(zone), self.pool.zone_concurrency
        if self._ready.first(zone) is None or (limit and self._in_flight.count(zone) >= limit):
            self._withdraw(self.zones, zone)
        elif zone not in self._pointer_by_path:
            self._enter(self.zones, zone, tenant + self._number_arrival() + zone[len(tenant) :])
        self._offer_tenant(tenant)

    def end_turn(self, zone: bytes) -> None:
        """Ends the turn of the zone at the head: the next `offer` puts it and its tenant at the back."""
        tenant = cut_tenant(zone)
        self._virtual_time = int.from_bytes(self._pointer_by_path[tenant][:_TIME_BYTES])
        self._withdraw(self.zones, zone)
        self._withdraw(self.tenants, tenant)

    def count_delivery(self, zone: bytes, now_ms: int) -> None:
        """Uses a slot of the rate of the zone's tenant, if it has one."""
        tenant = cut_tenant(zone)
        if rate := self._get_limits(tenant).rate:
            interval_us = pace.compute_interval_us(rate)
            slot_us = self._paced_us[tenant] = pace.find_slot_us(self._paced_us.get(tenant, 0), interval_us, now_ms)
            next_ms = pace.round_up_ms(slot_us + interval_us)
            (self._held.add if next_ms > now_ms else self._held.discard)(tenant)
            self.rate_windows.discard(tenant)
            self.rate_windows.add(tenant, next_ms if next_ms > now_ms else now_ms + _SLACK_MS)

    def close_windows(self, now_ms: int, limit: int) -> int:
        """Ends up to `limit` rate windows that are over. Returns how many tenants can be served again."""
        unblocked = 0
        for tenant in self.rate_windows.pop_due(now_ms, limit):
            if tenant in self._held:
                self._held.remove(tenant)
                self.rate_windows.add(tenant, now_ms + _SLACK_MS)
                unblocked += self._offer_tenant(tenant)
            else:
                del self._paced_us[tenant]
        return unblocked

    def configure(self, pool: Pool) -> None:
        """Applies new settings of the pool. Tenants whose own limits changed line up anew. A changed default can only
        free or block those with messages in flight, so their zones are offered again."""
        old, self.pool = self.pool.tenants, pool
        self._default_limits = pool.get_limits("")
        changed = [name for name in old.keys() | pool.tenants.keys() if old.get(name) != pool.tenants.get(name)]
        for tenant in sorted(map(encode_tenant, changed)):
            self._withdraw(self.tenants, tenant)
            self._offer_tenant(tenant)
        after = b""
        for _ in range(REOFFERED_MAX):
            if (item := self._in_flight.first(after=after)) is None:
                break
            self.offer(cut_zone(item))
            after = cut_zone(item) + END

    def _offer_tenant(self, tenant: bytes) -> bool:
        """Adds or removes the tenant's pointer, as it can be served or not. Returns True if it was added."""
        limits = self._get_limits(tenant)
        if (
            limits.is_paused
            or self.zones.first(tenant) is None
            or (limits.concurrency and self._in_flight.count(tenant) >= limits.concurrency)
            or (limits.rate and tenant in self._held)
        ):
            self._withdraw(self.tenants, tenant)
        elif tenant not in self._pointer_by_path:
            time = self._virtual_time + STRIDE // limits.weight
            self._enter(self.tenants, tenant, time.to_bytes(_TIME_BYTES) + self._number_arrival() + tenant)
            return True
        return False

    def _get_limits(self, tenant: bytes) -> Limits:
        return self.pool.get_limits(decode_name(tenant)) if self.pool.tenants else self._default_limits

    def _number_arrival(self) -> bytes:
        self._arrivals += 1
        return self._arrivals.to_bytes(_ARRIVAL_BYTES)

    def _enter(self, line: SortedSet, path: bytes, pointer: bytes) -> None:
        self._pointer_by_path[path] = pointer
        line.add(pointer)

    def _withdraw(self, line: SortedSet, path: bytes) -> None:
        if (pointer := self._pointer_by_path.pop(path, None)) is not None:
            line.remove(pointer)
