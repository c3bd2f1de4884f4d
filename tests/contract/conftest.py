"""Fixtures of the contract tests."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from cqs.store.cassandra import Options
from cqs.testing.clock import ManualClock
from tests.contract.cassandra.home import make_keyspace
from tests.contract.redis.address import point
from tests.support import cassandra_server, redis_server
from tests.support.postgres_server import run_postgres


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture(scope="session")
def shared_redis() -> Iterator[redis_server.RedisProcess]:
    yield from redis_server.session()


@pytest.fixture
def redis_process(shared_redis: redis_server.RedisProcess) -> Iterator[redis_server.RedisProcess]:
    """One real Redis for all tests, which each finds empty."""
    yield shared_redis
    leaked = shared_redis.leaked()
    with redis.Redis(unix_socket_path=shared_redis.path) as admin:
        admin.flushall()
    assert not leaked, f"keys without an expiry: {leaked}"


@pytest.fixture
def own() -> Iterator[redis_server.RedisProcess]:
    """A Redis that the test may stop or change."""
    with redis_server.RedisProcess() as process:
        yield process


@pytest.fixture
def processes() -> Iterator[list[redis_server.RedisProcess]]:
    """Two Redis servers of the test's own."""
    with redis_server.RedisProcess() as one, redis_server.RedisProcess() as two:
        yield [one, two]


@pytest.fixture
def address(tmp_path: Path, processes: list[redis_server.RedisProcess]) -> Path:
    """An address of one of the two servers, at first the first one; `point` changes it."""
    path = tmp_path / "redis"
    point(path, processes[0])
    return path


@pytest.fixture(scope="session")
def postgres() -> Iterator[str]:
    """The host of one PostgreSQL for all tests, each of which takes a schema of its own."""
    with run_postgres() as host:
        yield host


@pytest.fixture(scope="session")
def keyspace(cassandra_ring: cassandra_server.Ring) -> Options:
    """One keyspace for all modules of this directory, whose tests do not meet each other's rows."""
    options = cassandra_server.options_of(cassandra_ring, "contract")
    asyncio.run(make_keyspace(options))
    return options
