"""The contract of moves: every kind in `kinds.KINDS` is tested against the rules that its row names. A store's tests
inherit the suite, and give it the fixture `site`."""

from datetime import UTC

import pytest

from cqs.cli.commands import retrying
from cqs.errors import AccessDenied
from cqs.model import limits
from cqs.model.message_filter import EVERYTHING
from cqs.model.queue import Queue
from cqs.service import import_messages, queues, visibility
from cqs.service.message_rules import MessageInput
from cqs.service.moves import tasks
from cqs.util.moment import write_moment
from tests.contract.moves.kinds import KINDS, TENANT, TEXT, Rule, archive
from tests.contract.moves.site import OTHER_ACCOUNT, Site, silence_logs
from tests.support.moves import finish_awaited_tasks
from tests.support.shell import Shell

MINUTE_MS, HOUR_MS, DAY_MS = 60_000, 3_600_000, 86_400_000
GROUP = f"{TENANT}/a"
ASKS = {"is_sse_asked": True}


def obeying(rule: Rule):
    """Runs a test for each kind that has this rule."""
    return pytest.mark.parametrize("kind", [one for one in KINDS if rule in one.rules], ids=lambda one: one.name)


def list_texts(count: int, start: int = 0) -> list[str]:
    return [f"{TEXT} {number}" for number in range(start, start + count)]


async def store_delayed(site: Site, queue: Queue, body: str, delay_ms: int) -> None:
    """Stores a message whose delay may be longer than a send allows."""
    given, due_ms = MessageInput(body, group=GROUP), site.bench.clock.now_ms() + delay_ms
    await import_messages.store(
        site.bench.engine, queue, [import_messages.Imported(given=given, visible_ms=due_ms)], ""
    )


def after_arrivals(site: Site, monkeypatch, target: Queue, step) -> None:
    """Awaits `step()` once, after the first messages have been stored in the target."""
    store, steps = site.bench.store, [step]

    def follow(name, get_queue):
        call = getattr(store, name)

        async def following(*arguments):
            result = await call(*arguments)
            if get_queue(arguments).uid == target.uid and steps:
                await steps.pop()()
            return result

        monkeypatch.setattr(store, name, following)

    follow("append", lambda arguments: arguments[0])
    follow("move", lambda arguments: arguments[1])


