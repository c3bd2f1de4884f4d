"""The commands set and carry the tags of flow control, and lose nothing at a full queue."""

import pytest

from cqs.model.queue import QueueName
from tests.protocol.measured import measured
from tests.support.engine import ACCOUNT
from tests.support.flow import FLOW, INVALID, TAGS
from tests.support.shell import Shell
from tests.unit.cli.commands.exports import bodies, failure

FLAGS = [f"--tag={name}={value}" for name, value in TAGS.items()]
FULL = "is full: its tag cqs:max-messages is 3. Send again when consumers have deleted messages, or raise the limit."


@pytest.fixture
async def shell():
    async with measured() as node:
        yield Shell(node)


@pytest.fixture
async def other():
    async with measured() as node:
        yield Shell(node)


def get_flow(shell, name):
    return shell.node.bench.engine.registry.find(QueueName(ACCOUNT, name)).flow


async def test_create_and_set_take_the_tags_and_an_export_carries_them(shell, other):
    await shell.text("create", "kept")
    await shell.text("create", "billing", *FLAGS)
    await shell.text("set", "orders", *FLAGS)
    await other.text("import", given=await shell.text("export"))

    assert get_flow(shell, "billing") == get_flow(shell, "orders") == get_flow(other, "billing") == FLOW


@pytest.mark.parametrize("name", INVALID)
async def test_an_invalid_value_is_explained(shell, name):
    for command in (("create", "billing"), ("set", "orders")):
        assert f"Reason: {name} is " in await failure(shell, *command, "-t", f"{name}={INVALID[name]}")


async def test_send_says_which_lines_a_full_queue_has_refused(shell):
    await shell.text("set", "orders", "-t", "cqs:max-messages=3")

    result = await shell.run("send", "orders", "--lines", given="".join(f"{n}\n" for n in range(1, 30)))

    assert "stopped after 3 messages were sent; nothing after line 10 was sent" in result.stderr
    assert str(result.exception).splitlines() == [f"line {n}: The queue orders {FULL}" for n in range(4, 11)]
    assert await failure(shell, "send", "orders", "one") == f"The queue orders {FULL}"
    assert await bodies(shell, "orders") == ["1", "2", "3"]


async def test_an_import_fills_a_queue_beyond_its_limit_and_goes_on_to_later_queues(shell, other):
    await shell.node.bench.send(shell.node.world.standard, *"abcde")
    await shell.text("set", "orders", "-t", "cqs:max-messages=3")
    await shell.text("create", "parcels")
    await shell.text("send", "parcels", "f")
    await other.text("set", "orders", "-t", "cqs:max-messages=3")

    await other.text("import", given=await shell.text("export"))

    assert await bodies(other, "orders", "parcels") == list("abcdef")
