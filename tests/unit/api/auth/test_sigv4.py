"""What a signature must cover, how long and where it is valid, what is rejected, and the error texts."""

import hashlib
import hmac
from urllib.parse import quote

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from cqs.api.auth import sigv4
from cqs.api.auth.sigv4 import SKEW_S_MAX, SigningKey, Verifier
from cqs.api.auth.sigv4_parser import QUERY_MEMBERS_MAX, format_timestamp
from cqs.api.request import Head
from cqs.errors import (
    IncompleteSignature,
    InvalidClientTokenId,
    MissingAuthenticationToken,
    RequestExpired,
    SignatureDoesNotMatch,
    SqsError,
)
from cqs.model.identity import Credential
from cqs.testing.clock import ManualClock
from cqs.util.clock import Clock
from tests.unit.api.auth.sigv4_requests import (
    ALICE,
    KEY_ID,
    NOON_S,
    SECRET,
    SEND,
    Keys,
    Raw,
    authorization,
    edited,
    replaced,
    sign,
    sign_by_hand,
    verifier,
)


@pytest.mark.parametrize("off_s", [-899, -900, 899, 900])
def test_clocks_may_differ_by_15_minutes(off_s: int) -> None:
    assert verifier(NOON_S + off_s).verify(*sign()) == ALICE


def test_16th_minute_is_expired_with_the_text_of_aws() -> None:
    with pytest.raises(SignatureDoesNotMatch) as late:
        verifier(NOON_S + 901).verify(*sign())
    with pytest.raises(SignatureDoesNotMatch) as early:
        verifier(NOON_S - 901).verify(*sign())

    assert str(late.value) == (
        "Signature expired: 20261127T120000Z is now earlier than 20261127T120001Z (20261127T121501Z - 15 min.)"
    )
    assert str(early.value) == (
        "Signature not yet current: 20261127T120000Z is still later than 20261127T115959Z (20261127T114459Z + 15 min.)"
    )


@pytest.mark.parametrize("expires_s", [1, 60, 604_800])
def test_presigned_url_lives_exactly_as_long_as_it_says(expires_s: int) -> None:
    raw = sign("GET", expires_s=expires_s, body=b"{}")

    assert verifier(NOON_S + expires_s).verify(*raw) == ALICE
    with pytest.raises(RequestExpired):
        verifier(NOON_S + expires_s + 1).verify(*raw)
    assert verifier(NOON_S - 900).verify(*raw) == ALICE
    with pytest.raises(SignatureDoesNotMatch, match="not yet current"):
        verifier(NOON_S - 901).verify(*raw)


def test_presigned_url_that_names_no_lifetime_lives_15_minutes() -> None:
    time, scope = "20261127T120000Z", "20261127/us-east-1/sqs/aws4_request"
    query = (
        f"X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={quote(f'{KEY_ID}/{scope}', safe='')}"
        f"&X-Amz-Date={time}&X-Amz-SignedHeaders=host"
    )
    canonical = f"GET\n/\n{query}\nhost:h\n\nhost\n{hashlib.sha256().hexdigest()}"
    to_sign = f"AWS4-HMAC-SHA256\n{time}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
    signature = SigningKey(SECRET.encode(), b"20261127", b"us-east-1", b"sqs").sign(to_sign.encode())
    raw = Raw(b"GET", f"/?{query}&X-Amz-Signature={signature}".encode(), [(b"Host", b"h")], b"")

    assert verifier(NOON_S + 900).verify(*raw) == ALICE
    with pytest.raises(RequestExpired):
        verifier(NOON_S + 901).verify(*raw)


@pytest.mark.parametrize("layout", ["{0} {1} {2}", "{0},{1},{2}", "{2}, {0}, {1}", "{1}, {2}, {0}"])
def test_members_of_authorization_may_have_any_order_and_spaces_for_commas(layout: str) -> None:
    raw = sign()
    members = authorization(raw).partition(b" ")[2]

    assert verifier().verify(*edited(raw, members, layout.format(*members.decode().split(", ")).encode())) == ALICE


@pytest.mark.parametrize("expires", [b"0", b"604801", b"-1", b"", b"1e3", b" 60", b"9999999999", "٣".encode()])
def test_presigned_lifetime_out_of_bounds_is_refused(expires: bytes) -> None:
    raw = sign("GET", expires_s=60, body=b"{}")
    target = raw.target.replace(b"X-Amz-Expires=60", b"X-Amz-Expires=" + quote(expires).encode())

    with pytest.raises(IncompleteSignature, match="X-Amz-Expires"):
        verifier().verify(*raw._replace(target=target))


