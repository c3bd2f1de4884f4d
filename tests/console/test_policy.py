"""Queue policies: the text and the builder."""

import json
from html import unescape

import pytest

from cqs.model.queue import Queue
from tests.console.desk import Desk, Seen
from tests.support.engine import ACCOUNT

pytestmark = pytest.mark.slow

POLICY_PAGE = f"/q/{ACCOUNT}/orders/policy"
OTHER = "111122223333"


@pytest.fixture
async def orders(desk: Desk) -> Queue:
    queue = await desk.bench.create("orders")
    await desk.get("/queues")
    return queue


def policy_of(desk: Desk, queue: Queue) -> str:
    return desk.bench.engine.registry.find(queue.key).settings.policy


def shown_on(page: Seen) -> str:
    return unescape(page.text.split('name="shown" value="')[1].partition('"')[0])


async def test_a_statement_is_built_listed_and_removed(desk: Desk, orders: Queue) -> None:
    fields: dict[str, str | list[str]] = {
        "label": "partner",
        "accounts": OTHER,
        "actions": ["SendMessage", "GetQueueUrl"],
    }

    added = await desk.post(f"{POLICY_PAGE}/add", fields)
    built = json.loads(policy_of(desk, orders))
    removed = await desk.post(f"{POLICY_PAGE}/remove", label="partner")

    assert "partner was added." in added.words
    assert built["Statement"][0]["Action"] == ["SQS:SendMessage", "SQS:GetQueueUrl"]
    assert "partner was removed." in removed.words
    assert policy_of(desk, orders) == ""


async def test_a_bad_policy_is_refused_with_the_reason_and_stays_typed(desk: Desk, orders: Queue) -> None:
    text = '{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "Soar", "Resource": "*"}}'

    page = await desk.post(POLICY_PAGE, policy=text)

    assert page.status == 422
    assert "Action 'Soar' is not of the form sqs:<name>" in page.words
    assert "Soar" in page.text
    assert policy_of(desk, orders) == ""


async def test_a_policy_that_somebody_else_changed_meanwhile_is_not_written_over(desk: Desk, orders: Queue) -> None:
    page = await desk.get(POLICY_PAGE)
    await desk.post(f"{POLICY_PAGE}/add", label="partner", accounts=OTHER, actions="SendMessage")
    kept = policy_of(desk, orders)
    text = kept.replace("partner", "friend")

    refused = await desk.post(POLICY_PAGE, policy=text, shown=shown_on(page))
    reloaded = await desk.post(POLICY_PAGE, policy=text, shown=shown_on(page))

    assert refused.status == reloaded.status == 422
    assert "Somebody else has changed this queue meanwhile" in reloaded.words
    assert policy_of(desk, orders) == kept


async def test_a_policy_is_checked_while_it_is_typed(desk: Desk, orders: Queue) -> None:
    good = '{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}}'

    assert "A policy of 1 statement." in (await desk.post(f"{POLICY_PAGE}/check", policy=good)).words
    assert "Reason" in (await desk.post(f"{POLICY_PAGE}/check", policy="{")).words
    assert "over max allowed size" in (await desk.post(f"{POLICY_PAGE}/check", policy="x" * 9_000)).words
    assert policy_of(desk, orders) == ""
