"""A tag that only resembles one of ours, or has ceased to fit its queue, gets a warning."""

import re
from pathlib import Path

import pytest
from structlog.testing import capture_logs

import cqs
from cqs.cli.doctor.catalog_checks import check_queues
from cqs.config import load
from cqs.model.options.table import TAGS, Fits
from cqs.model.options.tag_names import KNOWN, describe_unknown_tags, describe_unused_tags
from cqs.model.queue import QueueName
from cqs.service import queues, tags
from tests.support.engine import ACCOUNT, make_bench


def test_known_tags_are_those_that_the_source_names():
    source = "".join(path.read_text("utf-8") for path in Path(cqs.__file__).parent.rglob("*.py"))

    assert set(re.findall(r'(?<!b)"cqs:([a-z-]+)"', source)) == {*KNOWN, "history"}  # That one is for topics.
    assert describe_unknown_tags(["team", "cqs-move:1f", *(f"cqs:{name}" for name in KNOWN)]) == []


@pytest.mark.parametrize("key", ["cqs:pol", "CQS:Pool", "cqs.pool", "cqs:pool "])
def test_nearest_tag_is_suggested(key):
    assert describe_unknown_tags([key]) == [f"the tag '{key}' is unknown and has no effect; did you mean cqs:pool?"]


async def test_server_logs_it():
    engine = (await make_bench()).engine
    with capture_logs() as logs:
        queue = await queues.create(engine, QueueName(ACCOUNT, "jobs"), {}, {"cqs.pool": "true"})
        await tags.tag(engine, queue, {"cqs_rate": "1"})

    logged = [text for one in logs if one["event"] == "tags_unknown" for text in one["warnings"]]
    assert (
        [text.split("'")[1] for text in logged]
        == list(engine.registry.find(queue.key).tags)
        == ["cqs.pool", "cqs_rate"]
    )


def test_configuration_file_warns(tmp_path):
    (path := tmp_path / "cqs.toml").write_text('[[queue]]\nname = "jobs"\ntags = { "cqs:pol" = "true" }')

    (warning,) = load({}, {}, str(path)).warnings

    assert "queue jobs: the tag 'cqs:pol' is unknown" in warning


@pytest.mark.parametrize(
    ("name", "own", "unfit"),
    [
        ("q", {"cqs:pool": "false", "cqs:shards": "1"}, {Fits.POOLS, Fits.AUTOSCALED}),
        ("q", {"cqs:pool": "true"}, {Fits.AUTOSCALED}),
        ("q", {"cqs:shards": "1-4"}, {Fits.POOLS}),
        ("q.fifo", {"cqs:shards": "4"}, {Fits.POOLS, Fits.STANDARD}),
    ],
)
def test_each_tag_that_does_not_fit_the_queue_is_named(name, own, unfit):
    warnings = describe_unused_tags(name, dict.fromkeys(TAGS, "1") | own)

    assert [text.split("'")[1] for text in warnings] == [one.name for one in TAGS.values() if one.fits in unfit]


async def test_log_doctor_and_configuration_name_a_tag_that_does_not_fit(tmp_path):
    engine = (await make_bench()).engine
    (path := tmp_path / "cqs.toml").write_text('[[queue]]\nname = "jobs"\ntags = { "cqs:tenant-rate" = 2 }')
    with capture_logs() as logs:
        queue = await queues.create(
            engine, QueueName(ACCOUNT, "jobs"), {}, {"cqs:pool": "true", "cqs:tenant-rate": "2"}
        )
        await tags.tag(engine, queue, {"cqs:pool": "false"})
        await tags.tag(engine, queue, {"team": "a"})

    (logged,) = [text for one in logs if one["event"] == "tags_unknown" for text in one["warnings"]]
    assert "'cqs:tenant-rate' has no effect on a queue that is no pool" in logged
    assert [one.text for one in check_queues(list(engine.registry))] == [logged]
    assert load({}, {}, str(path)).warnings[0].endswith(logged)
    assert load({"strict": "true"}, {}, str(path)).warnings[0].endswith("has no effect on a strict server")
