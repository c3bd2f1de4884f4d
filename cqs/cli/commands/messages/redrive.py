"""`cqs redrive`: moves the messages of a dead-letter queue or an archive back to their source queues, or elsewhere."""

import sys
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import click

from cqs.cli.commands.message_counts import MessageCounts, count_messages
from cqs.cli.commands.messages import selection
from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, retrying_command
from cqs.client import CallFailed
from cqs.client.optional import optional_calls
from cqs.errors import NO_DEAD_LETTER_QUEUE
from cqs.model.limits import MOVE_RATE_MAX
from cqs.util.clock import SystemClock
from cqs.util.plural import counted
from cqs.util.progress import draw_bar, showing_progress

POLL_S = 1.0
SOURCES_MAX = 100
"""How many of the queues to which messages may return are checked for a pause."""
_TOTAL = "ApproximateNumberOfMessagesToMove"
_ACTIVE = ("RUNNING", "CANCELLING")


@retrying_command
@click.argument("queue")
@click.option(
    "--to",
    "target",
    metavar="QUEUE",
    help="Queue to move the messages to. [default: the queue that each message came from]",
)
@selection.with_selection
@click.option("--dry-run", "is_dry", is_flag=True, help="Count the messages for each destination without moving them.")
@click.option(
    "--rate", type=click.IntRange(1, MOVE_RATE_MAX), metavar="N", help="Maximum number of messages to move per second."
)
@click.option(
    "--wait",
    "is_waiting",
    is_flag=True,
    help="Show progress until the task ends. Exit with 1 if the task fails, or is cancelled other than by --cancel.",
)
@click.option("--list", "is_listing", is_flag=True, help="Show this queue's move tasks, newest first.")
@click.option("--cancel", "is_cancelling", is_flag=True, help="Cancel this queue's running move task.")
def command(
    session: Session,
    queue: str,
    target: str | None,
    rate: int | None,
    is_dry: bool,
    is_waiting: bool,
    is_listing: bool,
    is_cancelling: bool,
    **given: Any,
) -> None:
    """Move the messages of a dead-letter queue or an archive back to where they came from.

    The dead letters of a topic's subscription go back to the subscriber. If a redrive of an archive stops early, repeat
    the command: it moves only the rest.

    The server moves the messages in a background task, which you can list or cancel. Messages that are in flight or
    delayed are not moved. An expired job returns to the dead-letter queue; use `cqs resend` to run it.

    In an archive, --since and --until select messages by the time at which they were deleted.
    """
    source = session.client.queue_arn(queue)
    if is_listing or is_cancelling:
        manage(session, source, ("target", *selection.NAMES), is_dry, is_waiting, is_listing, is_cancelling)
        return
    url = session.client.queue_url(queue)
    destination = None if target is None else session.client.queue_arn(target)
    members = selection.read_strictly(session, given)
    if is_dry:
        warn_of_no_effect("with --dry-run", "rate", "is_waiting")
        _show_counts(session, url, destination, members)
        with suppress(CallFailed), optional_calls():
            if any(task["Status"] in ("FAILED", "CANCELLED") for task in _list_tasks(session, source)[:1]):
                session.warn(
                    "the last redrive stopped early; from an archive, a repeat moves only the rest of that one"
                )
        return
    before = None if members else count_messages(session.client, url)
    started = _start_task(session, source, destination, rate, members)
    total = started.get(_TOTAL)
    with suppress(CallFailed), optional_calls():
        total = total if members else _list_tasks(session, source)[0].get(_TOTAL)
    session.warn("the messages are counted as they move" if total is None else f"{counted(total, 'message')} to move")
    if total == 0:
        selection.warn_of_unknown_origin(session, url, members)
    _warn_of_pauses(session, url, target)
    if is_waiting:
        follow(session, source)
    else:
        session.report(started, started["TaskHandle"])
    rest = count_messages(session.client, url) if is_waiting or members else before
    _warn_of_rest(session, url, rest._replace(ready=0) if rest and (members or not is_waiting) else rest)


def manage(
    session: Session,
    source: str,
    unused: Sequence[str],
    is_dry: bool,
    is_waiting: bool,
    is_listing: bool,
    is_cancelling: bool,
) -> None:
    """Lists or cancels the move tasks of a queue or a subscription. `unused` names further options without effect."""
    if is_dry and is_cancelling:
        raise click.UsageError("--cancel has no dry run; --list shows the running task")
    warn_of_no_effect("with --cancel" if is_cancelling else "with --list", *unused, "is_dry", "rate")
    if is_cancelling:
        _cancel(session, source, is_waiting=is_waiting, is_listing=is_listing)
    else:
        warn_of_no_effect("with --list", "is_waiting")
        _show(session, _list_tasks(session, source))


def follow(session: Session, source: str) -> None:
    """Shows the progress of the source's newest task, and then its result. Raises CallFailed unless it completes."""
    task = _wait(session, source)
    _show(session, [task])
    _check_end(task, "COMPLETED")