class MovesContract:
    @pytest.fixture(autouse=True)
    def _isolate(self, monkeypatch):
        monkeypatch.setenv("TO_AWS_ACCESS_KEY_ID", OTHER_ACCOUNT)
        monkeypatch.setenv("TO_AWS_SECRET_ACCESS_KEY", "any")
        monkeypatch.setattr(retrying, "WAIT_S_MAX", 0)
        silence_logs(monkeypatch)
        finish_awaited_tasks(monkeypatch)

    @obeying(Rule.ORDER)
    async def test_each_group_keeps_its_order(self, site, kind):
        source, target = (
            await kind.create_source(site, is_ordered=True),
            await kind.create_target(site, is_ordered=True),
        )
        texts = list_texts(14)
        for number, text in enumerate(texts):
            await site.send(source, text, group=f"{TENANT}/{number % 2}")

        assert await kind.move(site, source, target)

        arrived = await site.drain(target)
        assert sorted(arrived, key=lambda text: texts.index(text) % 2) == texts[::2] + texts[1::2]

    @obeying(Rule.ENCRYPTION)
    @pytest.mark.parametrize("source_asks", ["still", "no longer"])
    async def test_an_encrypted_message_stays_encrypted_in_queues_that_do_not_ask(self, site, kind, source_asks):
        source = await kind.create_source(site, is_ordered=False, **ASKS)
        target = await kind.create_target(site, is_ordered=False)
        await site.send(source, *list_texts(2), group=GROUP)
        if source_asks == "no longer":
            source = await queues.change_settings(site.bench.engine, source, {"is_sse_managed": False})
            assert not source.settings.asks_for_encryption

        assert await kind.move(site, source, target)

        assert (await site.list_bodies(target), await site.list_plain_bodies(target)) == (list_texts(2), [])
        last = await site.create("last", account=target.account)
        await archive(Site(Shell(site.shell.node, target.account), site.raw), target, last)
        assert (await site.list_bodies(last), await site.list_plain_bodies(last)) == (list_texts(2), [])

    @obeying(Rule.ENCRYPTION)
    @pytest.mark.parametrize("target_asks", [False, True])
    async def test_a_plain_message_is_encrypted_if_its_target_asks(self, site, kind, target_asks):
        source = await kind.create_source(site, is_ordered=False)
        target = await kind.create_target(site, is_ordered=False, is_sse_asked=target_asks)
        await site.send(source, TEXT, group=GROUP)

        assert await kind.move(site, source, target)

        assert await site.list_bodies(target) == [TEXT]
        assert await site.list_plain_bodies(target) == ([] if target_asks else [TEXT])

    @obeying(Rule.TIMES)
    async def test_a_message_keeps_its_arrival_and_is_kept_for_the_whole_retention(self, site, kind):
        source = await kind.create_source(site, is_ordered=False)
        target = await kind.create_target(site, is_ordered=False, retention_ms=HOUR_MS)
        clock, texts = site.bench.clock, list_texts(12)
        await site.send(source, *texts[:10], group=GROUP)
        clock.advance_ms(DAY_MS)
        middle = write_moment(clock.now_ms(), UTC)
        await site.send(source, *texts[10:], group=GROUP)
        clock.advance_ms(DAY_MS)

        assert await kind.move(site, source, target)

        clock.advance_ms(HOUR_MS - MINUTE_MS)
        await site.lose_cache(target)
        for option, expected in (("--since", texts[10:]), ("--until", texts[:10])):
            peeked = await site.other_shell.json("peek", target.name, option, middle, "-n", "20")
            assert [one["Body"] for one in peeked] == expected
        again = await site.create("again", account=target.account)
        for option, count in (("--since", 2), ("--until", 10)):
            counting = "redrive", target.name, "--to", again.name, option, middle, "--dry-run"
            assert sum((await site.other_shell.json(*counting)).values()) == count
        await archive(Site(site.other_shell, site.raw), target, again)
        assert {one.arrival_ms for one in await site.bench.stored(again)} == {clock.now_ms()}
        assert sorted(await site.list_bodies(again)) == sorted(texts)

    @obeying(Rule.TIMES)
    async def test_a_delayed_message_is_due_at_its_time(self, site, kind):
        source, target = (
            await kind.create_source(site, is_ordered=False),
            await kind.create_target(site, is_ordered=False),
        )
        await store_delayed(site, source, TEXT, 3 * DAY_MS)

        assert await kind.move(site, source, target)

        site.bench.clock.advance_ms(3 * DAY_MS - 1)
        assert await site.drain(target) == []
        site.bench.clock.advance_ms(1)
        assert await site.drain(target) == [TEXT]

    @obeying(Rule.TIMES)
    @pytest.mark.parametrize(("is_ordered", "delay_ms"), [(False, 0), (True, 0), (True, 5_000)])
    @pytest.mark.parametrize("cache", ["kept", "lost"])
    async def test_a_back_off_ends_at_its_time_and_holds_back_a_fifo_group(
        self, site, kind, is_ordered, delay_ms, cache
    ):
        source = await kind.create_source(site, is_ordered=is_ordered, tags={"cqs:backoff": "1h"})
        target = await kind.create_target(site, is_ordered=is_ordered, delay_ms=delay_ms)
        bench, texts = site.bench, list_texts(3)
        await site.send(source, *texts, group=GROUP)
        (failed,) = await bench.receive(source, count_max=1)
        await visibility.change(bench.engine, source, failed.handle, 0)

        assert await kind.move(site, source, target)

        bench.clock.advance_ms(HOUR_MS - 1)
        if cache == "lost":
            await site.lose_cache(target)
        assert await site.drain(target) == ([] if target.settings.is_fifo else texts[1:])
        bench.clock.advance_ms(1)
        peeked = await site.other_shell.json("peek", target.name, "--state", "delayed")
        assert [one["Attributes"]["ApproximateReceiveCount"] for one in peeked] == ["1"]
        assert await site.drain(target) == (texts if target.settings.is_fifo else texts[:1])

    @obeying(Rule.TIMES)
    async def test_messages_that_were_delayed_stay_behind_those_that_were_due_earlier(self, site, kind):
        pools = [
            await site.create("source", {"cqs:pool": "true"}, account)
            for account in (site.shell.account, OTHER_ACCOUNT)
        ]
        await store_delayed(site, pools[0], f"{TEXT} 1", MINUTE_MS)
        await site.send(pools[0], f"{TEXT} 0", group=GROUP)
        site.bench.clock.advance_ms(HOUR_MS)
        await site.lose_cache(pools[0])

        assert await kind.move(site, *pools)

        assert await site.drain(pools[1]) == list_texts(2)

    @obeying(Rule.FIXED)
    async def test_what_arrives_during_the_move_stays(self, site, kind, monkeypatch):
        source, target = (
            await kind.create_source(site, is_ordered=True),
            await kind.create_target(site, is_ordered=True),
        )
        await site.send(source, *list_texts(3), group=GROUP)
        after_arrivals(site, monkeypatch, target, lambda: site.send(site.get(source), f"late {TEXT}", group=GROUP))

        await kind.move(site, source, target)

        assert await site.list_bodies(target) == list_texts(3)
        assert f"late {TEXT}" in await site.list_bodies(source)

    @obeying(Rule.RESUMES)
    @pytest.mark.parametrize("failing", ["the write", "the next write", "the delete"])
    async def test_a_repeat_goes_on_where_a_failure_has_stopped(self, site, kind, monkeypatch, failing):
        source, target = (
            await kind.create_source(site, is_ordered=True),
            await kind.create_target(site, is_ordered=True),
        )
        await site.send(source, *list_texts(5), group=GROUP)
        monkeypatch.setattr(limits, "IMPORT_ENTRIES_MAX", 2)

        async def refuse(*_):
            raise AccessDenied("made up by a test")

        with monkeypatch.context() as patch:

            async def begin_to_fail():
                if failing == "the write":
                    await refuse()
                for name in ("append", "move", *(["delete"] if failing == "the delete" else [])):
                    patch.setattr(site.bench.store, name, refuse)

            after_arrivals(site, patch, target, begin_to_fail)
            assert not await kind.move(site, source, target)
        assert 0 < len(await site.list_bodies(target)) < 5
        site.bench.clock.advance_ms(HOUR_MS)

        assert await kind.move(site, source, target)

        assert await site.drain(target) == list_texts(5)

    @obeying(Rule.TRUTHFUL)
    async def test_a_message_that_can_not_arrive_in_time_fails_the_move_and_is_not_lost(self, site, kind):
        source = await kind.create_source(site, is_ordered=False)
        target = await kind.create_target(site, is_ordered=False, retention_ms=DAY_MS)
        await site.send(source, TEXT, group=GROUP)
        await store_delayed(site, source, f"far {TEXT}", 3 * DAY_MS)

        assert not await kind.move(site, source, target)

        assert await site.list_bodies(target) == [TEXT]
        assert f"far {TEXT}" in await site.list_bodies(source)

    @obeying(Rule.OVERFILLS)
    async def test_a_full_target_takes_the_messages(self, site, kind):
        source = await kind.create_source(site, is_ordered=False)
        target = await kind.create_target(site, is_ordered=False, tags={"cqs:max-messages": "2"})
        await site.send(source, *list_texts(5), group=GROUP)

        assert await kind.move(site, source, target)

        assert sorted(await site.list_bodies(target)) == list_texts(5)

    @obeying(Rule.TASK)
    async def test_a_redrive_fails_at_a_full_target_and_its_repeat_moves_the_rest(self, site, kind):
        source = await kind.create_source(site, is_ordered=True)
        target = await kind.create_target(site, is_ordered=True, tags={"cqs:max-messages": "3"})
        await site.send(source, *list_texts(5), group=GROUP)

        results = [(await kind.move(site, source, target), await site.drain(target)) for _ in range(2)]

        assert results == [(False, list_texts(3)), (True, list_texts(2, 3))]
        assert [task.moved for task in await tasks.listed(site.bench.engine, source.arn, 10)] == [2, 3]

    @obeying(Rule.TASK)
    async def test_a_source_has_one_redrive_at_a_time(self, site, kind):
        source = await kind.create_source(site, is_ordered=False)
        target = await kind.create_target(site, is_ordered=False)
        await site.send(source, TEXT, group=GROUP)
        await tasks.start(site.bench.engine, source.arn, "", 0, wanted=EVERYTHING)

        assert not await kind.move(site, source, target)

        assert await site.list_bodies(target) == []

    @pytest.mark.parametrize("kind", [one for one in KINDS if one.has_consumers], ids=lambda one: one.name)
    async def test_a_redrive_fails_rather_than_overtake_a_message_in_flight(self, site, kind):
        source = await kind.create_source(site, is_ordered=True)
        target = await kind.create_target(site, is_ordered=True)
        await site.send(source, *list_texts(3), group=GROUP)
        await site.bench.receive(source, count_max=1)

        assert not await kind.move(site, source, target)

        assert (await site.list_bodies(source), await site.list_bodies(target)) == (list_texts(3), [])


class SwitchContract:
    """A FIFO queue deduplicates across a switch of its encryption, on every store."""

    @pytest.mark.parametrize("is_on_first", [False, True])
    async def test_equal_sends_before_and_after_a_switch_are_delivered_once(self, site, is_on_first):
        bench = site.bench
        queue = await site.create("switched.fifo", is_content_dedup=True, is_sse_asked=is_on_first)
        for is_on, bodies in ((is_on_first, "a"), (not is_on_first, "abb"), (is_on_first, "abc")):
            queue = await queues.change_settings(bench.engine, queue, {"is_sse_managed": is_on})
            for body in bodies:
                await bench.send_same(queue, body)
            bench.clock.advance_ms(MINUTE_MS)
        assert await site.drain(queue) == ["a", "b", "c"]

        bench.clock.advance_ms(limits.DEDUP_WINDOW_MS)
        await bench.send_same(queue, "b")
        assert await site.drain(queue) == ["b"]
