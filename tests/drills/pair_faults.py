"""Faults of a pair and of its PostgreSQL.

Throughout each, a consumer holds a FIFO group. Each lasts until an active node has served every queue, and ends with
one active node and one standby, which must both serve. Its gap, the time until a node is active and delivers again, is
reported and not judged.
"""

import asyncio
import functools
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

from cqs.model.ids import Addresses
from cqs.model.message import Message
from cqs.store.postgres.election import LEASE_S
from cqs.util.clock import SystemClock
from deploy.cluster.api_node import ApiNode
from tests.crash.raw_client import ConnectionLost, RawClient, Refused
from tests.drills.faulting import Nemesis, Scale, fault, rounds
from tests.drills.history import Fault
from tests.drills.load import LAST_FIFO, PROBE_S_MAX, Run
from tests.drills.pair import PairPlace
from tests.drills.place import Place
from tests.drills.refusals import REFUSED, refused
from tests.support.waiting import until

BACKLOG, DEEP = 1_000_000, ("deep", "deep.fifo")
READ_BYTES_MAX = 20 * BACKLOG
"""Before the first delivery. To load a message takes about 100."""
QUIET_S = 1.3
"""After this long, the polls of readers that were told to rest have ended."""
SHORT_HOLD = "--hold-timeout", "500ms"
"""Calls are held, and then refused while a fault lasts."""
_GAUGE = "gauge.fifo"
"""Its one message is received to measure a gap. That needs a commit, too."""
_FILL_BATCH, _GROUPS = 5_000, 1_000
_WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"


@dataclass
class Round:
    """One fault. `old` and `new`: the active node and the standby before it."""

    place: PairPlace
    run: Run
    scale: Scale
    number: int
    old: ApiNode
    new: ApiNode
    began_s: float = field(default_factory=time.monotonic)

    def begin(self) -> None:
        """The gap counts from now."""
        self.began_s = time.monotonic()

    def note_isolation(self, left_s: float = LEASE_S) -> None:
        """The active node has lost the database since `begin`, and may go on delivering for this long."""
        self.run.history.isolated.append(Fault("isolated", self.began_s, time.monotonic() + left_s))

    def expect(self, is_met: object, guarantee: str) -> None:
        if not is_met:
            self.run.history.unmet.append(f"not true: {guarantee}")

    def note(self, name: str, count: float) -> None:
        """The highest of all rounds is kept."""
        self.run.history.told[name] = max(round(count), self.run.history.told.get(name, 0))

    async def wait_for_delivery(self, nodes: Sequence[ApiNode], queue: str = _GAUGE, gap: str = "") -> ApiNode:
        """Returns the first of these nodes that is active and delivers from the queue. A standby would pass the call
        on, or hold it."""
        while time.monotonic() < self.began_s + 2 * PROBE_S_MAX:
            for node in nodes:
                if not await asyncio.to_thread(node.is_ready):
                    continue
                with suppress(Refused, ConnectionLost, TimeoutError):
                    if (await _call(node, "ReceiveMessage", queue, VisibilityTimeout=0)).get("Messages"):
                        self.note(f"ms of gap ({gap or queue})", 1_000 * (time.monotonic() - self.began_s))
                        return node
            await asyncio.sleep(0.05)
        raise AssertionError(f"{queue} does not deliver again: {[node.end_of_log() for node in nodes]}")

    async def demand_service(self, gap: str, *nodes: ApiNode) -> None:
        """One of these nodes, or of both, must become active and serve every queue."""
        node = await self.wait_for_delivery(nodes or self.place.nodes, gap=gap)
        await self.run.probe([node.port])

    async def ask_old(self) -> None:
        """Tries each queue of the former active node; the verdict judges whatever that delivers."""
        await asyncio.gather(*(self.run.ask_once(self.old.port, [name]) for name in self.run.urls))


async def _call(node: ApiNode, action: str, queue: str = "", **members: Any) -> dict[str, Any]:
    """Outside the history."""
    url = {"QueueUrl": f"{node.endpoint}/000000000000/{queue}"} if queue else {}
    async with asyncio.timeout(10), RawClient(node.port) as client:
        return await client.call(action, **url, **members)


async def _create(node: ApiNode, name: str) -> None:
    await _call(node, "CreateQueue", QueueName=name, Attributes={"FifoQueue": "true"} if name.endswith(".fifo") else {})


