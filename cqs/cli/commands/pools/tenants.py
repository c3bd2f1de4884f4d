"""`cqs tenants`: lists the tenants of a pool or the zones of a tenant, and sets a tenant's limits.

A zone is a message group, and its tenant is the group's id up to the first `/`.
"""

from collections.abc import Iterator
from datetime import UTC, datetime
from heapq import nlargest
from itertools import islice
from typing import Any

import click

from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, server_command
from cqs.cli.transfer.pool_calls import list_all

_BACKLOG = ("ready", "in flight", "delayed", "waiting since")
_LIMITS = ("weight", "concurrency", "rate", "paused")


@server_command
@click.argument("pool")
@click.argument("tenant", required=False)
@click.option("--prefix", metavar="TEXT", help="List only names that begin with this text.")
@click.option(
    "-n", "--count", type=click.IntRange(1), default=100, show_default=True, help="Maximum number of entries to list."
)
@click.option(
    "--sort",
    type=click.Choice(["name", "backlog"]),
    default="name",
    show_default=True,
    help="Order of the list. backlog reads the whole list, and puts the entries with the most ready messages first.",
)
@click.option("--weight", type=int, help="The tenant's relative share of the turns, from 1 to 100.")
@click.option("--concurrency", type=int, help="Maximum number of messages in flight. 0 means no limit.")
@click.option("--rate", type=int, help="Maximum number of deliveries per second. 0 means no limit.")
@click.option(
    "--pause/--resume",
    "paused",
    default=None,
    help="Pause or resume the tenant's deliveries. Sends are still accepted.",
)
@click.option(
    "--reset",
    is_flag=True,
    default=None,
    help="Reset the tenant to the pool's defaults before applying the other options.",
)
def command(
    session: Session, pool: str, tenant: str | None, prefix: str | None, count: int, sort: str, **limits: Any
) -> None:
    """List the tenants of POOL with their limits. With TENANT, list that tenant's zones or set its limits.

    A pool is a queue whose tenants take turns. A zone is a message group, and its tenant is the group id up to the
    first slash. Messages without a group belong to the tenant "".
    """
    changes = {name.title(): value for name, value in limits.items() if value is not None}
    if changes and tenant is None:
        raise click.UsageError("limits need a TENANT")
    client = session.client
    url = client.queue_url(pool)
    is_paused = warn_if_paused(session, url, "no tenant gets deliveries")
    if changes:
        warn_of_no_effect("when limits are set", "prefix", "count", "sort")
        answer = client.call("SetTenant", QueueUrl=url, Tenant=tenant, **changes)
        session.show(answer, ["tenant", *_LIMITS], [[tenant, *_format_limits(answer["Limits"], is_paused)]])
    elif tenant is None:
        found = _take(list_all(client, "Tenants", url, Prefix=prefix), count, sort)
        rows = [[one["Tenant"], *_format_backlog(one), *_format_limits(one["Limits"], is_paused)] for one in found]
        session.show(found, ["tenant", *_BACKLOG, *_LIMITS], rows)
    else:
        found = _take(list_all(client, "Zones", url, Tenant=tenant, Prefix=prefix), count, sort)
        session.show(found, ["zone", *_BACKLOG], [[one["Zone"], *_format_backlog(one)] for one in found])


def _take(entries: Iterator[dict[str, Any]], count: int, sort: str) -> list[dict[str, Any]]:
    if sort == "backlog":
        entries = iter(nlargest(count + 1, entries, key=lambda one: (one["Ready"], one["InFlight"] + one["Delayed"])))
    found = list(islice(entries, count))
    if next(entries, None) is not None:
        click.echo(f"cqs: only the first {count:,} are shown; use --count or --prefix", err=True)
    return found


def _format_backlog(entry: dict[str, Any]) -> list[object]:
    oldest_ms = entry.get("OldestAt")
    since = f"{datetime.fromtimestamp(oldest_ms / 1_000, UTC):%Y-%m-%dT%H:%M:%SZ}" if oldest_ms else "-"
    return [entry.get("Ready", 0), entry.get("InFlight", 0), entry.get("Delayed", 0), since]


def _format_limits(limits: dict[str, Any], is_pool_paused: bool) -> list[object]:
    numbers = [limits.get(name) or "-" for name in ("Weight", "Concurrency", "Rate")]
    return [*numbers, "yes" if limits.get("Paused") else "pool" if is_pool_paused else "no"]
