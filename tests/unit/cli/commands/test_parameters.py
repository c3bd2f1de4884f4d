"""What all commands take and how they print: durations, files, standard input, ARNs, escapes, progress."""

import json
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from cqs.util import progress
from cqs.util.terminal import escape_json
from tests.protocol.measured import measured
from tests.support.patching import replace_in
from tests.support.shell import Shell, ids
from tests.unit.service.moves.dead_letters import one_pair

HERE = "arn:aws:sqs:us-east-1:000000000000"
HOSTILE = "red\u009b31m \u202egnp.exe \x7f \U000e0041 Müller"


@pytest.fixture
async def shell() -> AsyncIterator[Shell]:
    async with measured() as node:
        yield Shell(node)


async def test_seconds_may_have_a_unit(shell: Shell) -> None:
    now_ms = shell.node.bench.clock.now_ms()
    await shell.text("set", "orders", "-a", "VisibilityTimeout=1.5m", "-a", "MessageRetentionPeriod=14d")
    await shell.text("send", "orders", "later", "--delay", "5m")
    await shell.text("send", "orders", "now")
    await shell.text("receive", "orders", "--wait", "0s", "--visibility", "2h")

    attributes = (await shell.json("set", "orders"))["Attributes"]
    assert (attributes["VisibilityTimeout"], attributes["MessageRetentionPeriod"]) == ("90", "1209600")
    for state, seconds in ("delayed", 300), ("in_flight", 7_200):
        assert (await shell.json("peek", "orders", "--state", state))[0]["VisibleAt"] == now_ms + seconds * 1_000


@pytest.mark.parametrize(
    "arguments",
    [
        ("send", "orders", "x", "--delay", "soon"),
        ("send", "orders", "x", "--delay", "1500ms"),
        ("receive", "orders", "--wait", "1m"),
        ("stats", "--every", "50ms"),
        ("set", "orders", "-a", "DelaySeconds=5 minutes"),
        ("set", "orders", "-a", "Policy=-"),
        ("resend", "orders", "-", "--body", "-"),
        ("create", "new", "--max-receives", "3"),
        ("create", "new", "--dead-letter", "dead.fifo"),
        ("create", "new", "--dead-letter", "dead", "-a", "RedrivePolicy={}"),
    ],
)
async def test_wrong_value_is_wrong_usage(shell: Shell, arguments: tuple[str, ...]) -> None:
    assert (await shell.run(*arguments)).exit_code == 2


async def test_attribute_comes_from_a_file_or_standard_input(shell: Shell, tmp_path: Path) -> None:
    policy = json.dumps({"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}]})
    path = tmp_path / "policy.json"
    path.write_text(policy + "\r\n", encoding="utf-8-sig")

    await shell.text("create", "new", "-a", f"Policy=file://{path}", "-a", "DelaySeconds=-", given="0s\n")
    await shell.text("send", "new", "-", "-a", f"policy=file://{path}", "-a", "dash=-", given="body")

    assert (await shell.json("set", "new"))["Attributes"]["Policy"] == policy
    (message,) = await shell.json("peek", "new")
    values = {name: value["StringValue"] for name, value in message["MessageAttributes"].items()}
    assert (message["Body"], values) == ("body", {"policy": policy, "dash": "-"})


@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        ("FilterPolicy", ("topic", "subscribe", "t", "orders", "--filter", "{}")),
        ("DeliveryPolicy", ("topic", "create", "t", "-a", "DeliveryPolicy={}")),
        ("Policy", ("create", "new", "-a", "Policy={}")),
        ("RedrivePolicy", ("set", "orders", "-a", "RedrivePolicy={}")),
    ],
)
async def test_mistake_in_json_has_its_line_and_column(shell, tmp_path, name, arguments):
    text = '\n{\n  "kind": ["order"] 1\n}\n'
    (tmp_path / "policy.json").write_text(text)

    for source in (text, "-", f"file://{tmp_path / 'policy.json'}"):
        result = await shell.run(*arguments[:-1], arguments[-1].format(source), given=text)

        assert str(result.exception) == f"{name} is not valid JSON: Expecting ',' delimiter: line 3 column 21 (char 23)"


