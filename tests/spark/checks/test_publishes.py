"""Publishes in the audit. A real engine writes the journal; faults are planted in it."""

import asyncio
import json
from pathlib import Path
from unittest import mock

import pytest
from msgspec.structs import replace

from cqs.errors import OutcomeUnknown, StoreUnavailable
from cqs.model.message import Attribute
from cqs.model.queue import Redrive
from spark_jobs.audit import Rules, audit
from spark_jobs.checks.findings import Kind, Totals
from spark_jobs.checks.publishes import Publishes
from spark_jobs.checks.verdict import State
from spark_jobs.checks.window import Window
from spark_jobs.journal.integrity import Gap, GapKind, Integrity
from spark_jobs.report.page import write_report
from tests.spark import streams
from tests.spark.golden import store_rows
from tests.spark.verdicts import decide
from tests.support.moves import redrive
from tests.support.waiting import yield_until
from tests.unit.service.moves.dead_letters import bury
from tests.unit.service.topics.publishing import create_topic, recover
from tests.unit.service.webhooks.posting import Calls, add_webhook, find_backlog, settle
from tests.unit.telemetry.journal.publishing import Publishing, arn_of

POOL = {"cqs:pool": "true"}
KEYED = {"attributes": (Attribute("cqs.key", "String", b"k"),)}
GAP = Gap(GapKind.MISSING, "n", "i", "p", 12, 1, 2)


@mock.patch("cqs.service.topics.kept.COUNT_MAX", 0)
async def play(run):
    """Every way in which a queue may have a copy; none is kept. Returns the first publish with a dropped copy."""
    await run.start()
    for name, tags in (("plain", {}), ("sharded", {"cqs:shards": "4"}), ("pool", POOL), ("dead", {})):
        await run.create(name, tags)
    for name in ("plain", "sharded", "pool", "absent"):
        await run.subscribe("news", name)
    await run.subscribe("news", "gone", dead_letters="dead")
    first = await run.publish("news", **KEYED)
    await run.publish("news", **KEYED)

    await run.subscribe("quiet", "plain", FilterPolicy='{"colour": ["red"]}')
    await run.publish("quiet")

    await run.create("orders.fifo")
    await run.subscribe("orders.fifo", "orders.fifo")
    run.bench.store.fail("confirm", StoreUnavailable("disk full"))
    with pytest.raises(OutcomeUnknown, match="could not be recorded"):
        await run.publish("orders.fifo", group="g", dedup_id="1")
    for _ in range(2):
        await run.publish("orders.fifo", group="g", dedup_id="1")

    await run.create("failed", POOL)
    await run.create("jobs", redrive=Redrive(arn_of("failed"), 1))
    await run.subscribe("jobs", "jobs")
    moved = await run.publish("jobs", **KEYED)
    await bury(run.bench, run.queues["jobs"])
    await run.subscribe("failed", "failed")
    assert (await run.publish("failed", **KEYED)).copies[0].message_id == moved.copies[0].message_id
    await run.drain()
    return first


@pytest.mark.extended
def test_every_copy_is_proven_and_dropped_ones_are_named(spark, tmp_path):
    run, output = Publishing(tmp_path / "journal"), tmp_path / "audit"
    first = asyncio.run(play(run))
    run.journal.finish()

    found = audit(spark, [str(run.folder)], str(output), Rules())
    page = Path(write_report(found, str(output), title="topics", command="")).read_text()
    live = streams.run(spark, run.folder, output=tmp_path / "live")

    assert (found.verdict.state, found.verdict.lost) == (State.PROVEN, 0)
    counts, dropped = found.verdict.reasons[1:]
    assert counts == "6 publishes, of which 1 matched no subscription: 9 copies delivered, 2 dead-lettered, 2 dropped"
    assert dropped.startswith(
        f"2 copies dropped for {arn_of('absent')} (first: publish {first.message_id} to {arn_of('news', 'sns')}): "
    )
    figures = json.loads((output / "report.json").read_text())["publishes"]
    assert (figures["duplicate"], figures["dropped"], figures["not_sent"]) == (1, 2, [])
    assert [(row["endpoint"], row["publish_id"]) for row in figures["drops"]] == [(arn_of("absent"), first.message_id)]
    assert arn_of("absent") in page.partition("<h3>Dropped copies</h3>")[2]
    assert live["verdict"]["state"] == "proven"
    assert {row["queue"] for row in live["queues"]} == set(run.queues)


async def plant(run):
    """Returns when the window begins, and the two publishes in it whose copies are not where they should be."""

    async def publish_falsely(**changes):
        """The copy goes to the queue `plain`, and is reported with these changes."""
        with mock.patch.object(run.journal, "published") as published:
            one = await run.publish("plain")
        run.journal.published(published.call_args.args[0], [replace(one, copies=(replace(one.copies[0], **changes),))])
        return one

    await play(run)
    await run.subscribe("plain", "plain")
    await publish_falsely(queue=run.queues["sharded"])
    run.clock.advance_ms(10)
    since_ms = run.clock.now_ms() + 1
    await publish_falsely()  # Sent before the window, and acknowledged in it.
    elsewhere = await publish_falsely(queue=run.queues["dead"])
    unsent = await publish_falsely(message_id=run.message().message_id)
    await run.drain()
    await run.publish("plain")
    (lost,) = await run.bench.stored(run.queues["plain"])
    await run.bench.store.delete(run.queues["plain"], [lost.address])
    return since_ms, elsewhere, unsent


