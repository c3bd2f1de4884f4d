"""`cqs topic set`, `search` and `replay`: keep, search and replay the messages that were published to a topic."""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

import click

from cqs.cli.commands.messages import redrive, selection
from cqs.cli.commands.messages.peek import BODY_SHOWN
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.server_command import Session, confirmed, retrying_command, server_command, table
from cqs.cli.commands.topics.subscribers import find_subscription
from cqs.cli.transfer.topic_calls import find_topic, read_tags
from cqs.client import CallFailed, Client
from cqs.client.optional import optional_calls
from cqs.model.history import ARCHIVE_POLICY, DAY_MS, HISTORY_TAG, REPLAY_STATUS, RETENTION_DAYS_MAX
from cqs.model.limits import MOVE_RATE_MAX
from cqs.service.history.rules import RATE, TAG_MS_MIN, read_archive_policy
from cqs.service.moves.table import RUNNING_ALREADY
from cqs.service.topics.envelope import format_time
from cqs.util.duration import parse_duration_ms
from cqs.util.moment import EXAMPLES, write_moment
from cqs.util.plural import counted

_UNITS_S = {"d": 86_400, "h": 3_600, "m": 60, "s": 1}
HISTORY_HELP = "Keep published messages for this long, such as 7d, so that they can be searched and replayed."
with_rate = click.option(
    "--rate",
    type=click.IntRange(1, MOVE_RATE_MAX),
    metavar="N",
    help="Maximum number of messages to replay per second.",
)


@server_command
@click.argument("topic")
@click.option("--history", "retention", required=True, metavar="TIME|off", help=HISTORY_HELP)
@click.option("--yes", "is_sure", is_flag=True, help="Confirm that the history, or its older part, is deleted.")
def set_(session: Session, topic: str, retention: str, is_sure: bool) -> None:
    """Turn a topic's history on or off, or change how long it keeps messages."""
    client, is_off = session.client, retention == "off"
    arn = find_topic(client, topic)
    attributes, tags = ({ARCHIVE_POLICY: "{}"}, {}) if is_off else choose_history(arn, retention)
    if (0 if is_off else parse_duration_ms(retention)) < _read_retention_ms(client, arn):
        confirmed(is_sure, f"deleting the history of {topic}" + ("" if is_off else f" that is older than {retention}"))
    if arn.endswith(".fifo"):
        policy = attributes[ARCHIVE_POLICY]
        client.call_sns("SetTopicAttributes", TopicArn=arn, AttributeName=ARCHIVE_POLICY, AttributeValue=policy)
    elif is_off:
        client.call_sns("UntagResource", ResourceArn=arn, TagKeys=[HISTORY_TAG])
    else:
        require_histories(client, arn)
        client.call_sns("TagResource", ResourceArn=arn, Tags=[{"Key": HISTORY_TAG, "Value": tags[HISTORY_TAG]}])
    if session.is_json:
        session.show_json({"TopicArn": arn, "History": retention})


@server_command
@click.argument("topic")
@click.option(
    "-n", "--count", type=click.IntRange(1), default=10, show_default=True, help="Maximum number of messages."
)
@selection.with_search
def search(session: Session, topic: str, count: int, **given: Any) -> None:
    """Show the messages in a topic's history, oldest first, without replaying them."""
    members = selection.read_strictly(session, given | {"origin": None})
    found = _search(session.client, find_topic(session.client, topic), count, members)
    if session.is_json:
        session.show_json_list(found)
        return
    rows = [
        [one["MessageId"], write_moment(one["PublishedAt"]), one.get("MessageGroupId", ""), one["Body"][:BODY_SHOWN]]
        for one in found
    ]
    click.echo(table(["message id", "published", "group", "body"], rows))


@retrying_command
@click.argument("topic")
@click.argument("subscriber")
@click.option("--since", metavar="TIME", help=f"Replay what was published at or after this time: {EXAMPLES}.")
@click.option("--until", metavar="TIME", help="Replay only what was published before this time. [default: now]")
@click.option("--dry-run", "is_dry", is_flag=True, help="Count the messages without sending them.")
@with_rate
@click.option(
    "--wait", "is_waiting", is_flag=True, help="Show progress until the replay ends. Exit with 1 if it fails."
)
@click.option("--list", "is_listing", is_flag=True, help="Show the replays to SUBSCRIBER, newest first.")
@click.option("--cancel", "is_cancelling", is_flag=True, help="Cancel the running replay to SUBSCRIBER.")
def replay(
    session: Session,
    topic: str,
    subscriber: str,
    rate: int | None,
    is_dry: bool,
    is_waiting: bool,
    is_listing: bool,
    is_cancelling: bool,
    **given: str | None,
) -> None:
    """Send SUBSCRIBER a part of the topic's history.

    SUBSCRIBER gets the messages that pass its filter, even if it got them before, and goes on getting new ones. The
    server replays in a background task, which goes on if you interrupt the command.
    """
    arn = find_subscription(session.client, topic, subscriber)
    if is_listing or is_cancelling:
        is_leaving_gap = is_cancelling and _is_catching_up(session.client, arn)
        redrive.manage(session, arn, ("since", "until"), is_dry, is_waiting, is_listing, is_cancelling)
        if is_cancelling and not is_listing:
            session.warn("the number counts the messages that were replayed; they stay with the subscriber")
        if is_leaving_gap:
            session.warn("the subscriber had not caught up, so it has a gap; fill it with `cqs topic replay --since`")
        return
    if given["since"] is None:
        raise click.UsageError("say with --since where the replay begins, such as --since 1h")
    members: dict[str, Any] = {**selection.read_times(session, given), "SubscriptionArn": arn, RATE: rate}
    try:
        with hinting_at_history(topic):
            answer = session.client.call("ReplayHistory", DryRun=is_dry, **members)
    except CallFailed as error:
        if RUNNING_ALREADY in str(error):
            raise error.hinted("--list shows this subscriber's task, and --cancel stops it") from error
        raise
    if is_dry:
        warn_of_no_effect("with --dry-run", "rate", "is_waiting")
        rest = "" if answer["Complete"] else f" out of the first {answer['Scanned']:,}; the rest was not counted"
        session.report(answer, f"{counted(answer['Matches'], 'message')} would be replayed{rest}")
    elif is_waiting:
        redrive.follow(session, arn)
    else:
        session.report(answer, answer["TaskHandle"])
        session.warn("the replay runs in the background; --list shows its progress, and --cancel stops it")


