"""An import stores all messages of its export once, or fails."""

import itertools
import json

import pytest

from cqs.client import Client
from cqs.errors import OutcomeUnknown
from cqs.model import limits
from tests.protocol.measured import measured
from tests.support.shell import Shell
from tests.unit.cli.commands.exports import LINES, VERSION_1, bodies, failure
from tests.unit.cli.commands.running import Killed
from tests.unit.service.topics.publishing import create_topic, publish, subscribe

QUEUES = ("jobs", "jobs-dead", "steps.fifo")


@pytest.fixture
async def shell():
    async with measured() as node:
        yield Shell(node)


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        (LINES[:6] + LINES[7:], "line 8: the export had 3 queues and 4 messages, but this file has 3 queues and 3"),
        (LINES[:7] + LINES[6:], "line 10: the export had"),
        ([line.replace('"Body":"d"', '"Body":"e"') for line in LINES], "line 8: the checksum of the message's body"),
        (LINES[:-1], "line 8: the export stops here"),
    ],
)
async def test_a_changed_export_fails_and_as_a_file_writes_nothing(shell, tmp_path, lines, reason):
    (file := tmp_path / "export").write_text("".join(lines))

    error = await failure(shell, "import", str(file))

    assert reason in error and error.endswith("Nothing was imported.")
    assert (await shell.text("ls")).split() == ["orders", "orders.fifo"]
    assert reason in await failure(shell, "import", given="".join(lines))


async def test_the_largest_kept_copy_is_imported(shell):
    bench, message = shell.node.bench, "\1" * limits.MESSAGE_SIZE_MAX
    topic = await create_topic(bench, MaximumMessageSize=str(limits.MESSAGE_SIZE_MAX))
    await subscribe(bench, topic, "orders", is_raw=False)
    await publish(bench, topic, message)
    other = Shell(shell.node, "111122223333")

    await other.text("import", given=await shell.text("export"))

    *_, copy, _ = (await other.text("export")).splitlines()
    assert json.loads(json.loads(copy)["Message"]["Body"])["Message"] == message


async def test_an_envelope_above_the_size_of_any_send_is_imported_into_its_queue(shell):
    bench, message = shell.node.bench, "\1" * limits.TOPIC_MESSAGE_SIZE_DEFAULT
    topic = await create_topic(bench)
    await subscribe(bench, topic, "orders", is_raw=False)
    await publish(bench, topic, message)
    other = Shell(shell.node, "111122223333")

    await other.text("import", given=await shell.text("export"))

    assert [json.loads(one)["Message"] for one in await bodies(other, "orders")] == [message]


async def test_changed_attributes_fail_unless_the_file_is_said_to_be_edited(shell):
    await shell.text("send", "orders", "tea", "-a", "colour=red")
    edited = (await shell.text("export")).replace('"red"', '"tan"')

    assert "the checksum of the message's attributes" in await failure(shell, "import", given=edited)
    await shell.text("import", "--no-verify", given=edited)
    assert await bodies(shell, "orders") == ["tea", "tea"]


@pytest.mark.parametrize(("old", "new"), [("345600", "145600"), ('"Attributes"', '"Attributer"'), ("acme", "acmd")])
async def test_any_other_change_is_imported_with_a_warning(shell, tmp_path, old, new):
    await shell.text("send", "orders", "tea", "--group", "acme")
    changed = (await shell.text("export", "orders")).replace(old, new, 1)
    (file := tmp_path / "export").write_text(changed)

    assert "checksum is wrong" in (await shell.run("import", str(file))).stderr
    assert "checksum" not in (await shell.run("import", "--no-verify", str(file))).stderr
    assert "checksum is wrong" in (await shell.run("import", given=changed)).stderr
    assert await bodies(shell, "orders") == ["tea"] * 4


async def test_an_export_that_was_only_formatted_anew_keeps_its_checksum(shell, tmp_path):
    await shell.text("send", "orders", "thé")
    lines = map(json.loads, (await shell.text("export")).splitlines())
    (file := tmp_path / "export").write_bytes(
        "".join(json.dumps(line, sort_keys=True, ensure_ascii=False) + "\r\n" for line in lines).encode()
    )

    assert "checksum" not in (await shell.run("import", str(file))).stderr
    assert await bodies(shell, "orders") == ["thé", "thé"]


