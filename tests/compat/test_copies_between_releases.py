"""Version 4 of the export is read, and today's commands work with a server of 0.3.0."""

import sys

import pytest

from tests.compat.job_sample import EXPORTS
from tests.compat.restoring import summarize
from tests.compat.server import Server, export
from tests.protocol.measured import measured
from tests.support import launcher
from tests.support.shell import Shell

VERSION_4 = EXPORTS / "version-4.jsonl"


async def test_version_4_is_imported_with_its_copies():
    async with measured() as node:
        shell = Shell(node)

        told = await shell.text("import", str(VERSION_4))

        assert told.endswith("imported 1 queue, 1 topic, 1 undelivered copy and 1 message\n")
        (copy,) = await shell.json("topic", "kept", "events", "gone")
        assert (copy["Body"], list(copy["MessageAttributes"])) == ("refused", ["colour"])


@pytest.mark.extended
def test_todays_commands_copy_to_and_from_a_release(tmp_path, tmp_path_factory):
    with Server(tmp_path, {}, export("f086ad4", tmp_path_factory.mktemp("source"))) as old:

        def run(*words):
            command = [sys.executable, "-m", "cqs", *words, "--endpoint", old.endpoint]
            return launcher.run(command, capture_output=True, text=True)

        with pytest.raises(AssertionError, match="line 1: the format has version 4"):
            old.run("import", str(VERSION_4))
        imported = run("import", str(EXPORTS / "version-1.jsonl"))
        old.receive("jobs")
        exported = run("export")
        assert (imported.returncode, "keeps no checkpoints" in imported.stderr) == (0, True)
        assert (exported.returncode, summarize(exported.stdout)) == (0, summarize(old.run("export")))

        for words in ("create t", "subscribe t jobs"):
            old.run("topic", *words.split())
        old.run("delete", "jobs", "--yes")
        old.run("topic", "publish", "t", "refused")
        failed = run("export")
        assert (failed.returncode, "can't export undelivered copies" in failed.stderr) == (1, True)
