"""`cqs ls`: lists queues."""

from __future__ import annotations

from typing import Any

import click

from cqs.commands.no_effect import warn_of_no_effect
from cqs.commands.queues.tag_warnings import lacks_extensions
from cqs.commands.server_command import Session, server_command

COUNTS = ("ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible", "ApproximateNumberOfMessagesDelayed")


@server_command
@click.argument("prefix", default="")
@click.option("-l", "--long", "is_long", is_flag=True, help="Show numbers of messages (one call per queue).")
@click.option("--with-messages", is_flag=True, help="Only queues that hold messages.")
def command(session: Session, prefix: str, is_long: bool, with_messages: bool) -> None:
    """List queues, sorted by name."""
    urls = session.client.list_queues(QueueNamePrefix=prefix or None, ContainingMessagesOnly=with_messages or None)
    if with_messages and urls and lacks_extensions(session.client, urls[0]):
        warn_of_no_effect("on a strict server", "with_messages")
    names = [url.rpartition("/")[2] for url in urls]
    if not is_long:
        if session.is_json or urls:
            session.report(urls, "\n".join(names))
        return
    found: list[dict[str, Any]] = []
    for name, url in zip(names, urls, strict=True):
        counts = session.client.call("GetQueueAttributes", QueueUrl=url, AttributeNames=COUNTS)["Attributes"]
        found.append({"queue": name, "url": url, **{key: int(counts[key]) for key in COUNTS}})
    rows = [[one["queue"], *(one[key] for key in COUNTS)] for one in found]
    session.show(found, ["queue", "visible", "in flight", "delayed"], rows)