@pytest.mark.parametrize("member", ["Algorithm", "Credential", "Date", "SignedHeaders", "Signature"])
def test_presigned_url_without_or_with_two_of_a_member_is_refused(member: str) -> None:
    raw = sign("GET", expires_s=60, body=b"{}")
    path, _, query = raw.target.partition(b"?")
    members = query.split(b"&")
    others = [one for one in members if not one.startswith(f"X-Amz-{member}=".encode())]
    twice = [*members, *(one for one in members if one not in others)]

    with pytest.raises(IncompleteSignature, match=f"X-Amz-{member}"):
        verifier().verify(*raw._replace(target=path + b"?" + b"&".join(others)))
    with pytest.raises(IncompleteSignature, match="more than once"):
        verifier().verify(*raw._replace(target=path + b"?" + b"&".join(twice)))


@pytest.mark.parametrize(
    ("old", "new", "text"),
    [
        (b"/20261127/", b"/20261126/", "Date in Credential scope does not match YYYYMMDD"),
        (b"/us-east-1/", b"/eu-west-1/", "scoped to a valid region. This server's region is 'us-east-1'"),
        (b"/sqs/", b"/sns/", "scoped to correct service: 'sqs'"),
        (b"/aws4_request", b"/aws4_requesT", "valid terminator: 'aws4_request'"),
    ],
)
def test_wrong_part_of_the_scope_is_named(old: bytes, new: bytes, text: str) -> None:
    with pytest.raises(SignatureDoesNotMatch, match=text):
        verifier().verify(*edited(sign(), old, new))


def test_day_of_scope_is_the_day_of_the_signature_around_midnight() -> None:
    midnight_s = NOON_S + 43_200
    before, after = sign(at_s=midnight_s - 1), sign(at_s=midnight_s)

    assert verifier(midnight_s + 5).verify(*before) == ALICE
    assert verifier(midnight_s - 5).verify(*after) == ALICE
    with pytest.raises(SignatureDoesNotMatch):
        verifier(midnight_s).verify(*edited(before, b"/20261127/", b"/20261128/"))


def test_any_region_is_taken_when_none_is_configured_and_each_has_its_own_key() -> None:
    subject = verifier(region=None)

    assert subject.verify(*sign(region="eu-west-1")) == ALICE
    assert subject.verify(*sign(region="us-east-1")) == ALICE
    with pytest.raises(SignatureDoesNotMatch):
        subject.verify(*edited(sign(region="eu-west-1"), b"/eu-west-1/", b"/us-east-1/"))


def test_target_added_to_a_signed_form_is_refused() -> None:
    raw = sign(headers={"Content-Type": "application/x-www-form-urlencoded"}, body=b"Action=SendMessage&MessageBody=x")

    with pytest.raises(SignatureDoesNotMatch, match="'x-amz-target' must be a 'SignedHeader'"):
        verifier().verify(*replaced(raw, b"X-Amz-Target", b"AmazonSQS.PurgeQueue"))


def test_captured_send_can_not_become_a_purge() -> None:
    raw = sign(headers=SEND)

    with pytest.raises(SignatureDoesNotMatch):
        verifier().verify(*replaced(raw, b"x-amz-target", b"AmazonSQS.PurgeQueue"))
    with pytest.raises(SignatureDoesNotMatch):
        verifier().verify(*raw._replace(headers=[*raw.headers, (b"X-Amz-Target", b"AmazonSQS.PurgeQueue")]))
    with pytest.raises(SignatureDoesNotMatch, match="'x-amz-target' is signed but was not sent"):
        verifier().verify(*replaced(raw, b"X-Amz-Target", None))


@pytest.mark.parametrize("name", [b"x-amz-foo", b"X-AMZ-META-a", b"x-amz-security-token", b"x-amz-content-sha256"])
def test_any_unsigned_x_amz_header_is_refused(name: bytes) -> None:
    with pytest.raises(SignatureDoesNotMatch, match="must be a 'SignedHeader'"):
        verifier().verify(*replaced(sign(headers=SEND), name, b"1"))


