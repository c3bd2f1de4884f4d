"""Webhooks and e-mail subscriptions on the pages of topics, and who may see their URLs and copies."""

import json

import pytest

from cqs.admin.console import About
from cqs.model.identity import Role
from cqs.model.topic import Copy, CopyOutcome
from cqs.node.statistics import Sampler
from cqs.service.message_rules import MessageInput
from cqs.service.send import send_batch
from cqs.service.topics import topics
from tests.console.dead_letter_helpers import move_ended
from tests.console.desk import make_desk
from tests.console.hostile import let_through
from tests.console.topic_helpers import EVENTS, OTHER, RAW, make_topic, write_policy
from tests.protocol.measured import measured_bench
from tests.support.engine import ACCOUNT, make_bench
from tests.support.subscribers import (
    FAILURE,
    LOOPBACK,
    MASKED,
    PASSWORD,
    PLAIN,
    URL,
    count_backlog,
    fail,
    keep,
    subscribe,
)
from tests.unit.telemetry.journal.publishing import Publishing

pytestmark = pytest.mark.slow


@pytest.fixture
async def desk(request):
    mode = getattr(request, "param", "open")
    made = await make_desk(about=About(mode=mode), bench=await measured_bench(tuning=LOOPBACK))
    yield made
    await made.client.close()


async def test_a_url_is_subscribed_asked_again_and_unsubscribed_without_showing_a_secret(desk):
    engine, policy = desk.bench.engine, '{"healthyRetryPolicy": {"numRetries": 7}}'
    await make_topic(engine, "events", {})

    pages = [await desk.post(EVENTS, queue=URL, DeliveryPolicy=policy), await desk.post(EVENTS, queue=URL)]
    (topic,) = await topics.list_all(engine)
    (webhook,) = topic.subscriptions
    assert f"{MASKED} http pending It is not confirmed. envelope" in pages[0].words
    assert "This webhook is subscribed already" in pages[1].words
    assert (webhook.password, await count_backlog(engine, topic, webhook)) == (PASSWORD, 1)

    pages.append(await desk.get(f"{EVENTS}/subscription?id={webhook.id}"))
    assert policy in pages[-1].words and "Ask again to confirm" in pages[-1].words
    pages.append(await desk.post(f"{EVENTS}/ask?id={webhook.id}"))
    assert await count_backlog(engine, topic, webhook) == 2
    pages += [await desk.get("/"), await desk.post(f"{EVENTS}/unsubscribe?id={webhook.id}"), await desk.get("/changes")]
    assert f"events can't deliver: {MASKED} is not confirmed" in pages[-3].words
    assert "The webhook was unsubscribed" in pages[-2].words and "No subscriptions" in pages[-2].words
    assert f"http {webhook.id}" in pages[-1].words and MASKED not in pages[-1].words
    assert not any(secret in page.text for page in pages for secret in (PASSWORD, webhook.token))


async def test_the_delivery_policy_is_shown_as_it_applies_and_is_changed(desk):
    engine, own = desk.bench.engine, '{"healthyRetryPolicy": {"numRetries": 7, "minDelayTarget": 2}}'
    defaults = '{"http": {"defaultThrottlePolicy": {"maxReceivesPerSecond": 5}}}'
    webhook = await subscribe(engine, await make_topic(engine, "events", {}, DeliveryPolicy=defaults), URL)
    path, form = f"{EVENTS}/subscription?id={webhook.id}", {"FilterPolicyScope": "MessageAttributes"}

    assert "Not done" in (await desk.post(path, form, DeliveryPolicy="{")).words
    assert "The subscription was saved" in (await desk.post(path, form, DeliveryPolicy=own)).words
    assert "Nothing had changed" in (await desk.post(path, form)).words
    assert "Retries 7, after 2 to 20 s each Calls a second at most 5" in (await desk.get(path)).words
    await desk.post(path, form, DeliveryPolicy="")
    assert "Retries 3, after 20 s each" in (await desk.get(path)).words


