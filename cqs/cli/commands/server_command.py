"""Shared by the commands that call a server: the endpoint, output formats and exit codes.

Exit codes: 0 success, 1 failure, 2 wrong usage, 3 no such queue, topic or message, 130 interrupted.
"""

import json
import sys
from collections.abc import Callable, Iterable, Sequence
from functools import wraps

import click

from cqs.cli.commands.endpoint import client_of
from cqs.cli.commands.retrying import RetryingClient
from cqs.client import CallFailed, Client
from cqs.util.terminal import escape_cell, escape_json, escape_text

NOT_FOUND, INTERRUPTED = 3, 130


class Session:
    """Gives a command its client, and prints its results in the chosen format."""

    def __init__(self, client: Client, form: str) -> None:
        self.client = client
        self.is_json = form == "json"

    def show(self, value: object, titles: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
        """Prints `value` as JSON, or the rows as a table."""
        if self.is_json:
            self.show_json(value)
        else:
            click.echo(table(titles, rows))

    def report(self, value: object, text: object) -> None:
        """Prints `value` as JSON, or only `text`, its essential part."""
        if self.is_json:
            self.show_json(value)
        else:
            click.echo(escape_text(str(text)))

    def warn(self, *texts: str) -> None:
        for text in texts:
            click.echo(f"cqs: {escape_cell(text)}", err=True)

    def show_json(self, value: object) -> None:
        click.echo(escape_json(json.dumps(value, indent=2, ensure_ascii=False)))

    def show_json_list(self, values: Iterable[object]) -> None:
        """Prints a JSON list, one value at a time. After an error the list stays open, so that nothing parses it."""
        before = "["
        for value in values:
            text = json.dumps([value], indent=2, ensure_ascii=False).removeprefix("[").removesuffix("\n]")
            click.echo(before + escape_json(text), nl=False)
            before = ","
        click.echo("[]" if before == "[" else "\n]")


def retrying_command(function: Callable[..., None]) -> click.Command:
    """Makes a `server_command` that waits for a busy server."""
    return server_command(function, RetryingClient)


def server_command(function: Callable[..., None], kind: type[Client] = Client) -> click.Command:
    """Makes a command whose function gets a Session first. Its docstring is the help, and its options are declared
    below the decorator."""

    @click.option(
        "--endpoint",
        metavar="URL",
        help="URL of the server. For a pair of servers, give URL,URL. [default: AWS_ENDPOINT_URL_SQS, or from the "
        "server's settings]",
    )
    @click.option("-o", "--output", "form", type=click.Choice(["table", "json"]), default="table")
    @wraps(function)
    def run(endpoint: str | None, form: str, **given: object) -> None:
        session = Session(client_of(endpoint, kind=kind), form)
        try:
            function(session, **given)
        except KeyboardInterrupt:
            sys.exit(INTERRUPTED)
        except CallFailed as error:
            if not error.is_not_found:
                raise
            click.echo(f"cqs: {escape_text(str(error))}", err=True)
            sys.exit(NOT_FOUND)
        finally:
            session.client.close()

    return list_last(click.command(run), "endpoint", "form")


def list_last(command: click.Command, *shared: str) -> click.Command:
    """Moves the options that many commands share behind the command's own."""
    command.params.sort(key=lambda parameter: parameter.name in shared)
    return command


def with_epilog(text: str) -> Callable[[click.Command], click.Command]:
    """Returns a decorator that adds text to a command's help, below the options."""

    def add(command: click.Command) -> click.Command:
        command.epilog = text
        return command

    return add


def table(titles: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Formats rows as columns of minimal width. Numbers, and the titles of numeric columns, are right-aligned. Control
    characters are escaped."""
    found = [list(row) for row in rows]
    columns = [_column(title, [row[place] for row in found]) for place, title in enumerate(titles)]
    return "\n".join("  ".join(line).rstrip() for line in zip(*columns, strict=True))


def _column(title: str, values: Sequence[object]) -> list[str]:
    """Returns a column's title and cells, padded to one width."""
    is_right = [_is_number(value) for value in values]
    cells = [title, *map(escape_cell, values)]
    width = max(map(len, cells))
    places = [bool(values) and all(is_right), *is_right]
    return [cell.rjust(width) if right else cell.ljust(width) for cell, right in zip(cells, places, strict=True)]


def confirmed(is_sure: bool, what: str) -> None:
    """Returns if the user has confirmed; otherwise raises a usage error, in scripts as well."""
    if not is_sure:
        raise click.UsageError(f"{what} can't be undone; say --yes")


def _is_number(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)
