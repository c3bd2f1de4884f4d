"""AssumeRoleWithWebIdentity and its temporary credentials, as botocore signs and reads them."""

import asyncio
import base64
import json
import time
from dataclasses import dataclass
from urllib.parse import urlencode

import botocore.session
import pytest
from botocore.parsers import QueryParser
from joserfc import jwk
from msgspec.structs import replace
from structlog.testing import capture_logs

from cqs.api.auth import refusal_log, sigv4, sigv4_parser
from cqs.api.dispatch import RateLimiter
from cqs.api.request import Request
from cqs.auth import sessions
from cqs.auth.oidc.claims import Claims
from cqs.auth.oidc.issuers import Issuers
from cqs.auth.policy.identity import compose
from cqs.auth.policy.lint import check_resource_policy
from cqs.config.issuers import parse_entry
from cqs.errors import InvalidClientTokenId
from cqs.model.identity import Mode, Role, Trust
from cqs.util.clock import SystemClock
from tests.support.issuer import AUDIENCE, SUBJECT, Issuer
from tests.unit.api.signed_world import URL, SignedApiHarness, make_signed_world, members, said
from tests.unit.auth.auth_node import OURS, make_auth_node

ACTION = "AssumeRoleWithWebIdentity"
OUTPUT = botocore.session.get_session().get_service_model("sts").operation_model(ACTION).output_shape
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
JSON = {"Content-Type": "application/x-amz-json-1.0"}
USER, ROLE = f"arn:aws:iam::{OURS}:user/billing", f"arn:aws:iam::{OURS}:role/billing"
SESSION = f"arn:aws:sts::{OURS}:assumed-role/billing/pod-1"
QUEUE = f"arn:aws:sqs:us-east-1:{OURS}:orders"
OK, ENDED, DENIED = (200, ""), (403, "InvalidClientTokenId"), (403, "AccessDeniedException")


@dataclass
class Pod:
    """A workload whose role is the user billing."""

    world: SignedApiHarness
    issuer: Issuer

    @property
    def accounts(self):
        return self.world.auth.accounts

    async def change(self, **fields):
        stored = await self.accounts.identities()
        user = next(one for one in stored.users if one.name == "billing")
        assert await self.accounts.save_all(stored.version, [replace(user, version=user.version + 1, **fields)])

    async def trust(self, *subjects, audience=AUDIENCE):
        await self.change(trusts=(Trust(issuer=self.issuer.url, audience=audience, subjects=subjects),))

    async def ask(self, token=None, **more):
        form = {"Action": ACTION, "Version": "2011-06-15", "RoleArn": ROLE, "RoleSessionName": "pod-1"}
        form |= {"WebIdentityToken": token or self.issuer.mint()} | more
        body = urlencode({name: one for name, one in form.items() if one is not None}).encode()
        head = [(b"content-type", FORM["Content-Type"].encode())]
        reply = await self.world.dispatcher.dispatch(Request(b"POST", b"/", head, body, "127.0.0.1"))
        return QueryParser().parse({"status_code": reply.status, "headers": {}, "body": reply.body}, OUTPUT)

    async def refusal(self, token=None, **more):
        answer = await self.ask(token, **more)
        return answer["ResponseMetadata"]["HTTPStatusCode"], answer["Error"]["Code"], answer["Error"]["Message"]

    async def assume(self, token=None, **more):
        given = (await self.ask(token, **more))["Credentials"]
        return {"key_id": given["AccessKeyId"], "secret": given["SecretAccessKey"], "token": given["SessionToken"]}

    async def call(self, key, action, **given):
        headers = JSON | {"X-Amz-Target": f"AmazonSQS.{action}"}
        return await self.world.send(
            self.world.sign("billing", headers=headers, body=json.dumps(given).encode(), **key)
        )

    async def send(self, key):
        return said(await self.call(key, "SendMessage", QueueUrl=URL, MessageBody="tea"))[:2]

    async def pass_time(self, seconds):
        self.world.auth.clock.advance_ms(seconds * 1_000)
        await self.world.auth.credentials.refresh()

    async def set_policy(self, effect, principal, **more):
        statement = {"Effect": effect, "Principal": {"AWS": principal}, "Action": "sqs:SendMessage", "Resource": "*"}
        policy = json.dumps({"Statement": statement | more})
        members(await self.world.call("alice", "SetQueueAttributes", QueueUrl=URL, Attributes={"Policy": policy}))