@contextmanager
def hinting_at_history(topic: str) -> Iterator[None]:
    """Adds the command that turns a history on to an error which says that the topic keeps none."""
    try:
        yield
    except CallFailed as error:
        if "keeps no history" in str(error):
            raise error.hinted(f"`cqs topic set {topic} --history 7d` does that, for messages from now on") from error
        raise


def choose_history(name: str, retention: str) -> tuple[dict[str, str], dict[str, str]]:
    """Returns the attributes and the tags that give the topic of this name or ARN a history. Raises UsageError."""
    try:
        retention_ms = parse_duration_ms(retention)
    except ValueError:
        retention_ms = 0
    if not TAG_MS_MIN <= retention_ms <= RETENTION_DAYS_MAX * DAY_MS or retention.strip()[-1].isdigit():
        raise click.UsageError(f"--history needs a time from 1m to {RETENTION_DAYS_MAX}d with its unit, such as 7d")
    if not name.endswith(".fifo"):
        return {}, {HISTORY_TAG: retention}
    if retention_ms % DAY_MS:
        raise click.UsageError("--history needs whole days on a FIFO topic, such as 1d")
    return {ARCHIVE_POLICY: json.dumps({"MessageRetentionPeriod": retention_ms // DAY_MS})}, {}


def require_histories(client: Client, topic: str) -> None:
    """Raises CallFailed if the server would store the tag `cqs:history` without keeping a history. The topic need not
    exist."""
    try:
        with optional_calls():
            client.call("DescribeHistory", TopicArn=topic)
    except CallFailed as error:
        if error.is_unknown_action:
            raise CallFailed("--history needs a server of this version, without --strict") from error


def build_replay_policy(session: Session, since: str, rate: int | None) -> str:
    """Returns the ReplayPolicy with which a new subscriber catches up. Raises UsageError."""
    start = format_time(selection.read_times(session, {"since": since, "until": None})["Since"])
    return json.dumps({"PointType": "Timestamp", "StartingPoint": start} | ({RATE: rate} if rate else {}))


def describe(client: Client, arn: str) -> dict[str, int]:
    """Returns the result of DescribeHistory, or nothing if the topic keeps no history or the server does not tell."""
    with suppress(CallFailed), optional_calls():
        found = client.call("DescribeHistory", TopicArn=arn)
        return found if found["RetentionPeriod"] else {}
    return {}


def summarize(found: Mapping[str, int]) -> str:
    """Returns what `describe` has found, as a phrase."""
    messages, size = counted(found["ApproximateNumberOfMessages"], "message"), found["ApproximateNumberOfBytes"]
    retention_s = found["RetentionPeriod"]
    unit, unit_s = next(one for one in _UNITS_S.items() if retention_s % one[1] == 0)
    return f"{retention_s // unit_s}{unit}, about {messages} and {counted(size, 'byte')}"


def _is_catching_up(client: Client, arn: str) -> bool:
    with suppress(CallFailed), optional_calls():
        attributes = client.call_sns("GetSubscriptionAttributes", SubscriptionArn=arn)["Attributes"]
        return attributes.get(REPLAY_STATUS) in ("Pending", "In progress")
    return False


def _read_retention_ms(client: Client, arn: str) -> int:
    """Returns how long the topic keeps its messages now, or 0 if it keeps none."""
    attributes = client.call_sns("GetTopicAttributes", TopicArn=arn)["Attributes"]
    if "BeginningArchiveTime" not in attributes:
        return 0
    if arn.endswith(".fifo"):
        return read_archive_policy(attributes[ARCHIVE_POLICY])
    return parse_duration_ms(read_tags(client, arn).get(HISTORY_TAG, "0"))


def _search(client: Client, arn: str, count: int, members: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    token = None
    while count > 0 and token != "":
        size = min(selection.PAGE_MAX, count)
        with hinting_at_history(arn.rpartition(":")[2]):
            page = client.call("PeekHistory", TopicArn=arn, MaxResults=size, NextToken=token, **members)
        yield from page["Messages"]
        count, token = count - len(page["Messages"]), page.get("NextToken", "")
