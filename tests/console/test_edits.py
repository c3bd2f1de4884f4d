"""A form changes only what the user changed. Each is posted as a browser would: all its fields, as the page has
them."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cqs.admin.forms.queue import read_tags, write_tags
from cqs.model.identity import Role
from cqs.model.limits import REDRIVE_COUNT_DEFAULT
from cqs.model.message import Attribute
from cqs.model.queue import Queue, QueueName, Redrive, RedriveAllow, RedrivePermission
from cqs.service import queues, tags
from cqs.service.engine import Tuning
from cqs.service.message_rules import MessageInput
from cqs.service.send import send
from tests.console.desk import Desk, make_desk
from tests.console.forms import open_form, read_fields, read_problems
from tests.console.message_helpers import ORDERS, there
from tests.support.engine import ACCOUNT, make_bench

SETTINGS, POLICY = f"{ORDERS}/settings", f"{ORDERS}/policy"
TAGS = {"a=b": "c=d", "lines": "1\n2\r\n3\r", " padded ": " x ", "quoted": '"x"', "empty": "", "odd": "a\u2028b\x85"}
STATEMENT = '{"Statement":{"Effect":"Allow","Principal":"*","Action":"sqs:SendMessage","Resource":"*"}}'


def now(desk: Desk) -> Queue:
    return desk.bench.engine.registry.find(QueueName(ACCOUNT, "orders"))


@pytest.fixture
async def orders(desk: Desk) -> Queue:
    allow = RedriveAllow(RedrivePermission.BY_QUEUE, ("arn:aws:sqs:eu-west-2:111122223333:theirs",))
    queue = await desk.bench.create("orders", redrive_allow=allow, kms_key_id=" alias/\nx", policy=STATEMENT)
    await tags.tag(desk.bench.engine, queue, TAGS)
    return now(desk)


@given(st.dictionaries(*[st.text(max_size=8) | st.text('"= \\\n', max_size=5)] * 2, max_size=3))
def test_any_tags_are_read_as_they_were_written(written: dict[str, str]) -> None:
    text = write_tags(written)

    assert read_tags(text) == written
    assert text.replace("\n", "").isprintable()


@pytest.mark.parametrize("path", [SETTINGS, POLICY])
async def test_an_untouched_form_writes_nothing(desk: Desk, orders: Queue, path: str) -> None:
    page = await desk.post(path, await open_form(desk, path))

    assert "Nothing had changed." in page.words
    assert now(desk) == orders


async def test_what_stands_beside_an_edit_stays(desk: Desk, orders: Queue) -> None:
    form = await open_form(desk, SETTINGS)
    sources = form["allowed_sources"][0] + "\r\nmine"

    await desk.post(SETTINGS, form, kms_reuse_s="1 h", allowed_sources=sources, tags=form["tags"][0] + "\r\nnew = 1")

    settings = now(desk).settings
    assert now(desk).tags == TAGS | {"new": "1"}
    assert (settings.kms_key_id, settings.kms_reuse_s, settings.policy) == (" alias/\nx", 3_600, STATEMENT)
    arns = ("arn:aws:sqs:eu-west-2:111122223333:theirs", f"arn:aws:sqs:us-east-1:{ACCOUNT}:mine")
    assert settings.redrive_allow == RedriveAllow(RedrivePermission.BY_QUEUE, arns)


async def test_what_others_changed_meanwhile_stays_also_after_a_mistake(desk: Desk, orders: Queue) -> None:
    form, engine = await open_form(desk, SETTINGS), desk.bench.engine
    dead = await desk.bench.create("dead")
    await queues.change_settings(
        engine, orders, {"delay_ms": 5_000, "redrive": Redrive(dead.arn, REDRIVE_COUNT_DEFAULT)}
    )
    await tags.tag(engine, orders, {"theirs": "1", "lines": "2"})
    await tags.untag(engine, orders, ["odd"])

    typed = form["tags"][0].replace("empty = \r\n", "")
    refused = await desk.post(SETTINGS, form, visibility_ms="soon", receive_count_max="7", tags=typed)
    await desk.post(SETTINGS, read_fields(refused, SETTINGS), visibility_ms="1 m")

    settings = now(desk).settings
    assert (settings.visibility_ms, settings.delay_ms, settings.redrive) == (60_000, 5_000, Redrive(dead.arn, 7))
    assert now(desk).tags == {"a=b": "c=d", "lines": "2", " padded ": " x ", "quoted": '"x"', "theirs": "1"}


@pytest.mark.parametrize(("field", "typed", "theirs"), [("delay_ms", "9", "5 s"), ("tags", "", "lines = 2")])
async def test_an_edit_of_what_somebody_else_changed_is_refused_and_can_be_applied_again(
    desk: Desk, orders: Queue, field: str, typed: str, theirs: str
) -> None:
    form = await open_form(desk, SETTINGS)
    await queues.change_settings(desk.bench.engine, orders, {"delay_ms": 5_000, "retention_ms": 3_600_000})
    await tags.tag(desk.bench.engine, orders, {"lines": "2", "theirs": "1"})
    before = now(desk)

    refused = await desk.post(SETTINGS, {**form, field: typed}, visibility_ms="1 m")
    assert "Somebody else has changed this queue meanwhile" in read_problems(refused)[field]
    assert theirs in read_problems(refused)[field]
    assert (read_fields(refused, SETTINGS)["retention_ms"], now(desk)) == (["1 h"], before)

    await desk.post(SETTINGS, read_fields(refused, SETTINGS))
    settings = now(desk).settings
    assert (settings.visibility_ms, settings.retention_ms) == (60_000, 3_600_000)
    assert (settings.delay_ms, now(desk).tags) == (
        (5_000, {"theirs": "1"}) if field == "tags" else (9_000, before.tags)
    )


async def test_a_box_is_unticked(desk: Desk) -> None:
    queue = await desk.bench.create("line.fifo", is_content_dedup=True)
    path = f"/q/{ACCOUNT}/line.fifo/settings"
    form = await open_form(desk, path)
    del form["is_content_dedup"]

    await desk.post(path, form)

    assert not desk.bench.engine.registry.find(queue.key).settings.is_content_dedup


async def test_a_policy_is_saved_unless_the_policy_has_changed(desk: Desk, orders: Queue) -> None:
    form = await open_form(desk, POLICY)
    await tags.tag(desk.bench.engine, orders, {"theirs": "1"})

    await desk.post(POLICY, form, policy=STATEMENT.replace("Allow", "Deny"))
    untouched = await desk.post(POLICY, form)
    refused = await desk.post(POLICY, form, policy="")

    assert (untouched.status, refused.status) == (200, 422)
    assert json.loads(now(desk).settings.policy)["Statement"]["Effect"] == "Deny"
    assert '"Deny"' in read_problems(refused)["policy"]
    await desk.post(POLICY, read_fields(refused, POLICY))
    assert now(desk).settings.policy == ""


async def test_a_role_that_was_not_chosen_is_not_given_back(alice: Desk) -> None:
    await alice.add_user("bob", Role.ADMINISTRATOR)
    form = read_fields(await alice.get("/users/bob"), "/users/bob/role")
    await alice.accounts.set_role("bob", Role.READ_ONLY)

    await alice.post("/users/bob/role", form)

    assert {one.name: one.role for one in (await alice.accounts.identities()).users}["bob"] is Role.READ_ONLY


async def test_a_resent_message_differs_only_by_the_edit(desk: Desk) -> None:
    queue = await desk.bench.create("orders")
    kept = (Attribute("a", "String.x ", b" 1 "), Attribute("b", "Binary", b"\r\n"), Attribute("c", "String", b"\n1\r"))
    original = MessageInput("\n a\r\nb\rc ", (*kept, Attribute("old", "String", b"1\r\n2")))
    path = f"{ORDERS}/messages/{(await send(desk.bench.engine, queue, original, 's')).message_id}/edit"
    form = await open_form(desk, path)
    form["attribute_name"][3] = "renamed"

    await desk.post(path, form, body=form["body"][0].replace("b", "edited"))

    (copy,) = (one.message for one in await there(desk, queue))
    assert copy.body == "\n a\r\nedited\rc "
    assert copy.attributes == (*kept, Attribute("renamed", "String", b"1\r\n2"))


async def test_a_server_that_encrypts_on_request_shows_none_until_it_is_chosen() -> None:
    desk = await make_desk(bench=await make_bench(tuning=Tuning(is_encryption_feigned=False)))
    try:
        await desk.bench.create("orders")
        form = await open_form(desk, SETTINGS)
        assert form["encryption"] == ["none"]

        await desk.post(SETTINGS, form | {"encryption": "managed"})

        assert now(desk).settings.asks_for_encryption
        assert (await open_form(desk, SETTINGS))["encryption"] == ["managed"]
    finally:
        await desk.client.close()
