"""Signing in through an OpenID Connect provider: who gets which role, what is refused, and how sessions end."""

import json
import subprocess
import sys
from base64 import b64encode, urlsafe_b64encode
from contextlib import AsyncExitStack
from hashlib import sha256
from urllib.parse import parse_qsl, urlencode, urlsplit

import pytest

from cqs.admin.security.provider import Provider
from cqs.auth.accounts import ENDED_SESSIONS_MAX
from cqs.config.load import load
from cqs.errors import ConfigError
from cqs.model.identity import Role
from cqs.server.runtime.deferred import check_provider
from tests.console.desk import make_desk
from tests.support.engine import ACCOUNT, make_bench
from tests.support.issuer import Issuer

OTHER = "111122223333"
ROLES = ["staff=read_only", f"teams/shop=operator@{OTHER}", "/ops=operator", "cn=admins,dc=example=administrator"]
ADMINS = ["cn=admins,dc=example"]
HOUR_MS = 3_600_000


class Office:
    """A console and its provider, which redeems each code once, and only with the right secret and verifier."""

    def __init__(self, issuer, bench, stack):
        self.issuer, self.bench, self.stack = issuer, bench, stack
        self.codes, self.userinfo = {}, {"sub": "u-1"}
        issuer.document |= {
            f"{name}_endpoint": f"{issuer.url}/{name}" for name in ("authorization", "token", "userinfo")
        }
        issuer.pages |= {"/token": self._redeem, "/userinfo": lambda _: (200, {}, json.dumps(self.userinfo))}

    def configure(self, **changes):
        given = {"issuer": self.issuer.url, "client_id": "cqs", "client_secret": "hush", "roles": ROLES} | changes
        config = load({f"console_oidc_{name}": value for name, value in given.items()}, {}).config
        check_provider(config)
        return Provider(config.sign_in, ACCOUNT, self.bench.clock)

    def keep(self, desk):
        self.stack.push_async_callback(desk.client.close)
        return desk

    async def start(self, desk, goal="", **headers):
        """Returns the query with which the browser arrives at the provider."""
        seen = await desk.get("/login/provider?" + urlencode({"next": goal}), follow=False, **headers)
        return dict(parse_qsl(urlsplit(seen.headers["Location"]).query))

    def approve(self, asked, **claims):
        """Returns the path to which the provider sends the browser back."""
        now = self.bench.clock.now_ms() // 1_000
        usual = {"sub": "u-1", "preferred_username": "alice", "groups": ["ops"], "iat": now, "exp": now + 300}
        self.codes[asked["nonce"]] = asked, self.issuer.mint(**usual | {"nonce": asked["nonce"]} | claims)
        return "/login/callback?" + urlencode({"code": asked["nonce"], "state": asked["state"]})

    async def sign_in(self, desk=None, goal="", **claims):
        desk = desk or self.desk
        return await desk.get(self.approve(await self.start(desk, goal), **claims), Sec_Fetch_Site="cross-site")

    async def admits(self, cookie, provider=None):
        """Whether another node accepts this session cookie."""
        node = self.keep(await self.desk.neighbour(provider))
        return (await node.get("/", follow=False, Cookie=f'cqs_console="{cookie}"')).status == 200

    def _redeem(self, request):
        form = dict(parse_qsl(request.rfile.read(int(request.headers["Content-Length"])).decode()))
        asked, token = self.codes.pop(form["code"], ({}, ""))
        challenge = urlsafe_b64encode(sha256(form["code_verifier"].encode()).digest()).decode().rstrip("=")
        is_basic = request.headers["Authorization"] == "Basic " + b64encode(b"cqs:hush").decode()
        if not is_basic and form.get("client_secret") != "hush":
            return 401, {}, '{"error": "invalid_client"}'
        if (asked.get("code_challenge"), asked.get("redirect_uri")) != (challenge, form["redirect_uri"]):
            return 400, {}, '{"error": "invalid_grant"}'
        return 200, {}, json.dumps({"id_token": token, "access_token": "opaque", "token_type": "Bearer"})


@pytest.fixture
async def office(tmp_path):
    async with AsyncExitStack() as stack:
        made = Office(stack.enter_context(Issuer()), await make_bench(), stack)
        made.desk = made.keep(await make_desk(folder=tmp_path, bench=made.bench, provider=made.configure()))
        yield made


