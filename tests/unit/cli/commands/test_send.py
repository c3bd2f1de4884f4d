"""`cqs send` with the files and pipes that people have."""

from io import BytesIO
from pathlib import Path
from typing import Any

import pytest

from cqs.cli.commands.messages.send import derive_dedup_id
from cqs.client import CallFailed, Client
from cqs.errors import InvalidParameterValue, UnreadableText
from cqs.model import limits
from tests.support.shell import Shell, shell

__all__ = ["shell"]

CP1252 = b"".join(b"%d\n" % number for number in range(1, 26)) + b"M\xfcller\n26\n"
JSON = ("--lines", "--format", "json")


class Pipe(BytesIO):
    def seekable(self) -> bool:
        return False


async def send(shell: Shell, given: Any, *options: str) -> list[str]:
    """Returns the bodies in the queue afterwards."""
    await shell.text("send", "orders", *options, given=given)
    return [one["Body"] for one in await shell.json("peek", "orders", "-n", "100")]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
async def test_lines_lose_their_byte_order_mark_and_carriage_returns(shell: Shell, encoding: str) -> None:
    given = '{"a":1}\r\n\r\n Müller \r\n'.encode(encoding)

    assert await send(shell, given, "--lines") == ['{"a":1}', " Müller "]


async def test_a_line_is_a_body_whatever_it_looks_like(shell: Shell) -> None:
    line = '{"body":"Hello","group":"admins"}'

    assert await send(shell, line, "-", "--lines") == [line]


async def test_json_lines_take_precedence_over_the_options(shell: Shell) -> None:
    attributes = '{"a": "own", "n": {"type": "Number", "value": 1.10}, "b": {"type": "Binary", "value": "AP8="}}'
    given = f'{{"body": "x\\ny", "group": "g", "dedup_id": "1", "attributes": {attributes}}}\n \n{{"body": "z"}}'

    await shell.text("send", "orders.fifo", *JSON, "--group", "h", "--dedup-id", "r", "-a", "a=all", given=given)

    found = await shell.json("peek", "orders.fifo")
    ids = [
        (one["Body"], one["Attributes"]["MessageGroupId"], one["Attributes"]["MessageDeduplicationId"]) for one in found
    ]
    assert ids == [("x\ny", "g", "1"), ("z", "h", "r3")]
    assert [one["MessageAttributes"] for one in found] == [
        {
            "a": {"DataType": "String", "StringValue": "own"},
            "n": {"DataType": "Number", "StringValue": "1.1"},
            "b": {"DataType": "Binary", "BinaryValue": "AP8="},
        },
        {"a": {"DataType": "String", "StringValue": "all"}},
    ]


async def test_a_json_line_sets_or_lifts_a_delay(shell: Shell) -> None:
    given = '{"body":"later","delay":5}\n{"body":"now","delay":0}\n'

    assert await send(shell, given, *JSON, "--delay", "9") == ["now"]
    assert [one["Body"] for one in await shell.json("peek", "orders", "--state", "delayed")] == ["later"]


@pytest.mark.parametrize(
    ("line", "told"),
    [
        ("hello", "JSON is malformed"),
        ('{"a": 1}', "unknown field `a`"),
        ('{"body": {}}', "Expected `str`"),
        ('{"body": "x", "attributes": {"a": {"value": true}}}', "a string or a number"),
    ],
)
async def test_a_file_with_a_wrong_json_line_is_not_sent(shell: Shell, line: str, told: str) -> None:
    result = await shell.run("send", "orders", *JSON, given='{"body": "x"}\n' * 11 + line)

    assert isinstance(result.exception, InvalidParameterValue)
    assert str(result.exception).startswith("Line 12: ")
    assert told in str(result.exception)
    assert await shell.json("peek", "orders") == []


async def test_a_file_in_another_encoding_is_not_sent(shell: Shell, tmp_path: Path) -> None:
    path = tmp_path / "names.txt"
    path.write_bytes(CP1252)

    result = await shell.run("send", "orders", "--lines", str(path))

    assert isinstance(result.exception, UnreadableText)
    assert f"{path}, line 26" in str(result.exception)
    assert await shell.json("peek", "orders") == []


async def test_a_pipe_is_sent_up_to_the_unreadable_line(shell: Shell) -> None:
    pipe: Any = Pipe(CP1252)

    result = await shell.run("send", "orders", "--lines", given=pipe)

    assert "standard input, line 26" in str(result.exception)
    assert "25 messages were sent" in result.stderr
    assert len(await shell.json("peek", "orders", "-n", "100")) == 25


async def test_one_body_stays_byte_for_byte(shell: Shell) -> None:
    assert await send(shell, b"\xef\xbb\xbfa\r\nb\rc\r\n", "-") == ["\ufeffa\r\nb\rc\r\n"]


@pytest.mark.parametrize("option", ["-", "--lines"])
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le"])
async def test_utf16_is_not_sent(shell: Shell, option: str, encoding: str) -> None:
    result = await shell.run("send", "orders", option, given="tea\n".encode(encoding))

    assert "standard input, line 1: it is not UTF-8 text" in str(result.exception)
    assert await shell.json("peek", "orders") == []