@pytest.fixture(scope="module")
def issuer():
    with Issuer() as running:
        yield running


@pytest.fixture
async def pod(issuer):
    issuer.is_down = False
    made = Pod(await make_signed_world(issuers=Issuers([parse_entry(issuer.url)], SystemClock())), issuer)
    await made.accounts.add_user("billing", OURS, Role.OPERATOR)
    await made.trust("system:serviceaccount:shop:*")
    return made


@pytest.mark.parametrize(("given", "lasts_s"), [(None, 3_600), (900, 900), (43_200, 43_200)])
async def test_trusted_token_gets_credentials_and_nothing_is_written(pod, given, lasts_s):
    before, changes = await pod.accounts.identities(), list(pod.world.bench.engine.change_log._recent)

    answer = await pod.ask(pod.issuer.mint(aud=["other", AUDIENCE]), DurationSeconds=given, PolicyArns="")

    assert answer["Credentials"]["Expiration"].timestamp() == pod.world.auth.clock.now_ms() // 1_000 + lasts_s
    assert answer["Credentials"]["AccessKeyId"].startswith("ASIA")
    assert answer["AssumedRoleUser"]["Arn"] == SESSION and answer["AssumedRoleUser"]["AssumedRoleId"].endswith(":pod-1")
    claims = answer["SubjectFromWebIdentityToken"], answer["Provider"], answer["Audience"]
    assert claims == (SUBJECT, pod.issuer.url, AUDIENCE)
    assert await pod.send(key := await pod.assume()) == OK
    assert key["key_id"] not in await pod.accounts.read_key_usage()
    assert (await pod.accounts.identities(), list(pod.world.bench.engine.change_log._recent)) == (before, changes)


def with_algorithm(token, algorithm, *, is_signed=True):
    head, claims, signature = token.split(".")
    header = json.loads(base64.urlsafe_b64decode(head + "==")) | {"alg": algorithm}
    head = base64.urlsafe_b64encode(json.dumps(header).encode()).rstrip(b"=").decode()
    return f"{head}.{claims}.{signature * is_signed}"


def sign_with_public_key(issuer):
    public = issuer.keys[-1]
    return issuer.mint(key=jwk.OctKey.import_key(public.as_der(private=False)[8:]), header={"kid": public.kid})


INVALID, REFUSED = (400, "InvalidIdentityToken"), (403, "AccessDenied")
WRONG = {
    "issuer": (lambda one: one.mint(iss=one.url + "/other"), INVALID, "oidc_issuers"),
    "audience": (lambda one: one.mint(aud="vault"), REFUSED, "vault"),
    "subject": (lambda one: one.mint(sub="system:serviceaccount:other:billing"), REFUSED, "other:billing"),
    "expired": (lambda one: one.mint(lifetime_s=-60), (400, "ExpiredTokenException"), "expired"),
    "early": (lambda one: one.mint(nbf=int(time.time()) + 300), INVALID, "becomes valid"),
    "unsigned": (lambda one: with_algorithm(one.mint(), "none", is_signed=False), INVALID, " "),
    "algorithm": (lambda one: with_algorithm(one.mint(), "ES384"), INVALID, " "),
    "public key as a secret": (sign_with_public_key, INVALID, " "),
    "key": (lambda one: one.mint(key=jwk.ECKey.generate_key(), header={"kid": one.keys[-1].kid}), INVALID, "signature"),
    "long subject": (lambda one: one.mint(sub=SUBJECT + "x" * 255), INVALID, "subject"),
    "subject with a line break": (lambda one: one.mint(sub=SUBJECT + "\n"), INVALID, "subject"),
    "longest garbage": (lambda _: "x" * 20_000, INVALID, " "),
}


@pytest.mark.parametrize("case", WRONG)
async def test_wrong_token_is_refused_and_the_log_says_why(pod, case):
    mint, expected, reason = WRONG[case]
    token = mint(pod.issuer)

    with capture_logs() as lines:
        assert (await pod.refusal(token))[:2] == expected

    (line,) = [one for one in lines if one["event"] == "access_refused"]
    assert (line["action"], line["resource"]) == (ACTION, ROLE)
    assert reason in line["reason"] and token not in str(lines)


