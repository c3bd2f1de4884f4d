"""Notices the changes of users and keys that another data centre made at the same time as this one. Nodes usually
reload these when their version number rises, but both sides may reach the same number:

    dc1   version 7 ── revokes a key: 8 ──┐
    dc2   version 7 ── adds a user: 8 ────┴──► both changes, and still version 8

A node that only watched the version would go on accepting that key.
"""

from __future__ import annotations

from cqs.errors import StoreUnavailable
from cqs.service.engine import Engine
from cqs.util.failures import report_failure, report_success

PAUSE_S = 10.0


async def reload_identities(engine: Engine) -> None:
    """Reloads users and keys every PAUSE_S, for ever. Returns at once if there is only one data centre."""
    while engine.cluster.global_store is not None and engine.accounts is not None:
        await engine.clock.sleep(PAUSE_S)
        try:
            await engine.accounts.reload()
        except StoreUnavailable as error:
            report_failure(error)
        else:
            report_success()
