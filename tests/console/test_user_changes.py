"""Changes to users and keys: what can't be undone asks first, and what has no effect says so."""

import json
import re
from html import unescape

import pytest
from msgspec.structs import replace

from cqs.admin.console import About
from cqs.auth import users_file, users_sync
from cqs.auth.policy.identity import NO_ACCESS, compose, extend
from cqs.errors import ConfigError
from cqs.model.identity import Role
from cqs.service.topics import topics
from tests.console.desk import PASSWORD, make_desk
from tests.console.forms import read_fields, read_form
from tests.console.topic_helpers import make_topic
from tests.support.engine import ACCOUNT

KEY = "AKIASHOP"


@pytest.fixture
async def desk(request):
    """An administrator's browser, and the user `shop` with a key. The mode is open unless the test names another."""
    desk = await make_desk(about=About(mode=getattr(request, "param", "open")))
    await desk.accounts.add_user("shop", ACCOUNT, Role.OPERATOR)
    await desk.accounts.add_key("shop", KEY)
    await desk.log_in_as_administrator()
    yield desk
    await desk.client.close()


def read_flash(page):
    """Returns the CSS class and the text of the page's message."""
    kind, text = re.search(r'class="note (\w+)" role="status">(.*?)</div>', page.text).groups()
    return kind, unescape(text)


async def follow(desk, page, label):
    """Opens the link that has this text."""
    return await desk.get(unescape(re.search(rf'href="/ADMIN([^"]*)"[^>]*>{re.escape(label)}</a>', page.text)[1]))


async def test_a_key_is_deleted_only_after_its_id_was_typed(desk):
    asked = await follow(desk, await desk.get("/users/shop"), "Delete …")
    path, form = asked.path.removeprefix("/ADMIN"), read_form(asked, "keys/drop")

    refused = await desk.post(path, form)

    assert "No use of it is recorded." in asked.words
    assert refused.status == 422 and "Delete key" in refused.words
    assert (await desk.accounts.identities()).keys
    assert f"{KEY} was deleted permanently." in (await desk.post(path, form, typed=KEY)).words
    assert "No such key" in (await desk.get(path)).words


async def test_a_trust_is_added_shown_and_removed(desk):
    form = {"issuer": "https://id.example.org", "audience": "cqs"}
    refused = await desk.post("/users/shop/trusts/add", form, subjects="**")
    assert refused.status == 422 and "To trust every subject" in refused.words and form["issuer"] in refused.text

    page = await desk.post("/users/shop/trusts/add", form, subjects='<b>"a"\r\n\r\nb:*\r\n')
    assert "oidc_issuers" in read_flash(page)[1] and "<b>" not in page.text
    assert f"AWS_ROLE_ARN=arn:aws:iam::{ACCOUNT}:role/shop" in page.text

    removal = form | {"subject": unescape(re.search(r'name="subject" value="(.*?)"', page.text)[1])}
    assert "was removed" in (await desk.post("/users/shop/trusts/drop", removal)).words
    again = await desk.post("/users/shop/trusts/drop", removal)
    assert again.status == 422 and "It trusts b:* of https://id.example.org for cqs." in again.words
    assert "no longer trusts" in (await desk.get("/changes")).words


async def test_unsubscribing_asks_first(desk):
    await desk.bench.create("orders")
    topic = await make_topic(desk.bench.engine, "events", {"orders": {}})
    page = await desk.get(f"/t/{ACCOUNT}/events/subscription?id={topic.subscriptions[0].id}")

    asked = await follow(desk, page, "Unsubscribe …")

    assert "orders will get no more messages from events." in asked.words
    assert (await topics.find(desk.bench.engine, topic.key)).subscriptions
    assert "The queue was unsubscribed." in (await desk.post(asked.path.removeprefix("/ADMIN"))).words


@pytest.mark.parametrize("desk", ["open", "signed"], indirect=True)
async def test_taking_rights_away_has_no_effect_only_on_an_open_server(desk):
    is_open = desk.console.about.is_open
    for path, fields in (
        ("keys/enabled", {"key": KEY, "enabled": "0"}),
        ("keys/drop", {"key": KEY, "typed": KEY}),
        ("policy", {"policy": '{"Statement": {"Effect": "Allow", "Action": "sqs:*", "Resource": "*"}}'}),
        ("role", {"role": "read_only"}),
        ("enabled", {"enabled": "0"}),
        ("drop", {"typed": "shop"}),
    ):
        kind, text = read_flash(await desk.post(f"/users/shop/{path}", fields))
        assert (kind, "no effect on calls to the API" in text) == ("flight" if is_open else "good", is_open), path


