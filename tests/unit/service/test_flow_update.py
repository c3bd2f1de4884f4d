"""The five tags of flow control: how they are read, and when they take effect."""

import json
import tomllib

import pytest
from msgspec.structs import replace

from cqs.config.queues import read_queues
from cqs.errors import ConfigError, InvalidParameterValue
from cqs.model import features
from cqs.model.flow import Backoff, Flow
from cqs.model.queue import QueueName
from cqs.server.runtime import declared_queues
from cqs.service import queue_update, tags
from cqs.service.datacenters.reconciliation import _Name
from cqs.service.engine import Tuning
from cqs.store.definitions import Definitions
from cqs.store.global_store import QueueChange
from tests.compat.server import HERE
from tests.support.engine import ACCOUNT, make_bench
from tests.support.flow import FLOW, INVALID, TAGS

CHANGES = HERE / "queue_changes/format-1.jsonl"


@pytest.fixture
async def bench():
    made = await make_bench()
    await made.create("kept")
    return made


async def read(bench, queue):
    return await bench.store.find(queue.key)


@pytest.mark.parametrize(
    ("name", "text", "flow"),
    [
        ("cqs:rate", "20", Flow(rate=20)),
        ("cqs:rate", ".001", Flow(rate=0.001)),
        ("cqs:backoff", "30s", Flow(backoff=Backoff(30_000, 30_000))),
        ("cqs:backoff", "1.5s - 12h", Flow(backoff=Backoff(1_500, 43_200_000))),
        ("cqs:max-messages", "1000000000", Flow(messages_max=10**9)),
    ],
)
async def test_values_are_read(bench, name, text, flow):
    assert (await bench.create("q", {name: text})).flow == flow


@pytest.mark.parametrize(
    ("name", "text"),
    [
        *INVALID.items(),
        *(("cqs:rate", one) for one in ("", "-1", "nan", "1e3", "100001", "0.0009", "٣", "9" * 256)),
        *(
            ("cqs:backoff", one)
            for one in ("", "-", "10", "1-5m", "5m-1s", "1s-2s-3s", "500ms", "13h", "9" * 250 + "d")
        ),
        *(("cqs:max-messages", one) for one in ("", "1.5", "1000000001")),
    ],
)
async def test_an_invalid_value_changes_nothing(bench, name, text):
    queue = await bench.create("q", TAGS)

    with pytest.raises(InvalidParameterValue, match=name):
        await tags.tag(bench.engine, queue, {name: text})
    with pytest.raises(InvalidParameterValue, match=name):
        await bench.create("other", {name: text})
    assert await read(bench, queue) == queue


async def test_each_removed_tag_ends_its_control_and_the_last_ends_the_feature(bench):
    queue = await bench.create("q", TAGS)
    assert queue.flow == FLOW and features.list_used(queue)

    await tags.untag(bench.engine, queue, ["cqs:rate"])
    queue = await read(bench, queue)
    assert queue.flow == replace(FLOW, rate=None)
    await tags.untag(bench.engine, queue, list(TAGS))
    queue = await read(bench, queue)
    assert queue.flow is None and not features.list_used(queue)


async def test_a_tag_of_a_strict_or_older_server_has_no_effect_until_it_is_set_again():
    strict = await make_bench(tuning=Tuning(is_strict=True))
    queue = await strict.create("q", INVALID | {"cqs:max-messages": "7"})
    assert queue.flow is None
    bench = await make_bench(store=strict.store, clock=strict.clock, seed=2)

    await tags.tag(bench.engine, queue, {"team": "shop"})
    queue = await read(bench, queue)
    assert queue.flow is None
    await tags.tag(bench.engine, queue, {"cqs:max-messages": "7"})
    assert (await read(bench, queue)).flow == Flow(messages_max=7)


async def test_a_strict_server_can_end_a_control(bench):
    queue = await bench.create("q", TAGS)
    strict = await make_bench(store=bench.store, clock=bench.clock, seed=2, tuning=Tuning(is_strict=True))

    await tags.untag(strict.engine, queue, list(TAGS))

    assert (await read(strict, queue)).flow is None


async def test_the_merge_after_a_partition_has_the_controls_of_both_sides(bench):
    before = await bench.create("q", {"cqs:concurrency": "4"})
    here = await queue_update.derive(bench.engine, before, replace(before, tags=before.tags | {"cqs:rate": "2"}))
    there = await queue_update.derive(bench.engine, before, replace(before, tags={"cqs:max-messages": "7"}))
    logged = Definitions(QueueChange).one(json.loads(CHANGES.read_text().splitlines()[-1])["subject"])
    changes = [replace(logged, datacenter=name, before=before, after=one) for name, one in (("a", here), ("b", there))]

    merged = await _Name(bench.engine, None, changes)._merge_definition(here)

    assert merged.flow == Flow(rate=2, messages_max=7)


async def declare(bench, text):
    await declared_queues.declare(bench.engine, read_queues(tomllib.loads(text)["queue"], "file q.toml", ACCOUNT))


async def test_the_configuration_file_sets_them_with_numbers(bench):
    head = '[[queue]]\nname = "q"\n[queue.tags]\n"cqs:backoff" = "10s-15m"\n"cqs:archive" = "kept"\n'

    await declare(bench, head + '"cqs:rate" = 0.5\n"cqs:concurrency" = 4\n"cqs:max-messages" = 1_000')

    assert bench.engine.registry.get(QueueName(ACCOUNT, "q")).flow == FLOW
    with pytest.raises(ConfigError, match=r"q\.toml.*cqs:rate.*from 0\.001"):
        await declare(bench, head + '"cqs:rate" = 0.0')
