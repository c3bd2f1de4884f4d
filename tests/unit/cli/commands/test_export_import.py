"""`cqs export` and `cqs import`, with a server on a real socket."""

import json
import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cqs.cli.transfer.listing import Lister
from cqs.errors import StoreUnavailable
from cqs.model.queue import QueueName
from tests.protocol.extension_world import told
from tests.protocol.measured import Measured, measured
from tests.protocol.world import make_world
from tests.support.shards import HIGH_THROUGHPUT, key_on, receive_all
from tests.support.shell import Shell
from tests.unit.cli.commands.exports import LINES, VERSION_1, bodies, failure

HERE = "arn:aws:sqs:us-east-1:000000000000"


@pytest.fixture
async def shell() -> AsyncIterator[Shell]:
    async with measured() as node:
        yield Shell(node)


async def test_version_1_is_imported_into_another_account_and_region(shell: Shell) -> None:
    assert await shell.json("import", str(VERSION_1)) == {"Queues": 3, "Messages": 4}

    jobs, dead = await shell.json("set", "jobs"), (await shell.json("set", "jobs-dead"))["Attributes"]
    assert (jobs["Tags"], jobs["Attributes"]["VisibilityTimeout"]) == ({"team": "Müller"}, "45")
    redrive = json.loads(jobs["Attributes"]["RedrivePolicy"])
    assert redrive == {"deadLetterTargetArn": f"{HERE}:jobs-dead", "maxReceiveCount": 3}
    (statement,) = json.loads(jobs["Attributes"]["Policy"])["Statement"]
    assert statement["Resource"] == [f"{HERE}:jobs", "arn:aws:sqs:*:000000000000:jobs-*"]
    assert statement["Principal"] == {"AWS": "arn:aws:iam::444455556666:root"}
    assert json.loads(dead["RedriveAllowPolicy"])["sourceQueueArns"] == [f"{HERE}:jobs"]
    (job,), (letter,) = await shell.json("receive", "jobs"), await shell.json("peek", "jobs-dead")
    assert job["MessageAttributes"] == {"raw": {"BinaryValue": "AP+A", "DataType": "Binary"}}
    assert job["Attributes"]["ApproximateReceiveCount"] == "3"
    assert job["Attributes"]["AWSTraceHeader"] == "Root=1-5759e988-bd862e3fe1be46a994272793"
    assert letter["Attributes"]["DeadLetterQueueSourceArn"] == f"{HERE}:jobs"
    assert [one["Body"] for one in await shell.json("receive", "steps.fifo", "-n", "10")] == ["c", "d"]


async def test_messages_in_every_state_are_copied_and_none_is_touched(shell: Shell) -> None:
    world, other = shell.node.world, Shell(shell.node, "111122223333")
    many = [f"{number} ü\u2028\u009b\r\n" for number in range(230)]
    for start in range(0, len(many), 10):
        await world.bench.send(world.standard, *many[start : start + 10])
    await world.bench.receive(world.standard, 1)
    await told(world, "SendMessage", MessageBody="later", DelaySeconds=60)
    world.bench.clock.advance_ms(10_000)
    states = [("peek", "orders", "-n", "999", "--state", state) for state in ("ready", "in_flight", "delayed")]
    before = [await shell.json(*state) for state in states]

    exported = await shell.run("export")
    imported = await other.run("import", given=exported.stdout)

    assert exported.stdout.isascii()
    assert exported.stderr.startswith("exporting: 1 message\n")
    assert exported.stderr.endswith("exported 2 queues and 231 messages\n")
    assert imported.stdout == "imported 2 queues and 231 messages\n" and imported.stderr.startswith("importing: ")
    assert [await shell.json(*state) for state in states] == before
    ready, in_flight, (later,) = [await other.json(*state) for state in states]
    assert ([one["Body"] for one in ready], in_flight) == (many, [])
    assert [one["Attributes"]["ApproximateReceiveCount"] for one in ready[:2]] == ["1", "0"]
    assert (later["Body"], later["VisibleAt"]) == ("later", before[2][0]["VisibleAt"])


