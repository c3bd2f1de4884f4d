"""What announcements cost the store."""

import asyncio
from types import SimpleNamespace

from cqs.cluster.announcements import Announcements
from cqs.store.coordination import Announcement


async def test_concurrent_announcements_are_written_once_each():
    written, given = [], [Announcement("queue", str(number)) for number in range(50)]

    async def announce(announcement):
        await asyncio.sleep(0)
        written.append(announcement)

    announcements = Announcements(SimpleNamespace(announce=announce))
    await asyncio.gather(*map(announcements.publish, given))

    assert len(written) == len(given)
    assert (written, announcements.outbox) == (given, [])
