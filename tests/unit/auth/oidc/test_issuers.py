import asyncio
import base64
import json
import threading
import warnings

import pytest
from joserfc import jwk
from structlog.testing import capture_logs

from cqs.auth.oidc import source
from cqs.auth.oidc.claims import BadToken, IssuerUnreachable, TokenExpired
from cqs.auth.oidc.issuers import KEYS_AGE_S_MAX, RETRY_S, Issuers
from cqs.config.issuers import IssuerEntry, parse_entry
from cqs.errors import ConfigError
from cqs.store import config_map
from cqs.util.clock import SystemClock
from cqs.util.failures import Failures
from tests.support.issuer import AUDIENCE, DISCOVERY, KEYS, SUBJECT, Issuer
from tests.support.tls import certificate
from tests.support.waiting import eventually

CLUSTER = "https://kubernetes.default.svc.cluster.local"


class Clock(SystemClock):
    """Has the real time of day, and a monotonic time that tests move."""

    passed_s = 0.0

    def monotonic_s(self):
        return self.passed_s

    async def sleep(self, duration_s):
        self.passed_s += duration_s
        await asyncio.sleep(0)


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def issuer():
    with Issuer() as running:
        yield running


@pytest.fixture
def issuers(issuer, clock):
    return Issuers([parse_entry(issuer.url)], clock)


def replace_part(token, index, value):
    parts = token.split(".")
    parts[index] = base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")
    return ".".join(parts)


async def find_reason(issuers, token):
    with pytest.raises(IssuerUnreachable) as refusal:
        await issuers.verify(token)
    assert refusal.value.reason not in str(refusal.value)
    return refusal.value.reason


@pytest.mark.parametrize(
    ("kind", "size", "algorithm"),
    [("RSA", 2048, "RS256"), ("RSA", 2048, "PS384"), ("EC", "P-384", "ES384"), ("OKP", "Ed25519", "EdDSA")],
)
async def test_token_gives_its_claims(issuer, issuers, kind, size, algorithm):
    issuer.rotate(kind=kind, size=size)
    with warnings.catch_warnings(action="ignore"):
        token = issuer.mint(header={"alg": algorithm, "own": "x" * 3_000}, aud=["a", "b"], exp=4e9, groups=["ops"])

    claims = await issuers.verify(token + "\r\n")

    assert (claims.issuer, claims.audiences, claims.subject, claims.alias) == (issuer.url, ("a", "b"), SUBJECT, "")
    assert (claims.expires_ms, claims.raw["groups"]) == (4e12, ["ops"])


