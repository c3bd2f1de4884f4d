"""`cqs topic`: creates topics, subscribes queues and webhooks to them, and publishes."""

import json
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

import click
import msgspec

from cqs.auth.policy.lint import check_resource_policy
from cqs.auth.topics import REFUSING
from cqs.cli.commands.group import AliasedGroup
from cqs.cli.commands.parameters import pairs, read_attributes, read_body, read_policy, read_queue_attributes
from cqs.cli.commands.queues.create import add_fifo_suffix, ensure_dead_letter_queue
from cqs.cli.commands.server_command import Session, confirmed, server_command, table
from cqs.cli.commands.topics import history
from cqs.cli.commands.topics.kept import kept, purge, redrive, refuse_if_copies_wait
from cqs.cli.commands.topics.subscribers import find_subscription, infer_protocol, list_webhooks
from cqs.cli.transfer.export_format import SubscriptionEntry
from cqs.cli.transfer.topic_calls import create_topic, describe_topic, find_topic, list_topics
from cqs.client import CallFailed, Client
from cqs.client.optional import optional_calls
from cqs.config.topics import FILTER_SCOPES
from cqs.errors import SUBSCRIPTION_EXISTS
from cqs.model.history import ARCHIVE_POLICY, HISTORY_TAG, REPLAY_POLICY
from cqs.model.topic import SQS, WEBHOOK_PROTOCOLS, is_masked, mask_password, redact_url
from cqs.service.inheritance import inherit_attributes
from cqs.service.permissions import add_topic_statement
from cqs.service.pools.rules import infer_type
from cqs.service.topics import portability
from cqs.util.moment import EXAMPLES


@server_command
@click.argument("prefix", default="")
def ls(session: Session, prefix: str) -> None:
    """List topics, sorted by name."""
    arns = {name: arn for name, arn in list_topics(session.client).items() if name.startswith(prefix)}
    if session.is_json or arns:
        session.report(list(arns.values()), "\n".join(arns))


@server_command
@click.argument("name")
@click.option("--fifo", "is_fifo", is_flag=True, help="Create a FIFO topic. This adds .fifo to NAME.")
@click.option(
    "-a",
    "--attribute",
    multiple=True,
    metavar="NAME=VALUE",
    help="A topic attribute, such as Policy=file://policy.json.",
)
@click.option("-t", "--tag", multiple=True, metavar="NAME=VALUE")
@click.option("--history", "retention", metavar="TIME", help=history.HISTORY_HELP)
def create(
    session: Session, name: str, is_fifo: bool, attribute: Sequence[str], tag: Sequence[str], retention: str | None
) -> None:
    """Create a topic and print its ARN.

    A NAME that ends in .fifo makes a FIFO topic. If the topic already exists with the same attributes, the command
    succeeds.
    """
    name = add_fifo_suffix(name) if is_fifo else name
    attributes, tags = read_queue_attributes(attribute), pairs("--tag", tag)
    if retention is not None:
        if ARCHIVE_POLICY in attributes or HISTORY_TAG in tags:
            raise click.UsageError(f"give either --history, or {ARCHIVE_POLICY} or {HISTORY_TAG}")
        more_attributes, more_tags = history.choose_history(name, retention)
        attributes, tags = attributes | more_attributes, tags | more_tags
        if more_tags:
            history.require_histories(session.client, name)
    arn = create_topic(session.client, name, attributes, tags)
    session.warn(*check_resource_policy(attributes.get("Policy", ""), arn))
    session.warn(*portability.describe(portability.list_topic_faults(attributes, tags)))
    session.report({"TopicArn": arn}, arn)


