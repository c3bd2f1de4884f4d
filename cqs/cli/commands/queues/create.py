"""`cqs create`: creates a queue."""

import json
from collections.abc import Callable, Mapping, Sequence
from functools import partial

import click

from cqs.cli.commands.parameters import ATTRIBUTE_HELP, pairs, read_queue_attributes
from cqs.cli.commands.queues.policy_warnings import warn_of_policy
from cqs.cli.commands.queues.retention_warnings import warn_of_retention
from cqs.cli.commands.queues.tag_warnings import warn_of_tags
from cqs.cli.commands.server_command import Session, server_command
from cqs.client import CallFailed, Client
from cqs.client.optional import optional_calls
from cqs.errors import QUEUE_DIFFERS
from cqs.model.limits import QUEUE_NAME, REDRIVE_COUNT_DEFAULT, REDRIVE_COUNT_MAX, REDRIVE_COUNT_MIN
from cqs.model.queue import is_fifo_url, name_of_url
from cqs.service.dead_letter_retention import RETENTION_S
from cqs.service.inheritance import inherit_attributes


@server_command
@click.argument("name")
@click.option(
    "--fifo",
    "is_fifo",
    is_flag=True,
    help="Create a FIFO queue. This adds .fifo to NAME and to the name of the dead-letter queue.",
)
@click.option("-a", "--attribute", multiple=True, metavar="NAME=VALUE", help=ATTRIBUTE_HELP)
@click.option("-t", "--tag", multiple=True, metavar="NAME=VALUE", help="A queue tag.")
@click.option(
    "--dead-letter",
    metavar="QUEUE",
    help="Dead-letter queue. If it does not exist, it is created with a retention period of 14 days, and with the "
    "policy and the encryption of NAME.",
)
@click.option(
    "--max-receives",
    type=click.IntRange(REDRIVE_COUNT_MIN, REDRIVE_COUNT_MAX),
    metavar="N",
    help=f"Number of receives after which a message moves to the dead-letter queue. [default: {REDRIVE_COUNT_DEFAULT}]",
)
def command(
    session: Session,
    name: str,
    is_fifo: bool,
    attribute: Sequence[str],
    tag: Sequence[str],
    dead_letter: str | None,
    max_receives: int | None,
) -> None:
    """Create a queue and print its URL.

    If the queue already exists with the same attributes, the command succeeds and adds any missing tags. Existing tags
    keep their values.
    """
    client = session.client
    if is_fifo:
        name = add_fifo_suffix(name)
        if dead_letter is not None and QUEUE_NAME.fullmatch(dead_letter):
            dead_letter = add_fifo_suffix(dead_letter)
    attributes, tags = _of_type(name) | read_queue_attributes(attribute), pairs("--tag", tag)
    if dead_letter is not None:
        if "RedrivePolicy" in attributes:
            raise click.UsageError("--dead-letter sets the RedrivePolicy; give only one of them")
        if dead_letter == name or _of_type(dead_letter) != _of_type(name):
            raise click.UsageError("--dead-letter must name another queue of the same type: both .fifo, or neither")
        read_inherited = partial(_read_inherited, client, name, attributes, dead_letter)
        arn = client.queue_arn(ensure_dead_letter_queue(client, dead_letter, read_inherited))
        policy = {"deadLetterTargetArn": arn, "maxReceiveCount": max_receives or REDRIVE_COUNT_DEFAULT}
        attributes["RedrivePolicy"] = json.dumps(policy)
    elif max_receives is not None:
        raise click.UsageError("--max-receives needs --dead-letter")
    call_create = partial(client.call, "CreateQueue", QueueName=name, Attributes=attributes or None)
    try:
        answer = call_create(tags=tags or None)
    except CallFailed as error:
        if f"{QUEUE_DIFFERS} tags" not in str(error):
            raise
        answer = call_create()
    if tags:
        _add_missing_tags(session, answer["QueueUrl"], tags)
    warn_of_policy(session, answer["QueueUrl"], attributes)
    if "RedrivePolicy" in attributes:
        warn_of_retention(session, answer["QueueUrl"])
    session.report(answer, answer["QueueUrl"])


def _add_missing_tags(session: Session, url: str, tags: Mapping[str, str]) -> None:
    """Gives the queue the tags that it lacks, since CreateQueue changes none of an existing queue. It replaces no
    value, and so adds nothing if it may not read them. A refusal is only a warning."""
    stored, advice = None, f"`cqs set {name_of_url(url)} --tag`"
    try:
        with optional_calls():
            stored = session.client.list_queue_tags(url)
        if missing := {key: value for key, value in tags.items() if key not in stored}:
            session.client.call("TagQueue", QueueUrl=url, Tags=missing)
    except CallFailed as error:
        if error.is_transient:
            raise
        if stored is not None:
            session.warn(f"the queue exists already, and keeps its tags: {error}")
            return
        session.warn(f"if the queue existed already, it keeps its tags, which you may not read; {advice} sets them")
        warn_of_tags(session, url, tags, None)
        return
    kept = [key for key, value in tags.items() if stored.get(key, value) != value]
    for key in kept:
        session.warn(f"the queue exists already, and keeps {key}={stored[key]}; {advice} changes it to {tags[key]}")
    warn_of_tags(session, url, [key for key in tags if key not in kept], {**stored, **missing})


def add_fifo_suffix(name: str) -> str:
    return name.removesuffix(".fifo") + ".fifo"


def _of_type(name: str) -> dict[str, str]:
    """Returns the attribute that the name implies."""
    return {"FifoQueue": "true"} if is_fifo_url(name) else {}


def ensure_dead_letter_queue(client: Client, queue: str, read_inherited: Callable[[], dict[str, str]]) -> str:
    """Returns the URL of a dead-letter queue. A missing one is created with the longest retention and the attributes
    from `read_inherited`, and an existing one keeps its own. One that is given by URL or ARN must exist."""
    if not QUEUE_NAME.fullmatch(queue):
        return client.queue_url(queue)
    if url := client.find_queue(queue):
        return url
    attributes = _of_type(queue) | {"MessageRetentionPeriod": str(RETENTION_S)} | read_inherited()
    try:
        return str(client.call("CreateQueue", QueueName=queue, Attributes=attributes)["QueueUrl"])
    except CallFailed as error:
        if not error.code.startswith(("QueueAlreadyExists", "QueueNameExists")):
            raise
        return client.queue_url(queue)


def _read_inherited(client: Client, name: str, given: Mapping[str, str], heir: str) -> dict[str, str]:
    """Returns what `heir` inherits from a queue that is to get these attributes. The queue may exist already."""
    stored = client.get_queue_attributes(url) if (url := client.find_queue(name)) else {}
    return inherit_attributes(stored or given, name, heir)