def _repeat(*, is_brief: bool = False) -> Callable[[Callable[[Round], Awaitable[None]]], Nemesis]:
    """Makes a nemesis of one round. A fault that is not brief has half as many rounds."""

    def decorate(inject: Callable[[Round], Awaitable[None]]) -> Nemesis:
        @functools.wraps(inject)
        async def nemesis(place: Place, run: Run, scale: Scale, rng: random.Random) -> None:
            assert isinstance(place, PairPlace)
            await _create(place.active, _GAUGE)
            ids = {"MessageGroupId": "gauge", "MessageDeduplicationId": "gauge"}
            await _call(place.active, "SendMessage", _GAUGE, MessageBody="gauge", **ids)
            async for number in rounds(run, scale if is_brief else replace(scale, rounds=max(1, scale.rounds // 2))):
                async with run.holding(), fault(run, inject.__name__.replace("_", " ")):
                    await inject(Round(place, run, scale, number, place.active, place.standby))
                    await place.settle()
                await run.probe([place.standby.port])

        return nemesis

    return decorate


@_repeat()
async def killed(this: Round) -> None:
    this.begin()
    this.old.kill()
    await this.demand_service("kill -9", this.new)
    await asyncio.to_thread(this.old.launch)


@_repeat(is_brief=True)
async def terminated(this: Round) -> None:
    this.begin()
    code, _ = await asyncio.gather(asyncio.to_thread(this.old.stop), this.demand_service("SIGTERM", this.new))
    this.expect(code == 0, f"a server that hands over exits with 0, not {code}")
    await asyncio.to_thread(this.old.launch)


@_repeat()
async def paused(this: Round) -> None:
    """It wakes with its clients' calls in its sockets."""
    this.begin()
    this.old.pause()
    await this.demand_service("SIGSTOP", this.new)
    this.old.resume()


@_repeat()
async def paused_in_commit(this: Round) -> None:
    """Only the fence of writes keeps this safe.

    old               link       database        new
    commits m ──────► held
    paused                                       takes over, and loads the queue
                      m ───────► fenced          otherwise m is stored, and nobody delivers it
    """
    place, run = this.place, this.run
    with run.without_readers():
        await asyncio.sleep(QUIET_S)
        this.begin()
        place.cut(this.old)
        sending = asyncio.create_task(run.send_batch("q2"))
        await asyncio.sleep(0.5)
        this.old.pause()
        await this.demand_service("cut off, then SIGSTOP", this.new)
    place.mend(this.old)
    await asyncio.sleep(0.5)
    this.old.resume()
    await sending


@_repeat()
async def woken_cut_off(this: Round) -> None:
    """Only the lease keeps this safe: it wakes with messages in its cache that the other has deleted, and neither the
    database nor a commit's deadline tells it that its term is over."""
    place, run = this.place, this.run
    with run.without_writers(), run.without_readers():
        await asyncio.sleep(QUIET_S)
        await asyncio.gather(*map(run.send_batch, run.urls))
        this.begin()
        this.old.pause()
        await asyncio.sleep(0.5)
        place.cut(this.old)
        await this.demand_service("SIGSTOP", this.new)
    this.old.resume()
    await this.ask_old()
    place.mend(this.old)


@_repeat()
async def cut_off(this: Round) -> None:
    """Clients still reach it, and messages wait in its cache. Until its lease lapses it delivers standard ones, and
    can't store that it did. Then it passes its calls on."""
    with this.run.without_readers():
        await asyncio.sleep(QUIET_S)
        this.begin()
        this.place.cut(this.old)
    this.note_isolation()
    await this.demand_service("cut off", this.new)
    await this.ask_old()
    this.expect(not await asyncio.to_thread(this.old.is_ready), "a server that has been replaced is not ready")
    await this.run.probe([this.old.port])
    this.place.mend(this.old)


@_repeat(is_brief=True)
async def answer_lost(this: Round) -> None:
    """The commit has a send, in turn to a FIFO and a standard queue. Its retry finds the message stored."""
    name, links = (LAST_FIFO, "q2")[this.number % 2], this.place.links[this.old]
    link = links[this.place.database.ports.index(this.place.database.primary.port)]
    this.begin()
    dropped, link.doomed = link.dropped, f"{name} ".encode()
    sending = asyncio.create_task(this.run.send_batch(name))
    await until(lambda: link.dropped > dropped, PROBE_S_MAX, pause_s=0.02)
    this.note_isolation(0.2)  # Its term ends as soon as it sees the connection close.
    await this.demand_service("answer lost")
    this.expect(await sending, "the send is acknowledged in the end")


@_repeat()
async def both_started(this: Round) -> None:
    this.begin()
    for node in this.place.nodes:
        node.kill()
    await asyncio.gather(*(asyncio.to_thread(node.launch) for node in this.place.nodes))
    await this.demand_service("both killed")


@_repeat()
async def killed_with_backlog(this: Round) -> None:
    """Half of it is in a standard queue, and half in a FIFO queue."""
    if not this.number:
        with this.run.without_writers(), this.run.without_readers():
            await _fill(this.place)

    def count_read() -> int:
        return sum(link.response_bytes for link in this.place.links[this.new])

    this.begin()
    this.old.kill()
    before = count_read()
    await asyncio.gather(*(this.wait_for_delivery([this.new], name) for name in DEEP))
    read = count_read() - before
    this.note("kB read before both had delivered", read / 1_000)
    this.expect(read < READ_BYTES_MAX, f"the first deliveries do not wait for the backlog ({read:,} bytes were read)")
    await this.run.probe([this.new.port])
    await asyncio.to_thread(this.old.launch)


async def _fill(place: PairPlace) -> None:
    """Writes to the store, beside the active node."""
    for name in DEEP:
        await _create(place.active, name)
    store, clock = place._store(), SystemClock()
    addresses = Addresses(clock, random.Random(1))
    await store.open()
    try:
        for queue in [queue for queue in await store.queues() if queue.name in DEEP]:
            for first in range(0, BACKLOG // len(DEEP), _FILL_BATCH):
                now_ms, is_fifo = clock.now_ms(), queue.settings.is_fifo
                messages = [
                    Message(address, "deep", now_ms, group=f"g{number % _GROUPS}", sequence=number)
                    if is_fifo
                    else Message(address, "deep", now_ms)
                    for number, address in enumerate(addresses.take(_FILL_BATCH), first + 1)
                ]
                await store.append_all([(queue, messages)])
    finally:
        await store.close()
    assert int(await place.ask("SELECT count(*) FROM cqs.messages WHERE body = 'deep'")) == BACKLOG


@_repeat(is_brief=True)
async def database_restarted(this: Round) -> None:
    """In turn after a crash and after a shutdown."""
    primary = this.place.database.primary
    this.begin()
    await asyncio.to_thread(primary.stop if this.number % 2 else primary.kill)
    this.note_isolation()
    await _stay_closed(this, asyncio.sleep(this.scale.pause_s))
    await asyncio.to_thread(primary.start)
    await asyncio.to_thread(this.place.database.wait_for_standby)
    await _demand_return(this)


@_repeat()
async def promoted(this: Round) -> None:
    this.begin()
    await asyncio.to_thread(this.place.database.primary.kill)
    this.note_isolation()
    await _promote(this)


@_repeat()
async def promoted_behind(this: Round) -> None:
    """A retry must not take a message for stored that only the primary has.

    client                server                     primary                      standby
    FIFO send ──────────► commit ──────────────────► waits for the standby        down
    503 ◄──────────────── gives up                   is cancelled: now visible
    retries: 503                                     dies                         promoted, without the commit
    retries ────────────► stores it anew
    """
    place, run, database = this.place, this.run, this.place.database
    with run.without_writers(), run.without_readers():
        await asyncio.sleep(QUIET_S)
        count_claims = f"SELECT count(*) FROM cqs.claims WHERE expires_ms > {SystemClock().now_ms() + 200_000}"
        claims = int(await place.ask(count_claims))
        await asyncio.to_thread(database.standby.kill)
        this.begin()
        sending = asyncio.create_task(run.send_batch(LAST_FIFO))
        await until(lambda: sending.done() or refused(run.history, this.began_s), PROBE_S_MAX, pause_s=0.02)

    async def cancel_waits() -> None:
        until_s = time.monotonic() + 2 * this.scale.pause_s
        while time.monotonic() < until_s:
            await place.ask(f"SELECT pg_cancel_backend(pid) {_WAITING}")
            await asyncio.sleep(0.2)

    await _stay_closed(this, cancel_waits())
    this.expect(int(await place.ask(count_claims)) > claims, "the primary alone has the commit")
    this.expect(not sending.done(), "a send that only the primary has is not acknowledged")
    await asyncio.to_thread(database.primary.kill)
    await asyncio.to_thread(database.standby.start)
    await _promote(this)
    this.expect(await sending, "the send is acknowledged in the end")


async def _promote(this: Round) -> None:
    await asyncio.to_thread(this.place.database.promote)
    await asyncio.to_thread(this.place.database.attach_standby)
    await _demand_return(this)


async def _demand_return(this: Round) -> None:
    """PostgreSQL takes commits again, and the gap counts from now."""
    this.begin()
    await this.demand_service("PostgreSQL back")


async def _stay_closed(this: Round, meanwhile: Awaitable[None]) -> None:
    """No send may be acknowledged meanwhile, and some must be refused, which needs SHORT_HOLD."""
    since_s = time.monotonic()
    await meanwhile
    this.run.history.closed.append(Fault("no commit", since_s, time.monotonic()))
    this.note(REFUSED, refused(this.run.history, since_s))
