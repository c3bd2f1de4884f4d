"""Fixtures that start the servers of a pair on a private PostgreSQL."""

import base64
import os
import sys
from contextlib import ExitStack

import pytest

from tests.integration.process import serving
from tests.support import launcher
from tests.support.postgres_server import create_database, run_postgres
from tests.support.waiting import wait_until

KEY, OTHER_KEY = (base64.b64encode(bytes([number]) * 32).decode() for number in (1, 2))


@pytest.fixture(scope="module")
def postgres():
    with run_postgres() as host:
        yield host


@pytest.fixture
def settings(postgres, tmp_path):
    url = f"postgresql://postgres:hidden@/{create_database(postgres)}?host={postgres}"
    return {"CQS_POSTGRES": url, "CQS_DATA_DIR": str(tmp_path), "CQS_MASTER_KEY": KEY}


@pytest.fixture
def start(settings):
    with ExitStack() as stack:
        yield lambda name, *flags: stack.enter_context(serving("--node-name", name, *flags, **settings))


def until_active(server):
    wait_until(lambda: server.get("/ready")[0] == 200)


def run(settings, *words):
    done = launcher.run(
        [sys.executable, "-m", "cqs", *words], env=os.environ | settings, capture_output=True, text=True
    )
    return done.returncode, done.stdout + done.stderr
