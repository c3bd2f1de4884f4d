"""Which request heads are simple. `tests/protocol/test_head_readers.py` compares the answers to all kinds."""

from functools import partial

import pytest
from msgspec.structs import replace

from benchmarks.boto_requests import build_request
from cqs.api.http.framing import RequestHead
from cqs.api.http.head_parser import USES_BEFORE_COMPILING, HeadParser
from cqs.api.http.limits import HttpLimits
from cqs.api.invocations import read_attempt
from cqs.api.request import ALWAYS_CONNECTED, Request
from cqs.client.signer import Keys

HEAD = b"POST /000000000000/orders HTTP/1.1\r\nHost: a:1\r\nContent-Length:  12\r\nX-Empty:\r\n%b\r\n"


def build_parse():
    return partial(HeadParser(HttpLimits(), "10.0.0.1", is_secure=True).parse, client=ALWAYS_CONNECTED)


@pytest.fixture(params=[0, USES_BEFORE_COMPILING + 1], ids=["new", "compiled"])
def parse(request):
    """Of a connection that has, or has not, sent many heads with the field A."""
    parse = build_parse()
    for _ in range(request.param):
        assert parse(HEAD % b"A: b\r\n")
    return parse


def test_fields_are_named_in_lower_case_and_lose_leading_spaces(parse):
    fields = {b"host": b"a:1", b"content-length": b"12", b"x-empty": b""}
    usual, other = HEAD % b"A:  c: d\r\n", HEAD % b"EXPECT:100-Continue\r\n"

    for head, more in [(usual, {b"a": b"c: d"}), (other, {b"expect": b"100-Continue"}), (usual, {b"a": b"c: d"})]:
        parsed = RequestHead(b"POST", b"/000000000000/orders", fields | more, len(head), 12, head is other, True)
        assert parse(head) == parse(head + b"\r\nB: body\r\n\r\n") == parsed


def test_a_small_request_that_is_whole_and_alone_is_returned_as_such(parse):
    head, body = HEAD % b"A: b\r\n", b"twelve bytes"
    fields = parse(head).fields
    large = head.replace(b"  12", b"20000")

    whole = Request(b"POST", b"/000000000000/orders", (), body, "10.0.0.1", ALWAYS_CONNECTED, fields, True, True)
    assert parse(head + body) == whole
    assert parse(head + body[:-1]) == parse(head + body + b"P") == parse(head)
    assert parse(large + b"x" * 20_000) == parse(large)
    for name in (b"Origin", b"Sec-Fetch-Site", b"X-CQS-View"):
        assert not parse(HEAD % b"%b: b\r\n" % name + body).is_plain


def test_a_head_must_be_complete_and_within_the_limits(parse):
    head = HEAD % b"A: b\r\n"

    assert [parse(head[:end]) for end in range(len(head))] == [None] * len(head)
    assert parse(HEAD % b"A: %b\r\n" % (b"b" * HttpLimits().header_bytes_max)) is None
    for length in (b"", b"+12", b"1_2", b"0000000012", b"%d" % (HttpLimits().body_bytes_max + 1)):
        assert parse(head.replace(b"  12", length)) is None


@pytest.mark.parametrize(
    "lines",
    [
        b"content-length: 12",
        b"Transfer-Encoding: chunked",
        b"Transfer-Encoding : chunked",
        b"A: b\nTransfer-Encoding: chunked",
        b"A: b\rTransfer-Encoding: chunked",
        b"A: b\n\nC: d",
        b"A: b\r\n folded: c",
        b"no colon",
        b"no colon\r\nA: b",
        b": no name",
        b"A: b ",
        b"A: \tb\t",
        b"A: \0\0",
        b"A: \xc3\xa4",
        b"\r\n".join(b"A%d: b" % number for number in range(62)),
    ],
)
def test_anything_unusual_is_left_to_the_general_reader(parse, lines):
    assert parse(HEAD % (lines + b"\r\n")) is None


@pytest.mark.parametrize("varying", [b"Authorization: d, Signature=e", b"Authorization: d", b"traceparent: d", b"C: d"])
def test_a_known_start_changes_nothing_in_what_a_head_means(varying):
    usual = b"POST / HTTP/1.1\r\nHost: a\r\nA: b\r\nB: c\r\n%b\r\nContent-Length: 1\r\n\r\n" % varying
    limits = HttpLimits()
    heads = [usual[:end] for end in range(len(usual))]
    heads += [
        usual[:at] + byte + usual[at + 1 :] for at in range(len(usual)) for byte in (b"", b"x", b" ", b"\n", b"\0")
    ]
    heads += [usual.replace(b"A: b", b"A: " + b"b" * size) for size in (5_000, limits.header_bytes_max)]
    heads += [usual.replace(b"B: c", b"Content-Length: 2\r\n"), usual.replace(b"POST /", b"POST /queue/orders")]
    heads += [usual.replace(b"B: c", b"B: Signature=c"), usual.replace(b"=e", b"= e f"), usual.replace(b"=e", b"=")]
    parse = build_parse()
    first = [parse(usual) for _ in range(USES_BEFORE_COMPILING + 2)]

    for head in heads:
        assert parse(usual) == first[0]
        assert parse(head) == build_parse()(head), head
    assert first[-1] == first[0] and list(first[-1].fields) == list(first[0].fields)


@pytest.mark.parametrize("numbering", [b"attempt=1", b"attempt=1; max=3"])
def test_requests_of_boto3_share_their_head_and_lose_nothing(numbering):
    def read(parse, raw):
        parsed = parse(raw)
        return (
            replace(parsed, head=parsed.complete_head(), signature=b"", call_id=b"", is_json=False)
            if isinstance(parsed, Request)
            else parsed
        )

    usual, parse = build_request("PurgeQueue", Keys("key", "secret")).replace(b"attempt=1", numbering), build_parse()
    *_, one, other = [parse(usual) for _ in range(USES_BEFORE_COMPILING + 3)]

    assert one.head is other.head and read_attempt(one, one.head) == (one.complete_head()[b"amz-sdk-invocation-id"], 1)
    for at in range(len(usual)):
        for byte in (b"", b"1", b" ", b"\n", b"\0"):
            changed = usual[:at] + byte + usual[at + 1 :]
            assert [parse(usual) for _ in range(2)][-1].signature
            assert read(parse, changed) == read(build_parse(), changed), changed
    head = usual[: usual.rindex(b"Content-Length: ")]
    for length in (*range(130), 999, 1_000, 16_384, 16_385, 100_000):
        for declared, size in [(b"%d" % length, length), (b"%d" % length, length + 1), (b"0%d" % length, length)]:
            changed = head + b"Content-Length: %b\r\n\r\n" % declared + b"1" * size
            assert read(parse, changed) == read(build_parse(), changed), (declared, size)


@pytest.mark.parametrize("head", [b"\r\n\r\n", b"POST / HTTP/1.1\r\n\r\n", b"POST / HTTP/1.1\r\nHost: a\r\n\r\n"])
def test_host_and_length_are_needed(parse, head):
    assert parse(head) is None
