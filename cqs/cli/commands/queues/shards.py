"""`cqs shards`: shows a queue's shards, its busiest senders, and the autoscaler's decisions. A shard is a part of a
queue that can have its own Redis server."""

from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

import click

from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, server_command, table

_TRAFFIC = ("messages/s", "bytes/s")


@server_command
@click.argument("queue")
def command(session: Session, queue: str) -> None:
    """Show the shards of QUEUE with their load and backlog, the queue's busiest producers, and the autoscaler's latest
    decisions.
    """
    url = session.client.queue_url(queue)
    found = session.client.call("DescribeShards", QueueUrl=url)
    warn_if_paused(session, url)
    if session.is_json:
        session.show_json(found)
    else:
        click.echo("\n\n".join(_list_parts(found)))


def _list_parts(found: Mapping[str, Any]) -> Iterator[str]:
    lines = [f"Shards: {found['Writable']} writable, {found['Readable']} readable, {found['Wanted']} wanted."]
    if found["AtCap"]:
        lines.append("The load needs more shards than the tag cqs:shards allows.")
    if found["NeedsServers"]:
        lines.append("More Redis servers would help: see the setting `redis` or, in a cluster, `cqs redis add`.")
    yield "\n".join(lines)
    rows = [
        [one["Shard"], one["State"], one["Server"] or "-", *_round_traffic(one), round(one["Latency"])]
        + [one.get(name, "?") for name in ("Ready", "InFlight", "Delayed")]
        for one in found["Shards"]
    ]
    yield table(["shard", "state", "server", *_TRAFFIC, "latency ms", "ready", "in flight", "delayed"], rows)
    if rows := [[one["Producer"], one.get("Shard", "all"), *_round_traffic(one)] for one in found["Producers"]]:
        yield table(["producer", "shard", *_TRAFFIC], rows)
    if rows := list(map(_format_decision, found["Decisions"])):
        yield table(["time", "step", "shards", "reason"], rows)


def _round_traffic(entry: Mapping[str, Any]) -> list[object]:
    return [round(entry["Rate"]), round(entry["Bandwidth"])]


def _format_decision(entry: Mapping[str, Any]) -> list[Any]:
    at = f"{datetime.fromtimestamp(entry['At'] / 1_000, UTC):%Y-%m-%dT%H:%M:%SZ}"
    return [at, entry["Step"] + (" (dry run)" if entry["DryRun"] else ""), entry["Writable"], entry["Reason"]]