async def test_issuer_that_has_never_answered(pod):
    pod.issuer.is_down = True

    assert (await pod.refusal())[:2] == (400, "IDPCommunicationError")


async def test_stranger_learns_nothing_of_roles_and_cannot_flood_the_log(pod):
    others = ROLE, ROLE + "2", ROLE.replace("billing", "alice"), ROLE.replace(OURS, "9" * 12)

    with capture_logs() as lines:
        for token in ["garbage", pod.issuer.mint(sub="stranger")] * 10:
            assert len({await pod.refusal(token, RoleArn=arn) for arn in others}) == 1

    assert len(lines) == 2 * refusal_log.KEY_LINES_AT_ONCE


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *[("DurationSeconds", one) for one in (899, 43_201)],
        *[("RoleSessionName", one) for one in (None, "a", "a" * 65, "a b", "a/b", "äö")],
        *[("RoleArn", one) for one in (None, "billing", USER)],
        *[("WebIdentityToken", one) for one in (None, "abc", "x" * 20_001)],
        ("Policy", "{}"),
        ("PolicyArns.member.1.arn", "arn:aws:iam::aws:policy/ReadOnlyAccess"),
        ("ProviderId", "www.amazon.com"),
        ("MinimumSessionTokenSize", 4_097),
    ],
    ids=lambda one: str(one)[:24],
)
async def test_bad_member_is_named(pod, name, value):
    status, code, text = await pod.refusal(**{name: value})

    assert (status, code) == (400, "ValidationError") and f"'{name.partition('.')[0].lower()}'" in text.lower()


async def test_session_token_is_padded_on_request(pod):
    key = await pod.assume(MinimumSessionTokenSize=2_049)

    assert len(key["token"]) >= 2_049 and await pod.send(key) == OK


@pytest.mark.parametrize("token_bytes", [0, 4_096])
async def test_each_call_of_a_session_within_a_second_has_its_own_body_checked(pod, token_bytes):
    key, headers = (
        await pod.assume(MinimumSessionTokenSize=token_bytes),
        JSON | {"X-Amz-Target": "AmazonSQS.ListQueues"},
    )
    first, second = (pod.world.sign("billing", headers=headers, body=body, **key) for body in (b"{}", b"{ }"))

    answers = [await pod.world.send(one) for one in (first, second, first._replace(body=second.body), first)]

    assert [said(one)[0] for one in answers] == [200, 200, 403, 200]


async def test_unsigned_request_can_do_nothing_else(pod):
    body = f"Version=2011-06-15&Action={ACTION}".encode()
    for request in (Request(b"POST", b"/?Action=GetCallerIdentity", [], body), Request(b"POST", b"/", [], body[:-1])):
        assert b"MissingAuthenticationToken" in (await pod.world.dispatcher.dispatch(request)).body


@pytest.mark.parametrize("expires_s", [None, 7_200], ids=["header", "presigned"])
async def test_every_service_takes_credentials_until_they_expire(pod, expires_s):
    key = await pod.assume()

    async def call_each():
        answers = []
        for service, action in (("sqs", "ListQueues"), ("sns", "ListTopics"), ("sts", "GetCallerIdentity")):
            url = f"http://localhost/?Action={action}"
            raw = pod.world.sign("billing", "GET", url, body=b"", service=service, expires_s=expires_s, **key)
            answers.append(await pod.world.send(raw))
        return answers

    await pod.pass_time(3_599)
    answers = await call_each()
    assert [one.status for one in answers] == [200] * 3 and f"<Arn>{SESSION}</Arn>".encode() in answers[2].body
    await pod.pass_time(1)
    assert all(one.status == 403 and b"<Code>ExpiredToken</Code>" in one.body for one in await call_each())
    assert await pod.send(key) == (403, "ExpiredTokenException")


