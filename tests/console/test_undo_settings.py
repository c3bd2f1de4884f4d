"""Settings, tags and policies change at once, and the change can be reverted for a minute."""

import asyncio
from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace

from cqs.admin.state.notices import Restoration
from cqs.admin.state.pending import OFFERS_MAX, RESTORE_WINDOW_MS, PendingChanges
from cqs.errors import StoreUnavailable
from cqs.model.identity import Role
from cqs.model.queue import Queue, QueueName
from cqs.service import counts, queues
from tests.console.desk import Desk, Seen, make_desk
from tests.console.forms import read_form
from tests.console.notices import finish, list_notices
from tests.support.engine import ACCOUNT, make_bench

pytestmark = pytest.mark.slow

ORDERS = f"/q/{ACCOUNT}/orders"
NAME = QueueName(ACCOUNT, "orders")


@pytest.fixture
def over() -> asyncio.Event:
    """An event; when it is set, the minute is over."""
    return asyncio.Event()


@pytest.fixture
async def desk(over: asyncio.Event) -> AsyncIterator[Desk]:
    bench = await make_bench()

    async def pause(wait_s: float) -> None:
        assert wait_s == RESTORE_WINDOW_MS / 1_000
        await over.wait()

    desk = await make_desk(bench=bench, pending_changes=PendingChanges(bench.clock, pause=pause))
    await bench.create("orders")
    yield desk
    await desk.client.close()


def now(desk: Desk) -> Queue:
    queue = desk.bench.engine.registry.get(NAME)
    assert queue is not None
    return queue


async def save(desk: Desk, **changes: str) -> Seen:
    fields = {"visibility_ms": "30", "retention_ms": "4 d", "delay_ms": "0", "receive_wait_ms": "0"}
    fields |= {"message_size_max": "1048576", "dead_letter": "", "receive_count_max": "", "encryption": "managed"}
    return await desk.post(f"{ORDERS}/settings", fields | {"tags": ""} | changes)


def number(desk: Desk) -> int:
    return list_notices(desk)[-1].number


async def test_settings_and_tags_are_put_back_in_one_step(desk: Desk) -> None:
    await save(desk, tags="team = a")
    before = now(desk)

    page = await save(desk, visibility_ms="2 m", tags="team = b\nstage = c")
    assert (now(desk).settings.visibility_ms, now(desk).tags) == (120_000, {"team": "b", "stage": "c"})
    assert "orders was changed: VisibilityTimeout=120, tag stage=c, tag team=b. It can be undone until" in page.words
    undone = await desk.post(f"/undo/{number(desk)}")

    assert "The settings were restored." in undone.words
    assert (now(desk).settings, now(desk).tags) == (before.settings, before.tags)
    assert await desk.bench.store.find(NAME) == now(desk)
    assert "Too late" in (await desk.post("/undo/2")).words


async def test_what_somebody_else_changed_since_is_never_overwritten(desk: Desk) -> None:
    await save(desk, visibility_ms="2 m")
    await queues.change_settings(desk.bench.engine, now(desk), {"delay_ms": 5_000})

    page = await desk.post(f"/undo/{number(desk)}")

    assert "settings or tags were changed again, so the change was not undone." in page.words
    assert (now(desk).settings.visibility_ms, now(desk).settings.delay_ms) == (120_000, 5_000)


async def test_a_pause_does_not_stand_in_the_way_of_an_undo_and_outlasts_it(desk: Desk) -> None:
    await save(desk, visibility_ms="2 m")
    await desk.post(f"{ORDERS}/pause")

    assert "The settings were restored." in (await desk.post(f"/undo/{number(desk)}")).words
    assert now(desk).settings.visibility_ms == 30_000
    assert now(desk).is_paused(desk.bench.clock.now_ms())


async def test_only_the_last_change_of_a_queue_can_be_put_back(desk: Desk) -> None:
    await save(desk, visibility_ms="2 m")
    await save(desk, visibility_ms="3 m")

    assert len(list_notices(desk)) == 1
    await desk.post(f"/undo/{number(desk)}")
    assert now(desk).settings.visibility_ms == 120_000


async def test_it_can_be_tried_again_while_the_store_is_away(desk: Desk) -> None:
    await save(desk, visibility_ms="2 m")
    desk.bench.store.fail("save", StoreUnavailable("the disk is full"))

    assert "the disk is full" in (await desk.post(f"/undo/{number(desk)}")).words
    await desk.post(f"/undo/{number(desk)}")

    assert now(desk).settings.visibility_ms == 30_000


async def test_when_the_minute_is_over_nothing_is_put_back(desk: Desk, over: asyncio.Event) -> None:
    await save(desk, visibility_ms="2 m")
    last = number(desk)
    over.set()
    await finish(desk)

    assert "Too late" in (await desk.post(f"/undo/{last}")).words
    assert now(desk).settings.visibility_ms == 120_000


async def test_a_server_that_ends_puts_nothing_back(desk: Desk) -> None:
    await save(desk, visibility_ms="2 m")

    await desk.console.pending_changes.end()

    assert now(desk).settings.visibility_ms == 120_000


async def test_a_save_that_changed_nothing_offers_nothing(desk: Desk) -> None:
    assert "Undo" not in (await save(desk)).words


