"""The commands on a topic's history."""

import pytest

from cqs.client import CallFailed, Client
from cqs.service import matches, peek
from cqs.service.history import entries
from tests.protocol.measured import measured
from tests.support.shell import Shell
from tests.unit.cli.commands.topics import topic


@pytest.fixture
async def shell():
    """The history of the topic t has five messages, of which the queue orders wants the two red ones."""
    async with measured() as node:
        shell = Shell(node)
        await topic(shell, "create", "t", "--history", "1h")
        for number in range(5):
            await topic(shell, "publish", "t", f"tea {number}", "-a", f"colour={'red' if number % 2 else 'blue'}")
        await topic(shell, "subscribe", "t", "orders", "--filter", '{"colour": ["red"]}')
        yield shell


@pytest.mark.parametrize("name", ["s", "f.fifo"])
async def test_history_is_lengthened_at_once_but_cut_only_if_confirmed(shell, name):
    await topic(shell, "create", name)
    for retention in ("2d", "7d"):
        await topic(shell, "set", name, "--history", retention)

    for retention in ("1d", "off"):
        assert "say --yes" in (await shell.run("topic", "set", name, "--history", retention)).stderr
        assert await shell.json("topic", "search", name) == []
        await topic(shell, "set", name, "--history", retention, "--yes")

    assert "keeps no history" in str((await shell.run("topic", "search", name)).exception)
    await topic(shell, "delete", name, "--yes")


@pytest.mark.parametrize("words", [("set", "plain"), ("create", "new")])
async def test_server_that_would_only_store_the_tag_is_refused(shell, monkeypatch, words):
    def call_old_server(client, action, **members):
        if action == "DescribeHistory":
            raise CallFailed("no", "UnknownOperationException", 400)
        return call(client, action, **members)

    call = Client.call
    await topic(shell, "create", "plain")
    monkeypatch.setattr(Client, "call", call_old_server)

    result = await shell.run("topic", *words, "--history", "7d")

    assert "needs a server of this version" in str(result.exception)
    assert (await topic(shell, "ls")).split() == ["plain", "t"]
    assert "cqs:history" not in await topic(shell, "show", "plain")


async def test_topic_is_shown_with_the_retention_and_the_size_of_its_history(shell):
    assert "1h, about 5 messages and " in await topic(shell, "show", "t")
    assert (await shell.json("topic", "show", "t"))["History"]["RetentionPeriod"] == 3_600


async def test_search_reads_page_by_page(shell, monkeypatch):
    monkeypatch.setattr(entries, "READ_COUNT_MAX", 2)
    monkeypatch.setattr(peek, "SCAN_DEFAULT", 2)

    async def search(*options):
        return [one["Body"][-1] for one in await shell.json("topic", "search", "t", *options)]

    assert await search("-n", "4") == list("0123")
    assert await search("-a", "colour=blue") == list("024")
    assert await search("--contains", "TEA 4") == ["4"]
    assert await search("--until", "2000-01-01") == await search("--since", "2999-01-01") == []
    assert "tea 0" in await topic(shell, "search", "t")


async def test_dry_run_counts_what_passes_the_filter_and_says_if_it_stops_early(shell, monkeypatch):
    words = "replay", "t", "orders", "--since", "2000-01-01", "--dry-run"
    assert await topic(shell, *words) == "2 messages would be replayed"

    monkeypatch.setattr(entries, "READ_COUNT_MAX", 2)
    monkeypatch.setattr(matches, "BYTES_MAX", 1)

    assert (await topic(shell, *words)).startswith("1 message would be replayed out of the first 2;")
    assert await shell.json("topic", "replay", "t", "orders", "--list") == []


async def test_replay_is_listed_and_cancelled(shell):
    handle = await topic(shell, "replay", "t", "orders", "--since", "2000-01-01", "--rate", "1")

    (task,) = await shell.json("topic", "replay", "t", "orders", "--list")
    assert (task["TaskHandle"], task["MaxNumberOfMessagesPerSecond"]) == (handle, 1)
    second = await shell.run("topic", "replay", "t", "orders", "--since", "2000-01-01")
    assert "--cancel stops it" in str(second.exception)
    assert "CANCELLING" in await topic(shell, "replay", "t", "orders", "--cancel", "--list")


async def test_cancelled_catch_up_is_said_to_leave_a_gap(shell):
    await shell.text("create", "late")
    await topic(shell, "subscribe", "t", "late", "--since", "2000-01-01", "--rate", "1")
    await topic(shell, "replay", "t", "orders", "--since", "2000-01-01", "--rate", "1")

    assert "has a gap" not in (await shell.run("topic", "replay", "t", "orders", "--cancel")).stderr
    assert "has a gap" in (await shell.run("topic", "replay", "t", "late", "--cancel")).stderr


@pytest.mark.parametrize("words", ["search t", "replay t orders --since 2000-01-01", "subscribe t late --since 1h"])
async def test_missing_history_is_explained_with_its_command(shell, words):
    await topic(shell, "set", "t", "--history", "off", "--yes")
    await shell.text("create", "late")

    assert "`cqs topic set t --history 7d`" in str((await shell.run("topic", *words.split())).exception)


@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("set t --history 7", "with its unit"),
        ("create f.fifo --history 36h", "whole days"),
        ("create s --history 1d -t cqs:history=2d", "either"),
        ("replay t orders", "--since"),
        ("replay t orders --since 2999-01-01 --dry-run", "in the future"),
        ("replay t orders --cancel", "no move task of this subscription"),
        ("subscribe t dead --rate 5", "--rate needs --since"),
        ("subscribe t orders --since 2000-01-01", "cqs topic replay"),
    ],
)
async def test_mistake_is_explained(shell, words, text):
    result = await shell.run("topic", *words.split())

    assert result.exit_code
    assert text in result.stderr + str(result.exception)
