"""What the store and the cache get from `Sealing`, and what becomes of a message that does not decrypt."""

import random

import pytest
from msgspec.structs import replace

from cqs.auth.encryption import Cipher
from cqs.auth.key_ring import KeyRing, UnknownDataKey
from cqs.cache.interface import Entry, TakeRequest
from cqs.cache.memory.cache import MemoryCache
from cqs.coherence.registry import Registry
from cqs.coherence.sealing import Sealing
from cqs.errors import OutcomeUnknown
from cqs.model.identity import SealingKeys
from cqs.model.message import SEALED_BODY, Attribute, Message
from cqs.model.queue import Queue
from cqs.model.sharding.shard import shard_of
from cqs.store.identity import MemoryIdentities
from cqs.store.interface import Move
from cqs.store.memory import MemoryStore
from cqs.testing.clock import ManualClock

CLOCK = ManualClock()
OLD, NEW = b"o" * 32, b"n" * 32
QUEUE, OTHER = (Queue(account="1", name=f"q{n}", region="r", uid=n, created_ms=0, modified_ms=0) for n in (1, 2))
MESSAGE = Message(
    1, "secret", CLOCK.now_ms(), attributes=(Attribute("a", "Binary", b"\xff"),), dedup_id="d", is_encrypted=True
)


async def open_raw():
    store = MemoryStore(CLOCK)
    await store.open()
    for queue in (QUEUE, OTHER):
        await store.create(queue)
    return store


async def begin(identities, *master_keys):
    keys = KeyRing(identities, Cipher(master_keys))
    await keys.begin_encrypting(0)
    return Sealing(keys, is_on=True)


async def test_a_repeated_write_has_the_same_bytes_and_another_place_has_others():
    sealing, stored = await begin(MemoryIdentities(), OLD), []
    for queue in (QUEUE, QUEUE, OTHER):
        raw = await open_raw()
        await sealing.wrap_store(raw).append(queue, [MESSAGE])
        stored += await raw.read(queue, [1])

    assert stored[0] == stored[1] != stored[2]


@pytest.mark.parametrize("is_resealed_again", [False, True])
async def test_a_running_node_gives_up_a_key_that_another_master_key_has_wrapped(is_resealed_again):
    identities, raw = MemoryIdentities(), await open_raw()
    behind, ahead = await begin(identities, OLD, NEW), await begin(identities, NEW, OLD)
    store, thief = ahead.wrap_store(raw), KeyRing(identities, Cipher([OLD]))
    await store.append(QUEUE, [MESSAGE])
    await behind.keys.rewrap()
    await thief.load()
    if is_resealed_again:
        await ahead.keys.rewrap()

    await ahead.keys.refresh()
    await store.append(QUEUE, [later := replace(MESSAGE, address=2)])

    assert await behind.wrap_store(raw).read(QUEUE, [1, 2]) == [MESSAGE, later]
    with pytest.raises(UnknownDataKey):
        await Sealing(thief, is_on=False).wrap_store(raw).read(QUEUE, [2])


async def test_a_sealing_key_whose_first_record_outlives_a_reseal_seals_no_more():
    identities = MemoryIdentities()
    keys, thief = KeyRing(identities, Cipher([OLD, NEW])), KeyRing(identities, Cipher([NEW]))
    earlier = await keys.seal("earlier", "")
    await KeyRing(identities, Cipher([NEW, OLD])).rewrap()
    now = await identities.identities()
    await identities.save_all(now.version, [SealingKeys(now.sealing_keys.wrapped + keys.stored.sealing_keys.wrapped)])

    later = await keys.seal("later", "")

    assert [await thief.unseal(one, "") for one in (earlier, later)] == ["earlier", None]


