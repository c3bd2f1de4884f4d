"""`cqs send`: sends messages from the command line or standard input."""

from __future__ import annotations

import sys
from base64 import b64encode
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from typing import IO, Any

import click

from cqs.client import CallFailed
from cqs.commands.parameters import STDIN, STDIN_NAME, Seconds, read_attributes, read_body
from cqs.commands.server_command import Session, server_command
from cqs.errors import NO_DEDUP_ID, CqsError, InvalidParameterValue
from cqs.message import Attribute
from cqs.pool import DELIVER_AT
from cqs.service.message_lines import Line, LineFormat, batch_lines, parse_lines
from cqs.service.pools import rules as pool_rules
from cqs.util.plural import counted
from cqs.util.text import read_lines


@server_command
@click.argument("queue")
@click.argument("body", required=False)
@click.option("--lines", is_flag=True, help="Send each line as one message; BODY then names a file.")
@click.option(
    "--format",
    "line_format",
    type=click.Choice([one.value for one in LineFormat]),
    help="With --lines: each line is a body (text), or an object with body, attributes, delay, group and dedup_id, "
    "which take precedence over the options (json). [default: text]",
)
@click.option(
    "-a",
    "--attribute",
    multiple=True,
    metavar="NAME=VALUE",
    help="A message attribute: a String, or a Number where a pool needs one. file://PATH reads the value.",
)
@click.option("--delay", type=Seconds())
@click.option("--group", metavar="ID", help="MessageGroupId.")
@click.option("--dedup-id", metavar="ID", help="MessageDeduplicationId; with --lines, the line's number is appended.")
def command(
    session: Session,
    queue: str,
    body: str | None,
    lines: bool,
    line_format: str | None,
    attribute: Sequence[str],
    delay: int | None,
    group: str | None,
    dedup_id: str | None,
) -> None:
    """Send BODY, or standard input if it is - or missing. Prints message ids.

    If one of the --lines is invalid, nothing of a file is sent, whereas a pipe is sent up to that line.
    """
    if line_format and not lines:
        raise click.UsageError("--format is the format of --lines")
    is_stdin = body in (None, STDIN)
    source = sys.stdin.buffer
    if lines and not is_stdin:
        source = click.File("rb").convert(body or "", None, click.get_current_context())
    attributes = {
        name: {"DataType": pool_rules.infer_type(name, value), "StringValue": value}
        for name, value in read_attributes(attribute).items()
    }
    common: dict[str, Any] = {"DelaySeconds": delay, "MessageGroupId": group, "MessageAttributes": attributes or None}
    url = session.client.queue_url(queue)
    if url.endswith(".fifo") and not group and line_format != LineFormat.JSON:
        raise click.UsageError(f"{queue} is a FIFO queue: each message needs a --group")
    try:
        if lines:
            name = STDIN_NAME if is_stdin else str(body)
            _send_lines(session, url, _read_lines(source, name, LineFormat(line_format or "text")), common, dedup_id)
            return
        text = read_body(body)
        if _is_in_seconds(attributes):
            session.warn(pool_rules.SECONDS_WARNING)
        answer = session.client.call(
            "SendMessage", QueueUrl=url, MessageBody=text, MessageDeduplicationId=dedup_id, **common
        )
    except CallFailed as error:
        if dedup_id or NO_DEDUP_ID not in str(error):
            raise
        raise error.hinted(f"--dedup-id, or `cqs set {queue} -a ContentBasedDeduplication=true`") from error
    _report(session, answer, "the message")


def _is_in_seconds(attributes: Mapping[str, Mapping[str, str]]) -> bool:
    try:
        return int(attributes[DELIVER_AT]["StringValue"]) in pool_rules.TIMES_IN_SECONDS
    except (KeyError, ValueError):
        return False


def _report(session: Session, sent: Mapping[str, Any], what: str) -> None:
    session.report(sent, sent["MessageId"])
    if sent.get("Duplicate"):
        session.warn(f"{what} was not stored: {sent['MessageId']} has the same key; `cqs resend --delete` edits it")


def _read_lines(source: IO[bytes], name: str, line_format: LineFormat) -> Iterator[Line]:
    """Parses the input into one message for each line. A file is read through once beforehand, so that it is refused
    before anything is sent. A pipe can't be."""
    if source.seekable() and not source.isatty():
        start = source.tell()
        deque(parse_lines(read_lines(source, name), line_format), maxlen=0)
        source.seek(start)
    return parse_lines(read_lines(source, name), line_format)


def _send_lines(
    session: Session, url: str, lines: Iterator[Line], common: Mapping[str, Any], dedup_id: str | None
) -> None:
    """Sends in batches, up to a line that can't be read or to the end of a batch in which the server refused one. A
    failure says how many messages were sent."""
    count, is_warned = 0, False
    try:
        for batch in batch_lines(lines):
            entries = [_to_entry(line, common, dedup_id) for line in batch]
            if not is_warned and any(_is_in_seconds(entry.get("MessageAttributes", {})) for entry in entries):
                is_warned = True
                session.warn(pool_rules.SECONDS_WARNING)
            answer = session.client.call("SendMessageBatch", QueueUrl=url, Entries=entries)
            for sent in answer.get("Successful", []):
                _report(session, sent, f"line {sent['Id']}")
                count += 1
            if failed := answer.get("Failed"):
                raise InvalidParameterValue("\n".join(f"line {one['Id']}: {one['Message']}" for one in failed))
    except CqsError:
        click.echo(f"cqs: stopped after {counted(count, 'message was', 'messages were')} sent", err=True)
        raise


def _to_entry(line: Line, common: Mapping[str, Any], dedup_id: str | None) -> dict[str, Any]:
    """Returns a line as an entry of SendMessageBatch. What the line says takes precedence over the options."""
    message = line.message
    options = {**common, "MessageDeduplicationId": f"{dedup_id}{line.number}" if dedup_id else None}
    attributes = (common["MessageAttributes"] or {}) | {one.name: _to_value(one) for one in message.attributes}
    own = {
        "Id": str(line.number),
        "MessageBody": message.body,
        "MessageAttributes": attributes or None,
        "DelaySeconds": None if message.delay_ms is None else message.delay_ms // 1_000,
        "MessageGroupId": message.group,
        "MessageDeduplicationId": message.dedup_id,
    }
    return {name: value for name, value in (*options.items(), *own.items()) if value is not None}


def _to_value(attribute: Attribute) -> dict[str, str]:
    if attribute.is_binary:
        return {"DataType": attribute.data_type, "BinaryValue": b64encode(attribute.value).decode()}
    return {"DataType": attribute.data_type, "StringValue": attribute.value.decode()}
