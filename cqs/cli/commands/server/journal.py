"""`cqs journal`: lists the journal's files, shows its latest events and frees disk space, with or without a running
server."""

import time
from collections.abc import Callable, Iterator
from functools import wraps
from pathlib import Path

import click
import msgspec

from cqs.cli.commands.group import AliasedGroup
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.options import load_settings, with_config
from cqs.cli.commands.server_command import table
from cqs.config import values
from cqs.errors import CannotStart
from cqs.events import EventName, Line
from cqs.telemetry.journal.files import JournalFile, find_files, finish_leftovers, prune
from cqs.telemetry.journal.reader import decode_events, text_of_file
from cqs.telemetry.journal.recovery import recover
from cqs.util.clock import SystemClock
from cqs.util.plural import counted
from cqs.util.terminal import escape_json

_POLL_S = 0.2
_ALL = 1 << 62
_KEPT = values.size(0, 1_000_000_000_000_000)


def _with_location(inner: Callable[..., None]) -> Callable[..., None]:
    """Adds the options that say where the journal is."""
    folder = click.option(
        "--dir", "folder", metavar="FOLDER", help="Directory of the journal. [default: from the settings]"
    )
    return folder(with_config(inner))


def _in_folder(inner: Callable[..., None]) -> Callable[..., None]:
    """Makes a command on the journal's folder, whose options may be given before the command's name, too."""

    @_with_location
    @wraps(inner)
    def run(folder: str | None, config_path: str | None, **options: object) -> None:
        context = click.get_current_context()
        before: dict[str, str | None] = context.obj
        if folder or before["folder"]:
            for one in (context.parent or context, context):
                with one.scope(cleanup=False):
                    warn_of_no_effect("with --dir", "config_path")
        inner(_resolve_directory(folder or before["folder"], config_path or before["config_path"]), **options)

    return run


def _resolve_directory(folder: str | None, config_path: str | None) -> Path:
    if folder is None:
        config = load_settings({"config_path": config_path}).config
        folder = config.journaling.journal_dir or str(Path(config.storage.data_dir) / "journal")
    try:
        return values.with_home(folder)
    except ValueError as error:
        raise click.UsageError(f"{folder}: {error}") from error


@click.group(cls=AliasedGroup)
@_with_location
@click.pass_context
def command(ctx: click.Context, /, **place: str | None) -> None:
    """List, follow and prune the event journal, which `cqs serve --journal full` writes."""
    ctx.obj = place


@command.command("list")
@_in_folder
def list_files(folder: Path) -> None:
    """List the journal's files, oldest first."""
    _refuse_missing(folder)
    found = find_files(folder)
    rows = [
        (file.start, file.node, file.incarnation, file.file, file.size, "finished" if file.is_finished else "open")
        for file in found
    ]
    if rows:
        click.echo(table(("begun", "node", "incarnation", "file", "bytes", "state"), rows))
    click.echo(f"{counted(len(found), 'file')}, {counted(sum(file.size for file in found), 'byte')} in {folder}")


@command.command()
@click.option(
    "-n",
    "--lines",
    "count",
    type=click.IntRange(0, 1_000_000),
    default=10,
    help="Number of events to print. [default: 10]",
)
@click.option("-f", "--follow", is_flag=True, help="Print new events of all workers as they are written, until Ctrl-C.")
@_in_folder
def tail(folder: Path, count: int, follow: bool) -> None:
    """Print the last events of the newest journal file. The events are printed in order, one JSON object per line."""
    (_refuse_parent if follow else _refuse_missing)(folder)
    found = sorted(find_files(folder), key=_is_open)
    read = 0
    if found:
        newest = text_of_file(found[-1], 0)
        shown, read = _shown(newest.raw, count)
        for text in shown:
            click.echo(escape_json(text))
        newest.refuse_damaged()
    elif not follow:
        click.echo(f"There are no journal files in {folder}.", err=True)
    if follow:
        for text in _followed(folder, _find_ends(found, read)):
            click.echo(escape_json(text))


