"""The link gets past what guards a Redis: passwords, databases, TLS."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest
import redis

from cqs.cache.redis.url import Address
from cqs.errors import CacheUnavailable
from tests.contract.test_redis_link import link_to
from tests.needs import needs
from tests.proxy import Proxy
from tests.redis_server import RedisProcess
from tests.tls import certificate

pytestmark = needs("redis-server")


@pytest.fixture
async def guarded() -> AsyncIterator[RedisProcess]:
    with RedisProcess("--requirepass", "opensesame") as process:
        with redis.Redis(unix_socket_path=process.path, password="opensesame") as admin:
            admin.acl_setuser("cqs", enabled=True, passwords=["+sesame"], keys=["*"], commands=["+@all"])
        yield process


@pytest.mark.parametrize(("username", "password"), [("", "opensesame"), ("cqs", "sesame")])
async def test_right_password_opens(guarded: RedisProcess, username: str, password: str) -> None:
    link = link_to(Address(path=guarded.path, username=username, password=password))
    await link.start()

    assert await link.call(b"PING") == b"PONG"
    await link.close()


async def test_wrong_password_is_told_in_words(guarded: RedisProcess) -> None:
    link = link_to(Address(path=guarded.path, password="wrong"))
    await link.start()

    with pytest.raises(CacheUnavailable, match="the user or password is wrong") as caught:
        link.call(b"PING")
    assert "sesame" not in str(caught.value)
    await link.close()


async def test_databases_are_apart(redis_process: RedisProcess) -> None:
    links = [link_to(Address(path=redis_process.path, database=database)) for database in (3, 4)]
    await asyncio.gather(*(link.start() for link in links))

    await links[0].call(b"SET", b"cqs:number", b"1", b"PX", 1_000)

    assert await links[1].call(b"GET", b"cqs:number") is None
    await links[0].call(b"FLUSHDB")
    await asyncio.gather(*(link.close() for link in links))


async def test_tls_checks_the_certificate(redis_process: RedisProcess, tmp_path: object) -> None:
    ours, theirs = certificate(f"{tmp_path}/ours"), certificate(f"{tmp_path}/theirs")
    async with Proxy(redis_process.path, tls=ours.server) as proxy:
        trusting = link_to(Address(port=proxy.port, tls=ours.client))
        distrusting = link_to(Address(port=proxy.port, tls=theirs.client))
        await asyncio.gather(trusting.start(), distrusting.start())

        assert await trusting.call(b"PING") == b"PONG"
        with pytest.raises(CacheUnavailable, match="certificate verify failed"):
            distrusting.call(b"PING")
        await asyncio.gather(trusting.close(), distrusting.close())
