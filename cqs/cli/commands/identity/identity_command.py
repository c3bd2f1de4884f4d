"""The options, output and password prompt that the subcommands of `cqs user` and `cqs key` share. Each acts on a
target, which is a running server or its store.

Exit codes: 0 success, 1 refused, 2 wrong usage or setting, 3 no such user or key.
"""

import json
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from functools import wraps
from typing import Any

import click

from cqs.cli.commands.identity.target import Target, choose_target
from cqs.cli.commands.options import with_data_options
from cqs.cli.commands.parameters import read_secret
from cqs.cli.commands.server_command import NOT_FOUND, list_last, table
from cqs.errors import NoSuchIdentity
from cqs.util.terminal import escape_text

Change = Callable[..., None]
WHERE = """\
On a machine that has the server's data, give these commands the server's --data-dir or --config. They then need no
access key, and work whether or not the server is running.

From another machine, give --endpoint, and put an administrator's key in AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY. Passwords and secrets are sent to another machine only over HTTPS.

If no option or CQS_ variable says where the data is, the commands use the default data directory. If that directory
has no data, they call the server that AWS_ENDPOINT_URL_SQS, AWS_ENDPOINT_URL or CQS_ENDPOINT names. If no server
checks signatures at that address, `cqs user add` creates a store in the default directory and tells you so."""


class IdentitySession:
    """Gives a command of `cqs user` or `cqs key` its target, and prints its results in the chosen format."""

    def __init__(self, target: Target, form: str) -> None:
        self.call = target
        self.is_json = form == "json"

    def show(self, value: object, titles: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
        """Prints `value` as JSON, or the rows as a table."""
        click.echo(json.dumps(value, indent=2) if self.is_json else table(titles, rows))

    def report(self, value: object, text: str) -> None:
        """Prints `value` as JSON, or the text."""
        click.echo(json.dumps(value, indent=2) if self.is_json else text)


def cells(shown: Mapping[str, object]) -> list[object]:
    """Returns the cells of a table row."""
    return [_cell(value) for value in shown.values()]


def _cell(value: object) -> object:
    if value is None:
        return "-"
    if isinstance(value, bool):
        return "yes" if value else "no"
    return (",".join(value) or "-") if isinstance(value, list) else value


def moment(at_ms: int) -> str:
    """Formats a time as ISO 8601 to the second, in UTC."""
    return datetime.fromtimestamp(at_ms / 1_000, UTC).isoformat(timespec="seconds")


def identity_command(
    group: click.Group, name: str, help_text: str, *, is_first: bool = False
) -> Callable[[Change], click.Command]:
    """Returns a decorator for a command of the group whose function gets a session first. Its options are declared
    above it as usual. With `is_first`, it creates the data directory if there is none yet; without, that is refused."""

    def made(function: Change) -> click.Command:
        @with_data_options
        @click.option(
            "--endpoint",
            metavar="URL",
            help="URL of a running server to call, instead of opening the server's data directly.",
        )
        @click.option("-o", "--output", "form", type=click.Choice(["table", "json"]), default="table")
        @wraps(function)
        def run(
            data_dir: str | None,
            config_path: str | None,
            master_key_file: str | None,
            endpoint: str | None,
            form: str,
            **given: Any,
        ) -> None:
            flags = {"data_dir": data_dir, "config_path": config_path, "master_key_file": master_key_file}
            try:
                function(IdentitySession(choose_target(endpoint, flags, may_create=is_first), form), **given)
            except NoSuchIdentity as error:
                click.echo(f"cqs: {escape_text(str(error))}", err=True)
                sys.exit(NOT_FOUND)

        command = group.command(name, help=help_text)(run)
        return list_last(command, "data_dir", "config_path", "master_key_file", "endpoint", "form")

    return made


def confirmed_password(is_from_input: bool) -> str:
    """Returns a password typed twice at a terminal, or the first line of standard input."""
    if is_from_input:
        if not (password := read_secret()):
            click.echo("cqs: standard input has no password, so the user will have none, and can't log in", err=True)
        return password
    if not _is_terminal():
        raise click.UsageError("there is no terminal to ask for a password; say --password-stdin and pipe it in")
    return str(click.prompt("Password", hide_input=True, confirmation_prompt=True, err=True))


def _is_terminal() -> bool:
    return sys.stdin.isatty()


def show_warnings(warnings: list[str]) -> None:
    """Prints the warnings about a change to standard error."""
    for text in warnings:
        click.echo(f"cqs: warning: {escape_text(text)}", err=True)
