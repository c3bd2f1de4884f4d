"""The console's "Needs attention" and the alert rules agree on which queues are in trouble."""

import re
from collections import defaultdict
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from cqs.admin.queries import alarms, lasting
from cqs.model.jobs.worker_report import QUEUE as WORKERS_QUEUE
from cqs.model.limits import IN_FLIGHT_MAX
from cqs.model.queue import Redrive
from cqs.node.build import build_failure_finder
from cqs.node.statistics import Sampler, snapshot
from cqs.service import revisibility
from cqs.service.delete import delete
from cqs.service.send import MessageInput, send_batch
from cqs.telemetry.metrics.collector import scraped
from tests.console.desk import Desk, make_desk
from tests.protocol.measured import measured_bench
from tests.support.engine import no_pause, sleeping
from tests.support.needs import needs
from tests.unit.deploy.alert_cases import Case, build_test, check_rules
from tests.unit.deploy.monitoring import PROMETHEUS, SERIES, alerts, metrics_of

MINUTE_MS, HOUR_MS = 60_000, 3_600_000
LASTING, RECENT = f"{lasting.LASTING_MINUTES}m", f"{lasting.RECENT_MINUTES}m"
THRESHOLDS = {
    "CqsQueueStalled": ["(cqs_stalled_seconds) > 0"],
    "CqsMessagesDamaged": ["(cqs_messages_damaged) > 0"],
    "CqsNobodyPolls": ["(cqs_unpolled_seconds) > 0", "for: 0m"],
    "CqsConsumerNeverDeletes": ["(cqs_consumers_not_deleting) > 0", "for: 0m"],
    "CqsConsumersFail": ['(cqs_messages_failing{queue!~".+[.]fifo"}) > 0', "for: 0m"],
    "CqsGroupsBlocked": ['(cqs_messages_failing{queue=~".+[.]fifo"}) > 0', "for: 0m"],
    "CqsPauseForgotten": [f"> {alarms.PAUSED_RETENTION_SHARE_MAX} * cqs_retention_seconds"],
    "CqsOldestMessageNearRetention": [f"> {alarms.RETENTION_SHARE_MAX} * cqs_retention_seconds"],
    "CqsMessagesExpired": [f'{{queue!="{WORKERS_QUEUE}"}} > 0'],
    "CqsQueueFull": [f"increase(cqs_messages_refused_total[{RECENT}]) > 0", "for: 0m"],
    "CqsOldestMessageOld": [
        f"age_seconds > {lasting.AGE_S_MAX} ",
        f"[{RECENT}]) < {lasting.AGEING_SHARE_MIN} * {60 * lasting.RECENT_MINUTES})",
        f"for: {LASTING}",
    ],
    "CqsBacklogGrows": [
        f"[{LASTING}])) > {lasting.GROWTH_MAX} ",
        f"> {lasting.SENT_PER_DELETED_MAX} * sum",
        f"for: {LASTING}",
    ],
    "CqsInFlightNearLimit": [f"> {alarms.IN_FLIGHT_SHARE_MAX} * {IN_FLIGHT_MAX}\n"],
    "CqsShardsAtCap": ["(cqs_shards_at_cap) == 1"],
    "CqsShardsNeedServers": ["(cqs_shards_need_servers) == 1"],
    "CqsDeadLetters": ["cqs_messages_visible > 0 "],
    "CqsDeadLettersGrow": [f"[{RECENT}])) > {alarms.DEAD_LETTERED_MAX}\n"],
}
"""What each rule about queues must say to match the console. A new rule needs an alarm, and then a row here."""


def test_every_rule_about_queues_has_the_threshold_of_the_console() -> None:
    rules = {rule.split()[0]: rule for rule in (PROMETHEUS / "alerts.yml").read_text().split("- alert: ")[1:]}
    of_queues = {
        name
        for name, expression in alerts()
        if "$labels.queue" in rules[name] and any(metric in SERIES for metric in metrics_of(expression))
    }

    assert of_queues == THRESHOLDS.keys()
    assert [(name, part) for name, parts in THRESHOLDS.items() for part in parts if part not in rules[name]] == []


@pytest.fixture
async def desk() -> AsyncIterator[Desk]:
    made = await make_desk(bench=await measured_bench())
    yield made
    await made.client.close()


TROUBLES = {
    "CqsConsumersFail": {"failing": r": consumers keep failing on 1 message\. .*queue had \d+ receives and no delete"},
    "CqsGroupsBlocked": {"blocked.fifo": " has 1 blocked group: the first message of “g” was received 85 times"},
    "CqsOldestMessageOld": {
        "hung": r": its oldest message is [^.]+ old\. A consumer may hang: 1 message is in flight",
        "flooded": r": its oldest message is [^.]+ old\. Consumers fail, hang or do not keep up",
    },
    "CqsBacklogGrows": {"flooded": " is growing by"},
    "CqsDeadLettersGrow": {"poisoned": r" has moved \d+ messages"},
    "CqsDeadLetters": {"dead": r": \d+ dead letters"},
    "CqsPauseForgotten": {"forgotten": " is still paused"},
    "CqsOldestMessageNearRetention": {"forgotten": ": its oldest message expires in"},
}
"""By alert, the queues for which it fires at the end, each with the words that follow its name in the console."""
MINUTES = 85


