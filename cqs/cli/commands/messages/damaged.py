"""`cqs damaged`: lists and deletes the messages that the store can't read."""

from collections.abc import Iterator, Sequence

import click

from cqs.cli.commands.server_command import Session, retrying_command
from cqs.client import Client
from cqs.errors import CqsError
from cqs.model.queue import name_of_url
from cqs.util.plural import counted


@retrying_command
@click.argument("queues", metavar="[QUEUE]...", nargs=-1)
@click.option(
    "--delete", "is_deleting", is_flag=True, help="Delete the damaged messages, so that their FIFO groups can continue."
)
def command(session: Session, queues: Sequence[str], is_deleting: bool) -> None:
    """List the damaged messages in the named queues, or in all queues of your account. The command reads every message.

    A damaged message is never delivered. In a FIFO queue, it also blocks the rest of its message group. The command
    exits with 1 if any damaged messages remain.
    """
    client, found = session.client, list[dict[str, str]]()
    for url in [client.queue_url(queue) for queue in queues] or client.list_queues():
        for addresses in _list_damaged(client, url):
            if is_deleting:
                client.call("ChangeMessages", QueueUrl=url, MessageIds=addresses, Change="delete")
            found += [{"Queue": name_of_url(url), "Address": address} for address in addresses]
    session.show(found, ["QUEUE", "DELETED" if is_deleting else "ADDRESS"], [list(one.values()) for one in found])
    if found and not is_deleting:
        raise CqsError(f"{counted(len(found), 'message is', 'messages are')} damaged. --delete removes them for good.")


def _list_damaged(client: Client, url: str) -> Iterator[list[str]]:
    token = None
    while token != "":
        page = client.call("ExportMessages", QueueUrl=url, LocalOnly=True, NextToken=token)
        if page.get("Damaged"):
            yield page["Damaged"]
        token = page.get("NextToken", "")
