"""`cqs redrive`: each option has its effect or a warning, and the command says what stays and what is paused."""

import asyncio

import pytest

from cqs.cli.commands.messages import redrive
from tests.protocol.measured import measured
from tests.support.shell import Shell
from tests.support.waiting import until
from tests.unit.service.moves.dead_letters import newest, one_pair, running


@pytest.fixture
async def shell():
    async with measured() as node:
        yield Shell(node)


@pytest.fixture
async def dead(shell, monkeypatch):
    monkeypatch.setattr(redrive, "POLL_S", 0.01)
    return (await one_pair(shell.node.bench, *"abcdefghij", suffix="-1"))[1]


@pytest.mark.parametrize("options", [[], ["--wait"]])
async def test_what_is_in_flight_or_delayed_is_told(shell, dead, options):
    await shell.node.bench.receive(dead, 4)
    await shell.text("send", "dead-1", "later", "--delay", "900")

    async with running(shell.node.bench):
        result = await shell.run("redrive", "dead-1", *options)

    assert result.exit_code == 0
    assert "left in dead-1: 4 in flight, 1 delayed;" in result.stderr
    assert ("COMPLETED 6 6" if options else "6 messages to move") in " ".join(result.output.split())


async def test_a_failed_move_gives_only_its_failure_as_the_reason_for_what_stays(shell, dead):
    await shell.text("set", "orders-1", "--tag", "cqs:max-messages=1")

    async with running(shell.node.bench):
        result = await shell.run("redrive", "dead-1", "--wait")

    assert result.exit_code == 1
    assert "orders-1 is full" in str(result.exception)
    assert "takes only what is ready" not in result.stderr


async def test_the_count_is_told_without_waiting_and_only_for_a_move_that_starts(shell, dead):
    started = await shell.run("redrive", "dead-1")
    refused = await shell.run("redrive", "dead-1")

    assert started.stderr.startswith("cqs: 10 messages to move\n")
    assert (refused.exit_code, "to move" in refused.stderr) == (1, False)


@pytest.mark.parametrize(("paused", "options"), [("dead-1", []), ("orders-1", []), ("orders", ["--to", "orders"])])
async def test_a_paused_source_or_destination_is_told(shell, dead, paused, options):
    await shell.text("pause", paused)

    result = await shell.run("redrive", "dead-1", *options)

    assert (result.exit_code, result.stderr.count("paused")) == (0, 1)
    assert f"{paused} is paused" in result.stderr


async def test_list_does_not_wait_for_a_running_task(shell, dead, monkeypatch):
    monkeypatch.setattr(redrive, "_wait", lambda *_: pytest.fail("it waits"))
    await shell.text("redrive", "dead-1")

    result = await shell.run("redrive", "dead-1", "--list", "--wait")

    assert (result.exit_code, "RUNNING" in result.stdout) == (0, True)
    assert "--wait has no effect with --list" in result.stderr


async def test_cancel_with_list_cancels_and_lists(shell, dead):
    await shell.text("redrive", "dead-1")

    assert [task["Status"] for task in await shell.json("redrive", "dead-1", "--cancel", "--list")] == ["CANCELLING"]


@pytest.mark.parametrize(
    ("options", "shown"),
    [("--cancel --list", "CANCELLED"), ("--cancel", '"ApproximateNumberOfMessagesMoved": 0')],
)
async def test_wait_lasts_until_the_task_has_ended(shell, dead, monkeypatch, options, shown):
    await shell.text("redrive", "dead-1")
    polls = []
    wait = redrive._wait
    monkeypatch.setattr(redrive, "_wait", lambda *args: polls.append(1) or wait(*args))

    command = asyncio.ensure_future(shell.text("redrive", "dead-1", "--wait", "-o", "json", *options.split()))
    await until(lambda: polls or command.done())
    async with running(shell.node.bench):
        assert shown in await command

    assert newest(shell.node.bench, dead).status in ("COMPLETED", "CANCELLED")


@pytest.mark.parametrize(
    ("options", "warning"),
    [
        ("--list", ""),
        ("--list --to orders --rate 2", "--to and --rate have no effect with --list"),
        ("--list --cancel", "--cancel has no effect while no move task"),
    ],
)
async def test_an_option_without_effect_is_named(shell, dead, options, warning):
    result = await shell.run("redrive", "dead-1", *options.split())

    assert (result.exit_code, bool(result.stderr)) == (0, bool(warning))
    assert warning in result.stderr


@pytest.mark.parametrize("command", ["purge", "delete"])
async def test_the_call_for_confirmation_says_how_many_messages_would_go(shell, dead, command):
    await shell.node.bench.receive(dead, 4)

    result = await shell.run(command, "dead-1")

    assert (result.exit_code, "dead-1 (10 messages)" in result.stderr) == (2, True)
