"""Docket, keeping no results. With the argument `work` this is the worker."""

import sys
from datetime import timedelta

import uvloop
from docket import Docket, Worker

from benchmarks.pools.apps import BROKER, count_job, produce_concurrently


async def job() -> None:
    count_job()


async def main() -> None:
    async with Docket(url=f"{BROKER}?max_connections=500", execution_ttl=timedelta(0)) as docket:
        docket.register(job)
        if sys.argv[1:] == ["work"]:
            async with Worker(docket, concurrency=100) as worker:
                await worker.run_forever()
        else:
            await produce_concurrently(lambda _: docket.add(job)())


if __name__ == "__main__":
    uvloop.run(main())
