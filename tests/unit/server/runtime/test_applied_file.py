"""A start applies only what was edited in the configuration file."""

import json
import tomllib

import pytest

from cqs.config.queues import read_queues
from cqs.config.topics import read_topics
from cqs.model.queue import DedupScope, QueueName
from cqs.server.runtime import declared_queues, declared_topics
from cqs.server.runtime.applied_file import AppliedFile
from cqs.service import queues, revisibility, tags
from cqs.service.engine import Tuning
from cqs.service.topics import subscriptions, topics
from cqs.util.allowed_hosts import AllowedHosts
from tests.compat.server import HERE
from tests.support.cluster import Town
from tests.support.engine import ACCOUNT, make_bench

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
QUEUES = """
[[queue]]
name = "orders"
attributes = { MessageRetentionPeriod = "1h", VisibilityTimeout = 7 }
tags = { team = "shop", "cqs:archive" = "kept" }
dead_letter = "dead"
[[queue]]
name = "kept"
[[queue]]
name = "dead"
"""
TOPICS = """
[[topic]]
name = "news"
attributes = { DisplayName = "News" }
tags = { team = "shop" }
[[topic.subscription]]
filter = { kind = ["order"] }
filter_on = "body"
raw = true
"""


async def start(bench, text, changed_ms=0):
    """Applies the file, and returns the warnings."""
    tables, file = tomllib.loads(text), AppliedFile(changed_ms)
    await declared_queues.declare(bench.engine, read_queues(tables["queue"], "file q.toml", ACCOUNT), file=file)
    await declared_topics.declare(bench.engine, read_topics(tables.get("topic", []), "file q.toml", ACCOUNT), file=file)
    return file.warnings


def find(bench):
    return bench.engine.registry.find(QueueName(ACCOUNT, "orders"))


async def test_a_raised_retention_survives_a_restart_and_so_do_the_messages():
    bench = await make_bench()
    assert await start(bench, QUEUES) == []
    await bench.send(find(bench), "one")
    await queues.change_settings(bench.engine, find(bench), {"retention_ms": DAY_MS})
    bench.clock.advance_ms(2 * HOUR_MS)

    bench = await bench.restart()
    (warning,) = await start(bench, QUEUES)
    await revisibility.step(bench.engine)

    assert "queue 'orders'" in warning and "keeps its own MessageRetentionPeriod," in warning
    assert await bench.bodies(find(bench)) == ["one"]


async def test_an_edit_changes_only_its_own_value():
    bench = await make_bench()
    await start(bench, QUEUES)
    await queues.change_settings(
        bench.engine, find(bench), {"retention_ms": DAY_MS, "visibility_ms": 0, "redrive": None}
    )
    await tags.tag(bench.engine, find(bench), {"team": "other"})
    await tags.untag(bench.engine, find(bench), ["cqs:archive"])

    for _ in range(2):
        (warning,) = await start(bench, QUEUES.replace('"1h"', '"2h"').replace("team =", 'new = "x", team ='))

    settings = find(bench).settings
    assert (settings.retention_ms, settings.visibility_ms, settings.redrive) == (2 * HOUR_MS, 0, None)
    assert find(bench).tags == {"team": "other", "new": "x"}
    assert "VisibilityTimeout, RedrivePolicy, tag team, tag cqs:archive" in warning
    await start(bench, QUEUES.replace("dead_letter =", "max_receive_count = 3\ndead_letter ="))
    assert find(bench).settings.redrive.receive_count_max == 3


@pytest.mark.parametrize(("stored_ms", "expected_ms"), [(DAY_MS, DAY_MS), (60_000, HOUR_MS)])
async def test_the_first_start_on_an_existing_queue_applies_all_but_a_shorter_retention(stored_ms, expected_ms):
    """As after an upgrade from 0.10.0, which did not record what it had applied."""
    bench = await make_bench()
    await bench.create("orders", retention_ms=stored_ms)

    for _ in range(2):
        assert bool(await start(bench, QUEUES)) == (expected_ms != HOUR_MS)

    assert (find(bench).settings.retention_ms, find(bench).settings.visibility_ms) == (expected_ms, 7_000)


async def test_a_successor_of_the_same_name_gets_the_files_values():
    bench = await make_bench()
    await start(bench, QUEUES)
    await queues.delete(bench.engine, find(bench))
    await bench.create("orders")

    await start(bench, QUEUES)

    assert (find(bench).settings.visibility_ms, find(bench).flow.archive) == (7_000, "kept")


async def test_a_node_with_an_older_file_undoes_no_edit():
    town = Town()
    a, b = await town.node("a"), await town.node("b")
    now_ms, text = a.clock.now_ms(), '[[queue]]\nname = "orders"\nattributes = { MessageRetentionPeriod = "1h" }'
    await start(a, text, now_ms - 3)
    await start(a, text.replace("1h", "1d"), now_ms - 1)
    await town.beat("a", "b")

    assert await start(b, text, now_ms - 2)
    assert find(b).settings.retention_ms == DAY_MS
    assert await start(b, text, now_ms) == []


@pytest.mark.parametrize("subscriber", ['queue = "orders"', 'url = "https://user:secret@hooks.example.org/a"'])
async def test_topics_and_subscriptions_also_get_only_the_edits(subscriber):
    bench = await make_bench(tuning=Tuning(webhook_hosts=AllowedHosts(["hooks.example.org"])))
    engine, text = bench.engine, QUEUES + TOPICS + subscriber
    assert await start(bench, text) == []
    (topic,) = await topics.list_all(engine)
    await topics.set_attributes(engine, topic, {"DisplayName": "Mine"})
    await topics.tag(engine, topic, {"team": "other"})
    own = {"FilterPolicy": '{"all": ["yes"]}', "FilterPolicyScope": "MessageAttributes", "RawMessageDelivery": "false"}
    await subscriptions.set_attributes(engine, topic, topic.subscriptions[0].id, own)
    changed = await topics.list_all(engine)

    of_topic, of_subscription = await start(bench, text)
    assert await topics.list_all(engine) == changed
    assert "DisplayName, tag team" in of_topic and "RawMessageDelivery" in of_subscription

    await start(bench, text.replace('"order"', '"refund"').replace('"News"', '"Edited"'))
    (topic,) = await topics.list_all(engine)
    (one,) = topic.subscriptions
    assert (topic.attributes["DisplayName"], topic.tags) == ("Edited", {"team": "other"})
    assert (json.loads(one.filter_policy), one.is_body_filtered, one.is_raw) == ({"kind": ["refund"]}, True, False)


async def test_a_stored_checkpoint_is_still_understood():
    bench = await make_bench()
    queue = await bench.create("orders", visibility_ms=1_000)
    for name, text in json.loads((HERE / "applied_file/format-1.json").read_text()).items():
        await bench.store.replace_checkpoint(name, "", json.dumps(json.loads(text) | {"identity": str(queue.uid)}))

    await start(bench, QUEUES)

    assert find(bench) == queue


async def test_an_edit_of_the_throughput_limit_also_applies_the_scope_that_it_needs():
    bench, text = (
        await make_bench(),
        '[[queue]]\nname = "q.fifo"\nattributes = { DeduplicationScope = "messageGroup"%s }',
    )
    await start(bench, text % "")
    key = QueueName(ACCOUNT, "q.fifo")
    await queues.change_settings(bench.engine, bench.engine.registry.find(key), {"dedup_scope": DedupScope.QUEUE})

    assert await start(bench, text % ', FifoThroughputLimit = "perMessageGroupId"') == []

    assert bench.engine.registry.find(key).settings.dedup_scope is DedupScope.GROUP
