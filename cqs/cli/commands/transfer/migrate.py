"""`cqs migrate`: moves queues and their messages here from any SQS server."""

import math
from collections.abc import Collection, Sequence
from contextlib import closing

import click
from msgspec.structs import replace

from cqs.api.attributes import parse_changes
from cqs.cli.commands.endpoint import client_of, read_target_environ
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.retrying import RetryingClient
from cqs.cli.commands.server_command import Session, retrying_command, with_epilog
from cqs.cli.commands.transfer.durability import describe_volatility
from cqs.cli.commands.transfer.lockout import warn_of_lockout
from cqs.cli.commands.transfer.source_client import build_source_client
from cqs.cli.transfer.export_format import QueueLine, SubscriptionEntry, TopicLine
from cqs.cli.transfer.exporter import AmbiguousQueue
from cqs.cli.transfer.migration import Migration, SameQueue
from cqs.errors import CqsError
from cqs.model.history import REPLAY_POLICY, REPLAY_STATUS
from cqs.model.options.table import ATTRIBUTES, FIFO_SWITCHES
from cqs.model.queue import Settings
from cqs.model.topic import SQS, Subscription, Topic, infer_attributes
from cqs.service import encryption, queue_rules, tags
from cqs.service.history.rules import restore_replay
from cqs.service.topics import rules as topic_rules
from cqs.util.plural import counted
from cqs.util.progress import showing_progress

_WAIT_S = 60

_DETAILS = """
The source must speak SQS's JSON protocol. AWS profiles, single sign-on and roles need the extra `aws`. Definitions are
copied as by `cqs import`.

A queue or topic that CQS refuses, such as a FIFO queue with a standard dead-letter queue, is left out, and so is a
queue whose dead-letter queue is. The others move, and the command then fails. Change the definition at the source, or
create it in CQS first. A warning names each subscription that is left out, such as one by lambda or sms. --dry-run
gives the same warnings, but cannot foresee a refusal for the target's permissions or other queues.

A message that CQS refuses stays at the source; in a FIFO queue or a pool, so do all after it. If another CQS has
encrypted messages that this server would store in plain text, the command and --dry-run fail before anything changes.

From another CQS, the command moves the messages that a queue holds when its turn comes, also delayed and paused ones.
It does not hide them, so stop the consumers first. From any other server it receives the messages, and each attempt
counts towards the source's maxReceiveCount.

The command warns of a policy that would deny everybody here, such as one that demands aws:SourceVpce. To leave it
behind, create that queue first.
"""


@with_epilog(_DETAILS)
@retrying_command
@click.argument("queues", metavar="[QUEUE]...", nargs=-1)
@click.option(
    "--from", "source", required=True, metavar="URL", help="URL of the source server, whose queues will be emptied."
)
@click.option("--profile", metavar="NAME", help="AWS profile for the source. [default: chosen as in the AWS SDKs]")
@click.option(
    "--region", metavar="NAME", help="Region of the source. [default: from its URL, or else chosen as in the AWS SDKs]"
)
@click.option(
    "--dry-run", is_flag=True, help="Show the queues, their message counts and any warnings without changing anything."
)
@click.option("--follow", is_flag=True, help="Keep moving new messages until Ctrl-C.")
@click.option(
    "--wait",
    type=click.IntRange(0),
    metavar="SECONDS",
    help=f"How long to wait for delayed and in-flight messages while no message is being moved. [default: {_WAIT_S}]",
)
@click.option(
    "--visibility-timeout",
    type=click.IntRange(1, 43_200),
    default=30,
    show_default=True,
    metavar="SECONDS",
    help="How long a source other than CQS hides a batch that is being moved.",
)
@click.option(
    "--yes", "is_sure", is_flag=True, help="Move the messages even though this server keeps its data only in memory."
)
def command(
    session: Session,
    queues: Sequence[str],
    source: str,
    profile: str | None,
    region: str | None,
    dry_run: bool,
    follow: bool,
    wait: int | None,
    visibility_timeout: int,
    is_sure: bool,
) -> None:
    """Copy the queues and topics of another SQS server to this server, and move their messages. If you name queues,
    only those queues and their dead-letter queues are migrated.

    Each message is deleted at the source once it is stored here. The command fails if any message is left at the
    source. If the command fails or is killed, run it again. It goes on where it stopped, and nothing is lost.

    If this server needs a different access key from the one in AWS_ACCESS_KEY_ID, set TO_AWS_ACCESS_KEY_ID and
    TO_AWS_SECRET_ACCESS_KEY. For a role, set TO_AWS_ROLE_ARN, TO_AWS_WEB_IDENTITY_TOKEN_FILE and
    TO_AWS_ENDPOINT_URL_STS.

    Amazon's message counts can lag by a minute, so stop the producers at least a minute before the last run.
    """
    if follow and wait is not None:
        raise click.UsageError("--follow waits for ever, so it takes no --wait")
    if dry_run:
        warn_of_no_effect("with --dry-run", "follow", "wait", "visibility_timeout")
    with (
        closing(build_source_client(source, profile, region)) as old,
        closing(client_of(session.client.endpoint, read_target_environ(), RetryingClient)) as new,
    ):
        migration = Migration(old, new, session.warn, visibility_timeout)
        try:
            migration.plan(queues, ServerRules(), is_dry_run=dry_run)
            for queue in migration.queues:
                warn_of_lockout(queue.line, new.endpoint, session.warn)
            for topic in migration.topics:
                warn_of_lockout(topic, new.endpoint, session.warn)
            if not (migration.queues or migration.topics or migration.left_out):
                raise CqsError("the source shows no queues; check --region and the keys")
            if not is_sure and (risk := describe_volatility(new)):
                if not dry_run:
                    raise click.UsageError(risk)
                session.warn(risk)
            if not dry_run:
                migration.prepare()
                _run(session, migration, math.inf if follow else _WAIT_S if wait is None else wait)
        except (AmbiguousQueue, SameQueue) as error:
            raise click.UsageError(str(error)) from error
    _report(session, migration)
    if not dry_run and migration.left_out:
        advice = "change each at the source, or create it here as you want it, and run the command again"
        raise CqsError(f"left out: {', '.join(migration.left_out)}; {advice}")
    if not dry_run and (names := [queue.line.name for queue in migration.queues if not queue.is_complete]):
        raise CqsError(f"the source still has messages in {', '.join(names)}; run the command again to move them")


