"""taskiq on Redis streams, its only Redis broker that acknowledges."""

import uvloop
from taskiq_redis import RedisStreamBroker

from benchmarks.pools.apps import BROKER, count_job, produce_concurrently

broker = RedisStreamBroker(BROKER, consumer_id="0")


@broker.task(task_name="job")
async def job() -> None:
    count_job()


if __name__ == "__main__":
    uvloop.run(produce_concurrently(lambda _: job.kiq()))
