"""The pages of topics: what they show and change, and that they allow nothing that the API would refuse."""

import json

import pytest

from cqs.admin.console import About
from cqs.errors import UnsupportedOperation
from cqs.model.identity import Role
from cqs.model.queue import QueueName
from cqs.service import queues
from cqs.service.topics import topics
from tests.console.dead_letter_helpers import move_ended
from tests.console.desk import make_desk
from tests.console.hostile import PLAIN_TEXTS, let_through
from tests.console.topic_helpers import EVENTS, OTHER, RAW, make_topic, write_policy
from tests.protocol.measured import measured_bench
from tests.support.engine import ACCOUNT

pytestmark = pytest.mark.slow

RED = '{"colour": ["red"]}'
IS_RED = {"attribute_name": "colour", "attribute_type": "String", "attribute_value": "red"}


@pytest.fixture
async def open_desk():
    desks = []

    async def open_one(mode):
        desks.append(await make_desk(about=About(mode=mode), bench=await measured_bench()))
        await desks[-1].log_in_as_administrator()
        return desks[-1]

    yield open_one
    for desk in desks:
        await desk.client.close()


async def test_a_topic_is_created_subscribed_to_and_deleted(desk):
    engine, orders = desk.bench.engine, await desk.bench.create("orders")
    assert "Topic events was created" in (await desk.post("/topics", name="events")).words
    assert "already exists" in (await desk.post("/topics", name="events")).words

    page = await desk.post(EVENTS, queue="orders", dead_letter="dead", is_raw="1", FilterPolicy=RED)
    assert f"orders raw {RED} on the attributes dead does not exist" in page.words
    assert "subscribed already" in (await desk.post(EVENTS, queue=orders.arn)).words
    assert "events 1 0 0" in (await desk.get("/topics")).words
    assert "Nothing found" in (await desk.get("/topics?q=other")).words
    assert "Subscribed to events" in (await desk.get(f"/q/{ACCOUNT}/orders")).words

    (topic,) = await topics.list_all(engine)
    page = await desk.post(f"{EVENTS}/unsubscribe?id={topic.subscriptions[0].id}")
    assert "No subscriptions" in page.words
    assert "Nothing was done" in (await desk.post(EVENTS + "/delete", typed="event")).words
    assert "No topics yet" in (await desk.post(EVENTS + "/delete", typed="events")).words
    assert (await desk.get(EVENTS)).status == 404
    assert f"DeleteTopic {topic.arn}" in (await desk.get("/changes")).words


async def test_a_refused_name_or_attribute_is_shown_with_its_rule(desk):
    assert "ends in .fifo if, and only if" in (await desk.post("/topics", name="events.fifo")).words
    assert "Only a FIFO topic deduplicates" in (await desk.post("/topics", name="events", is_content_dedup="1")).words


async def test_a_bad_filter_is_refused_and_kept_in_the_form(desk):
    topic = await make_topic(desk.bench.engine, "events", {"orders": {}})

    for path in (EVENTS, f"{EVENTS}/subscription?id={topic.subscriptions[0].id}"):
        page = await desk.post(path, queue="new", FilterPolicy="</textarea><script>")
        assert page.status == 422
        assert "This is not valid JSON: Expecting value: line 1 column 1" in page.words
        assert "&lt;/textarea&gt;&lt;script&gt;</textarea>" in page.text

    assert await topics.list_all(desk.bench.engine) == [topic]


async def test_a_filter_is_changed_unless_somebody_else_has_changed_it(desk):
    topic = await make_topic(desk.bench.engine, "events", {"orders": {"FilterPolicy": RED}})
    path = f"{EVENTS}/subscription?id={topic.subscriptions[0].id}"
    assert RED in (await desk.get(path)).words
    form = {"shown": json.dumps({"FilterPolicy": RED}), "FilterPolicyScope": "MessageBody"}

    assert '{"a": {"b": [1]}} on the body' in (await desk.post(path, form, FilterPolicy='{"a": {"b": [1]}}')).words
    assert "Somebody else has changed" in (await desk.post(path, form, FilterPolicy="")).words
    assert "envelope every message" in (await desk.post(path, FilterPolicy="")).words


