"""A real Prometheus scrapes a running server, and its query API returns what happened there."""

import json
import re
import time
from functools import partial
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.request import urlopen

import pytest

from tests.integration.certificates import make_certificate, tls_flags
from tests.integration.process import Served, serving
from tests.integration.prometheus import Prometheus, prometheus
from tests.support.needs import needs
from tests.support.waiting import wait_until
from tests.unit.deploy.monitoring import FIRST_SCREEN, LINES_MAX, PANELS

pytestmark = pytest.mark.slow

WAIT_S_MAX = 120.0


eventually = partial(wait_until, within_s=WAIT_S_MAX, ignoring=(URLError, ConnectionError, TimeoutError), pause_s=0.2)
"""Prometheus takes some time to start, and a scrape may fail on a busy machine."""


def fill(server: Served) -> None:
    """Creates two queues; one is the other's dead-letter queue and has a message."""
    for name in ("orders", "dead"):
        server.call("CreateQueue", QueueName=name)
    orders, dead = (f"{server.endpoint}/000000000000/{name}" for name in ("orders", "dead"))
    policy = json.dumps({"deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:dead", "maxReceiveCount": 1})
    server.call("SetQueueAttributes", QueueUrl=orders, Attributes={"RedrivePolicy": policy})
    for body in ("poison", "one", "two", "three"):
        server.call("SendMessage", QueueUrl=orders, MessageBody=body)
    server.call("ReceiveMessage", QueueUrl=orders, VisibilityTimeout=0)
    (message,) = server.call("ReceiveMessage", QueueUrl=orders)["Messages"]
    server.call("DeleteMessage", QueueUrl=orders, ReceiptHandle=message["ReceiptHandle"])
    server.call("ReceiveMessage", QueueUrl=dead, VisibilityTimeout=0)


@pytest.mark.extended
@needs("prometheus")
def test_prometheus_scrapes_the_server_and_evaluates_the_alerts(tmp_path: Path) -> None:
    with serving("--data-dir", str(tmp_path / "cqs")) as server:
        fill(server)
        with prometheus(tmp_path, server.endpoint) as prom:
            eventually(lambda: facts(prom) == FACTS, explain=lambda: facts(prom))
            eventually(lambda: pending(prom) >= {"CqsDeadLetters"})
            eventually(lambda: {rule["health"] for rule in rules(prom)} == {"ok"}, explain=lambda: rules(prom))


@pytest.mark.extended
@needs("prometheus")
def test_prometheus_scrapes_a_server_with_tls(tmp_path: Path) -> None:
    make_certificate(tmp_path)
    (tmp_path / "ca.pem").write_bytes((tmp_path / "cert.pem").read_bytes())
    with serving("--in-memory", *tls_flags(tmp_path)) as server, prometheus(tmp_path, server.endpoint) as prom:
        eventually(lambda: prom.values("cqs_build_info") == {"": 1}, explain=lambda: prom.ask("targets"))


@pytest.mark.extended
@needs("prometheus")
def test_the_alerts_on_age_fire_for_failing_and_held_messages(tmp_path: Path) -> None:
    with serving("--testing") as server:

        def create(name: str, **attributes: str) -> str:
            attributes["MessageRetentionPeriod"] = "8000"
            return server.call("CreateQueue", QueueName=name, Attributes=attributes)["QueueUrl"]

        def hold(url: str) -> str:
            return server.call("ReceiveMessage", QueueUrl=url, VisibilityTimeout=36_000)["Messages"][0]["ReceiptHandle"]

        def send(url: str, count: int, **more: str) -> None:
            for _ in range(count):
                server.call("SendMessage", QueueUrl=url, MessageBody="job", **more)

        failing, held, head = create("failing"), create("held"), create("head.fifo", FifoQueue="true")
        send(failing, 32)
        send(head, 1, MessageGroupId="g", MessageDeduplicationId="1")
        for url, count in [(failing, 32), (head, 1)] * 3:
            for handle in [hold(url) for _ in range(count)]:
                server.call("ChangeMessageVisibility", QueueUrl=url, ReceiptHandle=handle, VisibilityTimeout=0)
        send(failing, 20)
        send(held, 1)
        hold(held)
        urlopen(f"{server.endpoint}/_cqs/advance?seconds=7200", data=b"", timeout=60).close()
        send(create("healthy"), 1)

        with prometheus(tmp_path, server.endpoint, is_hurried=True) as prom:
            firing = partial(prom.values, 'count by (queue) (ALERTS{alertname=~"CqsOldest.*",alertstate="firing"})')
            eventually(lambda: firing() == {"failing": 2, "held": 2, "head.fifo": 2}, explain=firing)
            server.call("PurgeQueue", QueueUrl=held)
            eventually(lambda: firing() == {"failing": 2, "head.fifo": 2}, explain=firing)


