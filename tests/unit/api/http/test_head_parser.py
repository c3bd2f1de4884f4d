"""Which request heads are simple. `tests/protocol/test_head_readers.py` compares the answers to all kinds."""

import pytest

from cqs.api.http.framing import RequestHead
from cqs.api.http.head_parser import USES_BEFORE_COMPILING, HeadParser
from cqs.api.http.limits import HttpLimits

HEAD = b"POST /000000000000/orders HTTP/1.1\r\nHost: a:1\r\nContent-Length:  12\r\nX-Empty:\r\n%b\r\n"


@pytest.fixture(params=[0, USES_BEFORE_COMPILING + 1], ids=["new", "compiled"])
def parse(request):
    """Of a connection that has, or has not, sent many heads with the field A."""
    parser = HeadParser(HttpLimits())
    for _ in range(request.param):
        assert parser.parse(HEAD % b"A: b\r\n")
    return parser.parse


def test_fields_are_named_in_lower_case_and_lose_leading_spaces(parse):
    fields = {b"host": b"a:1", b"content-length": b"12", b"x-empty": b""}
    usual, other = HEAD % b"A:  c: d\r\n", HEAD % b"EXPECT:100-Continue\r\n"

    for head, more in [(usual, {b"a": b"c: d"}), (other, {b"expect": b"100-Continue"}), (usual, {b"a": b"c: d"})]:
        parsed = RequestHead(b"POST", b"/000000000000/orders", fields | more, len(head), 12, head is other)
        assert parse(head) == parse(head + b"\r\nB: body\r\n\r\n") == parsed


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


def test_a_known_start_changes_nothing_in_what_a_head_means():
    usual = b"POST / HTTP/1.1\r\nHost: a\r\nA: b\r\nB: c\r\nAuthorization: d\r\nContent-Length: 1\r\n\r\n"
    limits = HttpLimits()
    heads = [usual[:end] for end in range(len(usual))]
    heads += [
        usual[:at] + byte + usual[at + 1 :] for at in range(len(usual)) for byte in (b"", b"x", b" ", b"\n", b"\0")
    ]
    heads += [usual.replace(b"A: b", b"A: " + b"b" * size) for size in (5_000, limits.header_bytes_max)]
    heads += [usual.replace(b"B: c", b"Content-Length: 2\r\n"), usual.replace(b"POST /", b"POST /queue/orders")]
    parser = HeadParser(limits)
    first = [parser.parse(usual) for _ in range(USES_BEFORE_COMPILING + 2)]

    for head in heads:
        assert parser.parse(usual) == first[0]
        assert parser.parse(head) == HeadParser(limits).parse(head), head
    assert first[-1] == first[0] and list(first[-1].fields) == list(first[0].fields)


@pytest.mark.parametrize("head", [b"\r\n\r\n", b"POST / HTTP/1.1\r\n\r\n", b"POST / HTTP/1.1\r\nHost: a\r\n\r\n"])
def test_host_and_length_are_needed(parse, head):
    assert parse(head) is None
