"""A server on any store, for the contract of moves. It encrypts the queues that ask for it, and has two accounts. The
commands that move messages between servers move them from the first account to the second."""

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from unittest.mock import Mock

import structlog

from cqs.auth.encryption import Cipher
from cqs.auth.key_ring import KeyRing
from cqs.coherence.sealing import Sealing
from cqs.model.message import SEALED_BODY
from cqs.model.queue import Queue, QueueName
from cqs.model.sharding.shard import shard_of
from cqs.service import queues, revisibility
from cqs.service.engine import Tuning
from cqs.service.message_rules import MessageInput
from cqs.service.send import send
from cqs.store.identity import MemoryIdentities
from cqs.store.interface import Store
from cqs.telemetry.metrics.timed import wrapped
from tests.protocol.measured import measured
from tests.support.engine import ACCOUNT, Bench
from tests.support.shell import Shell

OTHER_ACCOUNT = "111122223333"


@dataclass(frozen=True, slots=True)
class Site:
    """`shell` runs commands in the first account. `raw` is the store below the encryption."""

    shell: Shell
    raw: Store

    @property
    def bench(self) -> Bench:
        return self.shell.node.bench

    @property
    def other_shell(self) -> Shell:
        return Shell(self.shell.node, OTHER_ACCOUNT)

    @property
    def endpoint(self) -> str:
        return f"http://127.0.0.1:{self.shell.node.door.port}"

    async def create(self, name, tags=None, account=ACCOUNT, **settings) -> Queue:
        settings |= {"is_fifo": True} if name.endswith(".fifo") else {}
        return await queues.create(self.bench.engine, QueueName(account, name), settings, tags or {})

    def get(self, queue: Queue) -> Queue:
        """Returns the queue as it is now."""
        return self.bench.engine.registry.get(queue.key)

    async def send(self, queue: Queue, *bodies: str, group: str) -> None:
        """Sends the bodies one by one, with the sender that a topic's copies have."""
        for body in bodies:
            dedup_id = str(random.getrandbits(64)) if queue.settings.is_fifo else None
            await send(self.bench.engine, queue, MessageInput(body, group=group, dedup_id=dedup_id), ACCOUNT)

    async def drain(self, queue: Queue) -> list[str]:
        """Receives and deletes what is due. Returns the bodies."""
        await revisibility.reveal(self.bench.engine, shard_of(queue))
        return await self.bench.drain(self.get(queue))

    async def list_bodies(self, queue: Queue) -> list[str]:
        return [one.body for one in await self.bench.stored(queue)]

    async def list_plain_bodies(self, queue: Queue) -> list[str]:
        """Returns the bodies that the store holds unencrypted."""
        stored = await self.raw.read(queue, [one.address for one in await self.bench.stored(queue)])
        return [one.body for one in stored if one.body != SEALED_BODY]

    async def lose_cache(self, queue: Queue) -> None:
        """Fills the queue's cache again from the store, as after a restart."""
        await self.bench.engine.coherence.filler.reload(self.get(queue))


@asynccontextmanager
async def open_site(raw: Store, clock, redis=None, **parts) -> AsyncIterator[Site]:
    """Takes an open store. The seed is random, since queues of several tests may share that store."""
    keys = KeyRing(MemoryIdentities(), Cipher([b"k" * 32]))
    await keys.begin_encrypting(clock.now_ms(), is_on_request=True)
    sealing, registry = Sealing(keys, is_on=False, is_on_request=True, clock=clock), Mock()
    if redis is not None:
        parts["cache"] = sealing.wrap_cache(redis, registry)
    store = wrapped(sealing.wrap_store(raw), Store, lambda name, call: _do_nothing if name == "open" else call)
    tuning = Tuning(is_encryption_feigned=False)
    async with measured(store=store, clock=clock, seed=random.getrandbits(62), tuning=tuning, **parts) as node:
        registry.of_storage = node.bench.engine.registry.of_storage
        yield Site(Shell(node), raw)


def silence_logs(monkeypatch) -> None:
    """A server in this process would log into the output of a command."""
    for module in ("telemetry.changes.log", "auth.key_ring", "service.moves.runner"):
        monkeypatch.setattr(f"cqs.{module}._log", structlog.wrap_logger(structlog.ReturnLogger()))


async def _do_nothing() -> None:
    pass
