"""`cqs export`: writes queues, topics and messages as JSON lines."""

import os
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

import click

from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.server_command import Session, retrying_command, with_epilog
from cqs.cli.transfer.exporter import AmbiguousQueue, Exporter, Incomplete
from cqs.errors import CqsError
from cqs.model.identity import ACCOUNT_ID, DEFAULT_ACCOUNT
from cqs.util.private_file import replacing
from cqs.util.progress import showing_progress

_DETAILS = """
The command fails if a message is damaged or another data centre does not answer. It warns of whatever it leaves out,
such as a pending webhook. A FIFO queue needs a temporary file as large as the queue. A --strict server can't export or
import messages.

An export holds one account. If the server has others, the command writes the file, names them, and fails; it only warns
if your key is the id of an account other than 000000000000. A server that checks keys names them only to an
administrator of its own account.

The file has one JSON object on each line. Its Type is Export for the header, then Queue, Topic, Message, Copy or
Entry (of a topic's history), and End for the last line, which an interrupted export lacks. Messages look as
ExportMessages returns them. The header's Version is 1 for queues alone, 2 with topics, 3 with webhooks or e-mail
subscriptions, 4 with copies, 5 with pauses, and 6 with histories. The last line has a Checksum of all others. If that
is wrong, the import ends with a warning.
"""


@with_epilog(_DETAILS)
@retrying_command
@click.argument("queues", metavar="[QUEUE]...", nargs=-1)
@click.option("-f", "--file", "path", default="-", metavar="FILE", help="File to write. [default: standard output]")
@click.option(
    "--no-messages",
    is_flag=True,
    help="Export only queues and topics, without messages. This works with any SQS server.",
)
@click.option("--allow-incomplete", is_flag=True, help="Warn about messages that can't be exported, and continue.")
@click.option("--one-account", is_flag=True, help="Confirm that you mean to leave out the server's other accounts.")
def command(
    session: Session, queues: Sequence[str], path: str, no_messages: bool, allow_incomplete: bool, one_account: bool
) -> None:
    """Export your account's queues and topics, or only the named queues, with their messages. `cqs import` reads the
    result.

    The export does not receive or change any message. It includes every message that stays in its queue during the
    export, whatever the message's state; otherwise the command fails. If you need an exact copy, stop senders and
    receivers first.

    An existing FILE is replaced only if it is an earlier export and the new export is complete. The passwords of
    webhooks are written only if FILE is a regular file, which only you can then read.
    """
    if queues:
        warn_of_no_effect("with named queues", "one_account")
    if queues and no_messages:
        warn_of_no_effect("with named queues and --no-messages", "allow_incomplete")
    if path == "-":
        warn_of_no_effect("without --file: standard output gets the export", "form")
    _check_replaceable(path)
    exporter = Exporter(session.client, session.warn, may_lack=allow_incomplete)
    try:
        plan = exporter.plan(queues, has_messages=not no_messages, has_passwords=_is_regular(path))
    except AmbiguousQueue as error:
        raise click.UsageError(str(error)) from error
    others = [] if queues or one_account else exporter.list_other_accounts()
    with _writing(path) as file, showing_progress() as show:
        end = exporter.write(plan, file, show)
    if path != "-" and session.is_json:
        session.show_json(end.to_counts())
    else:
        click.echo(f"exported {end.describe()}", err=True)
    if others is None:
        session.warn("only your account was exported, and the server does not tell you whether it has others")
    elif others:
        text = (
            f"the queues and topics of other accounts were not exported: {', '.join(others)}. Export and import each "
            "with its own key, which on an open server is its id. --one-account leaves them out on purpose."
        )
        key = os.environ.get("AWS_ACCESS_KEY_ID", "")
        if not (allow_incomplete or (key != DEFAULT_ACCOUNT and ACCOUNT_ID.fullmatch(key))):
            raise Incomplete(text)
        session.warn(text)


def _check_replaceable(name: str) -> None:
    if name != "-" and os.path.isfile(name):
        with open(name, "rb") as file:
            head = file.readline(1_000)
        if head and not re.search(rb'"Type": *"Export"', head):
            raise CqsError(f"{name} exists, and is no export: move it away, or choose another name.")


def _is_regular(name: str) -> bool:
    """Returns whether the export will be a regular file."""
    return name != "-" and (os.path.isfile(name) or not os.path.exists(name))


@contextmanager
def _writing(name: str) -> Iterator[BinaryIO]:
    if name == "-":
        yield sys.stdout.buffer
        sys.stdout.buffer.flush()
    elif not _is_regular(name):
        with open(name, "wb") as file:
            yield file
    else:
        with replacing(Path(name).resolve()) as partial:
            yield partial
