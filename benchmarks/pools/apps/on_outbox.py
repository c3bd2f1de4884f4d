"""CQS with Django's outbox. With an argument the producer enqueues jobs that also record their completion."""

import sys

from django.db import transaction

from benchmarks.pools.apps import BROKER, count_job, in_django
from cqs.consumer import App
from cqs.consumer.django import DjangoOutbox, install

in_django.set_up("cqs.consumer.django")
outbox = DjangoOutbox()
app = App(pool="jobs", endpoint=BROKER, outbox=outbox)
install(app)  # as `cqs work` does for a project with a settings module


@app.task
def job() -> None:
    count_job()


@app.task
def recorded_job() -> None:
    with transaction.atomic():
        is_first = outbox.complete()
    if is_first:
        count_job()


if __name__ == "__main__":
    in_django.produce_in_transactions((recorded_job if sys.argv[1:] else job).enqueue_sync)