async def test_policies_are_put_back(desk: Desk) -> None:
    add = {"label": "partner", "accounts": "111122223333", "actions": "SendMessage"}
    await desk.post(f"{ORDERS}/policy/add", add)
    with_partner = now(desk).settings.policy
    assert "partner" in with_partner

    await desk.post(f"{ORDERS}/policy/remove", label="partner")
    await desk.post(f"/undo/{number(desk)}")
    assert now(desk).settings.policy == with_partner
    await desk.post(f"{ORDERS}/policy", policy="")
    await desk.post(f"/undo/{number(desk)}")
    assert now(desk).settings.policy == with_partner


async def test_the_delay_of_a_line_is_put_back_for_what_waits_in_it(desk: Desk) -> None:
    line = await desk.bench.create("line.fifo", is_content_dedup=True)
    fields = {"visibility_ms": "30", "retention_ms": "4 d", "receive_wait_ms": "0", "message_size_max": "1048576"}
    fields |= {"encryption": "managed", "dedup_scope": "queue", "throughput_limit": "perQueue", "tags": ""}
    fields |= {"is_content_dedup": "1", "delay_ms": "60"}
    await desk.post(f"/q/{ACCOUNT}/line.fifo/settings", fields)
    changed = desk.bench.engine.registry.get(line.key)
    assert changed is not None
    await desk.bench.send(changed, "one", group="g")
    assert (await desk.bench.counts(line)).delayed == 1

    await desk.post(f"/undo/{number(desk)}")

    assert (await desk.bench.counts(line)).ready == 1


async def test_who_may_not_change_the_queue_puts_nothing_back(desk: Desk) -> None:
    await desk.add_user("alice", Role.ADMINISTRATOR)
    await desk.add_user("reader", Role.READ_ONLY)
    await desk.add_user("stranger", Role.ADMINISTRATOR, "111122223333")
    await desk.log_in("alice")
    await save(desk, visibility_ms="2 m")
    last = number(desk)
    for name in ("reader", "stranger"):
        await desk.log_in(name)
        page = await desk.post(f"/undo/{last}")
        assert page.status == 403 or "Too late" in page.words

    assert now(desk).settings.visibility_ms == 120_000


async def test_offers_are_bounded_and_never_hold_up_a_purge(desk: Desk) -> None:
    pending_changes = desk.console.pending_changes

    async def nothing() -> None:
        pass

    for place in range(OFFERS_MAX + 5):
        queue = replace(now(desk), name=f"q{place}")
        restoration = Restoration(queue=queue.name, tags={}, new_tags={}, retention_ms=1, is_retention_longer=False)
        pending_changes.offer(queue.name, queue, restoration, nothing)

    kept = list_notices(desk)
    assert (len(kept), kept[0].text) == (OFFERS_MAX, "q5")


async def send_old_and_new(desk: Desk) -> None:
    """Leaves three messages that are five minutes old, one of them in flight, and a new one."""
    await desk.bench.send(now(desk), "a", "b", "c")
    desk.bench.clock.advance_ms(300_000)
    await desk.bench.receive(now(desk), 1)
    await desk.bench.send(now(desk), "new")


async def confirm(desk: Desk, page: Seen, action: str, typed: str = "orders") -> Seen:
    return await desk.post(action, read_form(page, f'class="field" action="/ADMIN{action}"'), typed=typed)


async def test_a_shorter_retention_is_confirmed_with_the_number_of_messages_that_it_deletes(desk: Desk) -> None:
    await send_old_and_new(desk)
    before = now(desk)

    page = await save(desk, retention_ms="4 m", tags="team = <a>\nstage = b")
    assert "from 4 days to 4 minutes" in page.words
    assert "deleted permanently, including those in flight: 3 messages now." in page.words
    page = await confirm(desk, page, f"{ORDERS}/settings", "other")
    assert "Nothing was done" in page.words
    assert now(desk) == before

    assert "Saved." in (await confirm(desk, page, f"{ORDERS}/settings")).words
    assert (now(desk).settings.retention_ms, now(desk).tags) == (240_000, {"team": "<a>", "stage": "b"})
    undone = await desk.post(f"/undo/{number(desk)}")
    assert "Messages that expired under the shorter retention period do not come back." in undone.words


async def test_a_shorter_retention_that_deletes_nothing_is_saved_at_once(desk: Desk) -> None:
    await send_old_and_new(desk)

    assert "Saved." in (await save(desk, retention_ms="6 m")).words


async def test_a_queue_that_is_too_deep_to_count_is_not_taken_for_unharmed(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    await send_old_and_new(desk)
    monkeypatch.setattr(counts, "OLDER_SCAN_S", 0)

    assert "an unknown number of messages" in (await save(desk, retention_ms="6 m")).words


async def test_messages_that_expire_into_the_dead_letter_queue_are_not_called_deleted(desk: Desk) -> None:
    await desk.bench.create("dead")
    await send_old_and_new(desk)

    page = await save(
        desk, retention_ms="4 m", dead_letter="dead", receive_count_max="5", tags="cqs:expired = dead-letter"
    )

    assert "moved to the dead-letter queue, including those in flight: 3 messages" in page.words


async def test_an_undo_that_shortens_the_retention_is_confirmed_too(desk: Desk) -> None:
    await save(desk, retention_ms="1 m")
    await desk.bench.send(now(desk), "a", "b")
    desk.bench.clock.advance_ms(50_000)
    await save(desk, retention_ms="4 d")
    desk.bench.clock.advance_ms(30_000)
    path = f"/undo/{number(desk)}"

    page = await desk.post(path)
    assert "including those in flight: 2 messages now." in page.words
    assert now(desk).settings.retention_ms == 4 * 86_400_000

    assert "The settings were restored." in (await confirm(desk, page, path)).words
    assert now(desk).settings.retention_ms == 60_000