@pytest.mark.parametrize(
    ("form", "told"),
    [
        ({"queue": f"https://me:{PASSWORD}@hooks.invalid/"}, "webhook_hosts"),
        ({"queue": f"http://me:a/{PASSWORD}@127.0.0.1:1/"}, "A URL needs a host"),
        ({"queue": f"ftp://me:{PASSWORD}@127.0.0.1:1/"}, "protocol"),
        ({"queue": URL.removeprefix("http://")}, "begins with http://"),
        ({"queue": "ops@example.org"}, "cqs topic subscribe"),
        ({"queue": MASKED}, "in place of the asterisks"),
        ({"queue": URL, "DeliveryPolicy": "{"}, "not valid JSON"),
        ({"queue": "orders", "DeliveryPolicy": "{}"}, "Only a webhook"),
    ],
)
async def test_a_refused_webhook_is_explained_without_its_password(desk, form, told):
    topic = await make_topic(desk.bench.engine, "events", {})

    page = await desk.post(EVENTS, form)

    assert told in page.words.partition("Not done.")[2][:300]
    assert PASSWORD not in page.text + (await desk.get("/changes")).text
    assert await topics.list_all(desk.bench.engine) == [topic]


async def test_failure_waiting_copies_and_publishes_are_shown(desk):
    engine = desk.bench.engine
    await desk.bench.create("orders")
    topic = await make_topic(engine, "events", {"orders": {}})
    webhook, address = await subscribe(engine, topic, URL), await subscribe(engine, topic, "ops@example.org")
    await subscribe(engine, topic, PLAIN + "?<script>", is_pending=True)
    await fail(engine, topic, webhook)

    trial, report = [await desk.post(f"{EVENTS}/{action}", body="x") for action in ("match", "publish")]
    page = await desk.get(EVENTS)

    assert "matches 2 of 4" in trial.words and MASKED in trial.words
    assert "1 of 2 copies delivered, 1 queued for webhooks" in report.words and f"{MASKED} queued" in report.words
    assert f"{MASKED} http failing It fails: {FAILURE} 2 waiting" in page.words
    assert "ops@example.org email pending This server sends no e-mail" in page.words
    assert "Webhooks had 1 copy queued and 0 retries" in page.words and not let_through(page.text)
    overview = (await desk.get("/")).words
    assert f"can't deliver: {MASKED} fails: {FAILURE} " in overview and "example.org" not in overview
    for one in (webhook, address):
        assert "Only a pending webhook" in (await desk.post(f"{EVENTS}/ask?id={one.id}")).words


async def test_a_subscription_says_how_many_copies_go_with_it(desk):
    engine = desk.bench.engine
    topic = await make_topic(engine, "events", {})
    webhook = await subscribe(engine, topic, URL)
    path = f"{EVENTS}/unsubscribe?id={webhook.id}"
    assert "gives up" not in (await desk.get(path)).words

    await fail(engine, topic, webhook)
    assert "Unsubscribing gives up 1 waiting copy" in (await desk.get(path)).words


async def test_kept_copies_and_dead_letters_are_queued_again(desk):
    engine, dead = desk.bench.engine, await desk.bench.create("dead")
    topic = await make_topic(engine, "events", {})
    redrive = {"RedrivePolicy": json.dumps({"deadLetterTargetArn": dead.arn})}
    webhook = await subscribe(engine, topic, URL, RAW | redrive)
    await keep(engine, topic, webhook, "tea")
    await send_batch(engine, dead, [MessageInput("coffee")], ACCOUNT)

    await Sampler(engine).sample()
    overview = (await desk.get("/")).words
    assert "Ready 1 In flight 0" in overview and "Queues 1 " in overview  # only `dead`, as in the list
    assert "1 kept" in (await desk.get(EVENTS)).words
    assert f"{FAILURE} tea" in (await desk.get(f"{EVENTS}/kept?id={webhook.id}")).words
    for source in ("", "dead-letters"):
        for is_stopped in (True, False):
            await desk.post(f"{EVENTS}/redrive?id={webhook.id}&source={source}")
            if is_stopped:
                await desk.post("/moves/task/stop", {"handle": engine.moves.active()[0].handle})
            assert (await move_ended(desk)).moved == (0 if is_stopped else 1)

    assert (await count_backlog(engine, topic, webhook), await desk.bench.stored(dead)) == (2, [])


