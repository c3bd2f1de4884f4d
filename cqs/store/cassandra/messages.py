"""Inserts, deletes and reads messages in Cassandra by address. A message's address names its partition, one of the
partitions over which a queue is spread. A confirmation records that a FIFO message was stored, and outlasts its
deletion.

A read by address is one seek. A message with a wrong checksum is left out and logged: it is never delivered, and its
neighbours are not affected.
"""

import asyncio
from collections.abc import Awaitable, Sequence

import structlog

from cqs.errors import StoreUnavailable, after_a_write
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.pool import unpack_digest
from cqs.store import rows
from cqs.store.cassandra import statements as cql
from cqs.store.cassandra.addresses import (
    HISTORY_TTL_S,
    INCARNATION_MASK,
    TTL_S_MAX,
    by_partition,
    join_address,
    remaining_ttl_s,
    split_address,
    write_timestamp,
)
from cqs.store.cassandra.body_reader import BodyReader
from cqs.store.cassandra.driver.connect import PLAIN
from cqs.store.cassandra.driver.scheduler import Line
from cqs.store.cassandra.driver.session import Session
from cqs.store.cassandra.late_arrivals import LATE_MS, LateArrivals
from cqs.store.cassandra.statements import UNSET, Row, Statement, Write
from cqs.store.cassandra.write_batcher import STATEMENT_WEIGHT, WriteBatcher, together
from cqs.store.damage import Damage
from cqs.store.interface import LATE_MS_MAX, Stored
from cqs.util.clock import Clock

DELETE_AGE_MS_MAX = 60_000
"""The maximum age of a delete's timestamp. A ring may refuse old timestamps, and any after the insert's has the same
effect."""
DELETE_KEYS_MAX = 10
"""The most messages that one statement deletes. A ring that limits an IN to fewer also refuses the read of a
receive."""
_MS_SHIFT = ids.COUNTER_BITS + rows.TAIL_BITS
_log = structlog.get_logger("cqs.store")


