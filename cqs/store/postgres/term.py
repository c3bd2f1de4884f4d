"""One term of a server, as its election and its store both see it."""

from __future__ import annotations

import asyncio

from cqs.errors import StoreUnavailable
from cqs.store.postgres.connection import CALL_S


class Term:
    """A term is one period in which a server is active; its `token` fences the writes. `commit_s_max` is how long a
    commit may take."""

    def __init__(self, token: int, commit_s_max: float = CALL_S) -> None:
        self.token, self.commit_s_max = token, commit_s_max
        self.reason = ""
        """Why it is over; "" = it is not."""
        self.ended = asyncio.Event()
        self.failure = ""
        """Why its store can't work at present; "" = it can."""
        self.failed_ms = 0
        """When the election learned of that, by the database's clock."""

    def end(self, reason: str) -> None:
        self.reason = self.reason or reason
        self.ended.set()

    def check(self) -> None:
        """Raises StoreUnavailable if the term is over."""
        if self.reason:
            raise StoreUnavailable(f"This server is no longer active. {self.reason}")