def draw(prom: Prometheus, panel: dict[str, Any]) -> list[dict[str, Any]]:
    """Returns the series that Grafana would get for a panel, with all queues and nodes chosen."""
    series, now_s = [], time.time()
    for target in panel["targets"]:
        query = re.sub(r"\$(queue|instance)", ".*", target["expr"])
        query = query.replace("$__rate_interval", "5s").replace("$__range", "60s")
        span = {} if target.get("instant") else {"start": str(now_s - 60), "end": str(now_s), "step": "1"}
        series += prom.ask("query_range" if span else "query", query=query, **span)["result"]
    return series


@pytest.mark.extended
@needs("prometheus")
def test_the_dashboard_shows_one_server_with_many_queues(tmp_path: Path) -> None:
    with serving("--data-dir", str(tmp_path / "cqs")) as server:
        fill(server)
        for number in range(30):
            url = server.call("CreateQueue", QueueName=f"queue-{number}")["QueueUrl"]
            server.call("SendMessage", QueueUrl=url, MessageBody="job")
        with prometheus(tmp_path, server.endpoint, is_hurried=True) as prom:
            first = {panel["title"]: partial(draw, prom, panel) for panel in FIRST_SCREEN}
            eventually(lambda: "CqsDeadLetters" in {one["metric"]["alertname"] for one in first["Alerts"]()})

            assert [title for title, ask in first.items() if not ask()] == ["All accounted for until", "Lost messages"]
            assert [one["value"][1] for one in first["Status"]()] == ["2"]
            assert [one["metric"]["queue"] for one in first["Worst queue"]()] == ["orders"]
            assert [panel["title"] for panel in PANELS if len(draw(prom, panel)) > LINES_MAX] == []


FACTS = {
    "up": {"": 1},
    "sent": {"orders": 4, "dead": 0, "_other": 0},
    "deleted": 1,
    "moved": 1,
    "visible": {"orders": 2, "dead": 1},
    "is a dead-letter queue": {"dead": 1},
    "requests": {"": 4},
    "has commits": True,
    "has a size": True,
    "has a disk": True,
    "size of messages": len("poisononetwothree"),
    "version": {"": 1},
}


def facts(prom: Prometheus) -> dict[str, object]:
    """What it knows of the two queues of `fill`."""
    visible = prom.values("cqs_messages_visible")
    return {
        "up": prom.values('up{job="cqs"}'),
        "sent": prom.values("cqs_messages_sent_total"),
        "deleted": prom.values("cqs_messages_deleted_total").get("orders"),
        "moved": prom.values("cqs_messages_dead_lettered_total").get("orders"),
        "visible": {name: visible.get(name) for name in ("orders", "dead")},
        "is a dead-letter queue": prom.values("cqs_dead_letter_queue"),
        "requests": prom.values('sum(cqs_requests_total{action="SendMessage",code="ok"})'),
        "has commits": prom.values("sum(cqs_commit_jobs_sum)").get("", 0) >= 5,
        "has a size": prom.values("cqs_store_size_bytes").get("", 0) > 4_096,
        "has a disk": 0 < prom.values("cqs_disk_free_bytes / cqs_disk_size_bytes").get("", 0) < 1,
        "size of messages": prom.values("cqs_message_size_bytes_sum").get("orders"),
        "version": prom.values("cqs_build_info"),
    }


def rules(prom: Prometheus) -> list[dict[str, Any]]:
    return [rule for group in prom.ask("rules")["groups"] for rule in group["rules"]]


def pending(prom: Prometheus) -> set[str]:
    """Returns the alerts whose expression is true."""
    return {rule["name"] for rule in rules(prom) if rule["state"] in ("pending", "firing")}
