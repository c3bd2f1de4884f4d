"""The cache on Redis servers. Its modules need hiredis, which is optional."""

from __future__ import annotations

from importlib.util import find_spec

from cqs.errors import CannotStart
from cqs.util.extras import format_install_command


def check_client() -> None:
    """Raises CannotStart when hiredis is not installed."""
    if find_spec("hiredis") is None:
        raise CannotStart(f"the Redis client is not installed: {format_install_command('redis')}")
