"""`cqs topic kept`, `redrive` and `purge`: show, resend and delete kept copies.

Each subscription gets a copy of a published message. A kept copy is one that the queue or webhook has refused, and that
the server holds so that it can be sent again.
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import Any

import click

from cqs.cli.commands.messages.peek import BODY_SHOWN
from cqs.cli.commands.messages.selection import PAGE_MAX
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, confirmed, retrying_command, server_command, table
from cqs.cli.commands.topics.subscribers import find_subscription, list_webhooks, take_pending_problem
from cqs.cli.transfer.listing import Lister
from cqs.cli.transfer.topic_calls import find_topic, list_subscriptions
from cqs.client import CallFailed, Client
from cqs.client.optional import optional_calls
from cqs.errors import CqsError
from cqs.model.queue import name_of_arn
from cqs.model.topic import WEBHOOK_PROTOCOLS, redact_url
from cqs.util.plural import counted

COUNTED_MAX = 100


@server_command
@click.argument("topic")
@click.argument("subscriber", required=False)
@click.option("-n", "--count", type=click.IntRange(1), default=10, show_default=True, help="How many copies to show.")
def kept(session: Session, topic: str, subscriber: str | None, count: int) -> None:
    """Show the copies of published messages that SUBSCRIBER refused, and why.

    Without SUBSCRIBER, list the subscriptions that have kept copies or can't deliver.
    """
    if subscriber is None:
        warn_of_no_effect("without SUBSCRIBER", "count")
        found = list(_list_troubled(session, topic))
        session.show(
            found,
            ["subscriber", "kept", "problem"],
            [["?" if cell is None else cell for cell in one.values()] for one in found],
        )
        return
    copies = _peek(session.client, find_subscription(session.client, topic, subscriber), count)
    if session.is_json:
        session.show_json_list(copies)
    else:
        rows = [[one["MessageId"], one["Reason"], one["Body"][:BODY_SHOWN]] for one in copies]
        click.echo(table(["message id", "reason", "body"], rows))


@retrying_command
@click.argument("topic")
@click.argument("subscriber")
@click.option(
    "--dead-letters", "is_dead", is_flag=True, help="Send the subscription's dead letters instead of its kept copies."
)
def redrive(session: Session, topic: str, subscriber: str, is_dead: bool) -> None:
    """Send SUBSCRIBER the refused copies again.

    If SUBSCRIBER refuses any copies again, those copies are kept and the command fails.
    """
    arn, sent, refused, reason, token = find_subscription(session.client, topic, subscriber), 0, 0, "", None
    skipped = 0
    while token != "":
        page = session.client.call("RedriveSubscription", SubscriptionArn=arn, DeadLetters=is_dead, NextToken=token)
        sent, refused, skipped = sent + page["Sent"], refused + page["Refused"], skipped + page.get("Skipped", 0)
        reason, token = reason or page.get("Reason", ""), page.get("NextToken", "")
    session.report({"Sent": sent, "Refused": refused}, f"{counted(sent, 'copy', 'copies')} sent")
    with suppress(CallFailed), optional_calls():
        endpoint = session.client.call_sns("GetSubscriptionAttributes", SubscriptionArn=arn)["Attributes"]["Endpoint"]
        if name_of_arn(endpoint):
            warn_if_paused(session, session.client.queue_url(endpoint), "the copies will wait")
    if skipped:
        session.warn(f"{counted(skipped, 'message')} of other senders or subscriptions left in the dead-letter queue")
    elif not (sent or refused or is_dead):
        session.warn("no copies are kept; if the subscription has a dead-letter queue, add --dead-letters")
    if refused:
        raise CqsError(f"{refused} refused again: {reason}")


@server_command
@click.argument("topic")
@click.argument("subscriber")
@click.option("--yes", "is_sure", is_flag=True, help="Confirm the deletion.")
def purge(session: Session, topic: str, subscriber: str, is_sure: bool) -> None:
    """Delete the refused copies that are kept for SUBSCRIBER."""
    size = ""
    if not is_sure:
        with suppress(CqsError):
            arn = find_subscription(session.client, topic, subscriber)
            with optional_calls():
                size = f" ({session.client.call('PeekKeptCopies', SubscriptionArn=arn, MaxResults=0)['Kept']:,} now)"
    confirmed(is_sure, f"deleting the copies that are kept for {redact_url(subscriber)}{size}")
    arn = find_subscription(session.client, topic, subscriber)
    session.client.call("PurgeKeptCopies", SubscriptionArn=arn)
    if session.is_json:
        session.show_json({"SubscriptionArn": arn, "Purged": True})


def refuse_if_copies_wait(client: Client, arn: str, subscriber: str, *, may_be_webhook: bool) -> None:
    """Raises a usage error if the subscription has a backlog or kept copies. A webhook is refused too if the server
    does not tell, since its backlog ends with it. Raises CallFailed if the server is unavailable."""
    try:
        waiting = Lister(client, lambda _: None).list_stored(SubscriptionArn=arn)
        count = sum(1 for _ in islice(waiting, COUNTED_MAX))
    except CallFailed as error:
        if error.is_transient:
            raise
        if may_be_webhook and not error.is_not_found:
            reason = str(error).removesuffix(".")
            raise click.UsageError(
                f"can't tell whether messages wait for {subscriber} ({reason}); say --yes to give up any that do"
            ) from error
        return
    if count:
        size = ("at least " if count == COUNTED_MAX else "") + counted(count, "message waits", "messages wait")
        raise click.UsageError(
            f"{size} for {subscriber}: let the subscriber take its backlog, and send kept copies with "
            "`cqs topic redrive`; or say --yes to give them up"
        )


def _list_troubled(session: Session, topic: str) -> Iterator[dict[str, object]]:
    """Yields the subscriptions that have kept copies or can't deliver. How many copies are kept for a pending webhook
    is not known."""
    client, topic_arn = session.client, find_topic(session.client, topic)
    listed = list_subscriptions(client, topic_arn)
    webhooks = [] if all(one.arn for one in listed) else list_webhooks(client, topic_arn)
    for endpoint, protocol, arn in listed:
        if not arn:
            if protocol in WEBHOOK_PROTOCOLS:
                yield {"Endpoint": endpoint, "Kept": None, "Problem": take_pending_problem(webhooks, endpoint)}
            continue
        try:
            found = client.call("PeekKeptCopies", SubscriptionArn=arn, MaxResults=0)
        except CallFailed as error:
            if not (error.is_not_found or error.code.startswith("AccessDenied")):
                raise
            session.warn(f"{endpoint} is left out: {error}")
            continue
        if found["Kept"] or found["Problem"]:
            yield {"Endpoint": endpoint, "Kept": found["Kept"], "Problem": found["Problem"]}


def _peek(client: Client, arn: str, count: int) -> Iterator[dict[str, Any]]:
    token = None
    while count > 0 and token != "":
        page = client.call("PeekKeptCopies", SubscriptionArn=arn, MaxResults=min(PAGE_MAX, count), NextToken=token)
        yield from page["Copies"]
        count, token = count - len(page["Copies"]), page.get("NextToken", "")
