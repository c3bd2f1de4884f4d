"""`cqs change`: deletes messages by id, or changes when they become visible, without receiving them."""

from collections.abc import Sequence
from itertools import islice

import click

from cqs.cli.commands.parameters import WORDS_AHEAD, Seconds, read_words
from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, server_command
from cqs.client import CallFailed


@server_command
@click.argument("queue")
@click.argument("what", type=click.Choice(["delete", "reveal", "hide", "hasten"]))
@click.argument("message_ids", metavar="ID...", nargs=-1, required=True)
@click.option("--for", "hide_s", type=Seconds(), help="With hide: how long the messages stay hidden, counted from now.")
def command(session: Session, queue: str, what: str, message_ids: Sequence[str], hide_s: int | None) -> None:
    """Delete, reveal, hide or hasten messages by id. `cqs peek` shows the ids. Give - to read the ids from standard
    input.

    `delete` deletes messages in any state. `reveal` makes messages in flight visible now. `hide` extends the time for
    which messages in flight stay hidden. `hasten` sends delayed messages now, under new ids, and works only on standard
    queues.

    The command exits with 1 if some messages were gone or were in a different state.
    """
    if (what == "hide") != (hide_s is not None):
        raise click.UsageError("hide needs --for, and nothing else takes it")
    url = session.client.queue_url(queue)
    warn_if_paused(session, url)
    chosen = list(islice(read_words(message_ids), WORDS_AHEAD))  # The server refuses far fewer.
    answer = session.client.call(
        "ChangeMessages", QueueUrl=url, MessageIds=chosen, Change=what, VisibilityTimeout=hide_s
    )
    session.report(answer, answer["Changed"])
    if missed := answer.get("Missed"):
        reason = "not found before the search stopped early" if answer.get("Uncertain") else "gone"
        raise CallFailed(f"{reason}, or in another state: {', '.join(missed)}")