@pytest.mark.parametrize("arguments", [("import", "-"), ("send", "orders", "--lines", "--format", "json")])
async def test_mistake_in_json_lines_has_its_line_and_cause(shell, arguments):
    result = await shell.run(*arguments, given='\n{"body": "ü",}\n')

    assert "line 2" in str(result.exception).lower()
    assert "trailing comma" in str(result.exception)


async def test_ids_handles_and_bodies_come_from_standard_input(shell: Shell) -> None:
    await shell.node.bench.send(shell.node.world.standard, "a", "b", "c")
    (received,) = await shell.json("receive", "orders")
    first, second = await ids(shell)

    await shell.text("delete", "orders", "-", given=received["ReceiptHandle"] + "\r\n")
    await shell.text("change", "orders", "delete", "-", given=f"\ufeff{first}\n")
    await shell.text("resend", "orders", second, "--body", "-", "--delete", given="mended")
    await shell.text("delete", "orders", "-", "--yes", given="")

    assert [one.body for one in await shell.node.bench.stored(shell.node.world.standard)] == ["mended"]


async def test_arn_names_a_queue_of_its_own_account(shell: Shell) -> None:
    await Shell(shell.node, "111122223333").text("send", f"{HERE}:orders", "hello")

    assert await shell.text("receive", f"{HERE}:orders") == "hello\n"
    assert (await shell.run("peek", "arn:aws:sqs:us-east-1:111122223333:orders")).exit_code == 3


@pytest.mark.parametrize(
    ("name", "given", "dead"), [("new.fifo", "dead.fifo", "dead.fifo"), ("new", f"{HERE}:orders", "orders")]
)
async def test_queue_is_created_with_its_dead_letter_queue(shell: Shell, name: str, given: str, dead: str) -> None:
    for _ in range(2):
        await shell.text("create", name, "--dead-letter", given, "--max-receives", "3")

    policy = json.loads((await shell.json("set", name))["Attributes"]["RedrivePolicy"])
    assert policy == {"deadLetterTargetArn": f"{HERE}:{dead}", "maxReceiveCount": 3}


@pytest.mark.parametrize("command", ["peek", "receive"])
async def test_json_has_the_same_value_and_nothing_that_a_terminal_obeys(shell: Shell, command: str) -> None:
    await shell.text("send", "orders", HOSTILE)

    text = await shell.text(command, "orders", "-o", "json")

    assert json.loads(text)[0]["Body"] == HOSTILE
    assert text.replace("\n", "").isprintable() and "Müller" in text


def test_escape_after_a_backslash_keeps_the_value() -> None:
    value = {"\\\u009b": "\\\u2028"}

    assert json.loads(escape_json(json.dumps(value, ensure_ascii=False))) == value


async def test_waiting_for_a_redrive_shows_progress(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(_: float) -> None:
        raise KeyboardInterrupt

    await one_pair(shell.node.bench, "a", "b", suffix="-1")
    replace_in(monkeypatch, "cqs.cli.commands.messages.redrive", "time.sleep", interrupt)

    result = await shell.run("redrive", "dead-1", "--wait")

    assert (result.stdout, result.stderr) == ("", "cqs: 2 messages to move\nmoved 0 of 2\n")


@pytest.mark.parametrize(("done", "total", "filled"), [(0, 8, 0), (2, 8, 5), (9, 8, 20), (0, 0, None), (3, None, None)])
def test_bar_is_drawn_on_a_terminal_if_the_total_is_known(monkeypatch, done, total, filled):
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)

    assert progress.draw_bar(done, total) == ("" if filled is None else f"[{'#' * filled}{'-' * (20 - filled)}] ")


@pytest.mark.parametrize(("is_terminal", "expected"), [(False, "0\n5\n"), (True, "\r0\r\r1\r\r5\r\r")])
def test_progress_is_rewritten_on_a_terminal_and_rare_in_a_log(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, is_terminal: bool, expected: str
) -> None:
    now_s = 0.0
    monkeypatch.setattr(progress, "monotonic", lambda: now_s)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: is_terminal)

    with progress.showing_progress() as show:
        for now_s in (0, 0.1, 1, 5):
            show(str(now_s))

    assert capsys.readouterr().err.replace("\x1b[K", "") == expected