async def test_a_publish_reports_each_copy_and_a_trial_delivers_nothing(open_desk):
    desk = await open_desk("open")
    red, blue, dead = [await desk.bench.create(name) for name in ("red", "blue", "dead")]
    subscribed = {
        "red": {"FilterPolicy": RED},
        "blue": {"FilterPolicy": RED.replace("red", "blue")},
        "gone": RAW | {"RedrivePolicy": json.dumps({"deadLetterTargetArn": dead.arn})},
        "lost": {},
    }
    await make_topic(desk.bench.engine, "events", subscribed)
    form = IS_RED | {"body": PLAIN_TEXTS[1], "subject": PLAIN_TEXTS[2]}

    trial = await desk.post(EVENTS + "/match", form)
    assert "matches 3 of 4 subscriptions" in trial.words
    assert "lost does not exist" in trial.words and "blue" not in trial.words
    assert await desk.bench.bodies(red) == []

    report = await desk.post(EVENTS + "/publish", form)
    for words in ("1 of 3 copies delivered", "red delivered in red", "gone dead-lettered", "in dead", "lost kept"):
        assert words in report.words
    assert not let_through(report.text)
    assert [json.loads(body)["Subject"] for body in await desk.bench.bodies(red)] == [form["subject"]]
    assert (await desk.bench.bodies(dead), await desk.bench.bodies(blue)) == ([form["body"]], [])
    figures = "Published 1 Duplicates 0 Matched nobody 0 Copies delivered 1 Dead-lettered 1 Kept 1 Dropped 0"
    assert figures in (await desk.get(EVENTS)).words
    assert (await desk.get("/changes")).words.count("Publish arn:aws:sns") == 1


async def test_a_fifo_topic_needs_a_group_only_to_publish_and_reports_a_duplicate(desk):
    await desk.post("/topics", name="events", is_fifo="1", is_content_dedup="1")
    path = EVENTS + ".fifo"

    assert "matches 0 of 0" in (await desk.post(path + "/match", body="x")).words
    assert "needs a message group" in (await desk.post(path + "/publish", body="x")).words
    assert "It matched no subscription" in (await desk.post(path + "/publish", body="x", group="g")).words
    assert "A duplicate of" in (await desk.post(path + "/publish", body="x", group="g")).words


async def test_in_enforced_mode_a_queue_gets_only_what_its_policy_allows(open_desk):
    desk = await open_desk("enforced")
    policy = write_policy("Allow", "sqs:SendMessage", {"Service": "sns.amazonaws.com"})
    willing, closed = await desk.bench.create("willing", policy=policy), await desk.bench.create("closed")
    await make_topic(desk.bench.engine, "events", {"willing": RAW, "closed": RAW})

    assert "closed refuses this topic raw every message none Change willing raw" in (await desk.get(EVENTS)).words
    assert "closed kept" in (await desk.post(EVENTS + "/publish", body="x")).words
    assert (await desk.bench.bodies(willing), await desk.bench.bodies(closed)) == (["x"], [])


@pytest.mark.parametrize(
    ("action", "path"),
    [
        ("Publish", "/publish"),
        ("Subscribe", ""),
        ("DeleteTopic", "/delete"),
        ("ListSubscriptionsByTopic", "/match"),
    ],
)
async def test_in_enforced_mode_the_policy_of_the_topic_holds(open_desk, action, path):
    desk = await open_desk("enforced")
    topic = await make_topic(desk.bench.engine, "events", {}, Policy=write_policy("Deny", f"sns:{action}"))

    page = await desk.post(EVENTS + path, body="x", queue="orders", typed="events")

    assert "explicit deny" in page.words
    assert await topics.list_all(desk.bench.engine) == [topic]


@pytest.mark.parametrize(("mode", "role"), [("signed", Role.ADMINISTRATOR), ("open", Role.OPERATOR)])
async def test_a_queue_of_another_account_is_not_subscribed(open_desk, mode, role):
    desk = await open_desk(mode)
    foreign = await queues.create(desk.bench.engine, QueueName(OTHER, "theirs"), {}, {})
    topic = await make_topic(desk.bench.engine, "events", {})
    await desk.add_user("alice", role)
    await desk.log_in("alice")

    for form in ({"queue": foreign.arn}, {"queue": "orders", "dead_letter": foreign.arn}):
        assert "account" in (await desk.post(EVENTS, form)).words.partition("Not done.")[2][:300]

    assert await topics.list_all(desk.bench.engine) == [topic]