@server_command
@click.argument("topic")
def show(session: Session, topic: str) -> None:
    """Show a topic's attributes, tags and subscriptions, and the size of its history."""
    found = describe_topic(session.client, find_topic(session.client, topic))
    if any(one.protocol in WEBHOOK_PROTOCOLS for one in found.subscriptions):
        session.warn(
            *(
                f"{redact_url(one.endpoint)} {one.problem}"
                for one in list_webhooks(session.client, found.arn)
                if one.problem
            )
        )
    has_history = ARCHIVE_POLICY in found.attributes or HISTORY_TAG in found.tags
    size = history.describe(session.client, found.arn) if has_history else {}
    if session.is_json:
        shown = {name: value for name, value in msgspec.to_builtins(found).items() if name != "Type"}
        session.show_json(shown | ({"History": size} if size else {}))
        return
    tags = [(f"tag {name}", value) for name, value in found.tags.items()]
    tags += [("history", history.summarize(size))] if size else []
    click.echo(table(["name", "value"], [("TopicArn", found.arn), *sorted(found.attributes.items()), *tags]))
    rows = [_to_row(one, found.arn.split(":")[4]) for one in found.subscriptions]
    titles = ["queue", "raw", "dead letters", "filter on", "filter"]
    if not all(one.is_queue for one in found.subscriptions):
        titles = ["protocol", "state", "subscriber", *titles[1:]]
        rows = [
            [one.protocol or SQS, "pending" if one.pending_confirmation else "confirmed", *row]
            for one, row in zip(found.subscriptions, rows, strict=True)
        ]
    click.echo("\n" + table(titles, rows))


@server_command
@click.argument("topic")
@click.option("--yes", "is_sure", is_flag=True, help="Confirm the deletion.")
def delete(session: Session, topic: str, is_sure: bool) -> None:
    """Delete a topic and its subscriptions. Messages that are waiting for its webhooks are deleted too. Subscribed
    queues are kept.
    """
    confirmed(is_sure, f"deleting the topic {topic}, its subscriptions and the messages that wait for its webhooks")
    arn = find_topic(session.client, topic)
    session.client.call_sns("DeleteTopic", TopicArn=arn)
    if session.is_json:
        session.show_json({"TopicArn": arn, "TopicDeleted": True})


