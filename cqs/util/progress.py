"""Progress of a long command, on standard error."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, suppress
from time import monotonic
from typing import Any, TextIO, cast

TERMINAL_EVERY_S, LOG_EVERY_S = 0.2, 5.0
BAR_WIDTH = 20
ERASE = "\r\x1b[K"


class _Terminal:
    """Stands for a terminal's stream while a line shows progress, and erases that line before any other text."""

    def __init__(self, stream: TextIO) -> None:
        self._stream, self._is_drawn = stream, False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def draw(self, text: str) -> None:
        """Replaces the line. It is cut to the terminal's width, since a line that wraps can't be erased."""
        with suppress(OSError):
            if columns := os.get_terminal_size(self._stream.fileno()).columns:
                text = text[: columns - 1]
        self._is_drawn = True
        self._stream.write(f"{ERASE}{text}\r")
        self._stream.flush()

    def write(self, text: str) -> int:
        if self._is_drawn:
            self._is_drawn = False
            self._stream.write(ERASE)
        return self._stream.write(text)


def draw_bar(done: int, total: int | None) -> str:
    """Returns a bar to put before a text of progress. It is empty without a terminal, or without a total."""
    if not total or not sys.stderr.isatty():
        return ""
    return f"[{'#' * (BAR_WIDTH * min(done, total) // total):-<{BAR_WIDTH}}] "


@contextmanager
def showing_progress() -> Iterator[Callable[[str], None]]:
    """Yields a function that shows a text, unless it has just shown one. A terminal gets one line that is rewritten and
    erased at the end; a file or pipe gets a line every few seconds."""
    stream, due_s = sys.stderr, monotonic()
    terminal = _Terminal(stream) if stream.isatty() else None

    def show(text: str) -> None:
        nonlocal due_s
        if monotonic() >= due_s:
            due_s = monotonic() + (TERMINAL_EVERY_S if terminal else LOG_EVERY_S)
            terminal.draw(text) if terminal else print(text, file=stream, flush=True)

    try:
        with redirect_stderr(cast(TextIO, terminal or stream)):
            yield show
    finally:
        if terminal:
            stream.write(ERASE)
            stream.flush()