def test_unsigned_x_amz_header_does_not_hide_behind_signed_names_that_contain_the_prefix() -> None:
    raw = sign(headers={"my-x-amz-name": "1"})

    assert verifier().verify(*raw) == ALICE
    with pytest.raises(SignatureDoesNotMatch, match="x-amz-target"):
        verifier().verify(*replaced(raw, b"x-amz-target", b"AmazonSQS.PurgeQueue"))
    assert verifier().verify(*replaced(raw, b"proxy-x-amz-note", b"unsigned, but no x-amz- header")) == ALICE


def test_unsigned_content_type_and_trace_headers_are_fine() -> None:
    raw = sign(headers={"X-Amz-Target": "AmazonSQS.SendMessage"})
    raw = replaced(raw, b"Content-Type", b"application/x-amz-json-1.0")

    assert verifier().verify(*replaced(raw, b"X-Amzn-Trace-Id", b"Root=1-2-3")) == ALICE


DATED = {"X-Amz-Date": "20261127T120000Z", "Date": "Fri, 27 Nov 2026 12:00:00 GMT"}


@pytest.mark.parametrize("dated", DATED)
def test_right_signature_that_covers_host_and_date_is_enough(dated: str) -> None:
    raw = Raw(b"POST", b"/", [(b"Host", b"h"), (dated.encode(), DATED[dated].encode())], b"x")

    assert verifier().verify(*sign_by_hand(raw, *sorted(["host", dated.lower()]))) == ALICE


@pytest.mark.parametrize(
    ("dated", "names", "missing"),
    [
        ("X-Amz-Date", ["host"], "x-amz-date"),
        ("Date", ["host"], "date"),
        ("X-Amz-Date", ["x-amz-date"], "Host"),
        ("Date", ["date"], "Host"),
        ("Date", ["date", "host"], "x-amz-target"),
    ],
)
def test_right_signature_that_leaves_out_what_matters_is_refused(dated: str, names: list[str], missing: str) -> None:
    headers = [(b"Host", b"h"), (dated.encode(), DATED[dated].encode())]
    if missing == "x-amz-target":
        headers.append((b"X-Amz-Target", b"AmazonSQS.PurgeQueue"))
    raw = Raw(b"POST", b"/", headers, b"x")

    with pytest.raises((SignatureDoesNotMatch, IncompleteSignature), match=f"'{missing}'.* must be a 'SignedHeader'"):
        verifier().verify(*sign_by_hand(raw, *names))


@pytest.mark.parametrize(
    "names", [b"x-amz-date;host", b"host;host;x-amz-date", b"Host;x-amz-date", b"host;;x-amz-date", b""]
)
def test_signed_headers_must_be_sorted_distinct_and_lower_case(names: bytes) -> None:
    with pytest.raises(IncompleteSignature):
        verifier().verify(*edited(sign(), b"host;x-amz-date", names))


@given(st.binary(max_size=200), st.binary(max_size=300))
def test_signing_key_is_the_chain_of_hmacs_that_aws_describes(secret: bytes, text: bytes) -> None:
    key = b"AWS4" + secret
    for part in (b"20261127", b"us-east-1", b"sqs", b"aws4_request"):
        key = hmac.digest(key, part, "sha256")

    mine = SigningKey(secret, b"20261127", b"us-east-1", b"sqs")

    assert [mine.sign(text) for _ in range(2)] == [hmac.digest(key, text, "sha256").hex()] * 2


def test_unknown_key_is_told_so_whatever_the_signature() -> None:
    for raw in (sign(key_id="AKIDNOBODY"), edited(sign(key_id="AKIDNOBODY"), b"Signature=", b"Signature=0")):
        with pytest.raises((InvalidClientTokenId, IncompleteSignature)):
            verifier().verify(*raw)
    with pytest.raises(InvalidClientTokenId, match=r"^The security token included in the request is invalid\.$"):
        verifier().verify(*sign(key_id="AKIDNOBODY"))


def test_unknown_key_does_the_same_work_as_a_known_one(monkeypatch: pytest.MonkeyPatch) -> None:
    work: list[str] = []

    class Counted(SigningKey):
        def __init__(self, secret: bytes, day: bytes, region: bytes, service: bytes) -> None:
            work.append("made a key")
            super().__init__(secret, day, region, service)

        def sign(self, text: bytes) -> str:
            work.append(f"signed {len(text)} bytes")
            return super().sign(text)

    monkeypatch.setattr(sigv4, "SigningKey", Counted)
    subject = verifier()
    tallies = []
    for _ in range(2):
        for key_id in (KEY_ID, "AKIDNOBODY"):
            work.clear()
            try:
                subject.verify(*sign(key_id=key_id, secret="wrong"))
            except SignatureDoesNotMatch, InvalidClientTokenId:
                tallies.append(list(work))

    assert tallies[0] == tallies[1] and len(tallies[0]) == 2
    assert tallies[2] == tallies[3] and len(tallies[2]) == 1