def _run(session: Session, migration: Migration, wait_s: float) -> None:
    try:
        with showing_progress() as show:
            migration.run(show, wait_s)
    except CqsError, KeyboardInterrupt:
        session.warn(f"stopped after {counted(migration.moved, 'message')}; run the command again to move the rest")
        raise


def _report(session: Session, migration: Migration) -> None:
    rows = [(queue.line.name, queue.moved, *queue.left) for queue in migration.queues]
    queues = [dict(zip(("Name", "Moved", "Visible", "InFlight", "Delayed"), row, strict=True)) for row in rows]
    topics = [topic.name for topic in migration.topics]
    titles = ("QUEUE", "MOVED", "LEFT VISIBLE", "LEFT IN FLIGHT", "LEFT DELAYED")
    session.show({"Queues": queues, "Topics": topics}, titles, rows)
    if topics and not session.is_json:
        session.report(topics, f"topics: {', '.join(topics)}")


class ServerRules:
    """Checks exported definitions with the server's own validation code. Implements
    `cqs.cli.transfer.forecast.Rules`.

    It tells which queues, topics and subscriptions CQS would refuse to create, and calls no server.
    """

    def check_queue(self, line: QueueLine, dead_letter_queue: str) -> None:
        unknown = self.list_unknown_attributes(line)
        changes = parse_changes({name: text for name, text in line.attributes.items() if name not in unknown})
        is_fifo = changes.get("is_fifo") is True
        queue_rules.check_name(line.name, is_fifo=is_fifo)
        queue_rules.check_type(changes, is_fifo=is_fifo)
        queue_rules.check_throughput(replace(Settings(), **encryption.with_encryption(changes)))
        tags.check_tags(line.name, line.tags)
        tags.check_own_tags(line.tags)
        if dead_letter_queue and dead_letter_queue.endswith(queue_rules.FIFO_SUFFIX) != is_fifo:
            raise CqsError(f"it and its dead-letter queue {dead_letter_queue} must both be FIFO, or neither")

    def list_unknown_attributes(self, line: QueueLine) -> Collection[str]:
        """Returns the attributes that only a server with `lenient_attributes` passes over."""
        switches = () if line.name.endswith(queue_rules.FIFO_SUFFIX) else FIFO_SWITCHES
        given = line.attributes.items()
        return [
            name for name, text in given if name not in ATTRIBUTES or (name in switches and text.lower() == "false")
        ]

    def check_topic(self, line: TopicLine) -> None:
        attributes = {**infer_attributes(line.name), **line.settable}
        topic_rules.check_name(line.name, is_fifo=attributes.get("FifoTopic", "").lower() == "true")
        topic_rules.check_tags(line.tags)
        topic_rules.change_topic(_build_topic(line), attributes)

    def check_subscription(self, line: TopicLine, entry: SubscriptionEntry) -> None:
        topic = _build_topic(line)
        if entry.is_queue:
            topic_rules.check_endpoint(topic, entry.endpoint)
        elif topic.is_fifo:
            raise CqsError("a FIFO topic delivers only to queues")
        blank = Subscription(id="", owner="", principal="", endpoint=entry.endpoint, protocol=entry.protocol or SQS)
        attributes = dict(entry.attributes)
        restore_replay(topic, blank, attributes.pop(REPLAY_POLICY, "{}"), attributes.pop(REPLAY_STATUS, ""))
        topic_rules.change_subscription(topic, blank, attributes)


def _build_topic(line: TopicLine) -> Topic:
    return Topic(
        account="", name=line.name, region="", uid=0, created_ms=0, attributes=dict(infer_attributes(line.name))
    )
