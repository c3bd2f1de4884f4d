"""A soft timeout during a query reaches the handler, ends the query and leaves the connection fit for a clean-up."""

import subprocess
import sys

import pytest

from tests.support.needs import needs

pytestmark = [pytest.mark.slow, needs("pg_ctlcluster")]

PROGRAM = """
import sys, django, psycopg, sqlalchemy as sa
from django.conf import settings
from django.db import connection, transaction
from sqlalchemy.orm import Session
from cqs.consumer import SoftTimeout
from cqs.consumer.execution.soft_timeout import SoftLimit

engine = sa.create_engine(sys.argv[1])
host, name = engine.url.query["host"], engine.url.database
database = {"ENGINE": "django.db.backends.postgresql", "HOST": host, "USER": "postgres", "NAME": name}
settings.configure(DATABASES={"default": database})
django.setup()
session, plain = Session(engine), psycopg.connect(host=host, dbname=name, user="postgres")

def in_session(query):
    with session.begin():
        session.execute(sa.text(query))

def in_savepoint(query):
    with engine.begin() as one, one.begin_nested():
        one.execute(sa.text(query))

@transaction.atomic
def in_django(query):
    with transaction.atomic(), connection.cursor() as cursor:
        cursor.execute(query)

def in_psycopg(query):
    with plain.transaction():
        plain.execute(query)

def handle(run):
    try:
        run("INSERT INTO notes VALUES ('undone'); SELECT pg_sleep(600)")
    except SoftTimeout:
        run(f"INSERT INTO notes VALUES ('{run.__name__}')")

for run in (in_session, in_savepoint, in_django, in_psycopg):
    run("SELECT 1")
    with SoftLimit(0.3, False):
        handle(run)
"""


@pytest.mark.parametrize("engine", ["postgresql"], indirect=True)
def test_the_query_is_cancelled_and_the_handler_cleans_up(engine, sql, tmp_path):
    sql("CREATE TABLE notes (note text)")
    (tmp_path / "program.py").write_text(PROGRAM)

    subprocess.run([sys.executable, tmp_path / "program.py", str(engine.url)], check=True, timeout=120)

    assert sql("SELECT note FROM notes ORDER BY 1") == ["in_django", "in_psycopg", "in_savepoint", "in_session"]
    assert sql("SELECT query FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND datname = current_database()") == []
