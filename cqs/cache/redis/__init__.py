"""The cache on Redis servers. Its modules need redis-py and hiredis, which are optional."""

from __future__ import annotations

from importlib.util import find_spec

from cqs.errors import CannotStart
from cqs.util.extras import format_install_command

CLIENT_VERSION_MIN = (8, 1)


def check_client() -> None:
    """Raises CannotStart when redis-py or hiredis is not installed, or redis-py is too old."""
    if find_spec("redis") is None or find_spec("hiredis") is None:
        raise CannotStart(f"the Redis client is not installed: {format_install_command('redis')}")
    from redis import __version__ as version  # A server without Redis imports this module too.

    if tuple(int(part) for part in version.split(".")[:2]) < CLIENT_VERSION_MIN:
        raise CannotStart(f"redis-py {version} is too old: {format_install_command('redis')}")