async def test_only_its_owner_sees_the_copies_of_a_webhook_or_asks_it(desk):
    engine = desk.bench.engine
    topic = await make_topic(engine, "events", {})
    webhook = await subscribe(engine, topic, URL, owner=OTHER)
    pending = await subscribe(engine, topic, PLAIN, owner=OTHER, is_pending=True)
    await keep(engine, topic, webhook, "tea")
    await desk.add_user("alice", Role.OPERATOR)
    await desk.log_in("alice")

    page = await desk.get(EVENTS)

    assert MASKED in page.words and "1 kept" not in page.words
    assert (await desk.get(f"{EVENTS}/kept?id={webhook.id}")).status == 403
    for action, one in (("redrive", webhook), ("ask", pending)):
        assert "not a subscription of your account" in (await desk.post(f"{EVENTS}/{action}?id={one.id}")).words
        assert await count_backlog(engine, topic, one) == 0


@pytest.mark.parametrize("desk", ["enforced"], indirect=True)
@pytest.mark.parametrize(("account", "denied"), [(ACCOUNT, "ListSubscriptionsByTopic"), (OTHER, "DeleteTopic")])
async def test_the_overview_hides_a_url_from_those_who_may_not_read_the_subscriptions(desk, account, denied):
    engine = desk.bench.engine
    topic = await make_topic(engine, "events", {}, Policy=write_policy("Deny", f"sns:{denied}"))
    await fail(engine, topic, await subscribe(engine, topic, URL, owner=account))
    await desk.add_user("alice", Role.OPERATOR, account)
    await desk.log_in("alice")

    page = await desk.get("/")

    assert "events can't deliver: a webhook fails." in page.words
    assert "127.0.0.1:1/" not in page.text and FAILURE not in page.text


async def test_the_journal_tells_each_outcome_of_a_webhook_without_its_url(tmp_path):
    run, desk = Publishing(tmp_path), await make_desk(about=About(journal=tmp_path))
    run.engine = (await make_bench(clock=run.clock, listener=run.journal, tuning=LOOPBACK)).engine
    topic = await make_topic(run.engine, "events", {})
    webhook, publish_id = await subscribe(run.engine, topic, URL), (await run.publish("events")).message_id
    for copy in (Copy(webhook, CopyOutcome.RETRIED, reason=FAILURE), Copy(webhook, CopyOutcome.DELIVERED)):
        run.journal.posted(topic, publish_id, copy)
    run.flush()
    await desk.bench.create("orders")

    page = await desk.get(f"/q/{ACCOUNT}/orders/messages/{publish_id}/journal", HX_Request="true")

    await desk.client.close()
    assert (page.words.count("for a webhook"), page.words.count(f"not taken by a webhook: {FAILURE}")) == (2, 1)
    assert MASKED not in page.text


@pytest.mark.parametrize("state", ["waiting", "kept", "uncounted"])
async def test_a_webhook_with_undelivered_copies_is_unsubscribed_only_after_a_tick(desk, state):
    engine = desk.bench.engine
    topic = await make_topic(engine, "events", {})
    webhook = await subscribe(engine, topic, URL)
    await (keep(engine, topic, webhook, "tea") if state == "kept" else fail(engine, topic, webhook))
    if state == "uncounted":
        desk.bench.cache.cut()
    path = f"{EVENTS}/unsubscribe?id={webhook.id}"

    asked = await desk.post(path)

    assert "Copies wait for this subscriber" in asked.words and 'name="is_giving_up"' in asked.text
    assert (await topics.find(engine, topic.key)).subscriptions == (webhook,)
    await desk.post(path, is_giving_up="1")
    assert (await topics.find(engine, topic.key)).subscriptions == ()
