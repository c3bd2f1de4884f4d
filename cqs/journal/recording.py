"""Runs the recorder, the process that writes the server's events to the journal's files. `cqs.journal.recorder_process`
starts it as `python -m cqs.journal.recording SOCKET OPTIONS`.

    SOCKET ──► frames ──► Recorder (numbers, text, checksums, files) ──► reports ──► SOCKET

It lives as long as the other end of the socket is open. When the server says goodbye, the file gets its closing line;
if the server vanishes, what has arrived is written, and the missing closing line shows that there was more. Its first
report says that the first file has begun, or why it can't.

It runs only when a core is otherwise idle (SCHED_IDLE). With a mere nice value, it held up the process that commits to
SQLite for up to a millisecond at a time, which cost 7 % of the throughput of batches. When there is no idle time at
all, the server's buffer fills up, and what then does not fit is counted and reported. A stopping server restores the
recorder's priority, if it is allowed to. A journal that is uploaded must arrive in time on a busy machine too, so its
recorder gets a fair share of the CPU (SCHED_BATCH).
"""

from __future__ import annotations

import gc
import random
import select
import socket
import sys
from collections.abc import Iterator
from contextlib import suppress

from cqs.clock import SystemClock
from cqs.journal.calls import GOODBYE, pack_report
from cqs.journal.options import JournalOptions
from cqs.journal.recorder import Recorder
from cqs.util import system
from cqs.util.frames import framed, take_frames

_TICK_S = 1.0
_READ_BYTES = 1 << 18
_GARBAGE_AFTER = 50_000
"""The garbage collector's threshold. It is above the number of tuples and lists in a frame, which the collector would
traverse in vain."""


def serve(link: socket.socket, recorder: Recorder) -> None:
    """Records the frames that arrive, and reports on each, until the other end closes or says goodbye."""
    _report(link, recorder, _begin(recorder))
    for frame in _frames(link):
        if frame == GOODBYE:
            recorder.close()
            _report(link, recorder)
            return
        if frame is None:
            recorder.tick()
        else:
            recorder.record(frame)
        _report(link, recorder)
    recorder.abandon()


def _begin(recorder: Recorder) -> str:
    """Opens the recorder. Returns why there is no first file, or ""."""
    try:
        recorder.open()
    except OSError as error:
        return error.strerror or str(error)
    return ""


def _frames(link: socket.socket) -> Iterator[bytes | None]:
    """Yields frames as they arrive; None when none has arrived for a while."""
    held = bytearray()
    while True:
        if not select.select([link], [], [], _TICK_S)[0]:
            yield None
            continue
        try:
            data = link.recv(_READ_BYTES)
        except ConnectionError:
            return
        if not data:
            return
        held += data
        yield from take_frames(held)


def _report(link: socket.socket, recorder: Recorder, trouble: str = "") -> None:
    """Sends the recorder's report to the server. The server may be gone: what it sent is written anyway."""
    report = recorder.report()
    with suppress(ConnectionError):
        link.sendall(framed(pack_report(report._replace(trouble=trouble or report.trouble))))


def main() -> None:
    """Runs the process until its server is gone."""
    rules = JournalOptions.unpacked(sys.argv[2])
    if rules.is_uploaded:
        system.schedule_as_batch()
    else:
        system.lower_priority()
    gc.set_threshold(_GARBAGE_AFTER)
    with socket.socket(fileno=int(sys.argv[1])) as link:
        serve(link, Recorder(rules, SystemClock(), random.Random()))


if __name__ == "__main__":
    main()