async def test_wrong_tokens_are_refused_with_the_reason(issuer, issuers, clock):
    good, kid = issuer.mint(), issuer.keys[0].kid
    public = jwk.OctKey.import_key(issuer.keys[0].as_dict()["x"])
    wrong = [
        ("\n", "is empty"),
        *((text, "not a signed JSON Web Token") for text in ("a.b.c", "é.\ud800.", good + ".a.b")),
        *((replace_part(good, 0, one), "not a signed") for one in ([], ["alg"], "alg", {"alg": []}, {"kid": kid})),
        (replace_part(good, 0, {"alg": "ES256", "crit": ["own"], "own": 1}), "not a signed"),
        (replace_part(good, 1, []), "not a signed"),
        (issuer.mint(pad="x" * 20_000), "longer than 20,000 characters"),
        (replace_part(good, 0, {"alg": "none"}).rpartition(".")[0] + ".", "algorithm is 'none'"),
        (issuer.mint(key=public, header={"kid": kid}), "algorithm is 'HS256'"),
        *((replace_part(good, 0, {"alg": one, "kid": kid}), "signature") for one in ("RS256", "ES384", "EdDSA")),
        (good.rpartition(".")[0] + ".", "signature"),
        (replace_part(good, 1, {"iss": issuer.url, "sub": "admin", "aud": AUDIENCE, "exp": 4e9}), "signature"),
        (issuer.mint(key=jwk.generate_key("EC", "P-256"), header={"kid": kid}, lifetime_s=-99), "signature"),
        (issuer.mint(header={"kid": "other"}), "no key with the id 'other'"),
        *((issuer.mint(**{name: None}), f"missing required field `{name}`") for name in ("iss", "sub", "aud", "exp")),
        *((issuer.mint(exp=one), r"\$\.exp") for one in ("4000000000", True, 1e300)),
        (issuer.mint(sub=""), r"\$\.sub"),
        (issuer.mint(aud=[]), r"\$\.aud"),
        (issuer.mint(nbf=clock.now_ms() // 1_000 + 99), "becomes valid only in"),
        (issuer.mint(iss="kubernetes"), "not in the server's setting"),
        (issuer.mint(iss=issuer.url + "/"), "including a slash"),
    ]
    for token, reason in wrong:
        with pytest.raises(BadToken, match=reason) as refusal:
            await issuers.verify(token)
        assert len(token) < 9 or token not in str(refusal.value)


async def test_clocks_may_differ_a_little(issuer, issuers, clock):
    assert await issuers.verify(issuer.mint(lifetime_s=-10, nbf=clock.now_ms() // 1_000 + 10))
    with pytest.raises(TokenExpired, match=r"expired 4\d seconds ago"):
        await issuers.verify(issuer.mint(lifetime_s=-40))


async def test_no_address_or_key_in_a_token_is_used(issuer, issuers):
    with Issuer() as other:
        header = {"jku": other.url + KEYS, "x5u": other.url, "jwk": other.keys[0].as_dict(private=False)}
        for token in (other.mint(), other.mint(iss=issuer.url, header=header)):
            with pytest.raises(BadToken):
                await issuers.verify(token)
    assert other.requests == []


async def test_token_without_a_key_id_tries_each_key(issuer, issuers):
    assert await issuers.verify(issuer.mint(header={"kid": None}))
    issuer.rotate()
    assert await issuers.verify(issuer.mint(header={"kid": None}))


async def test_unusable_keys_are_skipped(issuer, issuers):
    good, encrypting, pinned = issuer.keys[0], issuer.rotate(), issuer.rotate(kind="RSA", size=2048)
    with warnings.catch_warnings(action="ignore"):
        weak = issuer.rotate(kind="RSA", size=1024)
        tokens = [issuer.mint(key=key) for key in (encrypting, pinned, weak)]
    odd = [7, {}, {"kty": "AKP"}, {"kty": []}, {"kty": "RSA"}, {"kty": "EC", "crv": "P-1", "x": "AA", "y": "AA"}]
    keys = [*odd, encrypting.as_dict(use="enc"), pinned.as_dict(alg="PS256"), weak.as_dict(), good.as_dict()]
    issuer.pages[KEYS] = lambda _: (200, {}, json.dumps({"keys": keys}))

    assert await issuers.verify(issuer.mint(key=good))
    for token in tokens:
        with pytest.raises(BadToken):
            await issuers.verify(token)


async def test_new_key_works_at_once_and_a_withdrawn_one_ends(issuer, issuers, clock):
    old = issuer.mint()
    await issuers.verify(old)
    issuer.rotate()
    assert await issuers.verify(issuer.mint())

    del issuer.keys[0]
    assert await issuers.verify(old)
    clock.passed_s += KEYS_AGE_S_MAX
    with pytest.raises(BadToken, match="no key with the id"):
        await issuers.verify(old)


async def test_withdrawal_of_the_last_key_counts(issuer, issuers, clock):
    await issuers.verify(token := issuer.mint())
    issuer.keys.clear()
    clock.passed_s += KEYS_AGE_S_MAX
    assert "no public key" in await find_reason(issuers, token)


@pytest.mark.parametrize("is_down", [False, True])
async def test_unknown_key_ids_cause_no_flood(issuer, issuers, clock, is_down):
    issuer.is_down, counts = is_down, []
    for wait_s in (0, 0, 0, RETRY_S - 1, 1):
        clock.passed_s += wait_s
        calls = [issuers.verify(issuer.mint(header={"kid": str(number)})) for number in range(20)]
        refusals = await asyncio.gather(*calls, return_exceptions=True)
        assert {type(one) for one in refusals} == {IssuerUnreachable if is_down else BadToken}
        counts.append(issuer.count_fetches())
    assert counts == [1, 2, 2, 2, 3]


async def test_caller_that_leaves_ends_no_fetch_of_others(issuer, issuers):
    first, second = (asyncio.create_task(issuers.verify(issuer.mint())) for _ in range(2))
    await asyncio.sleep(0)
    first.cancel()
    assert await second


async def test_known_keys_outlast_an_outage_which_is_logged_once(issuer, issuers, clock):
    await issuers.verify(known := issuer.mint())
    issuer.is_down = True
    issuer.rotate()
    with capture_logs() as logs:
        clock.passed_s += 100 * KEYS_AGE_S_MAX
        assert await issuers.verify(known)
        assert await issuers.discover(issuer.url) == issuer.document
        assert "status 503" in await find_reason(issuers, issuer.mint())
        issuer.is_down = False
        clock.passed_s += RETRY_S
        assert await issuers.verify(issuer.mint())
    assert [one["event"] for one in logs] == ["issuer_failed", "issuer_recovered"]


async def test_issuer_that_keeps_failing_is_a_trouble_until_it_is_back(issuer, issuers, clock):
    issuer.is_down = True
    with Failures(clock.monotonic_s).collect() as failures:
        task = issuers.build_loop().start()
    await eventually(failures.list_troubles)
    assert f"{issuer.url}{DISCOVERY} answered with status 503" in failures.list_troubles()[0].describe()

    issuer.is_down = False
    await eventually(lambda: not failures.list_troubles())
    task.cancel()
    await asyncio.wait([task])
    assert issuers.list_failures() == {}


@pytest.mark.parametrize(
    ("path", "answer", "reason"),
    [
        (DISCOVERY, (200, {}, "<html>"), "is no discovery document"),
        (DISCOVERY, (200, {}, '{"issuer": "https://id.example.org"}'), "names the issuer 'https://id.example.org'"),
        (DISCOVERY, (302, {"Location": DISCOVERY}, ""), "redirects more than 3 times"),
        (KEYS, (200, {}, '{"key": []}'), "holds neither a key set"),
        (KEYS, (200, {}, b"\xff"), "not UTF-8"),
        (KEYS, (200, {}, json.dumps({"keys": [{"kty": "EC"}] * 101})), "more than 100 keys"),
        (KEYS, (200, {}, " " * (source.BYTES_MAX + 1)), "more than 1 MiB"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
async def test_bad_answer_is_explained(issuer, issuers, path, answer, reason):
    issuer.pages[path] = lambda _: answer
    assert reason in await find_reason(issuers, issuer.mint())


async def test_silent_issuer_is_given_up(issuer, issuers, monkeypatch):
    monkeypatch.setattr(source, "FETCH_S_MAX", 0.05)
    over = threading.Event()
    issuer.pages[KEYS] = lambda _: (over.wait(10), (503, {}, ""))[1]
    assert "did not answer in 0.05 seconds" in await find_reason(issuers, issuer.mint())
    over.set()


async def test_redirect_is_followed_only_on_the_same_host(issuer, issuers, clock):
    issuer.pages = {KEYS: lambda _: (301, {"Location": "/new"}, ""), "/new": lambda _: (200, {}, issuer.export_keys())}
    assert await issuers.verify(issuer.mint())
    with Issuer() as other:
        issuer.pages[KEYS] = lambda _: (302, {"Location": other.url + KEYS}, "")
        assert "redirects to another host" in await find_reason(issuers, other.mint(iss=issuer.url))
    assert other.requests == []


async def test_keys_need_https_off_loopback(issuer, issuers, monkeypatch):
    with Issuer() as other:
        monkeypatch.setattr(source, "is_local", lambda url: not url.startswith(other.url + "/"))
        issuer.document["jwks_uri"] = other.url + KEYS
        assert "is not an https URL" in await find_reason(issuers, issuer.mint())
    assert other.requests == []


async def test_issuer_may_end_in_a_slash(issuer, clock):
    issuer.name = issuer.document["issuer"] = issuer.url + "/"
    assert await Issuers([parse_entry(issuer.name)], clock).verify(issuer.mint())


async def test_bearer_token_goes_only_to_the_named_host(issuer, clock, tmp_path):
    (tmp_path / "token").write_text("secret\n")
    with Issuer(name=issuer.url) as other:
        issuer.document["jwks_uri"] = other.url + KEYS
        assert await Issuers([parse_entry(f"{issuer.url} token={tmp_path}/token")], clock).verify(other.mint())
    assert (issuer.requests, other.requests) == ([(DISCOVERY, "Bearer secret")], [(KEYS, None)])


async def test_private_authority_must_be_named(clock, tmp_path):
    with Issuer(certificate(str(tmp_path / "ca")).server) as issuer:
        assert "option ca=FILE" in await find_reason(Issuers([parse_entry(issuer.url)], clock), issuer.mint())
        assert await Issuers([parse_entry(f"{issuer.url} ca={tmp_path}/ca.pem")], clock).verify(issuer.mint())


def test_proxy_is_taken_from_the_environment(monkeypatch):
    monkeypatch.setenv("https_proxy", "proxy.example.org:3128")
    monkeypatch.setenv("no_proxy", "inside.example.org")
    named = source.Source(IssuerEntry("https://id.example.org"), {})
    cluster = source.Source(IssuerEntry("kubernetes"), {"KUBERNETES_SERVICE_HOST": "api.example.org"})

    assert named.find_proxy("https://id.example.org/keys") == "http://proxy.example.org:3128"
    assert named.find_proxy("https://inside.example.org/keys") is named.find_proxy("https://localhost/keys") is None
    assert cluster.find_proxy("https://api.example.org/keys") is None


async def test_kubernetes_is_asked_with_the_rotating_token_of_the_pod(issuer, clock, tmp_path, monkeypatch):
    monkeypatch.setattr(config_map, "CREDENTIALS", tmp_path)
    tls = certificate(str(tmp_path / "ca")).server
    (tmp_path / "ca.pem").rename(tmp_path / "ca.crt")
    (tmp_path / "token").write_text("first")
    with Issuer(tls, CLUSTER) as cluster:
        cluster.bearer, cluster.is_down, cluster.document["jwks_uri"] = "first", True, issuer.url + KEYS
        environ = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(cluster.port)}
        issuers = Issuers([parse_entry("kubernetes")], clock, environ)
        assert "status 503" in await find_reason(issuers, cluster.mint())

        cluster.is_down = False
        claims = await issuers.verify(cluster.mint())
        assert (claims.issuer, claims.alias) == (CLUSTER, "kubernetes")

        cluster.bearer = "second"
        (tmp_path / "token").write_text("second")
        cluster.rotate()
        clock.passed_s += RETRY_S
        assert await issuers.verify(cluster.mint())
        with pytest.raises(BadToken, match="not in the server's setting"):
            await issuers.verify(cluster.mint(iss="kubernetes"))
    assert issuer.requests == []


async def test_file_of_keys_is_followed_and_its_issuer_never_called(issuer, clock, tmp_path):
    (path := tmp_path / "my keys").write_text("\ufeff" + issuer.export_keys())
    issuers = Issuers([parse_entry(f"{issuer.url} keys={path}")], clock)
    await issuers.verify(old := issuer.mint())

    path.write_text("{")
    assert await issuers.verify(old)
    assert "holds neither" in issuers.list_failures()[issuer.url]

    issuer.rotate(keep_old=False)
    issuer.rotate(kind="RSA", size=2048)
    path.write_bytes(b"".join(key.as_pem(private=False) for key in issuer.keys).replace(b"\n", b"\r\n"))
    assert [await issuers.verify(issuer.mint(key=key)) for key in issuer.keys]
    with pytest.raises(BadToken):
        await issuers.verify(old)
    assert issuer.requests == []


@pytest.mark.parametrize(
    ("option", "content", "reason"),
    [
        *((option, None, "No such file") for option in ("keys", "ca", "token")),
        ("keys", b'{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}', "has no public key"),
        ("keys", "{}".encode("utf-16"), "not UTF-8"),
        ("ca", b"text", "no PEM certificate"),
        ("token", b"\n", "a token on one line"),
        ("token", b"a\nb", "a token on one line"),
    ],
)
def test_bad_file_stops_the_start(clock, tmp_path, option, content, reason):
    if content:
        (tmp_path / "file").write_bytes(content)
    with pytest.raises(ConfigError, match=f"oidc_issuers: https://id.example.org: The file {tmp_path}/file.*{reason}"):
        Issuers([parse_entry(f"https://id.example.org {option}={tmp_path}/file")], clock)


def test_kubernetes_needs_a_pod(clock):
    with pytest.raises(ConfigError, match="only in a pod"):
        Issuers([parse_entry("kubernetes")], clock, {})
