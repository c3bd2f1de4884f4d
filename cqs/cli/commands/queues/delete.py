"""`cqs delete`: deletes received messages, or a whole queue."""

from collections.abc import Sequence

import click

from cqs.cli.commands.message_counts import describe_size
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.parameters import read_words
from cqs.cli.commands.server_command import Session, confirmed, server_command


@server_command
@click.argument("queue")
@click.argument("handles", nargs=-1)
@click.option("--yes", "is_sure", is_flag=True, help="Confirm the deletion of a queue.")
def command(session: Session, queue: str, handles: Sequence[str], is_sure: bool) -> None:
    """Delete the messages with these receipt HANDLES. Without any HANDLES, delete the queue itself.

    `cqs receive -o json` shows receipt handles. Give - to read the handles from standard input. With -, the queue is
    never deleted, even if the input is empty.
    """
    client = session.client
    if not handles:
        size = "" if is_sure else describe_size(client, queue)
        confirmed(is_sure, f"deleting the queue {queue}{size} and all it holds")
        client.call("DeleteQueue", QueueUrl=(url := client.queue_url(queue)))
        done: dict[str, object] = {"QueueDeleted": True}
    else:
        warn_of_no_effect("with HANDLES: the queue stays", "is_sure")
        url, deleted = client.queue_url(queue), []
        for handle in read_words(handles):
            client.call("DeleteMessage", QueueUrl=url, ReceiptHandle=handle)
            if session.is_json:
                deleted.append(handle)
        done = {"ReceiptHandles": deleted}
    if session.is_json:
        session.show_json({"QueueUrl": url, **done})