def test_wrong_secret_is_refused_with_the_text_of_aws_and_no_canonical_string() -> None:
    with pytest.raises(SignatureDoesNotMatch, match="The request signature we calculated") as refused:
        verifier().verify(*sign(secret="wrong"))

    assert "Canonical" not in str(refused.value)


def test_canonical_string_is_shown_when_asked_for() -> None:
    subject = Verifier(Keys(ALICE), ManualClock(NOON_S * 1_000), is_verbose=True)

    with pytest.raises(SignatureDoesNotMatch, match="host:localhost:9324") as refused:
        subject.verify(*sign(secret="wrong"))
    assert SECRET not in str(refused.value)


def test_changed_secret_drops_the_kept_signing_key_and_a_disabled_key_is_dead_at_once() -> None:
    keys = Keys(ALICE)
    subject = verifier(keys=keys)
    assert subject.verify(*sign()) == ALICE

    keys.known[KEY_ID] = msgspec.structs.replace(ALICE, secret=b"new")
    with pytest.raises(SignatureDoesNotMatch):
        subject.verify(*sign())
    assert subject.verify(*sign(secret="new")).secret == b"new"

    del keys.known[KEY_ID]
    with pytest.raises(InvalidClientTokenId):
        subject.verify(*sign(secret="new"))


def test_kept_signing_keys_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sigv4, "SIGNING_KEYS_MAX", 3)
    subject = verifier(region=None)

    for round_ in range(2):
        for number in range(8):
            assert subject.verify(*sign(region=f"region-{number}")) == ALICE, round_
    assert len(subject._keys) == 3


@pytest.mark.parametrize("expires_s", [None, 60], ids=["header", "presigned"])
def test_session_token_selects_temporary_credentials(expires_s: int | None) -> None:
    carrying = verifier(keys=Keys(ALICE, token="session"))

    assert carrying.verify(*sign(token="session", expires_s=expires_s)).key_id == KEY_ID
    with pytest.raises(InvalidClientTokenId, match="security token"):
        carrying.verify(*sign(token="other", expires_s=expires_s))


@pytest.mark.parametrize("declared", ["UNSIGNED-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"])
def test_unsigned_or_streaming_payload_is_refused(declared: str) -> None:
    with pytest.raises(SignatureDoesNotMatch, match="The body must be signed"):
        verifier().verify(*sign(headers={"X-Amz-Content-SHA256": declared}))


def test_claimed_body_hash_is_never_believed() -> None:
    true_hash, other_hash = (hashlib.sha256(body).hexdigest() for body in (b"a", b"b"))

    assert verifier().verify(*sign(headers={"X-Amz-Content-SHA256": true_hash}, body=b"a")) == ALICE
    with pytest.raises(SignatureDoesNotMatch):
        verifier().verify(*sign(headers={"X-Amz-Content-SHA256": other_hash}, body=b"a"))


def test_unsigned_request_misses_its_token() -> None:
    with pytest.raises(MissingAuthenticationToken, match="Request is missing Authentication Token"):
        verifier().verify(b"POST", b"/", [(b"Host", b"localhost")], b"Action=ListQueues")


