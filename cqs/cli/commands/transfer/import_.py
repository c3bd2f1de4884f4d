"""`cqs import`: creates the queues and topics of an export and stores its messages."""

import os
import stat
from collections.abc import Iterable, Iterator
from functools import cache
from io import UnsupportedOperation
from typing import IO

import click

from cqs.cli.commands.parameters import STDIN, STDIN_NAME
from cqs.cli.commands.server_command import Session, retrying_command, with_epilog
from cqs.cli.commands.transfer.lockout import warn_of_lockout
from cqs.cli.transfer import Notify
from cqs.cli.transfer.destination import CannotEncrypt, is_encryption_feigned
from cqs.cli.transfer.export_format import BadLine, ContentLine, Line, QueueLine, TopicLine, decode_lines
from cqs.cli.transfer.importer import Importer
from cqs.cli.transfer.verification import check_lines
from cqs.client import Client
from cqs.errors import CqsError, UnreadableText
from cqs.util.progress import showing_progress
from cqs.util.text import read_lines

_CHANGED = "the export's checksum is wrong. Unless it was edited on purpose, check the queues and topics"

_DETAILS = """
A new queue or topic has its attributes, tags, policies, subscriptions and tenants' limits. ARNs of the old account are
rewritten to your account and region; principals stay. An existing one gains missing subscriptions, and a warning names
the differences.

A message keeps its body, attributes, group, order, encryption, deduplication id, receive count and dead-letter source,
the time of its arrival, and the time at which it is due. It gets a new id, sender and sent time, but a job keeps its
id. Retention and maxReceiveCount count from the import. A message that was in flight can be received at once. The
import ignores the limit cqs:max-messages. It stops at a message whose remaining delay is too long for its queue. It
refuses encrypted messages if the server would store them in plain text.

A webhook is pending until its receiver confirms again. One with a password is subscribed only if its owner exported it
with --file. A copy that a subscriber refused, or that waited for a webhook, is kept until `cqs topic redrive` sends it.
"""


@with_epilog(_DETAILS)
@retrying_command
@click.argument("path", metavar="[FILE]", default=STDIN)
@click.option("--skip", type=click.IntRange(0), default=0, metavar="N", help="Leave out the first N messages.")
@click.option("--restart", is_flag=True, help="Store all messages again, instead of continuing an interrupted import.")
@click.option("--no-verify", is_flag=True, help="Ignore checksums and counts, for a file that was edited or cut off.")
def command(session: Session, path: str, skip: int, restart: bool, no_verify: bool) -> None:
    """Create the queues and topics in FILE, and add its messages. FILE is an export that `cqs export` wrote. Without
    FILE, the command reads standard input.

    A file is verified before anything is written, whereas a pipe is verified line by line. Existing queues and topics
    keep their settings, subscriptions and messages.

    If the import fails or is killed, run the command again. The import then continues, and stores no message twice.
    After an import has succeeded, importing the same file again adds its messages a second time, except to
    the history of a topic.
    """
    name = STDIN_NAME if path == STDIN else path
    with click.open_file(path, "rb") as file, showing_progress() as show:
        if not no_verify and _is_regular(file):
            _verify(file, name, show, skip, session.client)
        # No refusal: scripts edit the definitions in an export, and that has never needed an option.
        on_change = None if no_verify else lambda: session.warn(_CHANGED)
        importer = Importer(session.client, show, session.warn, skip, is_restart=restart)
        try:
            lines = _warning_of_lockouts(decode_lines(read_lines(file, name), on_change), session)
            done = importer.run(check_lines(lines, warn=session.warn if no_verify else None))
        except (BadLine, UnreadableText) as error:
            raise _explain(error, name, importer.describe_state()) from error
        except KeyboardInterrupt:
            session.warn(f"interrupted. {importer.describe_state()}")
            raise
    session.report(done.to_counts(), f"imported {done.describe()}")


def _warning_of_lockouts(lines: Iterable[tuple[int, Line]], session: Session) -> Iterator[tuple[int, Line]]:
    for number, line in lines:
        if isinstance(line, QueueLine | TopicLine):
            warn_of_lockout(line, session.client.endpoint, session.warn)
        yield number, line


def _is_regular(file: IO[bytes]) -> bool:
    try:
        return stat.S_ISREG(os.fstat(file.fileno()).st_mode)
    except UnsupportedOperation:
        return False


def _verify(file: IO[bytes], name: str, show: Notify, skip: int, client: Client) -> None:
    """Checks the whole file, and that the server would encrypt the encrypted messages after the first `skip`. Then it
    seeks back to where it began. Raises CqsError."""
    start, seen, is_feigned = file.tell(), 0, cache(lambda: is_encryption_feigned(client))
    try:
        for number, line in check_lines(decode_lines(read_lines(file, name))):
            if isinstance(line, ContentLine):
                seen += 1
                if seen > skip and line.message.encrypted and is_feigned():
                    raise BadLine(number, str(CannotEncrypt()))
            if number % 100 == 0:
                show(f"verifying: line {number}")
    except (BadLine, UnreadableText) as error:
        raise _explain(error, name, "Nothing was imported.") from error
    file.seek(start)


def _explain(error: CqsError, name: str, state: str) -> CqsError:
    where = f"{name}, " if isinstance(error, BadLine) else ""
    return CqsError(f"{where}{str(error).removesuffix('.')}. {state}")
