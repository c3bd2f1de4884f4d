"""The gauge of kept copies holds for as long as they wait for a subscription."""

from types import SimpleNamespace

import pytest

from cqs.errors import StoreUnavailable
from cqs.node import kept_counts
from cqs.service.topics import subscriptions
from cqs.telemetry.metrics.node import NodeMetrics
from tests.protocol.measured import measured
from tests.support.moves import redrive
from tests.unit.service.topics.publishing import create_topic, publish, recover, subscribe


async def scrape_kept(node) -> dict[str, float]:
    await node.sample()
    node.bench.engine.metrics.kept_copies = await kept_counts.count(node.bench.engine)
    return {name: value for name, value in (await node.scrape()).items() if name.startswith("cqs_topic_kept")}


@pytest.mark.parametrize(("places", "label"), [(500, "news"), (0, "_other")])
async def test_copies_are_counted_until_they_are_sent_again_or_wait_for_nobody(places: int, label: str) -> None:
    async with measured(NodeMetrics(places=places)) as node:
        bench, series = node.bench, f'cqs_topic_kept_copies{{topic="{label}"}}'
        topic = await create_topic(bench)
        mended, ended = await subscribe(bench, topic, "mended"), await subscribe(bench, topic, "ended")
        await publish(bench, topic, "one", "two")
        bench.clock.advance_ms(3_600_000)
        assert await scrape_kept(node) == {series: 4}

        await bench.create("mended")
        await redrive(recover(bench, topic, mended))
        assert await scrape_kept(node) == {series: 2}

        await subscriptions.unsubscribe(bench.engine, topic, ended.id)
        assert await scrape_kept(node) == {}


async def test_a_topic_that_can_not_be_read_keeps_its_count_and_holds_up_no_other(monkeypatch) -> None:
    async with measured(NodeMetrics()) as node:
        bench, find = node.bench, kept_counts.topics.find
        both = [await create_topic(bench, name) for name in ("bad", "good")]

        async def find_good(engine, key):
            if key.name == "bad":
                raise StoreUnavailable("away")
            return await find(engine, key)

        for topic in both:
            await subscribe(bench, topic, "absent")
        for expected in ([1, 1], [1, 2]):
            for topic in both:
                await publish(bench, topic, "one")
            await scrape_kept(node)
            assert [bench.engine.metrics.kept_copies[topic.key] for topic in both] == expected
            monkeypatch.setattr(kept_counts, "topics", SimpleNamespace(find=find_good))
