"""`cqs receive`: receives messages, like a consumer."""

import sys

import click

from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.parameters import Seconds
from cqs.cli.commands.pause_notice import find_pause_end, warn_if_paused
from cqs.cli.commands.server_command import Session, server_command
from cqs.cli.commands.tags import read_tags
from cqs.model.flow import HeldBack
from cqs.model.limits import EXPLAIN_EMPTY, RECEIVE_COUNT_MAX, WAIT_S_MAX
from cqs.model.options.table import DELIVERY
from cqs.util.terminal import escape_text


@server_command
@click.argument("queue")
@click.option(
    "-n",
    "--count",
    type=click.IntRange(1, RECEIVE_COUNT_MAX),
    default=1,
    show_default=True,
    help="Maximum number of messages.",
)
@click.option(
    "--wait",
    type=Seconds(click.IntRange(0, WAIT_S_MAX)),
    default=0,
    help=f"How long to wait for a message. The maximum is {WAIT_S_MAX} seconds.",
)
@click.option(
    "--visibility", type=Seconds(), help="How long the received messages stay hidden (the visibility timeout)."
)
@click.option("--delete", "is_deleting", is_flag=True, help="Delete the messages after printing them.")
@click.option(
    "--pop", "is_pop", is_flag=True, help="Delete the messages as they are received, so that none is delivered twice."
)
def command(
    session: Session, queue: str, count: int, wait: int, visibility: int | None, is_deleting: bool, is_pop: bool
) -> None:
    """Receive messages and print their bodies. The messages stay hidden until their visibility timeout ends.

    On a terminal, control characters are shown as escape sequences. Files and pipes get the bodies unchanged. With -o
    json, the command prints all fields, including the receipt handles that `cqs delete` takes.
    """
    if is_pop and (is_deleting or visibility is not None):
        raise click.UsageError("--pop deletes at once; give it without --delete and --visibility.")
    client = session.client
    url = client.queue_url(queue)
    if visibility is not None and (read_tags(client, url) or {}).get(DELIVERY.name) == "single":
        warn_of_no_effect("on a queue with single delivery, which deletes what is received", "visibility")
    answer = client.call(
        "PopMessages" if is_pop else "ReceiveMessage",
        wait_s=wait,
        QueueUrl=url,
        MaxNumberOfMessages=count,
        WaitTimeSeconds=wait,
        VisibilityTimeout=visibility,
        MessageSystemAttributeNames=["All"],
        MessageAttributeNames=["All", EXPLAIN_EMPTY],
    )
    messages, reason = answer.get("Messages", []), answer.get("HeldBack", "")
    held_back = f"{HeldBack(reason).cause} holds back the messages of {queue}" if reason in HeldBack else ""
    if session.is_json:
        session.show_json(messages)
        if held_back:
            session.warn(held_back)
        elif not messages:
            warn_if_paused(session, url)
    elif not messages:
        why = held_back or (find_pause_end(session, url) and f"{queue} is paused")
        click.echo(f"no messages: {why}" if why else "no messages", err=True)
    for message in messages:
        if not session.is_json:
            click.echo(escape_text(message["Body"]) if _is_screen() else message["Body"])
        if is_deleting:
            client.call("DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


def _is_screen() -> bool:
    return sys.stdout.isatty()
