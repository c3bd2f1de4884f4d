"""Input and output of the extension actions on the list of Redis servers (docs/reference/extensions.md)."""

from __future__ import annotations

from cqs.shapes.shape import Output, Shape


class ListRedisServersRequest(Shape, frozen=True, kw_only=True, gc=False):
    pass


class AddRedisServerRequest(Shape, frozen=True, kw_only=True, gc=False):
    """`address` is a URL as in the setting `redis`, without a password."""

    address: str


class RemoveRedisServerRequest(Shape, frozen=True, kw_only=True, gc=False):
    """`address` is a server's name, or any URL that means it."""

    address: str


class RedisServer(Output, frozen=True, kw_only=True, gc=False):
    """`state` is "in" or "out", `since` when it began in Unix milliseconds, 0 = as configured. `unreached_by` names the
    live nodes that can't reach the server."""

    name: str
    url: str
    state: str
    since: int
    unreached_by: list[str]


class RedisServersResult(Output, frozen=True, kw_only=True, gc=False):
    """The list, after the change if there was one."""

    servers: list[RedisServer]