@command.command("prune")
@click.option(
    "--keep",
    required=True,
    metavar="SIZE",
    help="Total size of the closed files to keep, such as 1GB. 0 deletes all closed files.",
)
@_in_folder
def prune_files(folder: Path, keep: str) -> None:
    """Delete the oldest closed journal files. Files that dead processes left open are closed first.

    You can't audit the period that the deleted files covered.
    """
    try:
        bytes_max = _KEPT.read(keep)
    except ValueError as error:
        raise click.BadParameter(f"{keep!r}; expected {_KEPT.expects}", param_hint="--keep") from error
    assert isinstance(bytes_max, int)
    _refuse_missing(folder)
    try:
        recover(folder, SystemClock())
        finish_leftovers(folder)
        count, freed = prune(folder, bytes_max, counts_uploaded=True)
    except OSError as error:
        raise CannotStart(f"{folder} can't be pruned: {error.strerror}.") from error
    click.echo(f"deleted {counted(count, 'file')}, {counted(freed, 'byte')}")


def _is_open(file: JournalFile) -> bool:
    """Returns the sort key that puts open files last. A file that is being written is newer than finished ones,
    whatever the clock was when those began."""
    return not file.is_finished


def _refuse_missing(folder: Path) -> None:
    if not folder.is_dir():
        raise CannotStart(
            f"There is no journal in {folder}: `cqs serve --journal full` writes one; "
            "`cqs journal --dir FOLDER list` looks elsewhere."
        )
    _refuse_parent(folder)


def _refuse_parent(folder: Path) -> None:
    """Raises CannotStart if the folder is a data directory, given in place of the journal inside it."""
    inside = folder / "journal"
    if inside.is_dir() and not find_files(folder):
        raise CannotStart(f"{folder} has no journal files: name {inside}, which is in it.")


def _shown(raw: bytes, count: int) -> tuple[list[str], int]:
    """Returns the last events, and the offset after the last complete line of text. Lines are in the order of their
    last events, so those before the first wanted event are not read."""
    found: list[Line] = []
    end = raw.rfind(b"\n") + 1
    for text in reversed(raw[:end].splitlines()):
        lines = _parse_events(text)
        if lines and len(found) >= count and all(lines[-1].number < one.number for one in _last(found, count)[:1]):
            break
        found += lines
    return list(map(_text_of, _last(found, count))), end


def _last(lines: list[Line], count: int) -> list[Line]:
    return sorted(lines, key=_number_of)[max(0, len(lines) - count) :]


def _parse_events(text: bytes) -> list[Line]:
    """Returns the events of a line of text, without keep-alives. An invalid line, such as a fragment left by a crash,
    has none."""
    try:
        return [line for line in decode_events(text) if line.event is not EventName.ALIVE]
    except msgspec.DecodeError:
        return []


def _number_of(line: Line) -> int:
    return line.number


def _text_of(line: Line) -> str:
    return msgspec.json.encode(line).decode()


def _find_ends(found: list[JournalFile], read: int) -> dict[Path, int | None]:
    """Returns by name the offset from which to follow each file, or None for a finished one. `read` is the offset in
    the latest file."""
    ends = {
        _name_of(file): None if file.is_finished else _shown(text_of_file(file, 0).raw, 0)[1] for file in found[:-1]
    }
    return ends | {_name_of(file): None if file.is_finished else read for file in found[-1:]}


def _followed(folder: Path, ends: dict[Path, int | None]) -> Iterator[str]:
    """Yields events as they are written to any file of the folder, by any worker, starting at the offsets in `ends`."""
    while True:
        for file in find_files(folder):
            name = _name_of(file)
            end = ends.get(name, 0)
            if end is not None:
                rest = text_of_file(file, end)
                shown, read = _shown(rest.raw, _ALL)
                yield from shown
                rest.refuse_damaged()
                ends[name] = None if file.is_finished else end + read
        time.sleep(_POLL_S)


def _name_of(file: JournalFile) -> Path:
    """Returns a name for the file that is the same before and after it is finished."""
    return file.path.with_suffix("")