async def test_largest_messages_are_copied(shell: Shell) -> None:
    large = [letter * (2**20 // 2) for letter in "äö"]
    for body in large:
        await shell.node.bench.send(shell.node.world.standard, body)
    other = Shell(shell.node, "111122223333")

    await other.text("import", "-", given=await shell.text("export", f"{HERE}:orders", "orders"))

    assert (await other.text("ls"), await bodies(other, "orders")) == ("orders\n", large)


def test_fifo_messages_come_by_sequence() -> None:
    """Two nodes' clocks may order addresses differently than the sends happened."""

    def message(address: str, sequence: str) -> dict[str, Any]:
        shown = {"MessageId": address, "Address": address, "State": "", "MD5OfBody": "", "Body": address, "Size": 1}
        return shown | {"Attributes": {"SequenceNumber": sequence}}

    a, b, c = message("a", "2"), message("b", "1"), message("c", "3")

    class Server:
        def call(self, action: str, **members: object) -> dict[str, Any]:
            return {"Messages": [a, b, c]}

    client: Any = Server()
    assert [one.body for one in Lister(client, pytest.fail).list_queue("url", is_pool=False)] == ["b", "a", "c"]


async def test_failed_export_replaces_no_file_and_is_not_taken_for_a_whole_one(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "backup.jsonl"
    assert await shell.json("export", "--file", str(path)) == {"Queues": 2, "Messages": 0}
    whole = path.read_bytes()

    async def fail(*_: object, **__: object) -> None:
        raise StoreUnavailable("gone")

    monkeypatch.setattr("cqs.service.export_messages.Listing.read_page", fail)
    await failure(shell, "export", "--file", str(path))

    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (whole, 0o600)
    assert os.listdir(tmp_path) == [path.name]
    assert "line 3: the export stops here" in await failure(shell, "import", given=(await shell.run("export")).stdout)


@pytest.mark.parametrize(
    ("rest", "reason"),
    [
        (b"", "line 6: the export stops here"),
        (LINES[6][:90].encode(), "line 7: damaged or cut off"),
        (b'{"Type":"M\xfcller"}\n', "line 7: it is not UTF-8"),
        (LINES[1].encode(), "line 7: queues must come before messages"),
        (LINES[0].encode(), "line 7: a file holds one export"),
        (LINES[6].replace("steps.fifo", "other").encode(), "line 7: the export has no queue other"),
        (LINES[6].replace('Count":"0"', 'Count":"many"').encode(), "line 7: Expected `int`"),
        ((LINES[6].replace('"g"', '"a b"') + LINES[7]).encode(), "line 7: Value a b"),
    ],
)
async def test_bad_pipe_is_imported_up_to_the_line_named_and_can_be_continued(
    shell: Shell, rest: bytes, reason: str
) -> None:
    error = await failure(shell, "import", given="".join(LINES[:6]).encode() + rest)

    assert error.startswith(f"standard input, {reason}")
    assert error.endswith(". 2 messages imported; a repeat continues from there, as does --skip 2.")
    continued = await shell.run("import", str(VERSION_1), "--skip", "2")
    assert "cqs: " not in continued.stderr
    assert await bodies(shell, "jobs", "jobs-dead", "steps.fifo") == ["a", "b", "c", "d"]


async def test_skipping_more_than_the_file_has_is_warned_of(shell: Shell) -> None:
    assert "--skip" not in (await shell.run("import", str(VERSION_1), "--skip", "4")).stderr
    assert "the file has 4 messages" in (await shell.run("import", str(VERSION_1), "--skip", "5")).stderr


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ("", "line 1: it is empty"),
        ("hello\n", "line 1: not the start of an export"),
        ("".join(LINES[1:]), "line 1: not the start of an export"),
        ("".join(LINES).replace('"Version":1', '"Version":7'), "line 1: the format has version 7"),
        ("".join(LINES).replace('"jobs"', '"/000000000000/orders"'), "line 2: '/000000000000/orders' is not a valid"),
        ("".join(LINES).replace('"45"', '"-1"'), "line 2: Invalid value"),
    ],
)
async def test_what_is_no_usable_export_creates_nothing(shell: Shell, given: str, reason: str) -> None:
    assert reason in await failure(shell, "import", given=given)
    assert (await shell.text("ls")).split() == ["orders", "orders.fifo"]


async def test_file_that_went_through_powershell_is_the_same(shell: Shell) -> None:
    result = await shell.run("import", given="".join([*LINES, "\n"]).replace("\n", "\r\n").encode("utf-8-sig"))

    assert result.stdout == "imported 3 queues and 4 messages\n"


async def test_messages_before_a_refused_one_are_stored_and_it_can_be_skipped(shell: Shell) -> None:
    given = "".join([*LINES[:7], LINES[7].replace('"g"', '"a b"'), LINES[8]])

    for _ in range(2):
        assert (await failure(shell, "import", given=given)).endswith("as does --skip 3.")
    await shell.text("import", "--skip", "4", given=given)

    assert await bodies(shell, "jobs", "jobs-dead", "steps.fifo") == ["a", "b", "c"]


async def test_what_an_import_leaves_out_is_told(shell: Shell) -> None:
    await shell.text("create", "steps.fifo", "-a", "ContentBasedDeduplication=true")

    result = await shell.run(
        "import", "--no-verify", given="".join(line for line in LINES if '"jobs-dead",' not in line)
    )

    assert [line for line in result.stderr.splitlines() if line.startswith("cqs: ")] == [
        "cqs: jobs gets no RedrivePolicy: there is no queue jobs-dead",
        "cqs: steps.fifo exists and keeps its settings; the export has another ContentBasedDeduplication",
        "cqs: this server checks no signatures, so it stores encrypted messages in plain text unless it has "
        "encrypt_messages",
        "cqs: the export had 3 queues and 4 messages, but this file has 2 queues and 3 messages",
    ]
    assert (await shell.json("set", "steps.fifo"))["Attributes"]["ContentBasedDeduplication"] == "true"
    assert await bodies(shell, "jobs", "steps.fifo") == ["a", "c", "d"]


async def test_an_archive_that_comes_after_its_source_is_linked(shell: Shell) -> None:
    await shell.text("create", "kept")
    await shell.text("create", "billing", "--tag", "cqs:archive=kept")
    exported = await shell.text("export")

    await shell.text("import", "--no-verify", given=exported.replace("billing", "bills").replace("kept", "new"))

    assert (await shell.json("set", "bills"))["Tags"] == {"cqs:archive": "new"}


async def test_strict_server_copies_only_queues() -> None:
    world = await make_world(is_strict=True)
    async with world.listening() as door:
        shell = Shell(Measured(world, door))

        assert "--no-messages" in await failure(shell, "export")
        assert "line 5: messages need a CQS without --strict" in await failure(shell, "import", str(VERSION_1))
        queues = await shell.text("export", "--no-messages")
        assert await Shell(shell.node, "111122223333").json("import", given=queues) == {"Queues": 5, "Messages": 0}


async def test_a_fifo_queue_is_copied_with_its_shards_and_the_order_of_its_groups(shell: Shell) -> None:
    bench, other = shell.node.world.bench, Shell(shell.node, "111122223333")
    queue = await bench.create("steps.fifo", {"cqs:shards": "4"}, **HIGH_THROUGHPUT)
    for number in range(12):
        await bench.send(queue, f"{number % 4}{number:02}", group=key_on(number % 4, 4))

    await other.run("import", given=(await shell.run("export", "steps.fifo")).stdout)

    copied = await receive_all(bench, bench.engine.registry.find(QueueName("111122223333", "steps.fifo")))
    found = [f"{one.shard}{one.message.body[1:]}" for one in copied]
    assert sorted(found, key=lambda one: one[0]) == sorted(f"{number % 4}{number:02}" for number in range(12))


async def test_other_accounts_are_not_left_out_silently(shell: Shell, tmp_path: Path) -> None:
    anybody, path = Shell(shell.node, "any"), str(tmp_path / "export")
    assert "account" not in (await anybody.run("export")).stderr
    await Shell(shell.node, "111122223333").text("create", "theirs")
    await Shell(shell.node, "444455556666").text("topic", "create", "news")

    assert "not exported: 111122223333, 444455556666." in await failure(anybody, "export", "-f", path)

    assert (await shell.json("import", path))["Queues"] == 2
    assert "not exported" in await failure(shell, "export", "-f", path)
    for warned in (
        await Shell(shell.node, "444455556666").run("export"),
        await anybody.run("export", "--allow-incomplete"),
    ):
        assert warned.exit_code == 0 and "111122223333" in warned.stderr
    for meant in await anybody.run("export", "--one-account"), await anybody.run("export", "orders"):
        assert meant.exit_code == 0 and "account" not in meant.stderr


async def test_an_import_tells_of_a_pause(shell: Shell) -> None:
    other = Shell(shell.node, "111122223333")
    await shell.text("pause", "orders")
    exported = (await shell.run("export", "orders")).stdout

    assert "orders is created paused" in (await other.run("import", given=exported)).stderr
    assert "orders is paused" in (await other.run("receive", "orders")).stderr
