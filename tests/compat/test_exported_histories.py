"""Version 6 of the export, which has histories and replays, is read."""

import json

from tests.compat.job_sample import EXPORTS
from tests.protocol.measured import measured
from tests.support.shell import Shell

VERSION_6 = EXPORTS / "version-6.jsonl"


def summarize(export):
    lines = list(map(json.loads, export.splitlines()))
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
