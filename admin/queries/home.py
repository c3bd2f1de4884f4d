"""Reads a queue's home data centre, with a timeout so that a slow store does not block the page."""

from __future__ import annotations

import asyncio

from admin.context import RequestContext
from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.queue import Queue
from cqs.service.whereabouts import Whereabouts, whereabouts

WAIT_S = 1.0


async def read_home_status(context: RequestContext, queue: Queue) -> Whereabouts | None:
    """None = unknown at the moment, or the store has only one data centre (`Cluster.datacenter` is "" then)."""
    try:
        async with asyncio.timeout(WAIT_S):
            return await whereabouts(context.console.engine, queue)
    except (StoreUnavailable, OutcomeUnknown, TimeoutError):
        return None
