"""`cqs send`: sends messages from the command line or standard input."""

import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from hashlib import sha256
from typing import Any

import click
from msgspec.structs import replace

from cqs.cli.commands.messages.line_sender import LineSender, to_members
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.parameters import STDIN, STDIN_NAME, Seconds, read_attributes, read_body
from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, server_command
from cqs.cli.commands.tags import read_tags
from cqs.client import CallFailed
from cqs.client.optional import optional_calls
from cqs.errors import NO_DEDUP_ID, InvalidParameterValue, SqsError
from cqs.model import limits
from cqs.model.pool import DELIVER_AT
from cqs.model.queue import Settings, is_fifo_url
from cqs.service import message_rules
from cqs.service.message_lines import Line, LineFormat, parse_attribute
from cqs.service.message_rules import MessageInput
from cqs.service.pools import rules as pool_rules

_POOL_ATTRIBUTES = (pool_rules.PRIORITY, pool_rules.KEY, pool_rules.KEY_UNTIL, pool_rules.SEND_BEFORE, DELIVER_AT)


@server_command
@click.argument("queue")
@click.argument("body", required=False)
@click.option("--lines", is_flag=True, help="Send each line as one message. BODY is then the name of a file.")
@click.option(
    "--format",
    "line_format",
    type=click.Choice([one.value for one in LineFormat]),
    help="Format of the lines for --lines. With text, a line is a body. With json, a line is an object whose keys "
    "body, attributes, delay, group and dedup_id override the options. [default: text]",
)
@click.option(
    "-a",
    "--attribute",
    multiple=True,
    metavar="NAME=VALUE",
    help="A message attribute of type String. Attributes that a pool reads as numbers get the type Number. A VALUE "
    "of file://PATH is read from that file.",
)
@click.option("--delay", type=Seconds(), help="How long the message waits before it can be received.")
@click.option("--group", metavar="ID", help="Message group (MessageGroupId).")
@click.option(
    "--dedup-id",
    metavar="ID",
    help="Deduplication id (MessageDeduplicationId). With --lines, each line gets an id made of ID and the "
    "line's number.",
)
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
    """Send BODY as a message, and print the message id. If BODY is - or missing, the body is read from standard input.

    With --lines, a file is checked first, and nothing is sent if any line is invalid. Lines from a pipe are sent as
    they arrive, up to the first invalid line. After Ctrl-C or SIGTERM, the complete lines that were already read are
    still sent.

    If the command stops early, for example because the server fails or refuses a line, it reports which lines were
    sent.
    """
    if line_format and not lines:
        raise click.UsageError("--format is the format of --lines")
    is_stdin = body in (None, STDIN)
    source = sys.stdin.buffer
    if lines and not is_stdin:
        source = click.File("rb").convert(body or "", None, click.get_current_context())
    attributes = tuple(
        parse_attribute(name, pool_rules.infer_type(name, value), value)
        for name, value in read_attributes(attribute).items()
    )
    options = MessageInput("", attributes, None if delay is None else delay * 1_000, group=group, dedup_id=dedup_id)
    url = session.client.queue_url(queue)
    warn_if_paused(session, url, "the messages will wait")
    target = _Target(session, url, options)
    if target.is_fifo and not group and line_format != LineFormat.JSON:
        raise click.UsageError(f"{queue} is a FIFO queue: each message needs a --group")
    if target.is_fifo and delay == 0:
        warn_of_no_effect("on a FIFO queue, which has one delay for all messages", "delay")
    if dedup_id == "" and (lines or not target.is_fifo):
        warn_of_no_effect("when it is empty", "dedup_id")
    try:
        if lines:
            sender = LineSender(session, url, target.prepare, lambda sent: _report(session, sent, f"line {sent['Id']}"))
            sender.run(source, STDIN_NAME if is_stdin else str(body), LineFormat(line_format or "text"))
            return
        message = replace(options, body=read_body(body))
        target.warn_of_attributes(message)
        answer = session.client.call("SendMessage", QueueUrl=url, **to_members(message))
    except (CallFailed, InvalidParameterValue) as error:
        if dedup_id or NO_DEDUP_ID not in str(error):
            raise
        failure = error if isinstance(error, CallFailed) else CallFailed(str(error))
        raise failure.hinted(f"--dedup-id, or `cqs set {queue} -a ContentBasedDeduplication=true`") from error
    _report(session, answer, "the message")