@pytest.mark.parametrize("is_cached", [False, True])
async def test_altered_credentials_are_refused(pod, is_cached):
    key, other = await pod.assume(), await pod.assume()
    token, find = key["token"], pod.world.auth.credentials.sessions.find
    if is_cached:
        assert await pod.send(key) == await pod.send(other) == OK

    for at, letter in enumerate(token):
        with pytest.raises(InvalidClientTokenId):
            find(key["key_id"], (token[:at] + ("B" if letter == "A" else "A") + token[at + 1 :]).encode(), 0)
    for wrong in (other["token"], token[:-4], token + "=", token + "AAAA", "?", None):
        assert await pod.send(key | {"token": wrong}) == ENDED
    assert await pod.send({"key_id": "AKIAALICE", "secret": "secret of alice", "token": token}) == ENDED
    assert await pod.send(key | {"secret": other["secret"]}) == (403, "SignatureDoesNotMatch")
    assert await pod.send(key) == OK


async def replace_user(pod):
    await pod.accounts.drop_user("billing")
    await pod.accounts.add_user("billing", OURS, Role.OPERATOR)
    await pod.trust("*")


ENDINGS = {
    "disabled": lambda pod: pod.accounts.set_user_enabled("billing", False),
    "deleted": lambda pod: pod.accounts.drop_user("billing"),
    "replaced": replace_user,
    "no trust": lambda pod: pod.change(trusts=()),
    "other subject": lambda pod: pod.trust("system:serviceaccount:shop:web"),
    "other audience": lambda pod: pod.trust("*", audience="vault"),
}


async def park(pod, key):
    poll = asyncio.create_task(pod.call(key, "ReceiveMessage", QueueUrl=URL, WaitTimeSeconds=20))
    while not len(pod.world.bench.engine.waiters):
        assert not poll.done()
        await asyncio.sleep(0)
    return poll


@pytest.mark.parametrize("case", ENDINGS)
async def test_credentials_end_with_their_role_also_in_a_long_poll(pod, case):
    key, unused = await pod.assume(), await pod.assume()
    poll = await park(pod, key)

    await ENDINGS[case](pod)
    await pod.world.call("alice", "SendMessage", QueueUrl=URL, MessageBody="tea")

    assert said(await poll)[:2] == await pod.send(key) == await pod.send(unused) == ENDED


@pytest.mark.parametrize("is_evicted", [False, True])
async def test_long_poll_outlasts_the_expiry(pod, is_evicted):
    key = await pod.assume(DurationSeconds=900)
    await pod.pass_time(899)
    poll = await park(pod, key)

    await pod.pass_time(2)
    sender = await pod.assume() if is_evicted else {"key_id": "AKIAALICE", "secret": "secret of alice"}

    assert await pod.send(sender) == OK and len(members(await poll)["Messages"]) == 1


async def test_credentials_have_the_present_rights_and_are_not_trusted_by_a_node_that_is_cut_off(pod):
    assert await pod.send(key := await pod.assume()) == OK

    await pod.accounts.set_policy("billing", compose([], {"receive": ["orders"]}))
    assert await pod.send(key) == DENIED
    pod.world.auth.clock.advance_ms(6_000)
    assert await pod.send(key) == (503, "ServiceUnavailableException")


async def test_another_node_takes_credentials_of_a_trust_in_the_cluster(pod):
    await pod.change(trusts=(Trust(issuer="kubernetes", audience=AUDIENCE, subjects=(SUBJECT,)),))
    other = make_auth_node(pod.world.auth.store, pod.world.auth.clock)
    await other.credentials.refresh()
    claims = Claims("https://kubernetes.default.svc", (AUDIENCE,), SUBJECT, 0, {}, "kubernetes")

    issued = other.credentials.sessions.issue(ROLE, claims, "pod-1", 900)

    key = {"key_id": issued.credential.key_id, "secret": issued.credential.secret.decode(), "token": issued.token}
    assert await pod.send(key) == OK


async def test_sessions_are_bounded_and_leave_the_caches_of_keys_alone(pod, monkeypatch):
    monkeypatch.setattr(sessions, "OPENED_MAX", 5)
    keys, opened = [await pod.assume() for _ in range(8)], pod.world.auth.credentials.sessions._opened
    await pod.send(keys[0])
    shared = pod.world.access._find_verifier("sqs")._keys
    before = dict(shared), sigv4_parser.parse_authorization.cache_info().misses

    assert [await pod.send(key) for key in keys * 2] == [OK] * 16 and len(opened) == 5
    assert (shared, sigv4_parser.parse_authorization.cache_info().misses) == before
    for number in range(10):
        assert await pod.send(keys[-1] | {"region": f"region-{number}"}) == OK
    assert len(opened[keys[-1]["key_id"]].credential.signing_keys[b"sqs"]) == sigv4.SESSION_SIGNING_KEYS_MAX
    await pod.pass_time(3_600)
    assert await pod.send(await pod.assume()) == OK and len(opened) == 1


