"""Progress of a long command, on standard error."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from time import monotonic

import click

TERMINAL_EVERY_S, LOG_EVERY_S = 0.2, 5.0
BAR_WIDTH = 20
_ERASE = "\r\x1b[K"


def draw_bar(done: int, total: int | None) -> str:
    """Returns a bar to put before a text of progress. It is empty without a terminal, or without a total."""
    if not total or not sys.stderr.isatty():
        return ""
    return f"[{'#' * (BAR_WIDTH * min(done, total) // total):-<{BAR_WIDTH}}] "


@contextmanager
def showing_progress() -> Iterator[Callable[[str], None]]:
    """Yields a function that shows a text, unless it has just shown one. A terminal gets one line that is rewritten and
    erased at the end; a file or pipe gets a line every few seconds."""
    is_terminal = sys.stderr.isatty()
    due_s = monotonic()

    def show(text: str) -> None:
        nonlocal due_s
        if monotonic() >= due_s:
            due_s = monotonic() + (TERMINAL_EVERY_S if is_terminal else LOG_EVERY_S)
            click.echo(f"{_ERASE}{text}\r" if is_terminal else text, err=True, nl=not is_terminal)

    try:
        yield show
    finally:
        if is_terminal:
            click.echo(_ERASE, err=True, nl=False)
