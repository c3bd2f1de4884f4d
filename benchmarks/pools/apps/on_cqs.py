"""CQS, with jobs in 1,000 zones. With an argument the producer enqueues jobs that sleep so many seconds."""

import asyncio
import sys

import uvloop

from benchmarks.pools.apps import BROKER, count_job, produce_concurrently
from cqs.consumer import App

app = App(pool="jobs", endpoint=BROKER)


@app.task(name="job")
async def job(sleep_s: float = 0) -> None:
    if sleep_s:
        await asyncio.sleep(sleep_s)
    count_job()


if __name__ == "__main__":
    arguments = [float(one) for one in sys.argv[1:]]
    uvloop.run(produce_concurrently(lambda number: job.with_options(zone=str(number % 1_000)).enqueue(*arguments)))
