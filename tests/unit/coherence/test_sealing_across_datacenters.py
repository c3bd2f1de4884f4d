"""Exports and the reconciliation of data centres read messages by the global store, so that must decrypt too."""

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest

from cqs.auth.data_keys import DataKeys
from cqs.auth.encryption import Cipher
from cqs.coherence.sealing import Sealing
from cqs.config import Config
from cqs.message import Message
from cqs.queue import Queue
from cqs.runtime import backends, wiring
from cqs.service.datacenters.reconciliation import _Name
from cqs.store.backend import MemoryBackend
from cqs.store.global_store import GlobalStore
from cqs.store.identity import MemoryIdentities
from cqs.testing.clock import ManualClock

ORPHAN, TARGET = (Queue(account="1", name=f"q{n}", region="r", uid=n, created_ms=0, modified_ms=0) for n in (1, 2))


@pytest.mark.parametrize("is_on", [True, False])
async def test_a_message_that_is_read_in_all_data_centres_can_be_moved(is_on, monkeypatch):
    config, clock, rng = Config(), ManualClock(), random.Random(1)
    backend, keys = MemoryBackend(config, clock), DataKeys(MemoryIdentities(), Cipher([b"k" * 32]))
    await backend.store.open()
    await keys.begin_encrypting(0)
    unused = dict.fromkeys(name for name in vars(GlobalStore) if not name.startswith("_"))
    everywhere, build = SimpleNamespace(**unused | {"read": backend.store.read}), backends.cluster_of
    monkeypatch.setattr(backends, "cluster_of", lambda *given: replace(build(*given), global_store=everywhere))
    servers = backends.CacheServers(config, clock, rng)
    writer, engine = [
        await wiring.engine_of(config, backend, servers, clock, rng, None, sealing=Sealing(keys, one))
        for one in (True, is_on)
    ]
    for queue in (ORPHAN, TARGET):
        await engine.store.create(queue)
    await writer.store.append(ORPHAN, [Message(1, "secret", clock.now_ms())])

    (found,) = await engine.cluster.global_store.read(ORPHAN, [1])
    move = _Name._build_move(SimpleNamespace(engine=engine), TARGET, found)
    await engine.store.move(ORPHAN, TARGET, [move])

    assert [one.body for one in await engine.store.read(TARGET, [move.message.address])] == ["secret"]
    assert found.body == "secret"