@pytest.mark.parametrize("desk", ["signed"], indirect=True)
async def test_a_right_beyond_the_role_has_no_effect_whichever_comes_first(desk):
    assert read_flash(await desk.post("/users/shop/policy", send="orders"))[0] == "good"
    demoted = read_flash(await desk.post("/users/shop/role", role="read_only"))
    granted = read_flash(await desk.post("/users/shop/policy", send="replies"))

    for kind, text in (demoted, granted):
        assert kind == "flight" and "Allow of SendMessage has no effect, since the role read_only" in text


async def test_a_key_or_password_of_a_disabled_user_has_no_effect(desk):
    await desk.accounts.set_user_enabled("shop", False)
    for path, fields in (
        ("keys/add", {}),
        ("keys/enabled", {"key": KEY, "enabled": "1"}),
        ("password", {"password": PASSWORD}),
    ):
        kind, text = read_flash(await desk.post(f"/users/shop/{path}", fields))
        assert kind == "flight" and "no effect while the user shop is disabled" in text, path


@pytest.mark.parametrize(
    ("desk", "told"),
    [("open", "applies no policy."), ("signed", 'it needs auth = "enforced".'), ("enforced", "partner was added.")],
    indirect=["desk"],
)
async def test_an_allow_of_a_queue_has_an_effect_only_in_enforced_mode(desk, told):
    await desk.bench.create("orders")

    page = await desk.post(f"/q/{ACCOUNT}/orders/policy/add", label="partner", accounts="1" * 12, actions="SendMessage")

    assert read_flash(page)[1].endswith(told)


async def test_saving_a_policy_again_repeats_no_statement(desk):
    async def save(**names):
        form = read_fields(await desk.get("/users/shop"), "/users/shop/policy")
        return (await desk.post("/users/shop/policy", form, **names)).words

    await save(send="orders")
    assert "Nothing had changed." in await save(send="orders")
    await save(send="replies", publish="events")

    (shop,) = [one for one in (await desk.accounts.identities()).users if one.name == "shop"]
    statements = json.loads(shop.policy)["Statement"]
    assert [one["Sid"] for one in statements] == ["Send", "List", "Publish"]
    assert statements[0]["Resource"] == ["arn:aws:sqs:*:*:orders", "arn:aws:sqs:*:*:replies"]
    assert statements[1]["Action"] == ["sqs:ListQueues", "sns:ListTopics"]


def test_names_are_not_added_to_a_statement_that_was_edited():
    edited = json.loads(compose([], {"send": ["orders"]}))
    edited["Statement"][0]["Condition"] = {"Bool": {"aws:SecureTransport": "true"}}

    first, _, added = json.loads(extend(json.dumps(edited), {"send": ["replies"]}))["Statement"]

    assert first == edited["Statement"][0] and "Condition" not in added
    assert extend(NO_ACCESS, {"send": ["orders"]}) == compose([], {"send": ["orders"]})


@pytest.mark.parametrize("name", [".", ".."])
async def test_a_dot_segment_is_no_new_name_but_a_stored_user_with_it_is_managed(desk, name):
    declared = users_file.read(f'[[user]]\nname = "{name}"\nsend = ["orders"]'.encode(), "file")
    file = users_sync.UsersFile(declared, "file")
    assert "is not a valid user name" in (await desk.post("/users/add", name=name)).words
    with pytest.raises(ConfigError, match="is not a valid user name"):
        await users_sync.apply(desk.accounts, file)

    stored = replace(desk.accounts.build_user("old", ACCOUNT, Role.OPERATOR, ""), name=name)
    await desk.accounts.save_all((await desk.accounts.identities()).version, [stored])
    await users_sync.apply(desk.accounts, file)
    page = await follow(desk, await desk.get("/users"), name)
    path = page.path.removeprefix("/ADMIN")

    assert stored.user_id in page.words
    assert "The new access key" in (await desk.post(f"{path}/keys/add")).words
    assert f"User {name} was deleted." in (await desk.post(f"{path}/drop", typed=name)).words


async def test_a_user_may_have_the_name_of_an_action(desk):
    assert "user/add" in (await desk.post("/users/add", name="add")).words