@server_command
@click.argument("topic")
@click.argument("subscriber")
@click.option(
    "--filter",
    "policy",
    metavar="JSON",
    help="Filter policy, given as JSON, as file://PATH, or as - for standard input.",
)
@click.option(
    "--filter-on",
    type=click.Choice(list(FILTER_SCOPES)),
    help="Part of the message that the filter is matched against. [default: attributes]",
)
@click.option(
    "--raw",
    "is_raw",
    is_flag=True,
    help="Deliver the body and attributes as published, without the JSON envelope of SNS.",
)
@click.option(
    "--dead-letter",
    metavar="QUEUE",
    help="Queue for messages that SUBSCRIBER refuses. If missing, it is created with a retention period of 14 days, "
    "the policy of the subscribed queue, and the encryption of that queue or the topic.",
)
@click.option(
    "--delivery-policy",
    metavar="JSON",
    help="A webhook's retries and rate, given as JSON, as file://PATH, or as - for standard input.",
)
@click.option(
    "--webhook",
    "is_webhook",
    is_flag=True,
    help="Treat SUBSCRIBER as a webhook even though it looks like a queue's URL.",
)
@click.option(
    "--allow-topic",
    "is_allowing",
    is_flag=True,
    help="Change the policies of the queue and the dead-letter queue to let the topic send. Use this with auth "
    "= enforced.",
)
@click.option("--since", metavar="TIME", help=f"First deliver the topic's history from this time on: {EXAMPLES}.")
@history.with_rate
def subscribe(
    session: Session,
    topic: str,
    subscriber: str,
    policy: str | None,
    filter_on: str | None,
    is_raw: bool,
    dead_letter: str | None,
    delivery_policy: str | None,
    is_webhook: bool,
    is_allowing: bool,
    since: str | None,
    rate: int | None,
) -> None:
    """Subscribe a queue, a webhook's URL or an e-mail address. The command prints the subscription's ARN.

    If the subscription already exists with these options, the command succeeds. A webhook's subscription is pending
    until the receiver confirms it, and repeating the command asks the receiver again. The subscription of an e-mail
    address always stays pending.

    --since is for a new subscription. To send the history to an existing one, use `cqs topic replay`.

    To change a subscription's options, use the console or `aws sns set-subscription-attributes`.
    """
    if filter_on and policy is None:
        raise click.UsageError("--filter-on needs --filter")
    if rate and since is None:
        raise click.UsageError("--rate needs --since")
    client = session.client
    protocol = subscriber.partition("://")[0] if is_webhook else infer_protocol(client, subscriber)
    if (is_webhook or delivery_policy is not None) and protocol not in WEBHOOK_PROTOCOLS:
        raise click.UsageError(f"{'--webhook' if is_webhook else '--delivery-policy'} needs the URL of a webhook")
    if "://" not in subscriber and mask_password(subscriber) != subscriber:
        raise click.UsageError("a webhook's URL begins with http:// or https://")
    if is_masked(subscriber):
        raise click.UsageError("the URL needs its password in place of the asterisks")
    if is_allowing and protocol != SQS and dead_letter is None:
        raise click.UsageError("--allow-topic needs a queue as SUBSCRIBER, or --dead-letter")
    attributes = {"RawMessageDelivery": "true"} if is_raw else {}
    if delivery_policy is not None:
        attributes["DeliveryPolicy"] = read_policy("DeliveryPolicy", delivery_policy)
        if not attributes["DeliveryPolicy"]:
            raise click.UsageError("--delivery-policy is empty; without the option, the topic's policy applies")
    if policy is not None:
        attributes |= {
            "FilterPolicy": read_policy("FilterPolicy", policy),
            "FilterPolicyScope": FILTER_SCOPES[filter_on or "attributes"],
        }
        if not attributes["FilterPolicy"]:
            raise click.UsageError("--filter is empty; without the option, the queue gets every message")
    if since is not None:
        attributes[REPLAY_POLICY] = history.build_replay_policy(session, since, rate)
    arn, endpoint = find_topic(client, topic), client.queue_arn(subscriber) if protocol == SQS else subscriber
    if dead_letter is not None:
        read_inherited = partial(_read_inherited, client, arn, endpoint if protocol == SQS else "", dead_letter)
        dead = client.queue_arn(ensure_dead_letter_queue(client, dead_letter, read_inherited))
        attributes["RedrivePolicy"] = json.dumps({"deadLetterTargetArn": dead})
    allow = partial(_allow_topic, client, [subscriber if protocol == SQS else None, dead_letter], arn)
    if is_allowing and since is not None:  # The replay begins at once, and fails if the queue refuses it.
        allow()
    try:
        with history.hinting_at_history(topic):
            answer = client.call_sns(
                "Subscribe",
                TopicArn=arn,
                Protocol=protocol,
                Endpoint=endpoint,
                Attributes=attributes,
                ReturnSubscriptionArn="true",
            )
    except CallFailed as error:
        if SUBSCRIPTION_EXISTS in str(error) and since is not None:
            raise error.hinted("`cqs topic replay` sends the history to an existing subscriber") from error
        if SUBSCRIPTION_EXISTS in str(error):
            raise error.hinted("change it in the console, or with `aws sns set-subscription-attributes`") from error
        raise
    session.report(answer, answer["SubscriptionArn"])
    if is_allowing:
        allow()
    if protocol == SQS and _is_refused(client, answer["SubscriptionArn"]):
        if is_allowing:
            raise CallFailed(f"{subscriber} is subscribed, but a Deny in its policy refuses this topic")
        cure = "repeat the command with --allow-topic"
        cure += "" if since is None else " and without --since, and then use `cqs topic replay`"
        session.warn(f"{subscriber} {REFUSING} and gets no copies; {cure}")


@server_command
@click.argument("topic")
@click.argument("subscriber")
@click.option(
    "--yes", "is_sure", is_flag=True, help="End the subscription even if messages are waiting for SUBSCRIBER."
)
def unsubscribe(session: Session, topic: str, subscriber: str, is_sure: bool) -> None:
    """End a subscription, even if its queue has been deleted.

    If messages are waiting for SUBSCRIBER, you must give --yes. A webhook's backlog is then discarded, and kept copies
    expire unless you subscribe SUBSCRIBER again.

    If the queue belongs to a different account than the topic, give the queue's URL or ARN. The receiver of a pending
    webhook may be asked to confirm once more, unless SUBSCRIBER is the subscription's ARN.
    """
    arn = find_subscription(session.client, topic, subscriber, may_ask=True)
    if not is_sure:
        may_be_webhook = subscriber == arn or infer_protocol(session.client, subscriber) in WEBHOOK_PROTOCOLS
        refuse_if_copies_wait(session.client, arn, redact_url(subscriber), may_be_webhook=may_be_webhook)
    session.client.call_sns("Unsubscribe", SubscriptionArn=arn)
    if session.is_json:
        session.show_json({"SubscriptionArn": arn, "Unsubscribed": True})


