"""Celery, acknowledging after the job."""

from celery import Celery

from benchmarks.pools.apps import BROKER, count_job, produce

app = Celery(broker=BROKER)
app.conf.update(task_acks_late=True, task_ignore_result=True, worker_prefetch_multiplier=100)


@app.task(name="job")
def job() -> None:
    count_job()


if __name__ == "__main__":
    produce(job.delay)
