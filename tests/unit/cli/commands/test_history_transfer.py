"""An export holds the histories of topics, and an import neither repeats nor drops a replay."""

import json

import pytest

from cqs.cli.doctor.catalog_checks import check_replays
from cqs.model import ids
from cqs.model.message import Attribute
from cqs.model.topic import Notification, TopicName
from cqs.service.history import entries
from cqs.service.topics import topics
from tests.protocol.measured import measured
from tests.support.shell import Shell
from tests.unit.cli.commands.exports import failure
from tests.unit.service.history.replaying import create_with_history, finish_replays, write_policy
from tests.unit.service.topics.publishing import listen, publish

OTHER = "111122223333"


@pytest.fixture
async def shell():
    async with measured() as node:
        yield Shell(node)


def list_lines(export, kind):
    return [line for line in map(json.loads, export.splitlines()) if line["Type"] == kind]


def summarize(export, kind="Entry"):
    messages = [line["Message"] for line in list_lines(export, kind)]
    return [(one["MessageId"], one["Body"], one.get("Attributes", {}) | {"SenderId": ""}) for one in messages]


async def read_history(bench, topic):
    places = [one async for page in entries.scan(bench.engine, topic, 1, ids.END) for one in page]
    return await entries.read(bench.engine, topic, [one.address for one in sorted(places)])


@pytest.mark.parametrize("name", ["news", "news.fifo"])
async def test_a_history_comes_back_whole_and_once(shell, name):
    bench, other = shell.node.bench, Shell(shell.node, OTHER)
    topic = await create_with_history(bench, name)
    fifo = {"group": "g", "dedup_id": "d"} if topic.is_fifo else {}
    texts = json.dumps({"default": "any", "sqs": "queued", "https": "posted"})
    attributes = (Attribute("colour", "String", b"red"),)
    bench.clock.advance_ms(5_000)
    await publish(
        bench, topic, Notification(message=texts, structure="json", subject="s", attributes=attributes, **fifo)
    )
    await publish(bench, topic, *map(str, range(9)))
    bench.clock.advance_ms(60_000)
    export = await shell.text("export", "--one-account")

    for importer in (other, other, shell):
        assert "10 history entries" in await importer.text("import", given=export)

    assert list_lines(export, "Export")[0]["Version"] == 6
    for exporter in (other, shell):
        assert summarize(await exporter.text("export", "--one-account")) == summarize(export)
    copy = await topics.find(bench.engine, TopicName(OTHER, name))
    first, second = [list(map(entries.restore, await read_history(bench, one))) for one in (topic, copy)]
    assert [one.notification for one in second] == [one.notification for one in first]
    assert copy.history == topic.history


async def test_only_the_replay_that_had_not_ended_runs_again(shell):
    bench, other = shell.node.bench, Shell(shell.node, OTHER)
    topic = await create_with_history(bench)
    await publish(bench, topic, "old")
    bench.clock.advance_ms(1_000)
    await listen(bench, topic, "live.fifo", ReplayPolicy=write_policy())
    await listen(bench, topic, "paused.fifo", ReplayPolicy=write_policy(0, bench.clock.now_ms()))
    await finish_replays(bench)
    await listen(bench, topic, "behind.fifo", ReplayPolicy=write_policy())
    export = await shell.text("export", "--one-account")

    told = (await other.run("import", given=export)).stderr
    await finish_replays(bench)
    copy = await topics.find(bench.engine, TopicName(OTHER, topic.name))
    await publish(bench, copy, "new")

    found = list_lines(await other.text("export", "--one-account"), "Message")
    assert sorted(f"{one['Queue']} {one['Message']['Body']}" for one in found) == [
        *("behind.fifo new", "behind.fifo old", "live.fifo new", "live.fifo old", "paused.fifo old")
    ]
    assert told.count("was still catching up") == 1 and "behind.fifo" in told
    (finding,) = check_replays(type("Stored", (), {"topics": [copy]}))
    assert "paused.fifo" in str(finding) and "EndingPoint" in str(finding)


async def test_a_history_that_is_left_out_or_has_no_place_is_named(shell):
    bench, other = shell.node.bench, Shell(shell.node, OTHER)
    await publish(bench, await create_with_history(bench, "news"), "old")
    export = await shell.text("export", "--one-account")

    told = await other.run("import", given=await shell.text("export", "--one-account", "--no-messages"))
    await topics.untag(bench.engine, await topics.find(bench.engine, TopicName(OTHER, "news")), ["cqs:history"])

    assert told.exit_code == 0 and "the messages of its history are not copied" in told.stderr
    assert "keeps no history. Give it the tag cqs:history" in await failure(other, "import", given=export)


async def test_an_entry_that_no_publish_could_have_made_is_refused(shell):
    bench, other = shell.node.bench, Shell(shell.node, OTHER)
    await publish(bench, await create_with_history(bench), "old")
    export = await shell.text("export", "--one-account")
    (message,) = (line["Message"] for line in list_lines(export, "Entry"))

    for old, new, reason in (
        (message["MessageId"], "mine", "PublishedId"),
        (message["Attributes"]["SequenceNumber"], "9" * 20, "from the future"),
        ('"MessageGroupId":"g"', '"MessageGroupId":" "', "no published message"),
    ):
        assert reason in await failure(other, "import", "--no-verify", given=export.replace(old, new))