def _show_counts(session: Session, url: str, destination: str | None, members: dict[str, Any]) -> None:
    """Counts the matches by their destination. It leaves out what arrives meanwhile, so that it ends."""
    now_ms = max(SystemClock().now_ms() + 1, members.get("Since", 0))
    found = selection.peek(session.client, url, sys.maxsize, members | {"Until": members.get("Until", now_ms)})
    arns = (destination or one["Attributes"].get("DeadLetterQueueSourceArn", "") for one in found)
    counts = Counter(arn.rpartition(":")[2] or "(its subscriber, or --to)" for arn in arns)
    session.warn(f"{counted(counts.total(), 'message')} would be moved")
    if not counts:
        selection.warn_of_unknown_origin(session, url, members)
    session.show(counts, ["to", "messages"], sorted(counts.items()))


def _cancel(session: Session, source: str, *, is_waiting: bool, is_listing: bool) -> None:
    """Cancels the running task, waits for its end and lists the tasks, in this order and as far as asked."""
    tasks, kind = _list_tasks(session, source), "subscription" if ":sns:" in source else "queue"
    is_active = any(task["Status"] in _ACTIVE for task in tasks)
    handle = next((task["TaskHandle"] for task in tasks if task.get("TaskHandle")), None)
    moved = 0
    if handle:
        moved = session.client.call("CancelMessageMoveTask", TaskHandle=handle)["ApproximateNumberOfMessagesMoved"]
    elif not is_listing and not is_active:
        raise CallFailed(f"no move task of this {kind} is running", "ResourceNotFoundException")
    elif not is_listing and not is_waiting:
        raise CallFailed(f"the move task of this {kind} is being cancelled already; --list shows when it has ended")
    if not is_active:
        warn_of_no_effect(f"while no move task of this {kind} is running", "is_cancelling", "is_waiting")
    ended = _wait(session, source) if is_waiting and is_active else None
    if is_listing:
        _show(session, _list_tasks(session, source))
    else:
        moved = ended["ApproximateNumberOfMessagesMoved"] if ended else moved
        session.report({"ApproximateNumberOfMessagesMoved": moved}, moved)
    if ended:
        _check_end(ended, "COMPLETED", "CANCELLED")


def _warn_of_pauses(session: Session, url: str, target: str | None) -> None:
    warn_if_paused(session, url, "a redrive moves its messages anyway")
    client = session.client
    with suppress(CallFailed), optional_calls():
        if target is None:
            urls = client.call("ListDeadLetterSourceQueues", QueueUrl=url, MaxResults=SOURCES_MAX).get("queueUrls", [])
        else:
            urls = [client.queue_url(target)]
        for one in urls:
            warn_if_paused(session, one, "messages that go there are not delivered yet")


def _warn_of_rest(session: Session, url: str, rest: MessageCounts | None) -> None:
    if rest is not None and any(rest):
        states = zip(rest, ("ready", "in flight", "delayed"), strict=True)
        left = ", ".join(f"{count:,} {state}" for count, state in states if count)
        session.warn(
            f"left in {url.rpartition('/')[2]}: {left}; a redrive takes only what is ready when it first starts"
        )


def _start_task(
    session: Session, source: str, destination: str | None, rate: int | None, members: dict[str, Any]
) -> dict[str, Any]:
    action = "RedriveMessages" if members else "StartMessageMoveTask"
    try:
        return session.client.call(
            action, SourceArn=source, DestinationArn=destination, MaxNumberOfMessagesPerSecond=rate, **members
        )
    except CallFailed as error:
        if members and error.is_unknown_action:
            raise CallFailed("nothing was moved: a selection needs a CQS without --strict") from error
        if NO_DEAD_LETTER_QUEUE not in str(error):
            raise
        raise error.hinted(
            "no queue or subscription names it in its RedrivePolicy or cqs:archive (`cqs set QUEUE` shows that)"
        ) from error


def _list_tasks(session: Session, source: str) -> list[dict[str, Any]]:
    return list(session.client.call("ListMessageMoveTasks", SourceArn=source, MaxResults=10).get("Results", ()))


def _wait(session: Session, source: str) -> dict[str, Any]:
    """Shows the progress of the newest task, and returns it when it has ended."""
    with showing_progress() as show:
        while (task := _list_tasks(session, source)[0])["Status"] in _ACTIVE:
            moved, total = task["ApproximateNumberOfMessagesMoved"], task.get(_TOTAL)
            show(f"{draw_bar(moved, total)}moved {moved} of {'?' if total is None else total}")
            time.sleep(POLL_S)
    return task


def _check_end(task: dict[str, Any], *expected: str) -> None:
    if task["Status"] not in expected:
        raise CallFailed(f"the move is {task['Status']}: {task.get('FailureReason', 'see --list')}")


def _show(session: Session, tasks: list[dict[str, Any]]) -> None:
    rows = [
        [
            task["Status"],
            task["ApproximateNumberOfMessagesMoved"],
            task.get(_TOTAL, ""),
            task.get(
                "DestinationArn", "the subscriber" if ":sns:" in task.get("SourceArn", "") else "their source queues"
            ),
            task.get("FailureReason", ""),
        ]
        for task in tasks
    ]
    session.show(tasks, ["status", "moved", "of", "to", "failure"], rows)
