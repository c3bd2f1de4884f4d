"""Makes a call, and repeats it where that is safe.

| the attempt | is repeated |
|---|---|
| never reached the server, or was throttled | always |
| is in doubt: no response, or status 5xx | only if doing it twice is as good as doing it once |
| was refused | never |

So the client never makes two messages of one send: unlike AWS's SDKs, it leaves that choice to its caller.
"""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import TypeVar

from cqs.client.errors import CallFailed
from cqs.client.options import Settings
from cqs.client.wire import TIMEOUT_S, Response, build_request, decode_result

_BACKOFF_S_FIRST, _BACKOFF_S_MAX = 0.2, 5.0
_REPEATABLE = (
    *("Get", "List", "Peek", "HealthCheck", "DrainNode", "CreateQueue", "Set", "TagQueue", "UntagQueue"),
    *("ReceiveMessage", "DeleteMessage", "ChangeMessageVisibility"),
)
"""Prefixes of actions. What a lost receive has taken returns after its visibility timeout."""
T = TypeVar("T")


def is_repeatable(action: str, members: Mapping[str, object]) -> bool:
    """Whether a call in doubt may be made again. A FIFO queue drops the second copy of a message."""
    if action.startswith("SendMessage"):
        return str(members.get("QueueUrl")).endswith(".fifo")
    return action.startswith(_REPEATABLE)


class Caller(ABC):
    """Subclasses supply the I/O."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings

    @abstractmethod
    async def _exchange(self, request: bytes, timeout_s: float) -> Response:
        """One attempt. Raises CallFailed without a response."""

    @abstractmethod
    async def _sleep(self, seconds: float) -> None: ...

    async def _request(self, action: str, body: bytes, result: type[T], *, may_repeat: bool, wait_s: float = 0) -> T:
        """Raises the last attempt's CallFailed, which is in doubt if any attempt was."""
        settings, is_in_doubt, backoff_s = self._settings, False, _BACKOFF_S_FIRST
        attempts_left = settings.attempts
        while True:
            try:
                response = await self._exchange(build_request(settings, action, body), TIMEOUT_S + wait_s)
                return decode_result(settings, response, result)
            except CallFailed as error:
                error.is_in_doubt = is_in_doubt = is_in_doubt or error.is_in_doubt
                attempts_left -= 1
                if not attempts_left or not error.is_transient or (is_in_doubt and not may_repeat):
                    raise
            await self._sleep(random.uniform(0, backoff_s))
            backoff_s = min(2 * backoff_s, _BACKOFF_S_MAX)