@server_command
@click.argument("topic")
@click.argument("body", required=False)
@click.option("--subject")
@click.option(
    "-a",
    "--attribute",
    multiple=True,
    metavar="NAME=VALUE",
    help="A message attribute. Its type is String, or Number where a pool needs a number.",
)
@click.option(
    "--number", multiple=True, metavar="NAME=VALUE", help="A message attribute of type Number, for numeric filters."
)
@click.option("--group", metavar="ID", help="Message group (MessageGroupId).")
@click.option("--dedup-id", metavar="ID", help="Deduplication id (MessageDeduplicationId).")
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
    """Publish BODY, and print the message id. If BODY is - or missing, the body is read from standard input."""
    if topic.endswith(".fifo") and not group:
        raise click.UsageError(f"{topic} is a FIFO topic: each message needs a --group")
    typed = {"String": read_attributes(attribute), "Number": read_attributes(number, "--number")}
    if both := typed["String"].keys() & typed["Number"]:
        raise click.UsageError(f"{min(both)} is given by both --attribute and --number")
    answer = session.client.call_sns(
        "Publish",
        TopicArn=find_topic(session.client, topic),
        Message=read_body(body),
        Subject=subject,
        MessageAttributes={
            name: {"DataType": infer_type(name, value) if kind == "String" else kind, "StringValue": value}
            for kind, values in typed.items()
            for name, value in values.items()
        },
        MessageGroupId=group,
        MessageDeduplicationId=dedup_id,
    )
    session.report(answer, answer["MessageId"])


command = AliasedGroup(
    commands={
        **{str(one.name): one for one in (ls, create, show, delete, subscribe, unsubscribe, publish)},
        **{"set": history.set_, "search": history.search, "replay": history.replay},
        **{str(one.name): one for one in (kept, redrive, purge)},
    },
    help="Manage SNS topics. A published message goes to every subscribed queue and webhook whose filter it "
    "matches.\n\nTOPIC is a name or an ARN. SUBSCRIBER is a queue, a webhook's URL, an e-mail address, or a "
    "subscription's ARN.",
)


def _read_inherited(client: Client, topic_arn: str, queue_arn: str, heir: str) -> dict[str, str]:
    """Returns what a subscription's new dead-letter queue inherits: the policy and encryption of the subscribed queue,
    if there is one, and the topic's encryption."""
    attributes = client.get_queue_attributes(client.queue_url(queue_arn)) if queue_arn else {}
    if key_id := client.call_sns("GetTopicAttributes", TopicArn=topic_arn)["Attributes"].get("KmsMasterKeyId"):
        attributes |= {"KmsMasterKeyId": key_id, "SqsManagedSseEnabled": "false"}
    return inherit_attributes(attributes, queue_arn.rpartition(":")[2], heir)


def _allow_topic(client: Client, queues: Sequence[str | None], topic_arn: str) -> None:
    for url in map(client.queue_url, filter(None, queues)):
        found = client.call("GetQueueAttributes", QueueUrl=url, AttributeNames=["Policy", "QueueArn"])["Attributes"]
        policy = add_topic_statement(found.get("Policy", ""), found["QueueArn"], topic_arn)
        if policy != found.get("Policy"):
            client.call("SetQueueAttributes", QueueUrl=url, Attributes={"Policy": policy})


def _is_refused(client: Client, subscription_arn: str) -> bool:
    """Returns whether the queue's policy keeps the topic out, as far as the server tells."""
    with suppress(CallFailed), optional_calls():
        problem: str = client.call("PeekKeptCopies", SubscriptionArn=subscription_arn, MaxResults=0)["Problem"]
        return problem == REFUSING
    return False


def _to_row(subscription: SubscriptionEntry, account: str) -> list[str]:
    """Returns a subscription's cells for `cqs topic show`. Queues of the topic's account are shown by their names."""
    attributes = subscription.attributes
    dead = json.loads(attributes.get("RedrivePolicy", "{}")).get("deadLetterTargetArn", "-")
    queue, dead = (arn.rpartition(f":{account}:")[2] for arn in (subscription.endpoint, dead))
    if subscription.pending_confirmation:
        return [subscription.endpoint, *"????"]
    scope = next((word for word, one in FILTER_SCOPES.items() if one == attributes.get("FilterPolicyScope")), "-")
    policy = json.dumps(json.loads(attributes["FilterPolicy"]), ensure_ascii=False) if scope != "-" else "-"
    subscriber = queue if subscription.is_queue else subscription.endpoint
    return [subscriber, attributes.get("RawMessageDelivery", "false"), dead, scope, policy]