async def test_other_accounts_stay_hidden_and_a_reader_may_try_a_message(desk):
    await queues.create(desk.bench.engine, QueueName(OTHER, "theirs"), {}, {})
    await make_topic(
        desk.bench.engine, "events", {f"arn:aws:sqs:us-east-1:{OTHER}:{one}": {} for one in ("theirs", "no")}
    )
    await desk.add_user("reader", Role.READ_ONLY)
    await desk.add_user("stranger", Role.ADMINISTRATOR, OTHER)

    await desk.log_in("reader")
    page = await desk.post(EVENTS + "/match", body="x")
    assert "matches 2 of 2" in page.words
    assert "does not exist" not in page.words and f"/q/{OTHER}" not in page.text

    stranger = await desk.other()
    await stranger.log_in("stranger")
    for path in (f"/topics?account={ACCOUNT}", f"/q/{OTHER}/theirs"):
        page = await stranger.get(path)
        assert page.status == 200 and "events" not in page.words
    await stranger.client.close()


async def test_without_a_table_for_topics_other_pages_work(desk, monkeypatch):
    async def refuse(*_):
        raise UnsupportedOperation("run `cqs schema apply`.")

    monkeypatch.setattr(desk.bench.engine.store, "list_topics", refuse)
    await desk.bench.create("orders")

    assert (await desk.get(f"/q/{ACCOUNT}/orders")).status == 200
    assert "cqs schema apply" in (await desk.get("/topics")).words


async def test_the_overview_names_a_subscription_that_cannot_deliver_and_its_copies_are_sent_again(open_desk):
    desk = await open_desk("enforced")
    engine, closed = desk.bench.engine, await desk.bench.create("closed")
    query = f"?id={(await make_topic(engine, 'events', {'closed': RAW})).subscriptions[0].id}"
    assert "events can't deliver: closed refuses this topic" in (await desk.get("/")).words
    for body in ("<b>tea</b>", "\x01"):
        await desk.post(EVENTS + "/publish", body=body)

    assert "2 kept" in (await desk.get(EVENTS)).words
    assert "does not allow this topic to send to it. <b>tea</b>" in (await desk.get(f"{EVENTS}/kept{query}")).words
    (hidden,) = engine.registry.of_account("kept")
    assert (await desk.get(f"/q/kept/{hidden.name}")).status == 404
    assert "refuses this topic" in (await desk.post(f"{EVENTS}/redrive{query}")).words
    assert await desk.bench.stored(closed) == []

    await queues.change_settings(engine, closed, {"policy": write_policy("Allow", "sqs:SendMessage")})
    await desk.post(f"{EVENTS}/redrive{query}")
    assert "already running" in (await desk.post(f"{EVENTS}/redrive{query}")).words
    task = await move_ended(desk)
    assert "Kept copies to a subscriber of events failed 1 of 2" in (await desk.get("/moves")).words
    assert "was refused by closed" in task.failure
    assert await desk.bench.bodies(closed) == ["<b>tea</b>"]


async def test_a_queue_that_refuses_the_topic_can_be_made_to_allow_it(open_desk):
    desk = await open_desk("enforced")
    await desk.bench.create("orders")
    await make_topic(desk.bench.engine, "events", {})

    page = await desk.post(EVENTS, queue="orders")
    assert "refuses this topic" in page.words and "Allow the topic to send" in page.words

    page = await desk.post(EVENTS, queue="orders", is_allowing="1")
    assert "was subscribed" in page.words and "refuses this topic" not in page.words


async def test_a_deny_of_a_protocol_holds(open_desk):
    desk = await open_desk("enforced")
    policy = """{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "sns:Subscribe", "Resource": "*",
        "Condition": {"StringEquals": {"sns:Protocol": "sqs"}}}}"""
    await make_topic(desk.bench.engine, "events", {}, Policy=policy)

    assert "explicit deny" in (await desk.post(EVENTS, queue="orders")).words
