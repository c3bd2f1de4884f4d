"""`cqs set`: shows or changes the attributes and tags of a queue."""

from collections.abc import Mapping, Sequence

import click

from cqs.cli.commands.parameters import ATTRIBUTE_HELP, pairs, read_queue_attributes
from cqs.cli.commands.queues.policy_warnings import warn_of_policy
from cqs.cli.commands.queues.retention_warnings import warn_of_retention
from cqs.cli.commands.queues.tag_warnings import warn_of_tags
from cqs.cli.commands.server_command import Session, server_command
from cqs.cli.commands.tags import read_tags
from cqs.model.options.tag_names import describe_unused_tags
from cqs.model.queue import EXPIRED_TAG, name_of_url


@server_command
@click.argument("queue")
@click.option("-a", "--attribute", multiple=True, metavar="NAME=VALUE", help=ATTRIBUTE_HELP)
@click.option("-t", "--tag", multiple=True, metavar="NAME=VALUE", help="A queue tag.")
@click.option("--untag", multiple=True, metavar="NAME", help="Remove a tag.")
def command(session: Session, queue: str, attribute: Sequence[str], tag: Sequence[str], untag: Sequence[str]) -> None:
    """Change the attributes and tags of a queue. Without options, show the current attributes and tags."""
    client = session.client
    attributes, tags = read_queue_attributes(attribute), pairs("--tag", tag)
    url = client.queue_url(queue)
    if attributes:
        client.call("SetQueueAttributes", QueueUrl=url, Attributes=attributes)
        warn_of_policy(session, url, attributes)
    if untag or tags:
        _change_tags(session, url, tags, untag)
    if {"MessageRetentionPeriod", "RedrivePolicy"} & attributes.keys() or EXPIRED_TAG in untag:
        warn_of_retention(session, url)
    if not (attributes or untag or tags):
        _show(session, url)
    elif session.is_json:
        removed = [key for key in untag if key not in tags]
        session.show_json({"QueueUrl": url, "Attributes": attributes, "Tags": tags, "RemovedTags": removed})


def _change_tags(session: Session, url: str, tags: Mapping[str, str], untag: Sequence[str]) -> None:
    before = read_tags(session.client, url)
    if untag:
        session.client.call("UntagQueue", QueueUrl=url, TagKeys=list(untag))
    if tags:
        session.client.call("TagQueue", QueueUrl=url, Tags=tags)
    for key in untag:
        if key in tags:
            session.warn(f"--untag {key} has no effect, since --tag sets it again")
        elif before is not None and key not in before:
            session.warn(f"--untag {key} has no effect, since the queue has no such tag")
    if before is None:
        warn_of_tags(session, url, tags, None)
    else:
        kept = {key: value for key, value in before.items() if key not in untag}
        warn_of_tags(session, url, [*tags, *untag], {**kept, **tags})


def _show(session: Session, url: str) -> None:
    found = session.client.call("GetQueueAttributes", QueueUrl=url, AttributeNames=["All"]).get("Attributes", {})
    tags = session.client.call("ListQueueTags", QueueUrl=url).get("Tags", {})
    rows = [*found.items(), *((f"tag {name}", value) for name, value in tags.items())]
    session.show({"Attributes": found, "Tags": tags}, ["name", "value"], rows)
    session.warn(*describe_unused_tags(name_of_url(url), tags))
    warn_of_policy(session, url, found)
    warn_of_retention(session, url)