@pytest.mark.slow
@needs("promtool")
async def test_both_name_the_troubled_queues_and_spare_the_healthy(desk: Desk, tmp_path: Path) -> None:
    bench, engine = desk.bench, desk.bench.engine
    names = ("failing", "blocked.fifo", "hung", "flooded", "dead", "busy")
    failing, blocked, hung, flooded, dead, busy = [await bench.create(name) for name in names]
    poisoned = await bench.create("poisoned", redrive=Redrive(dead.arn, 1))
    delaying = await bench.create("delaying", delay_ms=15 * MINUTE_MS)
    scheduled = await bench.create("scheduled", {"cqs:pool": "true"})
    paused = await bench.create("paused", {"cqs:paused": "true"})
    forgotten = await bench.create("forgotten", {"cqs:paused": "true"}, retention_ms=90 * MINUTE_MS)
    for queue in (failing, blocked, blocked, hung, forgotten):
        await bench.send(queue, "job")
    await bench.receive(hung, visibility_ms=10 * HOUR_MS)
    sampler, series, held = Sampler(engine), defaultdict(lambda: ["_"] * MINUTES), []

    for minute in range(MINUTES):
        for queue, delivery in held:
            await delete(engine, queue, delivery.handle)
        for queue, count in ((flooded, 10), (paused, 10), (busy, 10), (poisoned, 2), (delaying, 1)):
            await bench.send_batch(queue, *"m" * count)
        await send_batch(engine, scheduled, [MessageInput("m", delay_ms=62 * MINUTE_MS, group="a")], "sender")
        await revisibility.step(engine)
        for queue in (failing, blocked, poisoned):
            await bench.receive(queue, 1 if queue is blocked else 10)
        held = [
            (queue, one) for queue in (busy, delaying, scheduled) for one in await bench.receive(queue, 10, HOUR_MS)
        ]
        held += [(flooded, one) for one in await bench.receive(flooded, 1, HOUR_MS)]
        await sampler.sample()
        await sleeping(engine, no_pause, build_failure_finder(engine).step())
        text, _ = scraped(engine.metrics, await snapshot(engine), "")
        for name, value in re.findall(r"^(\w+(?<!_bucket)\{.*queue=.*\}) (.+)", text.decode(), re.MULTILINE):
            series[name][minute] = value
        bench.clock.advance_ms(MINUTE_MS if minute < MINUTES - 1 else 0)

    assert scheduled in [queue for queue, _ in held]
    told = (await desk.get("/")).words
    for queues in TROUBLES.values():
        for name, words in queues.items():
            assert re.search(f" {name}{words}", told), told
    assert "paused is paused until" in told
    assert f"Needs attention {sum(map(len, TROUBLES.values())) + 1} " in told, told
    inputs = {name: " ".join(values) for name, values in series.items()}
    test = build_test("", Case(inputs, {}))
    firing = [f'{{alertname="{alert}", queue="{queue}"}}' for alert, queues in TROUBLES.items() for queue in queues]
    early = [labels for labels in firing if re.search("ConsumersFail|GroupsBlocked", labels)]
    firing += [f'{{alertname="CqsOldestMessageOld", queue="{queue.name}"}}' for queue in (failing, blocked)]
    test["promql_expr_test"] = [
        {
            "expr": 'count by (alertname, queue) (ALERTS{alertstate="firing", queue=~"failing|blocked.fifo"})',
            "eval_time": "15m",
            "exp_samples": [{"labels": labels, "value": 1} for labels in early],
        },
        {
            "expr": 'count by (alertname, queue) (ALERTS{alertstate="firing", queue!=""})',
            "eval_time": f"{MINUTES - 1}m",
            "exp_samples": [{"labels": labels, "value": 1} for labels in firing],
        },
    ]
    check_rules(tmp_path, [(THRESHOLDS.keys(), test)])


async def test_blocked_groups_are_above_the_charts_within_15_minutes(desk: Desk) -> None:
    bench = desk.bench
    queue = await bench.create("orders.fifo", visibility_ms=5 * MINUTE_MS)
    await bench.send(queue, "poison", "waits", group="<b>shop</b>")
    for _ in range(14):
        await revisibility.step(bench.engine)
        await bench.receive(queue)
        bench.clock.advance_ms(MINUTE_MS)
        await sleeping(bench.engine, no_pause, build_failure_finder(bench.engine).step())

    assert "orders.fifo has 1 blocked group: the first message of “<b>shop</b>”" in (await desk.get("/")).words
    page = await desk.get(f"/q/{queue.account}/{queue.name}")
    assert re.search("Blocked groups .* <b>shop</b> 3 .*Messages in flight .*Charts", page.words), page.words
