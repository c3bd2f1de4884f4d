"""`cqs send` with the files and pipes that people have."""

from __future__ import annotations

from io import BytesIO
from pathlib import Path
from typing import Any

import pytest

from cqs.errors import InvalidParameterValue, UnreadableText
from tests.unit.commands.test_server_commands import Shell, shell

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


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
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
            "n": {"DataType": "Number", "StringValue": "1.10"},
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


@pytest.mark.parametrize(
    ("given", "body"), [(b"\xef\xbb\xbfa\r\nb\r\n", "\ufeffa\r\nb\r\n"), ("Müller".encode("utf-16"), "Müller")]
)
async def test_one_body_stays_byte_for_byte_if_it_is_utf8(shell: Shell, given: bytes, body: str) -> None:
    assert await send(shell, given, "-") == [body]


async def test_peek_finds_text_behind_json_escapes(shell: Shell) -> None:
    await send(shell, '["M\\u00fcller"]\nMiller', "--lines")

    assert [one["Body"] for one in await shell.json("peek", "orders", "--contains", "Müller")] == ['["M\\u00fcller"]']
