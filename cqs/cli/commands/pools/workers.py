"""`cqs workers`: shows the living workers, and the jobs that they run."""

from collections.abc import Iterator
from contextlib import suppress
from datetime import timedelta

import click
import msgspec

from cqs.cli.commands.pause_notice import warn_if_paused
from cqs.cli.commands.server_command import Session, server_command, table
from cqs.cli.transfer.pool_calls import PAGE
from cqs.client import CallFailed, Client
from cqs.client.optional import optional_calls
from cqs.model.jobs.worker_report import QUEUE, read_reports
from cqs.model.queue import name_of_url

_NONE = "No worker reports. Start them with `cqs work --report`."


@server_command
@click.argument("pool", required=False)
def command(session: Session, pool: str | None) -> None:
    """Show the workers of POOL, or of all pools, and the jobs that they are running.

    Only workers that were started with `cqs work --report` are shown. Workers report every 5 seconds, and a worker that
    has died stays in the list for up to 20 seconds.
    """
    name = None if pool is None else name_of_url(session.client.queue_url(pool))
    reports = read_reports(_list_bodies(session.client), name)
    workers = [[one.name, ",".join(one.pools), one.running, one.concurrency] for one in reports]
    jobs = [
        [one.name, job.pool, job.task, job.id, job.tenant, job.attempt, str(timedelta(seconds=job.age_ms // 1_000))]
        for one in reports
        for job in one.jobs
    ]
    text = table(["worker", "pools", "running", "concurrency"], workers) if workers else _NONE
    if jobs:
        text += "\n\n" + table(["worker", "pool", "task", "job", "tenant", "attempt", "age"], jobs)
    session.report(msgspec.to_builtins(reports), text)
    for each in [pool] if pool else sorted({name for one in reports for name in one.pools}):
        with suppress(CallFailed), optional_calls():  # A worker's pool may be on another server.
            warn_if_paused(session, session.client.queue_url(each), "its workers get no jobs")


def _list_bodies(client: Client) -> Iterator[str]:
    url, token = client.find_queue(QUEUE), None
    while url and token != "":
        page = client.call("PeekMessages", QueueUrl=url, State="delayed", MaxResults=PAGE, NextToken=token)
        yield from (message["Body"] for message in page["Messages"])
        token = page.get("NextToken", "")
