"""`cqs move-tenant`: moves a tenant's messages and own limits to another pool, on this server or another."""

from contextlib import closing
from urllib.parse import urlsplit

import click

from cqs.cli.commands.endpoint import client_of, read_target_environ
from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.retrying import RetryingClient
from cqs.cli.commands.server_command import Session, retrying_command, with_epilog
from cqs.cli.commands.transfer.durability import describe_volatility
from cqs.cli.transfer.mover import naming_target
from cqs.cli.transfer.tenant_move import Move, Place, SamePool
from cqs.client import CallFailed, Client
from cqs.client.options import widen_endpoint
from cqs.errors import CqsError
from cqs.util.plural import counted
from cqs.util.progress import showing_progress
from cqs.util.terminal import escape_text

_UNFINISHED = "Nothing is lost, but the tenant may be paused at the source: run the command again to finish the move."

_DETAILS = """
Messages arrive as by `cqs import`. The move stops if the target refuses one. After an interruption the tenant stays
paused until you run the command again, which stores no message twice.
"""


@with_epilog(_DETAILS)
@retrying_command
@click.argument("pool")
@click.argument("tenant")
@click.option(
    "--to", required=True, metavar="URL", help="URL of the target pool, or its name if it is on the same server."
)
@click.option("--must-exist", is_flag=True, help="Fail instead of warning if neither pool knows the tenant.")
@click.option(
    "--yes",
    "is_sure",
    is_flag=True,
    help="Move the messages even though the target server keeps its data only in memory.",
)
def command(session: Session, pool: str, tenant: str, to: str, must_exist: bool, is_sure: bool) -> None:
    """Move the messages of TENANT, and the limits set for it, from POOL to another pool on this or another CQS server.

    The command pauses the tenant in POOL, and moves the messages that it has then. Messages in flight either finish or
    time out. If the move is interrupted, nothing is lost, and you can run the command again. If the target needs a
    different access key, set TO_AWS_ACCESS_KEY_ID and TO_AWS_SECRET_ACCESS_KEY.

    Messages that are sent to the old pool during or after the move are delivered from the old pool. Point the senders
    at the new pool, and then run the command again.
    """
    if not tenant or "/" in tenant:
        raise click.BadParameter("expected the part of a message group before its first /", param_hint="TENANT")
    source = Place(session.client, session.client.queue_url(pool))
    with closing(_build_target_client(to, session.client.endpoint)) as client, showing_progress() as show:
        with naming_target():
            target = Place(client, client.queue_url(to))
        move = Move(source, target, tenant, show, session.warn)
        try:
            move.check()
        except SamePool as error:
            raise click.UsageError(str(error)) from error
        if not is_sure and client.endpoint != session.client.endpoint and (risk := describe_volatility(client)):
            raise click.UsageError(risk)
        if not move.is_tenant_known():
            unknown = f"neither pool has messages or limits of the tenant {tenant!r}; `cqs tenants {pool}` lists them"
            if must_exist:
                raise CallFailed(unknown, "NotFound")
            session.warn(unknown)
        session.warn(*move.list_risks())
        warn_if_paused(session, source.url, "the pause does not move with the tenant")
        warn_if_paused(Session(client, "table"), target.url, "the moved messages will wait")
        try:
            move.run()
        except CqsError as error:
            raise CqsError(f"{str(error).removesuffix('.')}. {_UNFINISHED}") from error
        except KeyboardInterrupt:
            session.warn(f"interrupted. {_UNFINISHED}")
            raise
    text = f"moved {counted(move.moved, 'message')} of {tenant} to {target.url}"
    session.report({"Tenant": tenant, "Messages": move.moved, "QueueUrl": target.url}, text)
    advice = f"later sends to {pool} are delivered there: point the senders at the target, then run this command again"
    click.echo(f"cqs: {escape_text(advice)}", err=True)


def _build_target_client(to: str, source_endpoint: str) -> Client:
    """Returns a client for the server in the URL, or else the source's. A variable TO_AWS_… replaces AWS_…. Raises
    ConfigError."""
    environ = read_target_environ()
    if "://" not in to:
        return client_of(source_endpoint, environ, RetryingClient)
    try:
        url = urlsplit(to)
        base, _, _ = url.path.rstrip("/").rsplit("/", 2)
    except ValueError as error:
        raise click.BadParameter("expected a URL such as http://host:9324/ACCOUNT/POOL", param_hint="--to") from error
    return client_of(widen_endpoint(f"{url.scheme}://{url.netloc}{base}", source_endpoint), environ, RetryingClient)
