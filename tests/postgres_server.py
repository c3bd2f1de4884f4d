"""A private PostgreSQL from Debian's package, reached through a Unix socket in its own folder."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import tempfile
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import psycopg


def create_database(host: str) -> str:
    """Returns its name."""
    name = f"d{uuid.uuid4().hex}"
    with psycopg.connect(host=host, user="postgres", autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {name}")
    return name


@contextmanager
def run_postgres(*, syncs: bool = False) -> Iterator[str]:
    """Yields the host. The user `postgres` needs no password."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
    with tempfile.TemporaryDirectory(prefix="cqs-pg-") as folder, tempfile.TemporaryFile() as log:
        options: dict[str, Any] = {"cwd": folder, "stdout": log}
        if os.getuid() == 0:  # PostgreSQL does not run as root
            shutil.chown(folder, "postgres")
            options |= {"user": "postgres", "group": "postgres", "extra_groups": []}
        flags = ["--no-sync", "--no-locale", "--auth=trust", "--encoding=UTF8", "--username=postgres"]
        subprocess.run([programs / "initdb", *flags, "data"], check=True, **options)
        command = [str(programs / "postgres"), "-D", "data", "-k", folder, "-h", "", f"--fsync={syncs}"]
        with subprocess.Popen(command, stderr=log, **options) as server:
            try:
                while subprocess.run([programs / "pg_isready", "-qh", folder, "-U", "postgres"]).returncode:
                    if server.poll() is not None:
                        log.seek(0)
                        raise RuntimeError(f"PostgreSQL did not start:\n{log.read().decode()}")
                    time.sleep(0.05)
                yield folder
            finally:
                server.send_signal(signal.SIGQUIT)
