"""`cqs peek`: shows messages without receiving them."""

from collections.abc import Iterable
from itertools import chain, islice
from textwrap import indent
from typing import Any

import click

from cqs.cli.commands.messages import selection
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, server_command, table
from cqs.model.dead_letter_reason import Failure, parse_failure
from cqs.model.jobs.job_body import read_task
from cqs.util.terminal import escape_cell, escape_text

BODY_SHOWN, REASON_SHOWN = 60, 80
_TITLES, _JOB_TITLES = ("message id", "group", "received", "bytes", "body"), ("task", "attempt", "reason")


@server_command
@click.argument("queue")
@click.option(
    "-n", "--count", type=click.IntRange(1), default=10, show_default=True, help="Maximum number of messages."
)
@click.option(
    "--state",
    type=click.Choice(["ready", "in_flight", "delayed"]),
    default="ready",
    show_default=True,
    help="Only messages in this state.",
)
@selection.with_selection
@click.option(
    "--scan-limit", type=int, metavar="N", help="Maximum number of messages that one call to the server examines."
)
@click.option("--id", "message_id", metavar="ID", help="Show only the message with this id, whatever its state.")
@click.option(
    "--traceback", is_flag=True, help="Also print the full reason and traceback of each failed job, as --id does."
)
def command(
    session: Session,
    queue: str,
    count: int,
    state: str,
    scan_limit: int | None,
    message_id: str | None,
    traceback: bool,
    **given: Any,
) -> None:
    """Show messages without receiving them. The messages are not hidden, and their receive counts do not change."""
    client = session.client
    url = client.queue_url(queue)
    if session.is_json:
        warn_of_no_effect("with -o json, which always has whole reasons and tracebacks", "traceback")
    warn_if_paused(session, url)
    if message_id is not None:
        warn_of_no_effect("with --id", "count", "state", *selection.NAMES, "scan_limit")
        _show(session, [client.call("GetMessage", QueueUrl=url, MessageId=message_id)["Message"]], is_detailed=True)
        return
    *earlier, attribute = given["attributes"] or (None,)
    session.warn(*(f"--attribute {one} has no effect: only the last one is used" for one in earlier))
    members = selection.read_selection(session, given)
    warn_of_no_effect("when empty", *(name for name, text in (given | {"attributes": attribute}).items() if text == ""))
    if not members:
        warn_of_no_effect("without an option that selects messages", "scan_limit")
    found = selection.peek(client, url, count, members | {"State": state, "ScanLimit": scan_limit})
    first = list(islice(found, 1))
    if not first:
        selection.warn_of_unknown_origin(session, url, members)
    _show(session, chain(first, found), is_detailed=traceback)


def _show(session: Session, messages: Iterable[dict[str, Any]], *, is_detailed: bool) -> None:
    """Prints the messages as a table or as JSON, without collecting whole bodies in memory."""
    if session.is_json:
        session.show_json_list(messages)
        return
    rows, details = [], []
    for message in messages:
        system, body, attributes = message["Attributes"], message["Body"], message.get("MessageAttributes", {})
        failure = parse_failure({name: one.get("StringValue", "") for name, one in attributes.items()})
        row = [message["MessageId"], system.get("MessageGroupId", ""), int(system["ApproximateReceiveCount"])]
        job = [read_task(body), failure.attempt or "", failure.reason[:REASON_SHOWN]]
        rows.append([*row, message["Size"], body[:BODY_SHOWN], *job])
        if is_detailed and failure.reason:
            details.append(_format_failure(message["MessageId"], failure))
    has_jobs = any(cell for row in rows for cell in row[len(_TITLES) :])
    click.echo("\n\n".join([table(_TITLES + _JOB_TITLES if has_jobs else _TITLES, rows), *details]))


def _format_failure(message_id: str, failure: Failure) -> str:
    heading = escape_cell(f"{message_id}: {failure.reason}")
    return f"{heading}\n{indent(escape_text(failure.traceback), '    ')}".rstrip()
