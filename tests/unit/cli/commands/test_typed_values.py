"""A value means the same in a file, a flag and the console, and one that is hardly meant gives a warning."""

import json

import pytest
from structlog.testing import capture_logs

from cqs.admin.forms.parse import Form
from cqs.admin.forms.problems import Problems
from cqs.admin.forms.queue import read_settings
from cqs.api.attributes import parse_changes
from cqs.cli.commands.parameters import read_queue_attributes
from cqs.config import load
from cqs.config.queues import read_queues
from cqs.errors import CqsError
from cqs.model.options.table import ATTRIBUTES
from cqs.model.queue import QueueName
from tests.protocol.measured import measured
from tests.support.shell import Shell

TIMES = {"300": 300_000, "5m": 300_000, "5 min": 300_000, "1.5h": 5_400_000, "2000ms": 2_000, "1,000": 1_000_000}
SIZES = {"2048": 2_048, "256KiB": 262_144, "2 kB": 2_000, "262,144": 262_144}
CASES = {
    "VisibilityTimeout": TIMES | dict.fromkeys(["1.5s", "1.000", "1,5", "13h", "-1", ""]),
    "MaximumMessageSize": SIZES | dict.fromkeys(["1024,5", "2MB", "5h"]),
}


def read_file(name, text):
    return parse_changes(read_queues([{"name": "a", "attributes": {name: text}}], "file", "")[0].attributes)


def read_flag(name, text):
    return parse_changes(read_queue_attributes([f"{name}={text}"]))


def read_console(name, text):
    field = ATTRIBUTES[name].field
    with Problems() as problems:
        return read_settings(Form([(field, text)]), problems, QueueName("", "a"), "", is_fifo=False, only=[field])


@pytest.mark.parametrize("read", [read_file, read_flag, read_console])
@pytest.mark.parametrize("name", CASES)
def test_an_attribute_is_read_alike_everywhere(read, name):
    def try_read(text):
        try:
            return read(name, text)[ATTRIBUTES[name].field]
        except CqsError:
            return None

    assert {text: try_read(text) for text in CASES[name]} == CASES[name]


@pytest.mark.parametrize("name", ["body_memory", "redis_memory", "request_memory", "answer_memory", "journal_max"])
def test_a_tiny_size_without_a_unit_gives_a_warning(name):
    for value in 256, "256":
        assert "means 256 bytes" in "".join(load({name: value}, {}).warnings)
    for value in 0, "256B", "256MB", 256_000_000:
        assert not load({name: value, "redis": "spawn", "journal": "full"}, {}).warnings


async def test_the_numbers_of_a_pool_need_no_type():
    line = json.dumps({"body": "second", "attributes": {"cqs.priority": "1"}})
    async with measured() as node:
        shell = Shell(node)
        await shell.text("create", "jobs", "-t", "cqs:pool=true")
        await shell.text("send", "jobs", "third")
        await shell.text("send", "jobs", "--lines", "--format", "json", given=line)
        await shell.text("send", "jobs", "first", "-a", "cqs.priority=0")

        assert [(await shell.json("receive", "jobs"))[0]["Body"] for _ in range(3)] == ["first", "second", "third"]


async def test_a_due_time_in_seconds_is_told_to_the_sender_and_logged_once():
    async with measured() as node:
        shell, now_ms = Shell(node), node.world.bench.clock.now_ms()
        await shell.text("create", "due", "-t", "cqs:pool=true")
        with capture_logs() as logs:
            for at, body, count in (now_ms, "a", 0), (1_800_000_000, "a", 1), (1_800_000_000, "--lines", 1):
                sent = await shell.run("send", "due", body, "-a", f"cqs.deliver-at={at}", given="a\n" * 11)
                assert (sent.exit_code, sent.stderr.count("in seconds")) == (0, count)

    assert [line["event"] for line in logs].count("deliver_at_in_seconds") == 1


def test_a_template_takes_no_unit_since_aws_takes_none(tmp_path):
    queue = {"Type": "AWS::SQS::Queue", "Properties": {"VisibilityTimeout": "5m"}}
    (file := tmp_path / "template.json").write_text(json.dumps({"Resources": {"Orders": queue}}))

    with pytest.raises(CqsError, match="write 300"):
        load({}, {}, str(file))


async def test_a_published_priority_needs_no_type():
    async with measured() as node:
        shell = Shell(node)
        await shell.text("create", "jobs", "-t", "cqs:pool=true")
        await shell.text("topic", "create", "events")
        await shell.text("topic", "subscribe", "events", "jobs", "--raw")
        await shell.text("topic", "publish", "events", "second")
        await shell.text("topic", "publish", "events", "first", "-a", "cqs.priority=0")

        assert [(await shell.json("receive", "jobs"))[0]["Body"] for _ in range(2)] == ["first", "second"]
