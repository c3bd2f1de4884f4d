"""Asks Sentinels which server is the master.

A connection asks only when it connects. Sentinel closes all connections of a master that it demotes, so the nodes move
together; if each followed the announcement by itself, they would use two masters for a moment.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Protocol, cast

from cqs.cache.redis.replies import NO_LOGIN, Reply, in_words
from cqs.cache.redis.url import Address
from cqs.errors import CacheUnavailable

OTHERS_S = 0.2
"""How long after the first answer the other Sentinels are waited for."""
NO_MASTER = "no Sentinel names its master"


class Connection(Protocol):
    """Describes what is needed here of `cqs.cache.redis.connection.Connection`."""

    async def start(self) -> None: ...

    def call(self, *command: bytes | str) -> Awaitable[Reply]: ...

    async def close(self) -> None: ...


async def find_master(address: Address, connect: Callable[[Address], Connection]) -> Address:
    """Returns the master of the newest configuration that a Sentinel knows. Raises CacheUnavailable."""
    places = [Address(host, port, tls=address.tls) for host, port in address.sentinels]
    tasks = [asyncio.create_task(_ask(place, address, connect)) for place in places]
    try:
        pending = set(tasks)
        while pending and all(task.exception() for task in tasks if task.done()):
            _, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
        await asyncio.wait(tasks, timeout=OTHERS_S)
    finally:
        for task in tasks:
            task.cancel()
        answers = await asyncio.gather(*tasks, return_exceptions=True)
    if masters := [one for one in answers if isinstance(one, tuple)]:
        _, host, port = max(masters)
        return replace(address, host=host, port=port, sentinels=())
    reasons = [f"{place}: {in_words(cast(Exception, one), place)}" for place, one in zip(places, answers, strict=True)]
    raise CacheUnavailable(f"{NO_MASTER} ({'; '.join(reasons)})")


async def _ask(sentinel: Address, address: Address, connect: Callable[[Address], Connection]) -> tuple[int, str, int]:
    """Asks one Sentinel for the master's epoch, host and port. Many Sentinels have no password, so it logs in only if
    it must."""
    link = connect(sentinel)
    try:
        await link.start()
        fields = cast("list[bytes]", await link.call(b"SENTINEL", b"MASTER", address.service))
        host, port = cast("list[bytes]", await link.call(b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", address.service))
        return int(dict(zip(fields[::2], fields[1::2], strict=True))[b"config-epoch"]), host.decode(), int(port)
    except CacheUnavailable as error:
        login = ("", address.sentinel_password) if address.sentinel_password else (address.username, address.password)
        if sentinel.password or not login[1] or in_words(error, sentinel) != NO_LOGIN:
            raise
    finally:
        await link.close()
    return await _ask(replace(sentinel, username=login[0], password=login[1]), address, connect)
