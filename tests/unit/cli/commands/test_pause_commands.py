"""`cqs pause`, and what the other commands say of a pause."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from cqs.api import operations
from cqs.cli.doctor.catalog_checks import check_pauses
from cqs.client import Client
from cqs.model.queue import QueueName
from tests.compat.server import HERE
from tests.support.shell import Shell, shell  # noqa: F401

OTHER = "111122223333"


@pytest.fixture
def cqs(shell: Shell) -> Shell:  # noqa: F811
    return shell


def find(cqs, name, account="000000000000"):
    return cqs.node.bench.engine.registry.get(QueueName(account, name))


@pytest.mark.parametrize("pausing", ["pause jobs", "set jobs --tag cqs:paused=true"])
async def test_the_commands_tell_of_a_pause(cqs, pausing):
    await cqs.text("create", "jobs", "-t", "cqs:pool=true")
    await cqs.text("create", "other", "-t", "cqs:pool=true")
    await cqs.text("topic", "create", "news")
    await cqs.text("topic", "subscribe", "news", "jobs")
    sent = (await cqs.text("send", "jobs", "one", "--group", "acme")).strip()
    assert "paused" not in await cqs.text("ls", "--long")
    await cqs.text(*pausing.split())

    assert "jobs 1 0 0 until resumed" in " ".join((await cqs.text("ls", "--long")).split())
    assert (await cqs.text("tenants", "jobs")).split()[-1] == "pool"
    assert "1 queue paused" in (await cqs.run("stats")).stderr
    (finding,) = check_pauses(list(cqs.node.bench.engine.registry), cqs.node.bench.clock.now_ms())
    assert "jobs is paused" in finding.text
    for line in (
        "stats jobs", "receive jobs", "receive jobs -o json", "peek jobs", "send jobs two", "workers jobs",
        "tenants jobs acme", "shards jobs", f"resend jobs {sent}", f"change jobs delete {sent}", "export jobs",
        "topic redrive news jobs", "move-tenant jobs acme --to other",
    ):  # fmt: skip
        result = await cqs.run(*line.split())
        assert (result.exit_code, "jobs is paused" in result.stderr) == (0, True), (line, result.output)


async def test_the_tag_shows_a_pause_on_a_server_that_tells_of_none(cqs, monkeypatch):
    target = b"AmazonSQS.GetQueueAttributes"
    monkeypatch.setitem(operations.EXTENDED, target, operations.BY_TARGET[target])
    await cqs.text("set", "orders", "--tag", "cqs:paused=true")

    assert (await cqs.json("ls", "--long", "orders"))[0]["paused"] == "until resumed"


@pytest.mark.parametrize("members", [None, {}, {"Untagged": False}], ids=["command", "action", "ignored member"])
async def test_a_pause_outlasts_a_tool_that_resets_the_tags(cqs, members):
    await cqs.text("send", "orders", "one")
    if members is None:
        assert (await cqs.run("pause", "orders")).stderr == ""
    else:
        with Client(f"http://127.0.0.1:{cqs.node.door.port}", environ={}) as client:
            await asyncio.to_thread(client.call, "PauseQueue", QueueUrl="orders", **members)

    assert find(cqs, "orders").tags == {}
    await cqs.text("set", "orders", "--untag", "cqs:paused", "--tag", "team=shop")

    assert await cqs.json("receive", "orders") == []
    assert await cqs.json("resume", "orders") == {"WasPaused": True}


async def test_an_untagged_pause_is_exported_and_imported(cqs):
    await cqs.text("pause", "orders")
    exported = await cqs.text("export", "orders")
    assert '"Version":5' in exported

    assert "orders is created paused" in (await Shell(cqs.node, OTHER).run("import", given=exported)).stderr

    copy = find(cqs, "orders", OTHER)
    assert (copy.tags, copy.untagged_until_ms) == ({}, find(cqs, "orders").untagged_until_ms)


@pytest.mark.parametrize("left_s", [60, 0])
async def test_the_recorded_export_keeps_what_is_left_of_its_pauses(cqs, monkeypatch, left_s):
    sample = HERE / "exports/version-5.jsonl"
    end_ms = json.loads(sample.read_text().splitlines()[2])["Pause"]["PausedUntil"]
    clock = SimpleNamespace(now_ms=lambda: end_ms - 1_000 * left_s)
    monkeypatch.setattr("cqs.cli.transfer.export_format.SystemClock", lambda: clock)
    now_ms = cqs.node.bench.clock.now_ms()

    await cqs.text("import", str(sample))

    assert (find(cqs, "endless").is_paused(1 << 50), find(cqs, "endless").tags) == (True, {})
    timed = find(cqs, "timed")
    assert (timed.is_paused(now_ms + 59_000), timed.is_paused(now_ms + 600_000)) == (bool(left_s), False)
