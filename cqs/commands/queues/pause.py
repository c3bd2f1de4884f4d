"""`cqs pause`: stops the deliveries of a queue."""

from __future__ import annotations

from functools import partial

import click

from cqs.client import CallFailed
from cqs.commands.parameters import Seconds
from cqs.commands.server_command import Session, server_command
from cqs.options.pause_end import write_pause_end
from cqs.util.plural import counted

_UNITS = {"day": 86_400, "hour": 3_600, "minute": 60, "second": 1}


@server_command
@click.argument("queue")
@click.option("--for", "seconds", type=Seconds(), help="Resume after this time, such as 30m.")
@click.option("--no-tag", "is_untagged", is_flag=True, help="Pause without the tag, which Terraform would remove.")
def command(session: Session, queue: str, seconds: int | None, is_untagged: bool) -> None:
    """Stop the deliveries of a queue. Sends, deletes and retention go on.

    Without --no-tag, the pause is the tag cqs:paused, and ends if that is removed.
    """
    pause = partial(session.client.call, "PauseQueue", QueueUrl=session.client.queue_url(queue), Seconds=seconds)
    try:
        answer = pause(Untagged=is_untagged or None)
    except CallFailed as error:
        if is_untagged or "Too many tags" not in str(error):
            raise
        answer = pause(Untagged=True)
        session.warn(f"{queue} has no room for the tag cqs:paused, so it is paused as with --no-tag")
    if is_untagged and not answer.get("Untagged"):
        session.warn("this older server ignores --no-tag: the pause ends if the tag cqs:paused is removed")
    elif not answer.get("Untagged"):
        session.warn(
            "if Terraform manages this queue, its next apply removes the tag cqs:paused, and so ends the pause; "
            "--no-tag avoids that"
        )
    end = write_pause_end(answer["PausedUntil"]) if answer.get("PausedUntil") else f"you run `cqs resume {queue}`"
    kept_s = answer["MessageRetentionPeriod"]
    kept = next(counted(kept_s // size, unit) for unit, size in _UNITS.items() if kept_s % size == 0)
    session.report(answer, f"{queue} is paused until {end}. Messages still expire {kept} after they were sent.")
