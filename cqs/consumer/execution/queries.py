"""Cancels the database query for which an interrupted handler waits.

psycopg does so itself only for KeyboardInterrupt and SystemExit. After any other exception the query goes on, with its
locks, even when the process has ended, and the connection refuses to roll back.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from types import FrameType

CANCEL_S_MAX = 5.0


def cancel_query(stack: Iterable[FrameType]) -> bool:
    """Asks PostgreSQL to cancel the query for which one of the frames waits. Returns whether it did ask."""
    psycopg = sys.modules.get("psycopg")
    if psycopg is None or not hasattr(psycopg, "Connection"):
        return False
    for frame in stack:
        owner = frame.f_locals.get("self") if frame.f_globals.get("__package__") == "psycopg" else None
        if isinstance(owner, psycopg.Connection):
            try:
                if owner.info.transaction_status != psycopg.pq.TransactionStatus.ACTIVE:
                    return False
                if hasattr(owner, "cancel_safe"):
                    owner.cancel_safe(timeout=CANCEL_S_MAX)
                else:
                    owner.cancel()
            except psycopg.Error:
                return False
            return True
    return False
