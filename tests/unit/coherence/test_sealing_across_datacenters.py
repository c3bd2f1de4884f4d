"""Exports and the reconciliation of data centres read messages by the global store, so that must decrypt too. And a
message can reach a data centre before its key."""

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest

from cqs.auth.encryption import Cipher
from cqs.auth.key_ring import KeyRing
from cqs.coherence.sealing import Sealing
from cqs.config import Config
from cqs.errors import StoreUnavailable
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.server.runtime import backends, wiring
from cqs.store.backend import MemoryBackend
from cqs.store.global_store import GlobalStore
from cqs.store.identity import MemoryIdentities
from cqs.testing.clock import ManualClock

MASTER = Cipher([b"k" * 32])
ORPHAN, TARGET = (Queue(account="1", name=f"q{n}", region="r", uid=n, created_ms=0, modified_ms=0) for n in (1, 2))


async def build_engine(monkeypatch, sealing, written_with, list_data_key_ids=None):
    """Its store has one message in ORPHAN, encrypted with the keys `written_with`."""
    config, clock, rng = Config(), ManualClock(), random.Random(1)
    backend, build = MemoryBackend(config, clock), backends.cluster_of
    await backend.store.open()
    unused = dict.fromkeys(name for name in vars(GlobalStore) if not name.startswith("_"))
    everywhere = SimpleNamespace(**unused | {"read": backend.store.read, "list_data_key_ids": list_data_key_ids})
    monkeypatch.setattr(backends, "cluster_of", lambda *given: replace(build(*given), global_store=everywhere))
    servers = backends.CacheServers(config, clock, rng)
    engine = await wiring.engine_of(config, backend, servers, clock, rng, None, sealing=sealing)
    for queue in (ORPHAN, TARGET):
        await engine.store.create(queue)
    await written_with.begin_encrypting(0)
    writer = Sealing(written_with, is_on=True).wrap_store(backend.store)
    await writer.append(ORPHAN, [Message(1, "secret", clock.now_ms())])
    return engine


@pytest.mark.parametrize("is_on", [True, False])
async def test_a_message_that_is_read_in_all_data_centres_can_be_moved(is_on, monkeypatch):
    keys = KeyRing(MemoryIdentities(), MASTER)
    engine = await build_engine(monkeypatch, Sealing(keys, is_on), keys)

    (found,) = await engine.cluster.global_store.read(ORPHAN, [1])
    move = engine.coherence.transfer.plan(TARGET, found)
    await engine.store.move(ORPHAN, TARGET, [move])

    assert [one.body for one in await engine.store.read(TARGET, [move.message.address])] == ["secret"]
    assert found.body == "secret"


@pytest.mark.parametrize("is_global", [False, True])
async def test_a_message_that_arrives_before_its_key_is_never_set_aside(is_global, monkeypatch):
    here, there, is_parted = MemoryIdentities(), MemoryIdentities(), True

    async def list_and_repair():
        if is_parted:
            raise StoreUnavailable("dc2 does not answer")
        keys = (await there.identities()).data_keys
        await here.save_all(await here.identities_version(), keys)
        return {key.key_id for key in keys}

    sealing = Sealing(KeyRing(here, MASTER), is_on=False)
    engine = await build_engine(monkeypatch, sealing, KeyRing(there, MASTER), list_and_repair)
    store = engine.cluster.global_store if is_global else engine.store
    with pytest.raises(StoreUnavailable, match="dc2"):
        await store.read(ORPHAN, [1])
    is_parted = False

    assert [one.body for one in await store.read(ORPHAN, [1])] == ["secret"]
    assert engine.store.damage.list_addresses() == {}


async def test_a_new_key_that_has_arrived_needs_no_other_data_centre(monkeypatch):
    here = MemoryIdentities()
    engine = await build_engine(monkeypatch, Sealing(KeyRing(here, MASTER), is_on=False), KeyRing(here, MASTER))

    assert [one.body for one in await engine.store.read(ORPHAN, [1])] == ["secret"]


async def test_a_message_whose_key_no_data_centre_has_is_damaged(monkeypatch):
    async def list_others():
        return {"00" * 8}

    known, gone = (KeyRing(MemoryIdentities(), MASTER) for _ in range(2))
    engine = await build_engine(monkeypatch, Sealing(known, is_on=False), gone, list_others)

    assert await engine.store.read(ORPHAN, [1]) == []
    assert engine.store.damage.list_addresses() == {ORPHAN.storage_id: [1]}