@pytest.mark.parametrize(
    ("groups", "shown"),
    [
        ("staff", f"read only · account {ACCOUNT}"),
        (["staff", "/teams/shop", 7], f"operator · account {OTHER}"),
        (["teams/shop", "ops"], f"operator · account {ACCOUNT}"),
        (["ops", *ADMINS], f"administrator · account {ACCOUNT}"),
    ],
)
async def test_the_highest_role_of_the_groups_counts(office, groups, shown):
    assert not await office.desk.is_in()
    await office.sign_in(groups=groups)

    assert f"oidc:alice {shown}" in (await office.desk.get("/")).words


async def test_groups_may_be_nested_and_only_in_the_userinfo_of_the_same_subject(office):
    office.issuer.document["token_endpoint_auth_methods_supported"] = ["client_secret_post"]
    desk = office.keep(await office.desk.neighbour(office.configure(claim="access.my.app.roles")))
    office.userinfo = {"sub": "u-2", "access": {"my.app": {"roles": ["staff"]}}}
    assert "somebody else" in (await office.sign_in(desk)).words

    office.userinfo["sub"] = "u-1"
    await office.sign_in(desk)

    assert "oidc:alice read only" in (await desk.get("/")).words
    assert ("/userinfo", "Bearer opaque") in office.issuer.requests


@pytest.mark.parametrize(
    ("claims", "told"),
    [
        ({"nonce": "other"}, "nonce"),
        ({"nonce": None}, "nonce"),
        ({"aud": "other"}, "aud"),
        ({"aud": ["cqs", "other"], "azp": "other"}, "azp"),
        ({"iss": "https://other.example.org"}, "issuer"),
        ({"exp": 1}, "expired"),
        ({"groups": ["guests"]}, "none of your groups has access"),
        ({"groups": None}, "none of your groups has access"),
    ],
)
async def test_a_wrong_token_starts_no_session(office, claims, told):
    seen = await office.sign_in(**claims)

    assert (seen.status, await office.desk.is_in()) == (403, False)
    assert told in seen.words


async def test_a_callback_counts_once_in_time_and_only_in_the_browser_that_started_it(office):
    desk, stranger = office.desk, office.keep(await office.desk.neighbour())
    back = office.approve(await office.start(desk))
    copied = "; ".join(f'{one.key}="{one.value}"' for one in desk.client.session.cookie_jar)
    assert "not started in this browser" in (await stranger.get(back)).words
    assert "not started in this browser" in (await desk.get(back + "é")).words

    assert (await desk.get(back)).status == 200

    assert "finished already" in (await desk.get(back)).words
    assert "invalid_grant" in (await stranger.get(back, Cookie=copied)).words
    late = office.approve(await office.start(stranger))
    office.bench.clock.advance_ms(600_000)
    assert "more than 10 minutes" in (await stranger.get(late)).words
    assert (await desk.is_in(), await stranger.is_in()) == (True, False)


@pytest.mark.parametrize(
    ("goal", "reached"), [("/ADMIN/queues?q=a", "/ADMIN/queues?q=a"), ("//example.org", "/ADMIN/")]
)
async def test_any_node_finishes_the_flow_and_leads_only_to_the_console(office, goal, reached):
    node = office.keep(await office.desk.neighbour(office.configure()))
    back = office.approve(await office.start(office.desk, goal))
    node.client.session.cookie_jar.update_cookies({one.key: one for one in office.desk.client.session.cookie_jar})

    assert f'url={reached}"' in (await node.get(back)).text
    assert await node.is_in()


async def test_the_provider_gets_the_browsers_address_and_the_scopes_that_it_offers(office):
    office.issuer.document["scopes_supported"] = ["openid", "email", "groups", "phone"]
    proxied = {"Host": "queues.example.org", "X_Forwarded_Prefix": "/mq"}

    asked = await office.start(office.desk, Referer="https://queues.example.org/mq/ADMIN/login", **proxied)

    assert asked["redirect_uri"] == "https://queues.example.org/mq/ADMIN/login/callback"
    assert (asked["scope"], asked["code_challenge_method"]) == ("openid email groups", "S256")
    asked = await office.start(office.desk, Referer="https://example.org/")
    assert asked["redirect_uri"] == f"{office.desk.origin}/ADMIN/login/callback"


async def test_the_providers_errors_are_shown_as_text(office):
    answer = {"state": (await office.start(office.desk))["state"], "error": "denied", "error_description": "<b>No</b>"}

    assert "denied: <b>No</b>" in (await office.desk.get("/login/callback?" + urlencode(answer))).words
    desk = office.keep(await office.desk.neighbour(office.configure(client_secret="wrong")))
    assert "invalid_client" in (await office.sign_in(desk)).words


