import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import sqlalchemy as sa

from tests.support.needs import needs
from tests.support.postgres_server import create_database, run_postgres


@pytest.fixture(scope="session")
def postgres():
    with run_postgres() as host:
        yield host


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=needs("pg_ctlcluster"))])
def engine(request, tmp_path):
    """On an empty database."""
    url = f"sqlite:///{tmp_path}/db?timeout=60"
    if request.param == "postgresql":
        host = request.getfixturevalue("postgres")
        url = f"postgresql+psycopg://postgres@/{create_database(host)}?host={host}"
    engine = sa.create_engine(url)
    yield engine
    engine.dispose()


@pytest.fixture
def sql(engine):
    def sql(statement):
        """Commits it, and returns the first column."""
        with engine.begin() as connection:
            result = connection.exec_driver_sql(statement)
            return result.scalars().all() if result.returns_rows else None

    return sql


@pytest.fixture
def start(engine, tmp_path):
    """Starts `python -m ...` in the Django project `bank`. Django can be set up only once in a process."""
    shutil.copytree(Path(__file__).with_name("bank"), tmp_path / "bank")
    database = {"ENGINE": "django.db.backends.sqlite3", "OPTIONS": {"transaction_mode": "IMMEDIATE", "timeout": 60}}
    if engine.name == "postgresql":
        database = {"ENGINE": "django.db.backends.postgresql", "HOST": engine.url.query["host"], "USER": "postgres"}
    variables = {
        "DJANGO_SETTINGS_MODULE": "bank.settings",
        "BANK_DATABASE": json.dumps(database | {"NAME": engine.url.database, "CONN_MAX_AGE": None}),
    }
    started = []

    def start(command):
        words = [sys.executable, "-m", *command.split()]
        started.append(subprocess.Popen(words, cwd=tmp_path, env=os.environ | variables))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.wait()