class Messages:
    """Inserts, deletes and reads messages and their confirmations, by address. Belongs to one event loop."""

    def __init__(self, session: Session, partitions: WriteBatcher, late: LateArrivals, clock: Clock) -> None:
        self._session = session
        self.bodies = BodyReader(session)
        self._partitions = partitions
        self._late = late
        self._clock = clock
        self.damage = Damage()

    async def append(
        self, storage_id: int, messages: Sequence[Message], *, confirmed_s: int = 0, is_history: bool = False
    ) -> None:
        """Stores the messages, and returns once that is durable. `confirmed_s`: how many seconds to keep the proof that
        these were stored; 0 writes none. A message that is stored long after its address was made, as when this process
        was paused, is also recorded as late, so that scans find it. The entries of a history live longer, and are
        never late, since their scans skip nothing."""
        if not messages:
            return
        began_ms = now_ms = self._clock.now_ms()
        addresses = [message.address for message in messages]
        if min(addresses) >> _MS_SHIFT < now_ms - LATE_MS and not is_history:
            await self._late.announce(storage_id, addresses)
            now_ms = self._clock.now_ms()
        lanes: dict[int, list[Write]] = {}
        weight = 0
        for message in messages:
            partition = (message.address & rows.TAIL_MASK) >> ids.INCARNATION_BITS
            insert = _insert(storage_id, partition, message, now_ms, is_history)
            lanes.setdefault(partition, []).append(insert)
            weight += insert.weight
            if confirmed_s:
                lanes[partition].append(_confirm(storage_id, partition, message.address, confirmed_s))
        if (size := weight // len(messages)) > self.bodies.estimates.get(storage_id, -1):
            self.bodies.expect(storage_id, size)
        await self._write(Line.CLAIMED if confirmed_s else Line.SENDS, storage_id, lanes)
        if self._clock.now_ms() - began_ms > LATE_MS_MAX - LATE_MS and not is_history:
            with after_a_write("The messages were stored late, and that could not be noted."):
                await self._late.announce(storage_id, addresses)

    def delete(self, storage_id: int, addresses: Sequence[int], *, is_rollback: bool = False) -> Awaitable[None]:
        """Deletes the messages. The result is ready once that is durable. `is_rollback`: as if they had never been
        stored, even if they arrive later."""
        stamp_min = (self._clock.now_ms() - DELETE_AGE_MS_MAX) * 1_000
        by_tail: dict[int, list[int]] = {}
        for address in addresses:
            by_tail.setdefault(address & rows.TAIL_MASK, []).append(address >> rows.TAIL_BITS)
        lanes: dict[int, list[Write]] = {}
        for tail, alike in by_tail.items():
            partition, incarnation = tail >> ids.INCARNATION_BITS, tail & INCARNATION_MASK
            stamp = max((max(alike) >> ids.COUNTER_BITS) * 1_000 + 1, stamp_min)
            lane = lanes.setdefault(partition, [])
            for start in range(0, len(alike), DELETE_KEYS_MAX):
                ats = alike[start : start + DELETE_KEYS_MAX]
                values = (stamp, storage_id, partition, ats, incarnation)
                lane.append(Write(cql.DELETE_MESSAGE, values, STATEMENT_WEIGHT * (len(ats) - 1)))
                for at in ats if is_rollback else ():
                    lane.append(Write(cql.DELETE_CONFIRMATION, (stamp, storage_id, partition, at, incarnation)))
        return self._write(Line.DELETES, storage_id, lanes)

    async def confirm(self, storage_id: int, addresses: Sequence[int], kept_s: int) -> None:
        """Durably records that the messages were stored. It has no effect on one that was deleted as a rollback."""
        lanes = {
            partition: [_confirm(storage_id, partition, address, kept_s) for address in some]
            for partition, some in by_partition(addresses).items()
        }
        await self._write(Line.CLAIMED, storage_id, lanes)

    def _write(self, line: Line, storage_id: int, lanes: dict[int, list[Write]]) -> Awaitable[None]:
        writes = [self._partitions.write(line, (storage_id, partition), lane) for partition, lane in lanes.items()]
        return writes[0] if len(writes) == 1 else together(writes)

    async def read(self, storage_id: int, addresses: Sequence[int], profile: str = PLAIN) -> list[Message]:
        """Returns the messages that exist, in the requested order."""
        found = await self.bodies.read(storage_id, addresses, profile)
        messages = {address: _decode(storage_id, address, columns, self.damage) for address, columns in found.items()}
        return [message for address in addresses if (message := messages.get(address)) is not None]

    async def existing(self, storage_id: int, addresses: Sequence[int], profile: str = PLAIN) -> set[int]:
        """Returns the addresses whose messages exist, without reading their bodies."""
        return set(await self._at(cql.FIND_STORED, storage_id, addresses, profile))

    async def confirmed(self, storage_id: int, addresses: Sequence[int]) -> set[int]:
        """Returns the addresses whose messages are confirmed as stored, even if they have been deleted since."""
        return set(await self._at(cql.FIND_CONFIRMATIONS, storage_id, addresses))

    async def describe(self, storage_id: int, addresses: Sequence[int]) -> list[Stored]:
        """Returns the messages that exist, in the requested order, without contents and leases."""
        found = await self._at(cql.FIND_STORED, storage_id, addresses)
        return [to_stored(address, found[address]) for address in addresses if address in found]

    async def _at(
        self, statement: Statement, storage_id: int, addresses: Sequence[int], profile: str = PLAIN
    ) -> dict[int, Row]:
        asked = [
            (partition, part)
            for partition, some in by_partition(set(addresses)).items()
            for part in cql.split_keys(some)
        ]
        answers = await asyncio.gather(
            *[
                self._session.read(
                    statement, (storage_id, partition, [split_address(address) for address in some]), profile
                )
                for partition, some in asked
            ]
        )
        return {
            join_address(partition, columns[0], columns[1]): columns
            for (partition, _), answer in zip(asked, answers, strict=True)
            for columns in answer
        }

    async def drop(self, storage_id: int, partition: int, stamp: int) -> None:
        """Deletes a whole partition."""
        values = (stamp, storage_id, partition)
        await self._session.write([Write(cql.DROP_MESSAGES, values), Write(cql.DROP_RECEIVES, values)])


def to_stored(address: int, columns: Row) -> Stored:
    """Builds a `Stored` without a lease from the columns of FIND_STORED or SCAN_MESSAGES."""
    _, _, sent_ms, visible_ms, group, sequence = columns
    sent_ms = ids.ms_of(address) if sent_ms is None else sent_ms
    return Stored(address, sent_ms, visible_ms or 0, group, sequence or 0, None)


def _insert(storage_id: int, partition: int, message: Message, now_ms: int, is_history: bool = False) -> Write:
    """Returns the message's insert, which weighs as much as its contents."""
    try:
        # A node of any version may store a FIFO or keyed message again, and must write the same bytes.
        call = None if message.sequence and unpack_digest(message.sequence) else message.invocation
        at, _, _, sequence, sent_ms, visible_ms, group, checksum, meta, body = rows.encode(storage_id, message, call)
    except UnicodeEncodeError as error:
        raise StoreUnavailable(f"A text is not valid Unicode: {error.reason}. Nothing was written.") from error
    address, made_ms = message.address, at >> ids.COUNTER_BITS
    values = (
        storage_id,
        partition,
        at,
        address & INCARNATION_MASK,
        UNSET if sent_ms is None else sent_ms,
        visible_ms or UNSET,
        UNSET if group is None else group,
        sequence or UNSET,
        checksum,
        UNSET if meta is None else meta,
        body,
        made_ms * 1_000,
        HISTORY_TTL_S if is_history else TTL_S_MAX if now_ms - made_ms < 1_000 else remaining_ttl_s(address, now_ms),
    )
    return Write(cql.INSERT_MESSAGE, values, len(body) + len(meta or b""))


def _confirm(storage_id: int, partition: int, address: int, kept_s: int) -> Write:
    values = (storage_id, partition, *split_address(address), write_timestamp(address), kept_s)
    return Write(cql.INSERT_CONFIRMATION, values)


def _decode(storage_id: int, address: int, columns: Row, damage: Damage) -> Message | None:
    _, _, sent_ms, visible_ms, group, sequence, checksum, meta, body = columns
    key, tail = ids.key_of(address), ids.tail_of(address)
    message = rows.decode(
        (key, storage_id, tail, sequence or 0, sent_ms, visible_ms or 0, group, checksum, meta, body or b"")
    )
    if message is None:
        _log.error("damaged_message", queue=storage_id, message=ids.text_of(address))
        damage.record(storage_id, address)
    return message