async def test_renewing_does_not_reset_the_rate_limit(pod):
    pod.world.dispatcher.rate_limiter = RateLimiter(pod.world.auth.clock, 2)

    assert [(await pod.send(await pod.assume()))[0] for _ in range(3)] == [200, 200, 429]


async def test_session_gives_its_own_role_no_key_password_or_trust(pod):
    await pod.accounts.set_role("billing", Role.ADMINISTRATOR)
    key = await pod.assume()

    trust = {"Issuer": "kubernetes", "Audience": "cqs", "Subjects": ["*"]}
    for action, more in (("AddKey", {}), ("SetPassword", {"Password": "a long password"}), ("AddTrust", trust)):
        assert said(await pod.call(key, action, UserName="billing", **more))[:2] == DENIED
        members(await pod.call(key, action, UserName="alice", **more))


async def test_sender_and_logs_name_the_subject(pod):
    subject = 'system:serviceaccount:shop:<ä "b">'
    key = await pod.assume(pod.issuer.mint(sub=subject))

    await pod.send(key)
    (message,) = members(await pod.call(key, "ReceiveMessage", QueueUrl=URL, AttributeNames=["SenderId"]))["Messages"]
    with capture_logs() as lines:
        await pod.call(key, "CreateQueue", QueueName="new")
        await pod.call(key, "ListUsers")

    assert message["Attributes"]["SenderId"].partition(":")[2] == "system:serviceaccount:shop:%3C%C3%A4%20%22b%22%3E"
    assert [one["event"] for one in lines if one.get("subject") == subject] == ["changed", "access_refused"]


@pytest.mark.parametrize("effect", ["Allow", "Deny"])
@pytest.mark.parametrize("is_condition", [False, True])
@pytest.mark.parametrize(("arn", "named"), [(USER, "key 1 2"), (ROLE, "1 2"), (SESSION, "1")])
async def test_policy_names_the_user_the_role_or_a_session(pod, effect, is_condition, arn, named):
    await pod.accounts.add_key("billing", "AKIABILLING", "secret of billing")
    keys = {"1": await pod.assume(), "2": await pod.assume(RoleSessionName="pod-2"), "key": {}}
    if effect == "Allow":
        await pod.accounts.set_policy("billing", compose([], {"receive": ["orders"]}))
    if is_condition:  # As on AWS, PrincipalArn is never that of a session.
        named = "" if arn == SESSION else named
        await pod.set_policy(effect, "*", Condition={"ArnEquals": {"aws:PrincipalArn": arn}})
    else:
        await pod.set_policy(effect, arn)

    for who, key in keys.items():
        assert await pod.send(key) == (OK if (who in named) is (effect == "Allow") else DENIED), who


async def test_check_of_access_judges_a_role_as_such(pod):
    await pod.accounts.set_role("alice", Role.ADMINISTRATOR)
    await pod.set_policy("Deny", ROLE)

    answer = members(
        await pod.world.call("alice", "CheckAccess", UserName="billing", Action="SendMessage", Resource=QUEUE)
    )

    assert not answer.get("Allowed") and "With an access key it is otherwise" in answer["Reason"]


@pytest.mark.parametrize(
    ("arn", "is_known"), [(ROLE, True), (SESSION, True), (ROLE + "2", False), (ROLE + "/a", False)]
)
def test_lint_knows_roles(arn, is_known):
    deny = {"Effect": "Deny", "Principal": {"AWS": arn}, "Action": "sqs:SendMessage", "Resource": "*"}

    assert (check_resource_policy(json.dumps({"Statement": deny}), QUEUE, {USER}) == []) is is_known


async def test_open_server_checks_only_the_form(issuer):
    pod = Pod(await make_signed_world(Mode.OPEN), issuer)

    assert (await pod.assume("garbage"))["key_id"] == OURS
    assert (await pod.refusal(Policy="{}"))[:2] == (400, "ValidationError")
