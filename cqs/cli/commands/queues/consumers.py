"""`cqs consumers`: shows who has polled a queue lately."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

import click

from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, server_command, table
from cqs.util.plural import counted

_NAME = ("user", "address", "sdk", "application")


@server_command
@click.argument("queue")
@click.option("--message", metavar="ID", help="Show who last received this message or dead letter.")
def command(session: Session, queue: str, message: str | None) -> None:
    """Show who has polled QUEUE in the last hour, how many messages each consumer receives and deletes in a minute, and
    how many it holds.
    """
    url = session.client.queue_url(queue)
    found = session.client.call("ListConsumers", QueueUrl=url, MessageId=message)
    session.report(found, _format_consumers(found) if message is None else _format_receive(found.get("LastReceive")))
    warn_if_paused(session, url)
    if found["Unpolled"]:
        session.warn(f"Messages wait in {queue}, and nobody polls it.")
    if silent := found["SilentNodes"]:
        session.warn(f"{counted(silent, 'node')} did not answer, so consumers may be missing.")


def _format_consumers(found: Mapping[str, Any]) -> str:
    rows = [
        [
            *_list_name(one),
            _format_time(one.get("LastPoll")),
            *(one.get(name, "?") for name in ("ReceivesPerMinute", "DeletesPerMinute", "Held")),
            "never deletes" if one["NeverDeletes"] else "",
        ]
        for one in found["Consumers"]
    ]
    titles = [*_NAME, "last poll", "receives/min", "deletes/min", "held", "problem"]
    return table(titles, rows) if rows else "No consumer is known to have polled this queue in the last hour."


def _format_receive(last: Mapping[str, Any] | None) -> str:
    if last is None:
        return "No consumer is known to have received this message."
    return table([*_NAME, "received"], [[*_list_name(last), _format_time(last["At"])]])


def _list_name(entry: Mapping[str, Any]) -> list[str]:
    return [entry[part.title()] or "-" for part in _NAME]


def _format_time(at_ms: int | None) -> str:
    return "-" if at_ms is None else f"{datetime.fromtimestamp(at_ms / 1_000, UTC):%Y-%m-%dT%H:%M:%SZ}"
