"""`cqs peek` and `cqs redrive` select the same messages, and never more than was asked for."""

from datetime import UTC

import pytest

from cqs.api import operations
from cqs.cli.commands.messages import redrive
from cqs.util.moment import write_moment
from tests.protocol.measured import measured
from tests.support.archives import MINUTE_MS, list_bodies, make_archived, put_away
from tests.support.shell import Shell
from tests.unit.service.moves.dead_letters import running, source_of


@pytest.fixture
async def shell():
    async with measured() as node:
        yield Shell(node)


@pytest.fixture
async def billing(shell, monkeypatch):
    """Has archived a0, then a1 and b1, then a2, in the last three minutes."""
    monkeypatch.setattr(redrive, "POLL_S", 0.01)
    billing, _ = await make_archived(shell.node.bench, "billing.fifo")
    for bodies in (["a0"], ["a1", "b1"], ["a2"]):
        await put_away(shell.node.bench, billing, *bodies)
    return billing


@pytest.fixture
def middle(shell, billing):
    since_ms = shell.node.bench.clock.now_ms() - 2 * MINUTE_MS
    return ["--since", write_moment(since_ms, UTC), "--until", write_moment(since_ms + MINUTE_MS)]


async def test_peek_dry_run_and_redrive_select_the_same(shell, billing, middle):
    peeked = await shell.json("peek", "archive.fifo", *middle, "--from", "billing.fifo")
    counted = await shell.json("redrive", "archive.fifo", *middle, "--dry-run")
    assert await list_bodies(shell.node.bench, billing) == []

    async with running(shell.node.bench):
        result = await shell.run("redrive", "archive.fifo", *middle, "--wait")

    assert ([one["Body"] for one in peeked], counted) == (["a1", "b1"], {"billing.fifo": 2})
    assert await list_bodies(shell.node.bench, billing) == ["a1", "b1"]
    assert result.exit_code == 0
    assert result.stderr.splitlines()[0].endswith(f"until {middle[-1]}")
    assert "COMPLETED 2 2" in " ".join(result.stdout.split())
    assert "left in" not in result.stderr


@pytest.mark.parametrize(
    ("options", "told"),
    [
        (["--since", "09:30", "--until", "09:00"], "--since is after --until"),
        (["--since", "noon"], "'noon' is not a time such as"),
        (["--contains", ""], "is empty"),
        (["--from", ""], "is empty"),
        (["-a", ""], "is empty"),
        (["-a", "=v"], "AttributeName"),
        (["-a", "k", "-a", "l"], "only once"),
        (["--contains", "x" * 5_000], "4,096 bytes"),
        (["--dry-run", "--cancel"], "no dry run"),
    ],
)
async def test_a_doubtful_selection_starts_no_task(shell, billing, options, told):
    result = await shell.run("redrive", "archive.fifo", *options)

    assert (result.exit_code != 0, told in f"{result.stderr} {result.exception}") == (True, True)
    assert shell.node.bench.engine.moves.newest() == []


async def test_a_server_without_the_extension_moves_nothing(shell, middle, monkeypatch):
    monkeypatch.delitem(operations.EXTENDED, b"AmazonSQS.RedriveMessages")

    result = await shell.run("redrive", "archive.fifo", *middle)

    assert (result.exit_code, shell.node.bench.engine.moves.newest()) == (1, [])
    assert "nothing was moved: a selection needs a CQS without --strict" in str(result.exception)


async def test_resend_gives_the_copy_another_group(shell):
    queue = await shell.node.bench.create("ledger.fifo")
    await shell.node.bench.send(queue, "x", group="old")
    (original,) = await shell.node.bench.stored(queue)

    await shell.text("resend", "ledger.fifo", original.message_id, "--group", "new", "--delete")

    assert [one.group for one in await shell.node.bench.stored(queue)] == ["new"]


@pytest.mark.parametrize("command", [["redrive"], ["redrive", "--dry-run"], ["peek"]])
@pytest.mark.parametrize(
    ("origin", "told"),
    [("biling", "there is no such queue"), ("other", "is not its dead-letter queue"), ("billing", ""), ("failing", "")],
)
async def test_a_source_that_is_none_of_the_queues_is_pointed_out(shell, command, origin, told):
    _, archive = await make_archived(shell.node.bench)
    await shell.node.bench.create("other")
    await source_of(shell.node.bench, "failing", archive)

    result = await shell.run(*command, "archive", "--from", origin)

    assert (result.exit_code, f"--from {origin} matches nothing" in result.stderr) == (0, bool(told))
    assert told in result.stderr
