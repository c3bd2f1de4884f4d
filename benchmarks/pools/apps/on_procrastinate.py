"""Procrastinate through its Django app. With arguments, this is its command."""

import sys

from django.core.management import call_command
from procrastinate.contrib.django import app

from benchmarks.pools.apps import count_job, in_django

in_django.set_up("procrastinate.contrib.django")
job = app.task(name="job")(count_job)

if sys.argv[1:]:
    call_command("procrastinate", *sys.argv[1:])
else:
    in_django.produce_in_transactions(job.defer)
