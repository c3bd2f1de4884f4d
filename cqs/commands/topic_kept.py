"""`cqs topic kept`, `redrive` and `purge`: the copies that a subscribed queue has refused."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click

from cqs.client import CallFailed, Client
from cqs.commands.import_queues import warn
from cqs.commands.peek import BODY_SHOWN, PAGE_MAX
from cqs.commands.server_command import Session, confirmed, retrying_command, server_command, table
from cqs.commands.topic_calls import find_subscription, find_topic, list_subscriptions
from cqs.errors import CqsError
from cqs.util.plural import counted


@server_command
@click.argument("topic")
@click.argument("queue", required=False)
@click.option("-n", "--count", type=click.IntRange(1), default=10, show_default=True, help="How many copies to show.")
def kept(session: Session, topic: str, queue: str | None, count: int) -> None:
    """Show the copies that QUEUE has refused, and why.

    Without QUEUE, list the subscriptions that have such copies or can't deliver.
    """
    if queue is None:
        found = list(_list_troubled(session.client, topic))
        session.show(found, ["queue", "kept", "problem"], [list(one.values()) for one in found])
        return
    copies = _peek(session.client, find_subscription(session.client, topic, queue), count)
    if session.is_json:
        session.show_json_list(copies)
    else:
        rows = [[one["MessageId"], one["Reason"], one["Body"][:BODY_SHOWN]] for one in copies]
        click.echo(table(["message id", "reason", "body"], rows))


@retrying_command
@click.argument("topic")
@click.argument("queue")
@click.option("--dead-letters", "is_dead", is_flag=True, help="Send the subscription's dead letters instead.")
def redrive(session: Session, topic: str, queue: str, is_dead: bool) -> None:
    """Send the kept copies to QUEUE again.

    Those that it refuses again stay, and the command fails.
    """
    arn, sent, refused, reason, token = find_subscription(session.client, topic, queue), 0, 0, "", None
    while token != "":
        page = session.client.call("RedriveSubscription", SubscriptionArn=arn, DeadLetters=is_dead, NextToken=token)
        sent, refused = sent + page["Sent"], refused + page["Refused"]
        reason, token = reason or page.get("Reason", ""), page.get("NextToken", "")
    session.report({"Sent": sent, "Refused": refused}, f"{counted(sent, 'copy', 'copies')} sent")
    if refused:
        raise CqsError(f"{refused} refused again: {reason}")


@server_command
@click.argument("topic")
@click.argument("queue")
@click.option("--yes", "is_sure", is_flag=True, help="Confirm the deletion.")
def purge(session: Session, topic: str, queue: str, is_sure: bool) -> None:
    """Delete the copies that are kept for QUEUE."""
    confirmed(is_sure, f"deleting the copies that are kept for {queue}")
    session.client.call("PurgeKeptCopies", SubscriptionArn=find_subscription(session.client, topic, queue))


def _list_troubled(client: Client, topic: str) -> Iterator[dict[str, object]]:
    for endpoint, arn in list_subscriptions(client, find_topic(client, topic)).items():
        try:
            found = client.call("PeekKeptCopies", SubscriptionArn=arn, MaxResults=0)
        except CallFailed as error:
            if not (error.is_not_found or error.code.startswith("AccessDenied")):
                raise
            warn(f"{endpoint} is left out: {error}")
            continue
        if found["Kept"] or found["Problem"]:
            yield {"Endpoint": endpoint, "Kept": found["Kept"], "Problem": found["Problem"]}


def _peek(client: Client, arn: str, count: int) -> Iterator[dict[str, Any]]:
    token = None
    while count > 0 and token != "":
        page = client.call("PeekKeptCopies", SubscriptionArn=arn, MaxResults=min(PAGE_MAX, count), NextToken=token)
        yield from page["Copies"]
        count, token = count - len(page["Copies"]), page.get("NextToken", "")
