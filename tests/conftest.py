"""Common to all tests: tiers (tests/tiers.py), seeds, the shared Cassandra node, and isolation from the shell.

With `--dist loadgroup` the tests of a module run in one process, and so do all tests that use one of `_SHARED`.

Libraries that leave threads or global state behind do not share a process with other tests. Django and gevent run only
in child processes. Spark runs only in tests/spark, to which `python -m tests` gives a process of its own.

Random choices are the same in every run, so that a build fails only because of its own change; `--seed` picks others.
A failing case found that way is added as a test of its own.
"""

import asyncio
import gc
import logging
import os
import secrets
import signal
import socket
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
import structlog
from hypothesis import find, settings, strategies

from cqs.store.cassandra import Options, schema
from cqs.store.sqlite import disk_reserve
from tests import parts, tiers
from tests.support import cassandra_server, needs

# Helpers and the suites that each backend inherits are no test modules, so their failures would not show the values.
pytest.register_assert_rewrite(
    *(f"tests.{folder}" for folder in ("compat", "contract", "integration", "protocol", "spark", "unit")),
    "tests.drills.delivery",
    "tests.support.shell",
)

_OURS = ("CQS_QUERY_PYTHON", "CQS_AWSCLI", "CQS_CELERY_PYTHON")
"""Paths of other interpreters for the tests; not settings of the server."""

_SHARED = ("spark", "cassandra_ring", "chromium")
"""Fixtures that are too costly to start in each process. A test that uses several belongs to the first."""
_reported: set[str] = set()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--seed", type=int, help="seed of drills, crash tests and property-based tests (default: fixed)")
    parser.addoption("--part", choices=list(parts.PARTS), help="run only this part of the tests (tests/parts.py)")
    parser.addoption("--record-drills", type=Path, metavar="FOLDER", help="needs --seed (tests/drills/recording.py)")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Runs before Hypothesis reads its own option."""
    seed = config.getoption("seed")
    if seed is not None:
        config.option.hypothesis_seed = seed
    elif config.getoption("record_drills"):
        raise pytest.UsageError("--record-drills needs --seed")
    settings.register_profile("cqs", derandomize=seed is None, database=None, deadline=None, print_blob=True)
    settings.load_profile("cqs")
    for name in list(os.environ):
        if name.startswith(("CQS_", "AWS_")) and name not in _OURS:
            del os.environ[name]
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    # Where rich is installed, structlog's default takes seconds to draw each traceback with its variables.
    structlog.get_config()["processors"][-1].exception_formatter = structlog.dev.plain_traceback


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Groups the tests, and starts the long groups first, so that the processes finish together. No other test follows
    those of Spark."""
    if part := config.getoption("part"):
        items[:] = [item for item in items if parts.find_part(item.nodeid) == part]
    for item in items:
        if tiers.is_main_job(item.nodeid):
            item.add_marker(pytest.mark.main_job)
        item.add_marker(pytest.mark.xdist_group(_find_shared(item) or item.nodeid.partition("::")[0]))
    items.sort(key=lambda item: (_is_of_spark(item), not _find_shared(item), not item.get_closest_marker("extended")))


def _is_of_spark(item: pytest.Item) -> bool:
    return item.nodeid.startswith("tests/spark/")


def _find_shared(item: pytest.Item) -> str | None:
    """A test names the fixture as an argument, or as the parameter of another fixture."""
    parameters = item.callspec.params.values() if hasattr(item, "callspec") else ()
    used = [*getattr(item, "fixturenames", ()), *(one for one in parameters if isinstance(one, str))]
    return next((name for name in _SHARED if name in used), None)


def pytest_collection_finish() -> None:
    """What is imported by now stays: the garbage collector need not look through it for each test that calls it."""
    # At its first use, Hypothesis asks the collector who refers to its PRNG, and on Python 3.14 that would be frozen.
    find(strategies.none(), lambda _: True)
    gc.collect()
    gc.freeze()


def pytest_runtest_setup(item: pytest.Item) -> None:
    needs.check(item)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Fails the first test that finds an intrusive library in its process."""
    yield
    loaded = {"django", "gevent"} & sys.modules.keys()
    if not _is_of_spark(item) and "pyspark" in sys.modules and sys.modules["pyspark"].SparkContext._gateway:
        loaded.add("Spark")
    if new := loaded - _reported:
        _reported.update(new)
        pytest.fail(f"{' and '.join(sorted(new))} must run in a child process; this test or an import loaded it here")


@pytest.fixture(scope="session", autouse=True)
def _remove_disk_reserves(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Each data folder has a placeholder of 33 MiB: together 6 GB a run, and pytest keeps the folders of three runs."""
    yield
    for folder, _, files in os.walk(tmp_path_factory.getbasetemp()):
        if disk_reserve.FILE_NAME in files:
            with suppress(OSError):
                os.unlink(os.path.join(folder, disk_reserve.FILE_NAME))


@pytest.fixture(scope="session")
def seed(pytestconfig: pytest.Config) -> int:
    """The seed of a test's random choices."""
    given = pytestconfig.getoption("seed")
    return 1 if given is None else given


@pytest.fixture(scope="session")
def cassandra_ring() -> Iterator[cassandra_server.Ring]:
    """One real Cassandra node for all tests. A test may pause it, but not stop it. Its tombstone failure threshold is
    low, so that tests reach it quickly. Its heap holds the tables of all keyspaces of `make test-all`: none is
    dropped. It has Cassandra's default Paxos, in which a test can keep an accepted write from being committed; other
    rings have v2. It has the common guardrails, except those on timestamps, since tests set their own clocks."""
    tuning = cassandra_server.Tuning(
        tombstones_max=2_000, heap_max="3g", paxos="v1", is_brief=True, is_started_once=True, is_guarded=True
    )
    with cassandra_server.Ring(tuning=tuning) as ring:
        yield ring


@pytest.fixture(scope="module")
def keyspace(cassandra_ring: cassandra_server.Ring) -> Options:
    """The module's own keyspace on the shared node, with the tables."""
    options = cassandra_server.options_of(cassandra_ring, f"test_{secrets.token_hex(4)}")
    asyncio.run(schema.apply(options, {}))
    return options


@pytest.fixture
def restored_logging() -> Iterator[None]:
    """For tests that configure logging: restores the configuration afterwards."""
    before = logging.root.handlers, logging.root.level
    yield
    structlog.reset_defaults()
    logging.root.handlers, logging.root.level = before


@pytest.fixture
def ipv6() -> None:
    """Skips the test on a machine without the loopback address of IPv6."""
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        needs.absent("needs the address ::1", "enable IPv6")