@pytest.mark.parametrize(
    "raw",
    [
        Raw(b"GET", b"/?Action=ListQueues&AWSAccessKeyId=A&SignatureVersion=2&Signature=x", [(b"Host", b"h")], b""),
        Raw(
            b"POST", b"/", [(b"Content-Type", b"application/x-www-form-urlencoded")], b"SignatureVersion=2&Signature=x"
        ),
        Raw(b"POST", b"/", [(b"Authorization", b"AWS AKID:c2ln")], b""),
    ],
    ids=["url", "form", "header"],
)
def test_version_2_is_refused_with_a_clear_text(raw: Raw) -> None:
    with pytest.raises(IncompleteSignature, match="Signature Version 2 is not supported"):
        verifier().verify(*raw)


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (b"Bearer abc", "must start with 'AWS4-HMAC-SHA256'"),
        (b"", "must start with"),
        (b"AWS4-HMAC-SHA256 ", "requires 'Credential' parameter. Authorization header requires 'SignedHeaders'"),
        (b"AWS4-HMAC-SHA256 Credential=a/b/c/d/e, SignedHeaders=host", "requires 'Signature' parameter"),
        (b"AWS4-HMAC-SHA256 Credential=a/b/c/d/e, SignedHeaders=host, Signature=12", "64 hexadecimal digits"),
        (b"AWS4-HMAC-SHA256 Credential=a/b/c/d, SignedHeaders=host, Signature=" + b"0" * 64, "5 slash-delimited"),
        (
            b"AWS4-HMAC-SHA256 Credential=a/b/c/d/e, SignedHeaders=host, X=1, Signature=" + b"0" * 64,
            "must be Credential",
        ),
        (b"AWS4-HMAC-SHA256 Credential=a/b/c//e, SignedHeaders=host, Signature=" + b"0" * 64, "5 slash-delimited"),
        (b"AWS4-HMAC-SHA256 Credential=a\nb/b/c/d/e, SignedHeaders=host, Signature=" + b"0" * 64, "5 slash-delimited"),
        (b"AWS4-ECDSA-P256-SHA256 Credential=a/b/c/d/e, SignedHeaders=host, Signature=" + b"0" * 64, "must start with"),
        (b"AWS4-HMAC-SHA256 " + b"Credential=a" * 4_000 + b", Signature=" + b"0" * 64, "Authorization"),
    ],
)
def test_malformed_authorization_is_incomplete(value: bytes, text: str) -> None:
    with pytest.raises(IncompleteSignature, match=text):
        verifier().verify(
            b"POST", b"/", [(b"Host", b"h"), (b"X-Amz-Date", b"20261127T120000Z"), (b"Authorization", value)], b""
        )


@pytest.mark.parametrize(
    "date", [b"", b"now", b"20261127", b"20261327T120000Z", b"20261127T120000", b"2026-11-27T12:00:00Z"]
)
def test_malformed_date_is_incomplete(date: bytes) -> None:
    with pytest.raises(IncompleteSignature, match="ISO-8601"):
        verifier().verify(*replaced(sign(), b"X-Amz-Date", date))


def test_missing_date_is_incomplete_and_a_second_one_is_no_date() -> None:
    raw = sign()

    with pytest.raises(IncompleteSignature, match="either a 'X-Amz-Date' or a 'Date'"):
        verifier().verify(*replaced(raw, b"X-Amz-Date", None))
    with pytest.raises(IncompleteSignature, match="ISO-8601"):
        verifier().verify(*raw._replace(headers=[*raw.headers, (b"x-amz-date", b"20261127T120001Z")]))
    with pytest.raises(IncompleteSignature, match="not a date"):
        verifier().verify(*replaced(sign(headers={"Date": ""}), b"Date", b"some day"))


def test_request_signed_by_header_and_by_query_is_refused() -> None:
    raw = sign("GET", expires_s=60, body=b"{}")

    with pytest.raises(IncompleteSignature, match="signed twice"):
        verifier().verify(*raw._replace(headers=[*raw.headers, (b"Authorization", authorization(sign()))]))


def test_query_with_too_many_members_is_refused_before_they_are_sorted() -> None:
    raw = sign("GET", body=b"")
    target = b"/?" + b"&".join([b"a=1"] * (QUERY_MEMBERS_MAX + 1))

    with pytest.raises(IncompleteSignature, match="more than"):
        verifier().verify(*raw._replace(target=target))


def test_plus_in_a_query_is_signed_as_the_space_it_is_read_as() -> None:
    raw = sign("GET", "http://localhost:9324/?MessageBody=a%20b", body=b"")

    assert verifier().verify(*raw._replace(target=b"/?MessageBody=a+b")) == ALICE
    with pytest.raises(SignatureDoesNotMatch):
        verifier().verify(*raw._replace(target=b"/?MessageBody=a%2Bb"))


def test_host_told_by_a_trusted_proxy_replaces_the_header() -> None:
    raw = sign(url="https://queues.example/")
    behind = replaced(raw, b"Host", b"10.0.0.7:9324")

    with pytest.raises(SignatureDoesNotMatch):
        verifier().verify(*behind)
    assert verifier().verify(*behind, host=b"queues.example") == ALICE