def derive_dedup_id(prefix: str, number: int) -> str:
    """Returns the deduplication id of a line, which no other prefix and number have. The number is appended. After a
    digit it is put in brackets, and a prefix that leaves it no room is replaced by its digest."""
    joined = f"{prefix}[{number}]" if prefix[-1].isdigit() else f"{prefix}{number}"
    if limits.GROUP_OR_DEDUP_ID.fullmatch(prefix) and not limits.GROUP_OR_DEDUP_ID.fullmatch(joined):
        return f"{sha256(prefix.encode()).hexdigest()}({number})"
    return joined


def _report(session: Session, sent: Mapping[str, Any], what: str) -> None:
    session.report(sent, sent["MessageId"])
    if sent.get("Duplicate"):
        session.warn(f"{what} was not stored: {sent['MessageId']} has the same key; `cqs resend --delete` edits it")


class _Target:
    """Checks messages against the rules of a queue. What the caller may not read of the queue is left to the server.
    `options` holds what the command line says about each message."""

    def __init__(self, session: Session, url: str, options: MessageInput) -> None:
        self.is_fifo = is_fifo_url(url)
        self._session, self._url, self._options = session, url, options
        self._warnings: set[str] = set()

    def prepare(self, line: Line) -> Line:
        """Returns the line with the options, over which it takes precedence. Raises InvalidParameterValue."""
        own, options = line.message, self._options
        derived = derive_dedup_id(options.dedup_id, line.number) if options.dedup_id else None
        message = replace(
            own,
            attributes=tuple({one.name: one for one in (*options.attributes, *own.attributes)}.values()),
            delay_ms=options.delay_ms if own.delay_ms is None else own.delay_ms,
            group=options.group if own.group is None else own.group,
            dedup_id=derived if own.dedup_id is None else own.dedup_id,
        )
        try:
            message_rules.check(message, self._settings)
            if _list_pool_attributes(message) and self._is_pool:
                pool_rules.check_form(message.attributes)
        except SqsError as error:
            raise InvalidParameterValue(f"Line {line.number}: {error}") from error
        self.warn_of_attributes(message)
        return line._replace(message=message)

    def warn_of_attributes(self, message: MessageInput) -> None:
        """Warns, once for each cause, of attributes that will not do what they are meant to."""
        for name in _list_pool_attributes(message):
            if self._is_pool is False:
                self._warn_once(f"{name} is stored, but has no effect on a queue that is no pool")
            with suppress(InvalidParameterValue):
                if pool_rules.read_deliver_at(message.attributes) in pool_rules.TIMES_IN_SECONDS:
                    self._warn_once(pool_rules.SECONDS_WARNING)

    def _warn_once(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            self._session.warn(text)

    @cached_property
    def _settings(self) -> Settings:
        found: Mapping[str, str] = {}
        with suppress(CallFailed), optional_calls():
            names = ["MaximumMessageSize", *(["ContentBasedDeduplication"] if self.is_fifo else [])]
            found = self._session.client.get_queue_attributes(self._url, names)
        return Settings(
            is_fifo=self.is_fifo,
            message_size_max=int(found.get("MaximumMessageSize", limits.MESSAGE_SIZE_MAX)),
            is_content_dedup=found.get("ContentBasedDeduplication") != "false",
        )

    @cached_property
    def _is_pool(self) -> bool | None:
        tags = read_tags(self._session.client, self._url)
        return None if tags is None else tags.get(pool_rules.POOL_TAG) == "true"


def _list_pool_attributes(message: MessageInput) -> list[str]:
    return [one.name for one in message.attributes if one.name in _POOL_ATTRIBUTES]