async def test_an_attribute_from_a_file_keeps_a_lone_carriage_return(shell: Shell, tmp_path: Path) -> None:
    (tmp_path / "value").write_bytes(b"MSH|\rPID|\r\n")

    await send(shell, "body", "-", "-a", f"hl7=file://{tmp_path / 'value'}")

    (message,) = await shell.json("peek", "orders")
    assert message["MessageAttributes"]["hl7"]["StringValue"] == "MSH|\rPID|"


async def test_peek_finds_text_behind_json_escapes(shell: Shell) -> None:
    await send(shell, '["M\\u00fcller"]\nMiller', "--lines")

    assert [one["Body"] for one in await shell.json("peek", "orders", "--contains", "Müller")] == ['["M\\u00fcller"]']


def number_lines(count: int, first: int = 1) -> str:
    return "".join(f"{number}\n" for number in range(first, first + count))


async def test_dedup_ids_that_begin_alike_drop_no_line_and_a_repeat_adds_none(shell: Shell) -> None:
    for prefix, first in ("part1", 1), ("part11", 26), ("part1", 1):
        options = ("--lines", "--group", "g", "--dedup-id", prefix)
        await shell.text("send", "orders.fifo", *options, given=number_lines(25, first))

    assert [one["Body"] for one in await shell.json("peek", "orders.fifo", "-n", "100")] == number_lines(50).split()


def test_each_prefix_and_line_has_a_valid_dedup_id_of_its_own() -> None:
    prefixes = ["p", "p1", "p11", "p1-", "p1[", "p1[1]", "1", "11", "x" * 126, "x" * 127, "x" * 128, "x" * 127 + "1"]

    derived = [derive_dedup_id(prefix, number) for prefix in prefixes for number in range(1, 1_200)]

    assert len(set(derived)) == len(derived)
    assert all(map(limits.GROUP_OR_DEDUP_ID.fullmatch, derived))


def test_a_prefix_that_ends_in_no_digit_keeps_its_released_ids() -> None:
    assert [derive_dedup_id(prefix, 12) for prefix in ("run-1-", "x" * 126)] == ["run-1-12", "x" * 126 + "12"]


@pytest.mark.parametrize(
    "line",
    [
        r'{"body": "\u0001"}',
        '{"body": ""}',
        '{"body": "%s"}' % ("x" * 1_020),
        '{"body": "x", "group": "a b"}',
        '{"body": "x", "dedup_id": "1"}',
        '{"body": "x", "attributes": {"aws.x": "1"}}',
        '{"body": "x", "attributes": {"cqs.priority": "99"}}',
    ],
    ids=["character", "empty", "size with the option", "group", "dedup id", "attribute", "priority"],
)
async def test_a_line_against_the_queues_rules_stops_a_file_before_it_starts_and_a_pipe_there(
    shell: Shell, line: str
) -> None:
    await shell.text("create", "pool", "-a", "MaximumMessageSize=1024", "-t", "cqs:pool=true")
    good = '{"body": "x"}\n'
    data = f"{good * 14}{line}\n{good * 10}".encode()

    for given, count, told in (data, 0, "nothing was sent"), (Pipe(data), 14, "nothing after line 14 was sent"):
        result = await shell.run("send", "pool", *JSON, "-a", "a=b", given=given)

        assert str(result.exception).startswith("Line 15: ")
        assert told in result.stderr
        assert len(await shell.json("peek", "pool", "-n", "100")) == len(result.stdout.split()) == count


async def test_a_large_attribute_of_all_lines_counts_towards_a_batch(shell: Shell) -> None:
    assert len(await send(shell, number_lines(10), "--lines", "-a", f"a={'x' * 110_000}")) == 10


async def test_a_caller_who_may_not_read_the_queue_sends_lines(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise CallFailed("denied", "AccessDenied", 403)

    await shell.text("create", "own.fifo", "-a", "ContentBasedDeduplication=true")
    for method in "get_queue_attributes", "list_queue_tags":
        monkeypatch.setattr(Client, method, refuse)

    result = await shell.run("send", "own.fifo", "--lines", "--group", "g", "-a", "cqs.key=k", given="a\nb\n")

    assert (result.exit_code, len(result.stdout.split()), result.stderr) == (0, 2, "")


@pytest.mark.parametrize(
    ("status", "told"),
    [(403, "sent; nothing after line 10 was"), (503, "sent, and perhaps lines 11 to 20; nothing after line 20 was")],
)
async def test_a_failed_call_says_which_lines_were_sent(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, status: int, told: str
) -> None:
    call = Client.call

    def fail_second(client: Client, action: str, **members: Any) -> Any:
        if action == "SendMessageBatch" and members["Entries"][0]["Id"] == "11":
            raise CallFailed("failed", "Failure", status)
        return call(client, action, **members)

    monkeypatch.setattr(Client, "call", fail_second)

    result = await shell.run("send", "orders", "--lines", given=number_lines(25))

    assert (result.exit_code, result.stderr) == (1, f"cqs: stopped after 10 messages were {told} sent\n")


async def test_an_input_without_lines_succeeds_with_a_warning(shell: Shell) -> None:
    result = await shell.run("send", "orders", "--lines", given="\n")

    assert (result.exit_code, result.stderr) == (0, "cqs: nothing was sent: standard input has no lines\n")