def test_text_of_a_credential_shows_no_secret() -> None:
    assert SECRET not in repr(ALICE) and SECRET not in str(ALICE)


def test_times_are_written_as_clients_write_them() -> None:
    assert format_timestamp(NOON_S) == "20261127T120000Z"


def head_of(raw: Raw) -> Head:
    """As a connection hands over a usual request."""
    return {name.lower(): value for name, value in raw.headers}


def verified(verifier: Verifier, raw: Raw) -> Credential:
    return verifier.verify(raw.method, raw.target, raw.headers, raw.body, None, head_of(raw))


def send(body: bytes = b'{"QueueUrl":"q"}', target: str = "SendMessage") -> Raw:
    return sign(headers=SEND | {"X-Amz-Target": f"AmazonSQS.{target}"}, body=body)


@pytest.fixture
def keys() -> Keys:
    return Keys(ALICE)


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock(NOON_S * 1_000)


@pytest.fixture
def warm(keys: Keys, clock: Clock) -> Verifier:
    """One that has accepted a request of this client in this second."""
    verifier = Verifier(keys, clock, region="us-east-1")
    assert verified(verifier, send()) is ALICE
    return verifier


def test_further_requests_of_a_client_are_accepted(warm: Verifier) -> None:
    assert verified(warm, send()) is ALICE
    assert verified(warm, send(b"another body")) is ALICE
    assert verified(warm, send(target="PurgeQueue")) is ALICE


def test_every_flipped_bit_of_a_repeat_is_refused(warm: Verifier) -> None:
    raw = send(b"a body")

    for place in range(len(raw.body) * 8):
        body = bytearray(raw.body)
        body[place // 8] ^= 1 << place % 8
        with pytest.raises(SignatureDoesNotMatch):
            verified(warm, raw._replace(body=bytes(body)))
    signed = [header for header in raw.headers if header[0].lower() != b"authorization"]
    for name, value in signed:
        for place in range(len(value) * 8):
            flipped = bytearray(value)
            flipped[place // 8] ^= 1 << place % 8
            with pytest.raises(SqsError):
                verified(warm, raw._replace(headers=[*raw.headers, (name, bytes(flipped))]))
    assert verified(warm, raw) is ALICE


@pytest.mark.parametrize("change", [(b"X-Amz-Target", b"AmazonSQS.PurgeQueue"), (b"x-amz-new", b"1"), (b"Host", None)])
def test_header_changed_added_or_left_out_is_refused(warm: Verifier, change: tuple[bytes, bytes | None]) -> None:
    with pytest.raises(SignatureDoesNotMatch):
        verified(warm, replaced(send(), *change))


def test_method_and_path_are_signed_in_a_repeat_too(warm: Verifier) -> None:
    with pytest.raises(SignatureDoesNotMatch):
        verified(warm, send()._replace(method=b"GET"))
    with pytest.raises(SignatureDoesNotMatch):
        verified(warm, send()._replace(target=b"/111122223333/orders"))


def test_key_that_was_disabled_is_dead_for_repeats(warm: Verifier, keys: Keys) -> None:
    keys.known.clear()

    with pytest.raises(InvalidClientTokenId):
        verified(warm, send())


def test_secret_or_role_that_was_changed_counts_at_once(warm: Verifier, keys: Keys) -> None:
    keys.known[ALICE.key_id] = same = msgspec.structs.replace(ALICE)
    assert verified(warm, send()) is same

    keys.known[ALICE.key_id] = msgspec.structs.replace(ALICE, secret=b"another")
    with pytest.raises(SignatureDoesNotMatch):
        verified(warm, send())


def test_repeat_grows_old_as_any_request(warm: Verifier, clock: ManualClock) -> None:
    clock.advance_ms(SKEW_S_MAX * 1_000)
    assert verified(warm, send()) is ALICE

    clock.advance_ms(1)
    with pytest.raises(SignatureDoesNotMatch, match="Signature expired"):
        verified(warm, send())


def test_session_token_is_checked_every_time(clock: Clock) -> None:
    keys = Keys(ALICE, token="right")
    verifier = Verifier(keys, clock, region="us-east-1")
    assert verified(verifier, sign(headers=SEND, token="right")).key_id == KEY_ID

    with pytest.raises(InvalidClientTokenId):
        verified(verifier, sign(headers=SEND, token="wrong"))