async def test_passwords_work_while_the_provider_is_down(office):
    desk = office.desk
    await desk.add_user("root", Role.ADMINISTRATOR)
    assert "Sign in with 127.0.0.1" in (await desk.get("/login")).words
    assert office.issuer.requests == []
    back = office.approve(await office.start(desk))
    office.issuer.is_down = True
    fresh = office.keep(await desk.neighbour(office.configure()))

    for seen in (await desk.get(back), await fresh.get("/login/provider")):
        assert (seen.status, "Passwords still work" in seen.words) == (503, True)
    await fresh.log_in("root")
    assert await fresh.is_in()


async def test_a_person_is_not_the_user_of_the_same_name(office):
    desk, local = office.desk, office.keep(await office.desk.other())
    await desk.add_user("alice", Role.ADMINISTRATOR)
    await local.log_in("alice")
    await office.sign_in(groups=["guests"])
    await office.sign_in()
    await office.bench.create("orders")

    assert (await desk.get("/users")).status == 403
    assert "Change your password" not in (await desk.get("/")).words
    assert "no password here" in (await desk.post("/password", current="a", password="b", repeated="b")).words
    await desk.post("/queues/delete", chosen="orders", typed="orders")
    await office.bench.engine.background.drain()
    await desk.post("/log-out-everywhere")

    records = [json.loads(line) for line in (await local.get("/changes.jsonl")).text.splitlines()]
    done = {(one["action"], one.get("error") or "") for one in records if one["who"] == "oidc:alice"}
    assert done >= {("LogIn", "no mapped group"), ("LogIn", ""), ("DeleteQueue", ""), ("LogOutEverywhere", "")}
    assert f"subject u-1 of {office.issuer.url}; groups: guests" in [one.get("detail") for one in records]


async def test_logging_out_ends_sessions_on_every_node(office):
    desks = first, second, _, _ = [office.keep(await office.desk.other()) for _ in range(4)]
    for desk, subject in zip(desks, ("u-1", "u-1", "u-1", "u-2"), strict=True):
        await office.sign_in(desk, sub=subject)
    cookies = [desk.cookie() for desk in desks]

    await first.post("/log-out")
    assert [await office.admits(one) for one in cookies] == [False, True, True, True]
    await second.post("/log-out-everywhere")
    assert [await office.admits(one) for one in cookies] == [False, False, False, True]
    await office.sign_in(first)
    assert await first.is_in()


@pytest.mark.slow
async def test_stored_logouts_are_few_and_expire(office):
    async def visit(subject):
        await office.sign_in(sub=subject)
        await office.desk.get("/")
        await office.desk.post("/log-out")
        return [
            (len(one.ended), one.sessions > 0) for one in (await office.desk.accounts.identities()).accounts[0].logouts
        ]

    for _ in range(ENDED_SESSIONS_MAX):
        await visit("u-1")
    assert await visit("u-1") == [(0, True)]
    office.bench.clock.advance_ms(12 * HOUR_MS)
    assert await visit("u-2") == [(1, False)]


async def test_a_session_ends_with_its_grant_and_when_idle(office):
    await office.sign_in()
    cookie = office.desk.cookie()

    assert await office.admits(cookie, office.configure(roles=["ops=operator"]))
    assert not await office.admits(cookie, office.configure(roles=["ops=read_only", "staff=operator"]))
    assert not await office.admits(cookie, office.configure(issuer=office.issuer.url + "/other"))
    office.bench.clock.advance_ms(HOUR_MS // 2)
    assert not await office.admits(cookie)


@pytest.mark.parametrize(
    ("changes", "told"),
    [
        ({"issuer": ""}, "console_oidc_issuer: not set"),
        ({"roles": []}, "console_oidc_roles: not set"),
        ({"roles": ["ops=boss"]}, "admins=administrator"),
        ({"issuer": "http://id.example.org"}, "needs https"),
        ({"issuer": "kubernetes"}, "the provider's URL"),
        ({"issuer": "https://127.0.0.1 ca=missing.pem"}, "console_oidc_issuer: The file missing.pem"),
    ],
)
async def test_unusable_settings_are_refused(office, changes, told):
    with pytest.raises(ConfigError, match=told):
        office.configure(**changes)


@pytest.mark.slow
def test_a_console_without_a_provider_loads_no_library_for_it():
    code = "import sys, cqs.server.runtime.console_mount; assert not {'authlib', 'joserfc'} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True, timeout=25)
