"""`cqs pause`: stops the deliveries of a queue."""

import click

from cqs.cli.commands.parameters import Seconds
from cqs.cli.commands.server_command import Session, server_command
from cqs.model.options.pause_end import write_pause_end
from cqs.util.plural import count_period


@server_command
@click.argument("queue")
@click.option("--for", "seconds", type=Seconds(), help="Resume after this time, such as 30m.")
def command(session: Session, queue: str, seconds: int | None) -> None:
    """Stop a queue from delivering messages. Sends and deletes still work, and messages still expire."""
    answer = session.client.call("PauseQueue", QueueUrl=session.client.queue_url(queue), Seconds=seconds)
    end = write_pause_end(answer["PausedUntil"]) if answer.get("PausedUntil") else f"you run `cqs resume {queue}`"
    kept = count_period(answer["MessageRetentionPeriod"])
    session.report(answer, f"{queue} is paused until {end}. Messages still expire {kept} after they were sent.")
