import copy
import pickle

import msgspec
import pytest
from msgspec.structs import replace

from cqs.model.flow import Flow
from cqs.model.layout import Layout, derive_uid
from cqs.model.queue import Queue, QueueName, Settings, derive_storage_id
from cqs.model.sharding.shard import Shard, shard_of

QUEUE = Queue(account="1", name="orders", region="r", uid=7, created_ms=1, modified_ms=1)


@pytest.mark.parametrize(
    "duplicate",
    [
        copy.copy,
        copy.deepcopy,
        lambda queue: pickle.loads(pickle.dumps(queue)),
        lambda queue: msgspec.json.decode(msgspec.json.encode(queue), type=Queue),
    ],
)
def test_a_copy_has_the_derived_values(duplicate):
    made = duplicate(QUEUE)

    assert (made, made.key, made.storage_id) == (QUEUE, QueueName("1", "orders"), derive_storage_id(7, 0))


def test_derived_values_are_not_stored():
    assert not QUEUE.settings.asks_for_encryption
    stored = msgspec.to_builtins(QUEUE)

    assert (*stored,) == Queue.__struct_fields__
    assert (*stored["settings"],) == Settings.__struct_fields__


def test_a_change_derives_the_values_again():
    changed = replace(QUEUE, generation=1, settings=Settings(is_fifo=True), flow=Flow(concurrency=1))

    assert (QUEUE.is_plain, QUEUE.is_limited, changed.is_plain, changed.is_limited) == (True, False, False, True)
    assert shard_of(changed) == Shard(derive_storage_id(7, 1), is_fifo=True)


def test_the_value_for_a_shard_is_built_once():
    queue = replace(QUEUE, layout=Layout(writable=2, readable=2, extent=2))
    second = queue.with_shard(1)

    assert second is queue.with_shard(1)
    assert (second.shard_uid, second.storage_id) == (derive_uid(7, 1), derive_storage_id(7, 0, 1))
    assert second.with_shard(0) == queue
    assert replace(queue, version=1).with_shard(1).version == 1
