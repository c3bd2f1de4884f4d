"""Reads a console's notices of changes that can be undone."""

from cqs.admin.state.notices import Notice, Phase
from tests.console.desk import Desk
from tests.support.engine import ACCOUNT
from tests.support.waiting import yield_until


def list_notices(desk: Desk, account: str = ACCOUNT) -> list[Notice]:
    return desk.console.pending_changes.notices.list_shown(account)


async def finish(desk: Desk) -> list[Phase]:
    """Waits until no change is pending, and returns how each ended."""
    await yield_until(lambda: not any(one.is_unfinished or one.is_undoable for one in list_notices(desk)))
    return [one.phase for one in list_notices(desk)]
