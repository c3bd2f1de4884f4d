"""`cqs drain`: takes a node with all its workers out of service, or puts it back."""

import re
import time

import click

from cqs.cli.commands.server_command import Session, server_command
from cqs.client import CallFailed, Client
from cqs.client.options import split_endpoints
from cqs.util.disclosure import ACTIVE_IS, ELSEWHERE
from cqs.util.plural import counted

WAIT_S_MAX, POLL_S = 30.0, 0.1
_ACTIVE = re.compile(rf"{ACTIVE_IS} (\S+)\.")


@server_command
@click.option("--undo", "is_over", is_flag=True, help="Put the node back into service.")
def command(session: Session, is_over: bool) -> None:
    """Take a node out of service before you stop it. The node's /ready then returns 503, and waiting receives are
    answered.

    The endpoint must be the node's own URL, not the URL of a load balancer. A restart ends the draining.

    In a pair, the active server hands over to the standby instead, and then becomes the standby. The command ends once
    the other server is serving.
    """
    if len(split_endpoints(session.client.endpoint)) > 1:
        raise click.UsageError("the endpoint names several servers; give --endpoint the URL of the one to drain")
    answer = session.client.call("DrainNode", Draining=not is_over)
    if name := answer.get("ActiveServer"):
        active = _wait_for_other(session.client, name, answer.get("ActiveUrl")) if answer["Draining"] else name
        done = "has handed over" if answer["Draining"] else "stands by already"
        session.report(answer, f"{session.client.endpoint} {done}; {active} is active")
        return
    workers = f" ({counted(answer['Workers'], 'worker')})" if answer["Workers"] > 1 else ""
    answered = counted(answer["AnsweredReceives"], "waiting receive")
    if is_over:
        text = f"{session.client.endpoint} is back in service{workers}"
    else:
        text = f"{session.client.endpoint} is draining{workers}: {answered} answered"
    session.report(answer, text)


def _wait_for_other(client: Client, former: str, url: str | None) -> str:
    """Returns the name of the server that has taken over. Raises CallFailed, ClickException."""
    until_s = time.monotonic() + WAIT_S_MAX
    while time.monotonic() < until_s:
        try:
            servers = client.call("GetNodeStatistics")["Store"]["Servers"]
            active = [one["Name"] for one in servers if one["Active"] and (one["Name"], one["Url"]) != (former, url)]
        except CallFailed as error:
            if not error.is_standby:
                raise
            active = _ACTIVE.findall(str(error))  # It passes nothing on.
        if active:
            return "another server" if active[0] == ELSEWHERE else str(active[0])
        time.sleep(POLL_S)
    raise click.ClickException(f"{former} is still active, or again: the standby did not take over. See its log.")
