"""`cqs send --lines` on a pipe that stays open, and when it is told to stop."""

import asyncio
import io
import os
import signal
from subprocess import PIPE
from types import SimpleNamespace

import pytest

from cqs.cli.commands.messages.line_sender import LineSender
from cqs.cli.commands.server_command import Session
from cqs.service.message_lines import LineFormat
from tests.support import launcher
from tests.support.shell import Shell, shell
from tests.support.waiting import WAIT_S_MAX

__all__ = ["shell"]

LINES = b"".join(b"%d\n" % number for number in range(1, 26))


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
async def test_lines_of_an_open_pipe_are_sent_without_waiting_for_more(shell: Shell, number: int) -> None:
    words = [*launcher.CQS, "send", "orders", "--lines", "--endpoint", f"http://127.0.0.1:{shell.node.door.port}"]
    with launcher.launch(words, stdin=PIPE, stdout=PIPE, stderr=PIPE) as process:
        try:
            for data in b"a\nb", b"\ncut":
                os.write(process.stdin.fileno(), data)
                assert await asyncio.wait_for(asyncio.to_thread(process.stdout.readline), WAIT_S_MAX)
            process.send_signal(number)

            assert await asyncio.to_thread(process.wait, WAIT_S_MAX) == 128 + number
            assert b"2 messages were sent; nothing after line 2 was sent" in process.stderr.read()
        finally:
            process.kill()
    assert [one["Body"] for one in await shell.json("peek", "orders")] == ["a", "b"]


def send_interrupted(source, signals: int) -> list[str]:
    """Returns the bodies that were sent, if the first call gets this many signals."""
    bodies = []

    def call(action, **members):
        for _ in range(0 if bodies else signals):
            signal.raise_signal(signal.SIGTERM)
        bodies.extend(one["MessageBody"] for one in members["Entries"])
        return {"Successful": members["Entries"]}

    sender = LineSender(Session(SimpleNamespace(call=call), "table"), "url", lambda line: line, lambda _: None)
    with pytest.raises(SystemExit, match="143"):
        sender.run(source, "input", LineFormat.TEXT)
    return bodies


@pytest.mark.parametrize(
    ("signals", "count", "told"),
    [(1, 25, "nothing after line 25 was sent"), (2, 0, "perhaps lines 1 to 10; nothing after line 10 was sent")],
)
def test_a_signal_sends_what_was_read_of_a_pipe_and_a_second_does_not_wait(capsys, signals, count, told) -> None:
    reading, writing = os.pipe()
    os.write(writing, LINES + b"cut")
    os.close(writing)

    with open(reading, "rb") as source:
        assert send_interrupted(source, signals) == LINES.decode().split()[:count]
    assert told in capsys.readouterr().err


def test_a_signal_stops_a_file_after_the_batch(capsys) -> None:
    before = signal.getsignal(signal.SIGTERM)

    assert len(send_interrupted(io.BytesIO(LINES), 1)) == 10
    assert "nothing after line 10 was sent" in capsys.readouterr().err
    assert signal.getsignal(signal.SIGTERM) is before
