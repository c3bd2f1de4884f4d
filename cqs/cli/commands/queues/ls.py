"""`cqs ls`: lists queues."""

from typing import Any

import click

from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.pause_notice import find_pause_end
from cqs.cli.commands.queues.tag_warnings import lacks_extensions
from cqs.cli.commands.server_command import Session, server_command
from cqs.client.pauses import ask_for_pauses
from cqs.model.options.pause_end import write_pause_end
from cqs.model.queue import UNTIL_RESUMED, name_of_url

COUNTS = ("ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible", "ApproximateNumberOfMessagesDelayed")


@server_command
@click.argument("prefix", default="")
@click.option(
    "-l",
    "--long",
    "is_long",
    is_flag=True,
    help="Also show message counts and which queues are paused. This takes one call per queue.",
)
@click.option("--with-messages", is_flag=True, help="List only queues that hold messages.")
def command(session: Session, prefix: str, is_long: bool, with_messages: bool) -> None:
    """List queues, sorted by name."""
    urls = session.client.list_queues(QueueNamePrefix=prefix or None, ContainingMessagesOnly=with_messages or None)
    if with_messages and urls and lacks_extensions(session.client, urls[0]):
        warn_of_no_effect("on a strict server", "with_messages")
    names = [name_of_url(url) for url in urls]
    if not is_long:
        if session.is_json or urls:
            session.report(urls, "\n".join(names))
        return
    found: list[dict[str, Any]] = []
    for name, url in zip(names, urls, strict=True):
        answer = session.client.call("GetQueueAttributes", **ask_for_pauses(url, COUNTS))
        counts, until_ms = answer["Attributes"], find_pause_end(session, url, answer)
        found.append({"queue": name, "url": url, **{key: int(counts[key]) for key in COUNTS}})
        if until_ms:
            found[-1]["paused"] = "until " + ("resumed" if until_ms == UNTIL_RESUMED else write_pause_end(until_ms))
    extra = ["paused"] if any("paused" in one for one in found) else []
    rows = [[one["queue"], *(one.get(key, "") for key in (*COUNTS, *extra))] for one in found]
    session.show(found, ["queue", "visible", "in flight", "delayed", *extra], rows)
