"""`cqs redrive`: moves the messages of a dead-letter queue back to their source queues, or elsewhere."""

from __future__ import annotations

import time
from typing import Any

import click

from cqs.client import CallFailed
from cqs.commands.progress import showing_progress
from cqs.commands.server_command import Session, retrying_command
from cqs.errors import NO_DEAD_LETTER_QUEUE
from cqs.limits import MOVE_RATE_MAX

POLL_S = 1.0


@retrying_command
@click.argument("queue")
@click.option("--to", "target", metavar="QUEUE", help="Destination. [default: the queue each message came from]")
@click.option(
    "--rate", type=click.IntRange(1, MOVE_RATE_MAX), metavar="N", help="Maximum number of messages per second."
)
@click.option(
    "--wait",
    "is_waiting",
    is_flag=True,
    help="Show progress until it is done; exits with 1 if it failed or was cancelled.",
)
@click.option("--list", "is_listing", is_flag=True, help="Show the tasks of this queue, newest first.")
@click.option("--cancel", "is_cancelling", is_flag=True, help="Cancel the running task of this queue.")
def command(
    session: Session,
    queue: str,
    target: str | None,
    rate: int | None,
    is_waiting: bool,
    is_listing: bool,
    is_cancelling: bool,
) -> None:
    """Move the messages of a dead-letter queue back to where they came from; list and cancel such tasks.

    Expired jobs are dead-lettered again; `cqs resend` runs them.
    """
    source = session.client.queue_arn(queue)
    if is_listing:
        _show(session, _list_tasks(session, source))
    elif is_cancelling:
        _cancel(session, source)
    else:
        started = _start_task(session, source, None if target is None else session.client.queue_arn(target), rate)
        if is_waiting:
            _wait(session, source)
        else:
            session.report(started, started["TaskHandle"])


def _start_task(session: Session, source: str, destination: str | None, rate: int | None) -> dict[str, Any]:
    try:
        return session.client.call(
            "StartMessageMoveTask", SourceArn=source, DestinationArn=destination, MaxNumberOfMessagesPerSecond=rate
        )
    except CallFailed as error:
        if NO_DEAD_LETTER_QUEUE not in str(error):
            raise
        raise error.hinted("no queue names it in its RedrivePolicy (`cqs set QUEUE` shows that)") from error


def _list_tasks(session: Session, source: str) -> list[dict[str, Any]]:
    return list(session.client.call("ListMessageMoveTasks", SourceArn=source, MaxResults=10)["Results"])


def _cancel(session: Session, source: str) -> None:
    tasks = _list_tasks(session, source)
    handles = [task["TaskHandle"] for task in tasks if task.get("TaskHandle")]
    if not handles and any(task["Status"] == "CANCELLING" for task in tasks):
        raise CallFailed("the move task of this queue is being cancelled already; --list shows when it has ended")
    if not handles:
        raise CallFailed("no move task of this queue is running", "ResourceNotFoundException")
    answer = session.client.call("CancelMessageMoveTask", TaskHandle=handles[0])
    session.report(answer, answer["ApproximateNumberOfMessagesMoved"])


def _wait(session: Session, source: str) -> None:
    with showing_progress() as show:
        while (task := _list_tasks(session, source)[0])["Status"] in ("RUNNING", "CANCELLING"):
            moved, total = task["ApproximateNumberOfMessagesMoved"], task.get("ApproximateNumberOfMessagesToMove", "?")
            show(f"moved {moved} of {total}")
            time.sleep(POLL_S)
    _show(session, [task])
    if task["Status"] != "COMPLETED":
        raise CallFailed(f"the move is {task['Status']}: {task.get('FailureReason', 'see --list')}")


def _show(session: Session, tasks: list[dict[str, Any]]) -> None:
    rows = [
        [
            task["Status"],
            task["ApproximateNumberOfMessagesMoved"],
            task.get("ApproximateNumberOfMessagesToMove", ""),
            task.get("DestinationArn", "their source queues"),
            task.get("FailureReason", ""),
        ]
        for task in tasks
    ]
    session.show(tasks, ["status", "moved", "of", "to", "failure"], rows)
