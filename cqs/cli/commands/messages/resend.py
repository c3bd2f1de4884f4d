"""`cqs resend`: sends copies of messages by id, unchanged or with another body."""

from collections.abc import Sequence

import click

from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.parameters import MESSAGE_BYTES_MAX, STDIN, Seconds, read_stdin, read_words
from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, server_command
from cqs.model.queue import is_fifo_url


@server_command
@click.argument("queue")
@click.argument("message_ids", metavar="ID...", nargs=-1, required=True)
@click.option("--to", "target", metavar="QUEUE", help="Queue to send the copies to. [default: the same queue]")
@click.option(
    "--body", metavar="TEXT", help="New body, or - to read it from standard input. [default: each message's own body]"
)
@click.option("--group", metavar="ID", help="New message group. [default: each message's own group]")
@click.option("--delay", type=Seconds())
@click.option("--delete", "is_deleting", is_flag=True, help="Delete the original once the copy is stored.")
def command(
    session: Session,
    queue: str,
    message_ids: Sequence[str],
    target: str | None,
    body: str | None,
    group: str | None,
    delay: int | None,
    is_deleting: bool,
) -> None:
    """Send copies of the messages with these ids, and print the ids of the copies.

    `cqs peek` shows message ids. Give - to read the ids from standard input.
    """
    if body == STDIN:
        if STDIN in message_ids:
            raise click.UsageError("standard input can hold the body or the ids, not both")
        body = read_stdin(MESSAGE_BYTES_MAX)
    client = session.client
    url = client.queue_url(queue)
    to = None if target is None else client.queue_url(target)
    if delay == 0 and is_fifo_url(to or url):
        warn_of_no_effect("on a FIFO queue, which has one delay for all messages", "delay")
    warn_if_paused(session, to or url, "the copies will wait")
    for message_id in read_words(message_ids):
        answer = client.call(
            "ResendMessage",
            QueueUrl=url,
            MessageId=message_id,
            DestinationQueueUrl=to,
            MessageBody=body,
            MessageGroupId=group,
            DelaySeconds=delay,
            DeleteOriginal=is_deleting,
        )
        session.report(answer, answer["MessageId"])
        if answer.get("ExpiryRemoved"):
            session.warn(f"the job {message_id} had expired; its copy has no expiry, and will run")
