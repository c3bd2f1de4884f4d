"""Users and keys through the API: for administrators only, within their accounts, and no secret over plain HTTP."""

from ipaddress import ip_network

import msgspec
import pytest

from cqs.api.actions import identities
from cqs.api.auth.authenticator import Proxies
from cqs.api.operations import name_action
from cqs.auth import users_sync
from cqs.auth.users_file import Declared, DeclaredKey, DeclaredUser
from cqs.errors import InvalidClientTokenId
from cqs.model.identity import Mode, Role
from cqs.model.trusts import build_trust
from tests.unit.api.auth.identity_calls import CALLS
from tests.unit.api.signed_world import make_signed_world, members, request_of, said
from tests.unit.auth.auth_node import OURS, THEIRS

ACTIONS = [name_action(act) for act in identities.ALL]


async def make_world(mode=Mode.SIGNED):
    world = await make_signed_world(mode, default_account=OURS)
    world.auth.accounts.home = OURS
    for name, account in (("root", OURS), ("stranger", THEIRS)):
        await world.auth.accounts.add_user(name, account, Role.ADMINISTRATOR)
        await world.auth.accounts.add_key(name, f"AKIA{name.upper()}", f"secret of {name}")
    return world


@pytest.mark.parametrize("mode", [Mode.SIGNED, Mode.ENFORCED])
@pytest.mark.parametrize("action", ACTIONS)
async def test_only_an_administrator_of_the_account_may(mode, action):
    world = await make_world(mode)
    await world.auth.accounts.add_trust("alice", build_trust("kubernetes", "cqs", ["shop"]))
    before = await world.auth.accounts.identities()

    for user in ("alice", "probe", "bob"):
        assert said(await world.call(user, action, **CALLS[action]))[1] == "AccessDeniedException"
    hidden = (
        "AccessDeniedException"
        if action in ("AddUser", "AddRestrictedUser", "ResealKeys")
        else "ResourceNotFoundException"
    )
    assert said(await world.call("stranger", action, **CALLS[action]))[1] == hidden
    assert await world.auth.accounts.identities() == before
    members(await world.call("root", action, **CALLS[action]))


@pytest.mark.parametrize("action", ACTIONS)
async def test_nobody_may_where_signatures_are_not_checked(action):
    world = await make_world(Mode.OPEN)

    assert said(await world.call("root", action, **CALLS[action]))[1] == "UnsupportedOperation"


async def test_administrators_see_their_accounts_and_no_secret():
    world = await make_world()
    await world.auth.accounts.set_password("root", "a long password")
    members(await world.call("stranger", "AddUser", UserName="new", Role="operator", Password="a long password"))

    own, everybody = [await world.call(user, "ListUsers") for user in ("stranger", "root")]

    assert [user["UserName"] for user in members(own)["Users"]] == ["bob", "new", "stranger"]
    assert len(members(everybody)["Users"]) == 6 and b"argon2" not in everybody.body


async def test_disabled_key_is_refused_at_once():
    world = await make_world()

    members(await world.call("stranger", "SetKeyEnabled", KeyId="AKIABOB", Enabled=False))

    assert said(await world.call("bob", "ListQueues"))[0] == 403


@pytest.mark.parametrize(("account", "secret"), [(OURS, "second"), (THEIRS, "first")])
async def test_call_that_waits_ends_when_the_users_file_changes_its_secret_or_account(account, secret):
    world = await make_world()

    async def apply(account, secret):
        user = DeclaredUser(name="shop", account=account, send=("q",), keys=(DeclaredKey("AKIASHOP", secret),))
        await users_sync.apply(world.auth.accounts, users_sync.UsersFile(Declared((user,)), "users.toml"))

    await apply(OURS, "first")
    caller = world.auth.credentials.find("AKIASHOP").caller
    assert world.access.renewed(caller) == caller
    await apply(account, secret)

    with pytest.raises(InvalidClientTokenId):
        world.access.renewed(caller)


async def test_full_access_is_given_only_where_the_call_says_so():
    world = await make_world()
    members(await world.call("root", "SetUserPolicy", **CALLS["SetUserPolicy"]))
    before = await world.auth.accounts.identities()

    for given in ({}, {"Policy": ""}, CALLS["SetUserPolicy"] | {"FullAccess": True}):
        assert "FullAccess" in said(await world.call("root", "SetUserPolicy", **{"UserName": "alice"} | given))[2]
    assert "Role" in said(await world.call("root", "AddUser", UserName="new"))[2]
    assert await world.auth.accounts.identities() == before

    assert "Policy" not in members(await world.call("root", "SetUserPolicy", UserName="alice", FullAccess=True))["User"]


async def test_trusts_are_added_and_removed_by_subject():
    world = await make_world()
    add, drop = CALLS["AddTrust"], CALLS["DropTrust"]

    assert "oidc_issuers" in members(await world.call("root", "AddTrust", **add))["Warnings"][0]
    world.auth.accounts.issuers = ["kubernetes", "https://id.example.org/"]
    added = members(await world.call("root", "AddTrust", **add | {"Subjects": ["a", "b"]}))
    assert not added.get("Warnings") and added["User"]["RoleArn"] == f"arn:aws:iam::{OURS}:role/alice"
    for action, given, reason in (
        ("AddTrust", add | {"Issuer": "https://id.example.org"}, "final slash"),
        ("AddTrust", add | {"Subjects": [str(number) for number in range(48)]}, "50 subjects in all"),
        ("DropTrust", drop | {"Subjects": ["a", "c"]}, "nothing was removed"),
        ("DropTrust", drop | {"Audience": "other"}, "nothing was removed"),
    ):
        assert reason in said(await world.call("root", action, **given))[2]

    left = members(await world.call("root", "DropTrust", **drop, Subjects=["a"]))["User"]["Trusts"]
    assert left == [{"Issuer": "kubernetes", "Audience": "cqs", "Subjects": ["b", "billing"]}]
    assert not members(await world.call("root", "DropTrust", **drop))["User"].get("Trusts")


async def test_bad_input_is_told():
    world = await make_world()

    for given, reason in (({"Role": "root"}, "not a role"), ({"Password": "short"}, "8 to 256")):
        status, _, text = said(await world.call("root", "AddUser", UserName="new", **({"Role": "operator"} | given)))
        assert status == 400 and reason in text


@pytest.mark.parametrize("action", ["AddKey", "SetPassword", "SetKeyEnabled"])
@pytest.mark.parametrize(
    ("peer", "headers", "is_tls", "is_private"),
    [
        ("192.0.2.7", {}, False, False),
        ("192.0.2.7", {}, True, True),
        ("192.0.2.7", {"X_Forwarded_Proto": "https"}, False, False),
        ("127.0.0.1", {"X_Forwarded_For": "192.0.2.7"}, False, False),
        ("10.0.0.5", {"X_Forwarded_Proto": "https"}, False, True),
        ("10.0.0.5", {"X_Forwarded_Proto": "http"}, True, False),
    ],
)
async def test_secrets_need_tls_but_a_revocation_does_not(action, peer, headers, is_tls, is_private):
    world = await make_world()
    world.dispatcher._proxies = Proxies([ip_network("10.0.0.5")])
    request = request_of(world.signed("root", action, **CALLS[action]), peer, **headers)

    reply = await world.dispatcher.dispatch(msgspec.structs.replace(request, is_secure=is_tls))

    assert reply.status == (200 if is_private or action == "SetKeyEnabled" else 403)
