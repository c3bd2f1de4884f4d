"""Trusts in the users file: their checks, and their merge with what commands did."""

import json

import pytest

from cqs.errors import ConfigError
from cqs.model.features import TRUSTS
from cqs.model.identity import Role
from cqs.model.trusts import build_trust
from tests.unit.auth.auth_node import OURS, THEIRS, make_auth_node
from tests.unit.auth.declared_users import apply, find

ISSUER = "https://id.example.org"
DIFFERS = ["the trusts of user shop are not as the file says"]


def declare(*subjects, issuer=ISSUER, audience="cqs", account=OURS):
    trust = f'{{ issuer = "{issuer}", audience = "{audience}", subjects = {json.dumps(subjects)} }}'
    return f'[[user]]\nname = "shop"\naccount = "{account}"\nsend = ["orders"]\ntrust = [{trust}]\n'


@pytest.fixture
def node():
    node = make_auth_node()
    node.accounts.issuers = [ISSUER]
    return node


async def list_subjects(node):
    return [subject for trust in (await find(node)).trusts for subject in trust.subjects]


async def test_an_edit_changes_only_the_subjects_that_it_touches(node):
    assert await apply(node, declare("c", "b", "a", "a")) == []
    await node.accounts.drop_trust("shop", ISSUER, "cqs", ["a"])
    await node.accounts.add_trust("shop", build_trust(ISSUER, "cqs", ["x"]))

    assert await apply(node, declare("a", "c", "d")) == DIFFERS
    assert await list_subjects(node) == ["c", "d", "x"]
    assert await apply(node, declare().partition("trust")[0]) == DIFFERS
    assert await list_subjects(node) == ["x"]


async def test_an_entry_for_an_existing_user_adds_its_subjects(node):
    await node.accounts.add_user("shop", OURS, Role.OPERATOR)

    assert await apply(node, declare("*")) == []
    assert await list_subjects(node) == ["*"]


@pytest.mark.parametrize("was_enabled", [False, True])
async def test_an_entry_that_is_gone_takes_its_subjects_along(node, was_enabled):
    await apply(node, declare("a"))
    await node.accounts.set_user_enabled("shop", was_enabled)

    await apply(node, "user = []")
    assert not (await find(node)).is_enabled and await list_subjects(node) == []
    await apply(node, declare("a"))
    assert not (await find(node)).is_enabled and await list_subjects(node) == ["a"]


async def test_a_former_accounts_trust_does_not_follow_a_user_that_moves(node):
    await apply(node, declare("a", account=THEIRS))
    await node.accounts.add_trust("shop", build_trust(ISSUER, "cqs", ["theirs"]))

    assert await apply(node, declare("a")) == []


async def test_an_issuer_that_the_settings_lack_is_reported(node):
    assert await apply(node, declare("a", issuer="kubernetes")) == [
        "the trust of user shop in kubernetes has no effect"
    ]


async def test_beside_an_older_server_the_file_is_refused_whole(node):
    async def require(feature):
        feature.refuse(["old"] if feature is TRUSTS else [])

    node.accounts._require = require

    with pytest.raises(ConfigError, match="newer version of CQS on these nodes: old"):
        await apply(node, declare("a"))
    assert await find(node) is None


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (declare(), "1 to 50 subjects"),
        (declare(*map(str, range(51))), "1 to 50 subjects"),
        (declare("**"), "To trust every subject"),
        (declare("*:*"), "To trust every subject"),
        (declare(" "), "subject of a trust can't be blank"),
        (declare("a "), "space at one end"),
        (declare("a\nb"), "can't be printed"),
        (declare("a" * 256), "at most 255"),
        (declare("a", audience=""), "audience of a trust can't be blank"),
        (declare("a", audience="*"), "can't be a pattern"),
        (declare("a", issuer="id.example.org"), "not an issuer"),
        (declare("a", issuer=ISSUER + "/"), "final slash"),
        (declare("a").replace("subjects", "subject"), "write trust ="),
        (declare("a").replace('["a"]', '"a"'), "write trust ="),
        (declare("a").replace('audience = "cqs",', ""), "missing required field `audience`"),
    ],
)
async def test_a_wrong_trust_is_refused(node, text, reason):
    with pytest.raises(ConfigError, match=reason):
        await apply(node, text)
    assert await find(node) is None
