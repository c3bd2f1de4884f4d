"""Version 6 of the export, which has histories and replays, is read. The last release refuses it."""

import json

import pytest

from tests.compat.job_sample import EXPORTS
from tests.compat.server import LAST_RELEASE, Server, export
from tests.protocol.measured import measured
from tests.support.shell import Shell

VERSION_6 = EXPORTS / "version-6.jsonl"


def summarize(text):
    lines = list(map(json.loads, text.splitlines()))
    (topic,) = (one for one in lines if one["Type"] == "Topic")
    messages = [one["Message"] for one in lines if one["Type"] == "Entry"]
    return topic, [(one["MessageId"], one["Body"], one["Attributes"]) for one in messages]


async def test_version_6_is_imported_with_its_history_and_its_paused_subscription():
    async with measured() as node:
        shell = Shell(node)

        told = await shell.text("import", str(VERSION_6))

        assert told.endswith("1 topic, 2 history entries and 2 messages\n")
        assert summarize(await shell.text("export")) == summarize(VERSION_6.read_text())
        assert not list(node.bench.engine.moves.active())


@pytest.mark.slow
def test_a_server_on_sqlite_exports_the_history_that_it_has_imported(tmp_path):
    sample = VERSION_6.read_text()
    sent_ms = int(summarize(sample)[1][-1][2]["SentTimestamp"])

    with Server(tmp_path, {}, now_ms=sent_ms + 1_000) as server:
        server.run("import", stdin=sample)

        assert summarize(server.run("export")) == summarize(sample)


@pytest.mark.slow
def test_the_last_release_refuses_version_6_before_it_calls_a_server(tmp_path):
    stopped = Server(tmp_path / "server", {}, export(LAST_RELEASE, tmp_path))

    with pytest.raises(AssertionError, match="the format has version 6"):
        stopped.run("import", str(VERSION_6))
