"""`cqs topic`: creates topics, subscribes queues to them, and publishes."""

from __future__ import annotations

import json
from collections.abc import Sequence

import click
import msgspec

from cqs.commands.create import find_or_create
from cqs.commands.export_format import SubscriptionEntry
from cqs.commands.parameters import pairs, read_attributes, read_body, read_policy, read_queue_attributes
from cqs.commands.server_command import Session, confirmed, server_command, table
from cqs.commands.topic_calls import create_topic, describe_topic, find_subscription, find_topic, list_topics
from cqs.commands.topic_kept import kept, purge, redrive
from cqs.config.topics import FILTER_SCOPES


@server_command
@click.argument("prefix", default="")
def ls(session: Session, prefix: str) -> None:
    """List topics, sorted by name."""
    arns = {name: arn for name, arn in list_topics(session.client).items() if name.startswith(prefix)}
    if session.is_json or arns:
        session.report(list(arns.values()), "\n".join(arns))


@server_command
@click.argument("name")
@click.option("-a", "--attribute", multiple=True, metavar="NAME=VALUE", help="For example Policy=file://policy.json.")
@click.option("-t", "--tag", multiple=True, metavar="NAME=VALUE")
def create(session: Session, name: str, attribute: Sequence[str], tag: Sequence[str]) -> None:
    """Create a topic and print its ARN.

    A NAME that ends in .fifo makes a FIFO topic. Succeeds if it exists already with the same attributes.
    """
    arn = create_topic(session.client, name, read_queue_attributes(attribute), pairs("--tag", tag))
    session.report({"TopicArn": arn}, arn)


@server_command
@click.argument("topic")
def show(session: Session, topic: str) -> None:
    """Show a topic's attributes, tags and subscriptions."""
    found = describe_topic(session.client, find_topic(session.client, topic))
    if session.is_json:
        session.show_json({name: value for name, value in msgspec.to_builtins(found).items() if name != "Type"})
        return
    tags = [(f"tag {name}", value) for name, value in found.tags.items()]
    click.echo(table(["name", "value"], [("TopicArn", found.arn), *sorted(found.attributes.items()), *tags]))
    rows = [_to_row(one, found.arn.split(":")[4]) for one in found.subscriptions]
    click.echo("\n" + table(["queue", "raw", "dead letters", "filter on", "filter"], rows))


@server_command
@click.argument("topic")
@click.option("--yes", "is_sure", is_flag=True, help="Confirm the deletion.")
def delete(session: Session, topic: str, is_sure: bool) -> None:
    """Delete a topic and its subscriptions; the queues stay."""
    confirmed(is_sure, f"deleting the topic {topic} and its subscriptions")
    session.client.call_sns("DeleteTopic", TopicArn=find_topic(session.client, topic))


@server_command
@click.argument("topic")
@click.argument("queue")
@click.option("--filter", "policy", metavar="JSON", help="A filter policy; also file://PATH, or - for standard input.")
@click.option(
    "--filter-on", type=click.Choice(list(FILTER_SCOPES)), help="What it is matched against. [default: attributes]"
)
@click.option("--raw", "is_raw", is_flag=True, help="Deliver body and attributes as published, without the envelope.")
@click.option("--dead-letter", metavar="QUEUE", help="Gets what QUEUE does not take; created if there is none.")
def subscribe(
    session: Session,
    topic: str,
    queue: str,
    policy: str | None,
    filter_on: str | None,
    is_raw: bool,
    dead_letter: str | None,
) -> None:
    """Subscribe a queue and print the subscription's ARN.

    Succeeds if the queue is subscribed already with these options.
    """
    if filter_on and policy is None:
        raise click.UsageError("--filter-on needs --filter")
    client = session.client
    attributes = {"RawMessageDelivery": "true"} if is_raw else {}
    if policy is not None:
        attributes |= {
            "FilterPolicy": read_policy("FilterPolicy", policy),
            "FilterPolicyScope": FILTER_SCOPES[filter_on or "attributes"],
        }
        if not attributes["FilterPolicy"]:
            raise click.UsageError("--filter is empty; without the option, the queue gets every message")
    arn, endpoint = find_topic(client, topic), client.queue_arn(queue)
    if dead_letter is not None:
        dead = client.queue_arn(find_or_create(client, dead_letter))
        attributes["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": dead})
    answer = client.call_sns("Subscribe", TopicArn=arn, Protocol="sqs", Endpoint=endpoint, Attributes=attributes)
    session.report(answer, answer["SubscriptionArn"])


@server_command
@click.argument("topic")
@click.argument("queue")
def unsubscribe(session: Session, topic: str, queue: str) -> None:
    """End a queue's subscription, also if the queue is gone.

    A queue of another account than the topic's is given by its URL or ARN.
    """
    session.client.call_sns("Unsubscribe", SubscriptionArn=find_subscription(session.client, topic, queue))


@server_command
@click.argument("topic")
@click.argument("body", required=False)
@click.option("--subject")
@click.option("-a", "--attribute", multiple=True, metavar="NAME=VALUE", help="A message attribute of type String.")
@click.option("--number", multiple=True, metavar="NAME=VALUE", help="One of type Number, for numeric filters.")
@click.option("--group", metavar="ID", help="MessageGroupId.")
@click.option("--dedup-id", metavar="ID", help="MessageDeduplicationId.")
def publish(
    session: Session,
    topic: str,
    body: str | None,
    subject: str | None,
    attribute: Sequence[str],
    number: Sequence[str],
    group: str | None,
    dedup_id: str | None,
) -> None:
    """Publish BODY, or standard input if it is - or missing. Prints the message id."""
    if topic.endswith(".fifo") and not group:
        raise click.UsageError(f"{topic} is a FIFO topic: each message needs a --group")
    typed = {"String": read_attributes(attribute), "Number": pairs("--number", number)}
    if both := typed["String"].keys() & typed["Number"]:
        raise click.UsageError(f"{min(both)} is given by both --attribute and --number")
    answer = session.client.call_sns(
        "Publish",
        TopicArn=find_topic(session.client, topic),
        Message=read_body(body),
        Subject=subject,
        MessageAttributes={
            name: {"DataType": kind, "StringValue": value}
            for kind, values in typed.items()
            for name, value in values.items()
        },
        MessageGroupId=group,
        MessageDeduplicationId=dedup_id,
    )
    session.report(answer, answer["MessageId"])


command = click.Group(
    commands={
        str(one.name): one for one in (ls, create, show, delete, subscribe, unsubscribe, publish, kept, redrive, purge)
    },
    help="""SNS topics: a published message goes to every subscribed queue whose filter it matches.

    TOPIC is a name or an ARN.
    """,
)


def _to_row(subscription: SubscriptionEntry, account: str) -> list[str]:
    """Queues of the topic's account are shown by their names."""
    attributes = subscription.attributes
    dead = json.loads(attributes.get("RedrivePolicy", "{}")).get("deadLetterTargetArn", "-")
    queue, dead = (arn.rpartition(f":{account}:")[2] for arn in (subscription.endpoint, dead))
    scope = next((word for word, one in FILTER_SCOPES.items() if one == attributes.get("FilterPolicyScope")), "-")
    policy = json.dumps(json.loads(attributes["FilterPolicy"]), ensure_ascii=False) if scope != "-" else "-"
    return [queue, attributes.get("RawMessageDelivery", "false"), dead, scope, policy]
