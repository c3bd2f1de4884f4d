"""Builds this node's connections to the Redis servers of the cluster's list. The list of servers has no credentials;
they come from this node's settings."""

import random
from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import attrgetter
from ssl import SSLContext

import msgspec

from cqs.cache.interface import ServerReport
from cqs.cache.redis import url
from cqs.cache.redis.breaker import Breaker
from cqs.cache.redis.cache import RedisCache
from cqs.cache.redis.server import RedisServer
from cqs.cache.redis.url import Address
from cqs.cache.redis.wakeups import RedisWakeups
from cqs.errors import ConfigError, InvalidParameterValue
from cqs.model.sharding.server_list import ListedServer
from cqs.model.sharding.shard import Shard

ADDRESS_LENGTH_MAX = 500


class RedisConnector:
    """Implements `Connector` for Redis, and supplies the credentials. A server that is not among the `configured` URLs
    gets the user and password of the first of them; `password`, if given, replaces that password. With `is_open`, any
    caller may add a server, and would learn that password, so only `password` may be used. Raises ConfigError."""

    def __init__(
        self,
        configured: Sequence[str],
        rng: random.Random,
        *,
        password: str,
        ca_file: str,
        budget_bytes: int,
        is_open: bool = False,
        sentinel_user: str = "",
        sentinel_password: str = "",
        load_certificate: Callable[[SSLContext], None] | None = None,
    ) -> None:
        self._rng = rng
        self._ca_file = ca_file or None
        self._budget_bytes = budget_bytes
        self._sentinel_user, self._sentinel_password = sentinel_user, sentinel_password
        self._load_certificate = load_certificate
        self._is_open = is_open
        self.installation = b""
        """The id of this CQS installation, which all nodes with the same store share. It is set before any server is
        started."""
        self.addresses = addresses = [self._read(one) for one in configured]
        self._configured = {url.server_name(address): address for address in addresses}
        self._first, self._password = addresses[0], password
        self._is_secret_exposed = is_open and not password and any(address.password for address in addresses)
        self.urls = {name: url.format_public(address) for name, address in self._configured.items()}
        """The configured servers by name, without credentials."""

    def parse(self, address: str) -> ListedServer:
        if len(address) > ADDRESS_LENGTH_MAX or " " in address or not address.isprintable():
            raise InvalidParameterValue(
                f"An address has at most {ADDRESS_LENGTH_MAX} characters, and no spaces or control characters."
            )
        try:
            parsed = url.parse(address if "://" in address else f"redis://{address}", ca_file=self._ca_file)
        except ConfigError as error:
            raise InvalidParameterValue(f"{error}.") from error
        if parsed.password:
            raise InvalidParameterValue(
                "Leave the password out of the address: each node uses its own setting redis_password, or else the "
                "password of its first Redis server."
            )
        if self._is_secret_exposed:
            raise InvalidParameterValue(
                'With auth = "open", any caller could make the nodes send their Redis password to a server of its own. '
                "Use signed requests, or set redis_password on all nodes."
            )
        if parsed.sentinels and self._is_open and self._sentinel_password:
            raise InvalidParameterValue('With auth = "open", any caller could learn redis_sentinel_password this way.')
        if not (parsed.tls or parsed.path) and any(address.tls for address in self._configured.values()):
            raise InvalidParameterValue("The configured Redis servers use TLS, so this one must too: write rediss://.")
        return ListedServer(name=url.server_name(parsed), url=url.format_public(parsed), is_added=True)

    def resolve(self, server: ListedServer) -> Address:
        """Returns the address and credentials with which this node reaches the server."""
        own = self._configured.get(server.name)
        if own is not None and not server.is_added:
            return own
        login = own or self._first
        return replace(self._read(server.url), username=login.username, password=self._password or login.password)

    def _read(self, text: str) -> Address:
        address = url.parse(text, ca_file=self._ca_file)
        if address.tls and self._load_certificate:
            self._load_certificate(address.tls)
        return replace(address, sentinel_user=self._sentinel_user, sentinel_password=self._sentinel_password)

    def connect(self, server: ListedServer, holds: Callable[[Shard], bool]) -> RedisCacheServer:
        link = RedisServer(
            self.resolve(server),
            Breaker(self._rng),
            self._rng,
            self._budget_bytes,
            get_installation=lambda: self.installation,
        )
        cache = RedisCache(link, self._rng)
        return RedisCacheServer(link, cache, RedisWakeups(cache.scripts, link.address, holds, self._rng))


class RedisCacheServer:
    """Implements `CacheServer` with two connections to Redis: one for scripts, and one for wake-ups."""

    run_id = property(attrgetter("link.process"))
    is_reached = property(attrgetter("link.is_reached"))
    memory_ratio = property(attrgetter("link.memory_ratio"))
    is_short = property(attrgetter("link.is_short"))
    is_slow = property(attrgetter("link.is_slow"))
    is_behind = property(attrgetter("link.is_behind"))
    trouble = property(attrgetter("link.trouble"))

    def __init__(self, link: RedisServer, cache: RedisCache, wakeups: RedisWakeups) -> None:
        self.link = link
        self.cache = cache
        self.wakeups = wakeups
        link.on_replaced = wakeups.resubscribe

    async def start(self) -> None:
        await self.link.start()
        await self.wakeups.start()

    async def close(self) -> None:
        await self.wakeups.close()
        await self.link.close()

    async def report(self) -> ServerReport:
        report, refusal = await self.link.report(), self.wakeups.refusal
        is_answered = report.used_bytes is not None
        return (
            msgspec.structs.replace(report, problems=(*report.problems, refusal)) if is_answered and refusal else report
        )

    def reconnect(self) -> None:
        self.link.link.give_up("other nodes reach another server by this address", is_refused=True)