async def test_a_move_in_doubt_is_repeated_with_the_same_bytes_after_a_change_of_the_data_key(monkeypatch):
    identities, raw, attempts = MemoryIdentities(), await open_raw(), []

    async def move(self, source, target, moves):
        attempts.append(moves)
        if len(attempts) == 1:
            raise OutcomeUnknown("no answer")
        return []

    monkeypatch.setattr(MemoryStore, "move", move)
    sealing = await begin(identities, NEW, OLD)
    store = sealing.wrap_store(raw)
    with pytest.raises(OutcomeUnknown):
        await store.move(QUEUE, OTHER, [Move(9, MESSAGE)])
    await KeyRing(identities, Cipher([OLD, NEW])).rewrap()
    await sealing.keys.refresh()

    for _ in range(2):
        await store.move(QUEUE, OTHER, [Move(9, MESSAGE)])

    assert attempts[0] == attempts[1] != attempts[2]


async def test_a_changed_or_misplaced_message_is_damaged_and_stays():
    raw = await open_raw()
    store = (await begin(MemoryIdentities(), OLD)).wrap_store(raw)
    await store.append(QUEUE, [MESSAGE])
    (sealed,) = await raw.read(QUEUE, [1])
    cut = Attribute("", "", sealed.attributes[0].value[:-1])
    await raw.append(OTHER, [sealed])
    await raw.append(QUEUE, [replace(sealed, address=2), replace(sealed, address=3, attributes=(cut,))])

    assert (await store.read(QUEUE, [1, 2, 3]), await store.read(OTHER, [1])) == ([MESSAGE], [])
    assert store.damage.list_addresses() == {QUEUE.storage_id: [2, 3], OTHER.storage_id: [1]}
    assert await raw.filter_stored(QUEUE, [2, 3]) == {2, 3}


@pytest.mark.parametrize("index", [0, 1, 8], ids=["format", "key id", "end of key id"])
async def test_a_message_that_names_no_stored_key_is_damaged_and_stops_no_other(index):
    raw, spare = await open_raw(), await open_raw()
    sealing, other = await begin(MemoryIdentities(), OLD), replace(MESSAGE, address=2)
    store = sealing.wrap_store(raw)
    await sealing.wrap_store(spare).append(QUEUE, [MESSAGE])
    (sealed,) = await spare.read(QUEUE, [1])
    changed = bytearray(sealed.attributes[0].value)
    changed[index] ^= 1
    await raw.append(QUEUE, [replace(sealed, attributes=(Attribute("", "", bytes(changed)),))])
    await store.append(QUEUE, [other])

    assert await store.read(QUEUE, [1, 2]) == [other]
    assert store.damage.list_addresses() == {QUEUE.storage_id: [1]}


async def test_a_node_learns_a_new_key_and_without_its_master_key_fails_instead_of_finding_nothing():
    raw, identities = await open_raw(), MemoryIdentities()
    knowing, lacking = [(await begin(identities, *keys)).wrap_store(raw) for keys in ((OLD, NEW), (OLD,))]
    await (await begin(identities, NEW, OLD)).wrap_store(raw).append(QUEUE, [MESSAGE])

    assert await knowing.read(QUEUE, [1]) == [MESSAGE]
    with pytest.raises(UnknownDataKey):
        await lacking.read(QUEUE, [1])
    assert raw.damage.list_addresses() == {}


async def test_a_plain_copy_with_the_body_of_sealed_ones_is_read_as_it_is():
    raw, copy = await open_raw(), replace(MESSAGE, body=SEALED_BODY, is_encrypted=False)
    await raw.append(QUEUE, [copy])

    assert await (await begin(MemoryIdentities(), OLD)).wrap_store(raw).read(QUEUE, [1]) == [copy]


async def test_cached_contents_are_decrypted_or_left_to_the_store():
    raw, shard = MemoryCache(CLOCK, random.Random(1), 10**6), shard_of(QUEUE)
    own, foreign = [(await begin(MemoryIdentities(), OLD)).wrap_cache(raw, Registry()) for _ in range(2)]
    await raw.fill(shard, await raw.begin_fill(shard, 60_000), [], is_last=True)
    await own.put(shard, [Entry(address=1, sent_ms=MESSAGE.sent_ms, message=MESSAGE)])
    request = TakeRequest(count_max=1, visibility_ms=0, retention_ms=60_000)

    found = [(await cache.take(shard, request)).received[0].message for cache in (own, foreign, raw)]

    assert (found[0], found[1], found[2].body) == (MESSAGE, None, SEALED_BODY)