async def test_lines_that_were_swapped_or_doubled_in_place_fail(shell):
    for body in "abc":
        await shell.text("send", "orders", body)
    *head, a, b, c, end = (await shell.text("export", "orders")).splitlines(keepends=True)

    for lines in ([a, c, b], [a, b, b]):
        assert "other messages, or another order" in await failure(shell, "import", given="".join([*head, *lines, end]))
        await shell.text("import", "--restart", "--no-verify", given="".join([*head, *lines, end]))


async def test_a_later_export_does_not_pass_for_the_interrupted_one(shell):
    await failure(shell, "import", given="".join(LINES[:8]))
    later = "".join([*LINES[:6], LINES[7], LINES[8].replace("4", "3")])

    assert "had other messages" in await failure(shell, "import", given=later)
    assert await bodies(shell, *QUEUES) == ["a", "b", "c", "d"]


@pytest.mark.slow
async def test_an_import_is_killed_after_every_call_and_repeated(shell, monkeypatch):
    await shell.text("import", str(VERSION_1))
    await shell.text("create", "pool", "-t", "cqs:pool=true")
    await shell.text("tenants", "pool", "acme", "--weight", "3")
    await shell.text("send", "pool", "--lines", "--group", "acme", given="same\nsame\nsame\n")
    await shell.text("topic", "create", "t")
    export, left, last = await shell.text("export"), -1, {}
    monkeypatch.setattr(limits, "IMPORT_ENTRIES_MAX", 2)

    def killing(call):
        def call_and_die(client, action, **members):
            nonlocal left, last
            answer, left, last = call(client, action, **members), left - 1, members
            if left == 0:
                raise Killed
            return answer

        return call_and_die

    for name in ("call", "call_sns"):
        monkeypatch.setattr(Client, name, killing(getattr(Client, name)))

    async def describe(other):
        lines = list(map(json.loads, (await other.text("export")).replace(other.account, "ACCOUNT").splitlines()))
        del lines[-1]["Digest"], lines[-1]["Checksum"]  # of the messages' ids
        return [line["Message"]["Body"] if "Message" in line else line for line in lines]

    whole, left = Shell(shell.node, "999999999999"), 0
    await whole.text("import", given=export)
    count, expected = -left, await describe(whole)
    assert count > 30 and expected[-8:-1] == ["a", "same", "same", "same", "c", "d", "b"]
    for calls in range(1, count):  # With its last call the import has succeeded.
        other, left = Shell(shell.node, f"{calls:012}"), calls
        assert isinstance((await other.run("import", given=export)).exception, Killed)
        await other.text("import", given=export)
        assert await describe(other) == expected, calls


async def test_a_repeat_adds_nothing_that_was_consumed_meanwhile_but_all_that_was_purged(shell):
    await failure(shell, "import", given="".join(LINES[:7]))
    await shell.text("receive", "jobs", "--delete")
    await shell.text("purge", "jobs-dead", "--yes")

    repeat = await shell.run("import", str(VERSION_1))

    assert "had stored or skipped 2 messages already" in repeat.stderr
    assert await bodies(shell, *QUEUES) == ["b", "c", "d"]
    await shell.text("import", str(VERSION_1))
    assert await bodies(shell, *QUEUES) == ["a", "b", "b", "c", "d", "c", "d"]


@pytest.mark.parametrize("more", [[], [LINES[7].replace("0005", "0006")]])
async def test_other_messages_are_not_taken_for_those_of_an_interrupted_import(shell, more):
    await failure(shell, "import", given="".join(LINES[:8]))
    other = "".join([*LINES[:7], *more, LINES[8].replace("4", str(3 + len(more)))])

    assert "had other messages" in await failure(shell, "import", given=other)
    await shell.text("import", "--restart", given=other)
    assert await bodies(shell, *QUEUES) == ["a", "a", "b", "b", "c", "d", "c", *"d" * len(more)]


@pytest.mark.parametrize(
    ("call", "after", "is_done"),
    [("append", 2, False), ("append", 1, True), *itertools.product(["replace_checkpoint"], [4, 5], [False, True])],
)
async def test_a_batch_with_an_unknown_outcome_is_stored_once(shell, call, after, is_done):
    shell.node.bench.store.fail(call, OutcomeUnknown("timeout"), after=after, is_done=is_done)

    result = await shell.run("import", str(VERSION_1))

    assert (result.exit_code, "repeating ContinueImport" in result.stderr) == (0, True)
    assert await bodies(shell, *QUEUES) == ["a", "b", "c", "d"]
