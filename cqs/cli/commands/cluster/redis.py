"""`cqs redis`: lists and changes the Redis servers of a running cluster."""

from datetime import UTC, datetime
from typing import Any

import click

from cqs.cli.commands.group import AliasedGroup
from cqs.cli.commands.server_command import Session, server_command


@server_command
def list_servers(session: Session) -> None:
    """List the Redis servers and their states.

    A server is "out" while the other servers serve its queues. The cluster takes the server back once it has been
    healthy for a while.
    """
    _show(session, session.client.call("ListRedisServers"))


@server_command
@click.argument("address")
def add(session: Session, address: str) -> None:
    """Add a Redis server, which takes over its share of the queues.

    ADDRESS is redis://host[:port][/database], rediss://… or unix:///path. Leave out the password, because every node
    logs in with the password from its own settings.
    """
    _show(session, session.client.call("AddRedisServer", Address=address))


@server_command
@click.argument("server")
def remove(session: Session, server: str) -> None:
    """Remove a Redis server. The other servers take over its queues, and no message is lost.

    SERVER is the name that `cqs redis list` shows, or the server's address.
    """
    _show(session, session.client.call("RemoveRedisServer", Address=server))


command = AliasedGroup(
    commands={"list": list_servers, "add": add, "remove": remove},
    help="Manage the Redis servers of a cluster. The commands act on the data centre of the node that you call."
    "\n\nA change requires Cassandra to be available, and needs no restart. Only an administrator of the "
    "server's own account may use these commands.",
)


def _show(session: Session, answer: dict[str, Any]) -> None:
    servers = answer["Servers"]
    rows = [
        [one["Name"], one["State"], _format_since(one["Since"]), ",".join(one["UnreachedBy"]) or "-", one["Url"]]
        for one in servers
    ]
    session.show(servers, ["server", "state", "since", "unreached by", "address"], rows)


def _format_since(since_ms: int) -> str:
    return f"{datetime.fromtimestamp(since_ms / 1_000, UTC):%Y-%m-%dT%H:%M:%SZ}" if since_ms else "-"
