"""`cqs stats`: shows statistics of a server or a queue."""

import time
from collections.abc import Mapping
from typing import Any

import click

from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.parameters import Seconds
from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, server_command, table
from cqs.util.plural import counted

_CLEAR = "\x1b[H\x1b[2J"
_ROWS = {
    "visible": "Visible",
    "in flight": "InFlight",
    "delayed": "Delayed",
    "oldest message, s": "OldestMessageAge",
    "waiting receives": "WaitingReceives",
    "sent, 10 min": "Sent",
    "received, 10 min": "Received",
    "deleted, 10 min": "Deleted",
    "empty receives, 10 min": "EmptyReceives",
    "cache hit ratio": "CacheHitRatio",
}


@server_command
@click.argument("queue", required=False)
@click.option("--watch", is_flag=True, help="Refresh until Ctrl-C.")
@click.option(
    "--every",
    type=Seconds(click.FloatRange(0.1)),
    default=2.0,
    show_default=True,
    help="Seconds between refreshes with --watch.",
)
def command(session: Session, queue: str | None, watch: bool, every: float) -> None:
    """Show statistics of the server, or of one QUEUE as that server sees it.

    The totals for the last ten minutes lag by a few seconds.
    """
    if not watch:
        warn_of_no_effect("without --watch", "every")
    url = None if queue is None else session.client.queue_url(queue)
    while True:
        stats = session.client.call("GetNodeStatistics", QueueUrl=url)
        if session.is_json:
            session.show_json(stats)
        else:
            click.echo((_CLEAR if watch else "") + _text(stats, queue))
        if url is not None:
            warn_if_paused(session, url)
        elif count := stats.get("PausedQueues"):
            session.warn(f"{counted(count, 'queue')} paused; `cqs ls --long` shows those of your account")
        if not watch:
            return
        time.sleep(every)


def _text(stats: Mapping[str, Any], queue: str | None) -> str:
    title = queue or _server(stats)
    rows = [*_home(stats), *([name, stats["Totals"][member]] for name, member in _ROWS.items())]
    parts = [table([title, ""], rows)]
    actions = [
        [name, one["Calls"], sum(one.get("Failures", {}).values()), _ms(one["MedianSeconds"]), _ms(one["P99Seconds"])]
        for name, one in sorted(stats.get("Actions", {}).items())
    ]
    if actions:
        parts.append(table(["action", "calls", "failed", "median ms", "p99 ms"], actions))
    if hosts := stats.get("Store", {}).get("Hosts"):
        states = {True: "up", False: "down", None: "not told"}
        rows = [[one["Address"], one["DataCenter"], states[one["Up"]]] for one in hosts]
        parts.append(table(["Cassandra host", "data centre", "state"], rows))
    if servers := stats.get("Store", {}).get("Servers"):
        rows = [[one["Name"], "active" if one["Active"] else "standby", one["Version"], one["Url"]] for one in servers]
        parts.append(table(["server", "role", "version", "URL"], rows))
    return "\n\n".join(parts)


def _server(stats: Mapping[str, Any]) -> str:
    queues, connections = counted(stats["Queues"], "queue"), counted(stats["Connections"], "connection")
    return f"cqs {stats['Version']}, {queues}, {connections}"


def _home(stats: Mapping[str, Any]) -> list[list[object]]:
    """Returns rows for the queue's home data centre and this node's own, if the store has several."""
    rows: list[list[object]] = []
    if "Home" in stats:
        rows.append(["home data centre", stats["Home"].get("DataCenter") or "none yet"])
    if "DataCenter" in stats:
        rows.append(["this node's data centre", stats["DataCenter"]])
    return rows


def _ms(seconds: float) -> float:
    """Converts seconds to milliseconds with six significant digits."""
    number = float(f"{seconds * 1_000:g}")
    return int(number) if number.is_integer() else number
