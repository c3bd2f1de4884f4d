"""Dramatiq, which always acknowledges after the job."""

import dramatiq
from dramatiq.brokers.redis import RedisBroker

from benchmarks.pools.apps import BROKER, count_job, produce

dramatiq.set_broker(RedisBroker(url=BROKER))


@dramatiq.actor
def job() -> None:
    count_job()


if __name__ == "__main__":
    produce(job.send)
