"""For transactional jobs: Django on PostgreSQL, and a producer that commits a row with each job."""

import os
from collections.abc import Callable

import django
from django.conf import settings
from django.core.management import call_command
from django.db import connection, transaction

from benchmarks.pools.apps import produce


def set_up(app: str) -> None:
    """Producer and worker start together, so they migrate under a lock."""
    host, name = os.path.split(os.environ["BENCH_POSTGRES"])
    database = {"ENGINE": "django.db.backends.postgresql", "HOST": host, "NAME": name, "USER": "postgres"}
    settings.configure(INSTALLED_APPS=[app], DATABASES={"default": {**database, "CONN_MAX_AGE": None}})
    django.setup()
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_advisory_lock(1)")
        cursor.execute("CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY)")
        call_command("migrate", verbosity=0)
    connection.close()


def produce_in_transactions(enqueue: Callable[[], object]) -> None:
    def commit() -> None:
        with transaction.atomic(), connection.cursor() as cursor:
            cursor.execute("INSERT INTO orders DEFAULT VALUES")
            enqueue()

    produce(commit)
