"""A private PostgreSQL from Debian's package, reached through a Unix socket in its own folder."""

import tempfile
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg

from deploy.pair.postgres import Postgres


def create_database(host: str) -> str:
    """Returns its name."""
    name = f"d{uuid.uuid4().hex}"
    with psycopg.connect(host=host, user="postgres", autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {name}")
    return name


@contextmanager
def run_postgres() -> Iterator[str]:
    """Yields the host. The user `postgres` needs no password."""
    with tempfile.TemporaryDirectory(prefix="cqs-pg-") as folder:
        server = Postgres(Path(folder))
        try:
            server.create()
            server.start()
            yield folder
        finally:
            server.kill()