@pytest.mark.extended
def test_copies_that_were_not_sent_or_were_lost_in_a_window_are_violations(spark, tmp_path):
    run, output = Publishing(tmp_path / "journal"), str(tmp_path / "audit")
    since_ms, elsewhere, unsent = asyncio.run(plant(run))
    run.journal.finish()
    rules = Rules(has_all_nodes=True, window=Window(since_ms, run.clock.now_ms(), run.clock.now_ms()))

    found = audit(spark, [str(run.folder)], output, rules, store_rows(spark, []))
    page = Path(write_report(found, output, title="topics", command="")).read_text()

    first, second = (f"publish {one.message_id} to {arn_of('plain', 'sns')}" for one in (elsewhere, unsent))
    assert (found.verdict.state, found.verdict.lost) == (State.VIOLATED, 1)
    assert [(row["queue"], row["detail"]) for row in found.publishes.not_sent] == [("dead", first), ("plain", second)]
    reason = f"2 copies of publishes were acknowledged and not sent (first: {first}, for the queue dead)"
    assert reason in found.verdict.reasons
    assert found.publishes.acknowledged == 4
    assert second in page.partition("<h2>Topics</h2>")[2]


@pytest.mark.parametrize(
    ("integrity", "state"),
    [
        (Integrity(), State.VIOLATED),
        (Integrity(gaps=[GAP]), State.UNPROVEN),
        (Integrity(before=[GAP]), State.UNPROVEN),
        (Integrity(sampled=10), State.UNPROVEN),
    ],
)
def test_missing_events_may_explain_a_copy_without_a_send_and_a_missing_node_does_not(integrity, state):
    totals = Totals(acknowledged=5, found={Kind.NOT_SENT.value: 1}, signs={"silent": 1})
    counts = {
        "acknowledged": 6,
        "unmatched": 0,
        "duplicate": 0,
        "delivered": 6,
        "dead_lettered": 0,
        "kept": 0,
        "dropped": 0,
    }
    publishes = Publishes(**counts, topics=[], drops=[], not_sent=[{"detail": "publish p to t", "queue": "q"}])

    verdict = decide(totals, integrity, is_drained=True, publishes=publishes)

    assert verdict.state is state
    assert any("not sent (first: publish p to t, for the queue q)" in reason for reason in verdict.reasons)


async def keep(run):
    """One kept copy is sent again and received. Returns the other, as the store has it."""
    await run.start()
    for name in ("late", "absent"):
        await run.subscribe("news", name)
    absent, late = sorted((await run.publish("news")).copies, key=lambda one: one.subscription.endpoint)
    await run.create("late")
    (topic,) = await run.bench.store.list_topics()
    await redrive(recover(run.bench, topic, late.subscription))
    await run.drain()
    return [(absent.queue, one) for one in await run.bench.stored(absent.queue)]


@pytest.mark.extended
@pytest.mark.parametrize(("count", "state"), [(1, State.PROVEN), (0, State.VIOLATED)])
def test_a_kept_copy_is_lost_only_if_the_store_lacks_it(spark, tmp_path, count, state):
    run = Publishing(tmp_path / "journal")
    stored = store_rows(spark, asyncio.run(keep(run))[:count])
    run.journal.finish()

    found = audit(spark, [str(run.folder)], str(tmp_path / "audit"), Rules(has_all_nodes=True, is_drained=True), stored)

    assert (found.verdict.state, found.verdict.lost, found.publishes.kept) == (state, 1 - count, 2)


async def post(run):
    """One receiver takes a copy at its second call, and one takes none."""
    await run.start()
    await run.create("dead")
    bench, answers = run.bench, iter([503, 200])
    topic, calls = await create_topic(bench), Calls(bench, lambda url: next(answers) if "good" in url else 404)
    retries = {"numRetries": 1, "numNoDelayRetries": 1}
    webhooks = [
        await add_webhook(bench, topic, name, dead_letters="dead", healthyRetryPolicy=retries)
        for name in ("good", "bad")
    ]
    await run.publish("news")
    run.queues |= {one.endpoint: find_backlog(bench, topic, one) for one in webhooks}
    async with calls.sending(*[run.queues[one.endpoint] for one in webhooks]):
        await yield_until(lambda: len(calls) == 3)
        await settle()
    await run.drain()


@pytest.mark.extended
def test_deliveries_and_failures_of_webhooks_are_proven_and_listed(spark, tmp_path):
    run, output = Publishing(tmp_path / "journal"), str(tmp_path / "audit")
    asyncio.run(post(run))
    run.journal.finish()

    found = audit(spark, [str(run.folder)], output, Rules(has_all_nodes=True, is_drained=True), store_rows(spark, []))
    page = Path(write_report(found, output, title="topics", command="")).read_text()

    assert (found.verdict.state, found.verdict.lost, found.publishes.acknowledged) == (State.PROVEN, 0, 1)
    assert [row["endpoint"].partition(" (")[0] for row in found.publishes.webhooks] == [
        "http://bad.test",
        "http://good.test",
    ]
    names = "queued", "retried", "delivered", "dead_lettered", "reason"
    assert [[row[name] for name in names] for row in found.publishes.webhooks] == [
        [1, 0, 0, 1, "The receiver answered with status 404."],
        [1, 1, 1, 0, "The receiver answered with status 503."],
    ]
    assert found.verdict.reasons[-1].endswith("2 queued for webhooks, 1 failed call repeated")
    assert "http://bad.test (" in page.partition("<h3>Webhooks</h3>")[2]
