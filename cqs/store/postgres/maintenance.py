"""Deletes obsolete rows from PostgreSQL in the background: the messages of purged and deleted queues, and expired
claims of deduplication ids. It works in small steps, and not on the connection that commits sends.

A failing step is logged and tried again. Work that is unfinished at the end of a term, a server's time as the active
one, is found again in the next term. The space is then reclaimed by PostgreSQL's autovacuum.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress

import structlog

from cqs import ids
from cqs.clock import Clock
from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.invocation import WINDOW_MS
from cqs.store.dedup import EXPIRED_BATCH_MAX, Claims
from cqs.store.interface import DROPPED_KEPT_MS
from cqs.store.postgres.connection import Pool, Rows
from cqs.store.postgres.term import Term
from cqs.store.recent_sends import RecentSends
from cqs.util.aio import with_timeout

STEP_S, PRUNE_S = 1.0, 15.0
_log = structlog.get_logger("cqs.store")


class Maintenance:
    """Deletes garbage messages, expired claims and sends, and old records in one term. Belongs to the event loop."""

    def __init__(self, pool: Pool, term: Term, claims: Claims, recent_sends: RecentSends, clock: Clock) -> None:
        self._pool, self._term, self._claims, self._clock = pool, term, claims, clock
        self._recent_sends = recent_sends
        self._obsolete_sends: tuple[int, int] | None = None
        """The position and the time up to which the recent sends are being deleted."""
        self._garbage: dict[int, int] = {}
        """The storage ids of purged and deleted shards, each with the message id from which deleting goes on."""
        self._expired: list[int] = []
        self._wake = asyncio.Event()
        self._prune_s = 0.0
        self.size_bytes = float("nan")
        """The size of the tables and their indexes, as last measured."""

    def sweep(self, storage_ids: Iterable[int]) -> None:
        """Schedules the deletion of all messages of these storage ids."""
        self._garbage |= dict.fromkeys(storage_ids, 0)
        self._wake.set()

    async def run(self) -> None:
        """Repeats `step` until the term is over."""
        while not self._term.reason:
            self._wake.clear()
            try:
                if await self.step():
                    continue
            except (StoreUnavailable, OutcomeUnknown) as error:
                _log.warning("store_upkeep_failed", reason=str(error), retry_s=STEP_S)
            with suppress(TimeoutError):
                await with_timeout(STEP_S, self._wake.wait())

    async def step(self) -> bool:
        """Deletes one batch of each kind of obsolete rows, and measures the tables when that is due. Returns whether
        more may be left."""
        if (now_s := asyncio.get_running_loop().time()) >= self._prune_s:
            self._prune_s = now_s + PRUNE_S
            self._recent_sends.forget_old()
            self._obsolete_sends = self._recent_sends.start, self._clock.now_ms() - WINDOW_MS
            ((self.size_bytes,),) = await self._pool.call("measure_tables")
            await self._write("prune_records", self._clock.now_ms() - DROPPED_KEPT_MS)
        expired = self._expired = self._expired or self._claims.pop_expired().addresses
        if expired:
            await self._write("delete_claims", list(map(ids.key_of, expired)), list(map(ids.tail_of, expired)))
            self._expired = []
        if self._garbage:
            storage_id, first_id = next(iter(self._garbage.items()))
            ((last_id,),) = await self._pool.scan(
                "delete_garbage", self._term.token, storage_id, first_id, is_write=True
            )
            self._garbage.pop(storage_id, None)
            if last_id is not None:
                self._garbage[storage_id] = last_id + 1
        if self._obsolete_sends and not (await self._write("prune_sends", *self._obsolete_sends))[0][0]:
            self._obsolete_sends = None
        return len(expired) == EXPIRED_BATCH_MAX or bool(self._garbage or self._obsolete_sends)

    async def _write(self, function: str, *values: object) -> Rows:
        return await self._pool.call(
            function, self._term.token, *values, is_write=True, timeout_s=self._term.commit_s_max
        )
