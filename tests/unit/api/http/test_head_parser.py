"""Which request heads are simple. `tests/protocol/test_fast_path.py` compares the answers to all kinds."""

from __future__ import annotations

import pytest

from cqs.api.http.head_parser import SimpleHead, parse_simple_head
from cqs.api.http.limits import HttpLimits

HEAD = b"POST /000000000000/orders HTTP/1.1\r\nHost: a:1\r\nContent-Length:  12\r\nX-Empty:\r\n%b\r\n"


def test_fields_are_named_in_lower_case_and_lose_leading_spaces():
    fields = {b"host": b"a:1", b"content-length": b"12", b"x-empty": b"", b"expect": b"100-Continue"}

    head = parse_simple_head(HEAD % b"EXPECT:100-Continue\r\n", HttpLimits())

    assert head == SimpleHead(b"/000000000000/orders", fields, 12, True)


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
def test_anything_unusual_is_left_to_aiohttp(lines):
    assert parse_simple_head(HEAD % (lines + b"\r\n"), HttpLimits()) is None


@pytest.mark.parametrize("head", [b"\r\n\r\n", b"POST / HTTP/1.1\r\n\r\n", b"POST / HTTP/1.1\r\nHost: a\r\n\r\n"])
def test_host_and_length_are_needed(head):
    assert parse_simple_head(head, HttpLimits()) is None
