"""`cqs import`: creates the queues and topics of an export and stores its messages."""

from __future__ import annotations

import click

from cqs.commands.parameters import STDIN, STDIN_NAME
from cqs.commands.progress import showing_progress
from cqs.commands.server_command import Session, retrying_command
from cqs.errors import CqsError, UnreadableText
from cqs.transfer.export_format import BadLine, End, decode_lines
from cqs.transfer.importer import Importer
from cqs.util.text import read_lines


@retrying_command
@click.argument("path", metavar="[FILE]", default=STDIN)
@click.option("--skip", type=click.IntRange(0), default=0, metavar="N", help="Leave out the first N messages.")
def command(session: Session, path: str, skip: int) -> None:
    """Create the queues and topics of FILE (or standard input), written by `cqs export`, and add its messages.

    What exists keeps its settings, subscriptions and messages. Importing a file twice adds its messages twice: after a
    failure, continue with the --skip that the error names.
    """
    name = STDIN_NAME if path == STDIN else path
    with click.open_file(path, "rb") as file, showing_progress() as show:
        importer = Importer(session.client, show, session.warn, skip)
        try:
            importer.run(decode_lines(read_lines(file, name)))
        except (BadLine, UnreadableText) as error:
            where = f"{name}, " if isinstance(error, BadLine) else ""
            raise CqsError(f"{where}{str(error).removesuffix('.')}. {importer.describe_state()}") from error
        except KeyboardInterrupt:
            session.warn(f"interrupted. {importer.describe_state()}")
            raise
    done = End(len(importer.targets), importer.imported, importer.topic_count)
    session.report(done.to_counts(), f"imported {done.describe()}")
