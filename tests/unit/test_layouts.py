"""A head that is read by its connection's layout reads as httptools would read it."""

from __future__ import annotations

from collections.abc import Iterator

import httptools
import pytest

from cqs.api.http.bounds import Bounds
from cqs.api.http.layout import LAYOUTS_MAX, NAMES_BYTES_MAX, Layouts
from cqs.api.http.plain_head import PlainHead, PlainHeads

HEAD = (
    b"POST /000000000000/q HTTP/1.1\r\nHost: h\r\nX.y*: a b\r\nConnection: keep-alive\r\nExpect: 100-continue\r\n"
    b"content-LENGTH: 12\r\n\r\n"
)
BOUNDS = Bounds(body_bytes_max=500, header_bytes_max=len(HEAD) + 40)
PIECES = [
    *(bytes([byte]) for byte in b"\x00\t\n\x0b\r +,-./09:;?AZaz~\x7f\x80\xff"),
    *(b"", b"\r\n", b"\r\n ", b"\r\nTransfer-Encoding: chunked", b"\r\nContent-Length: 1", b"0" * 9, b"x" * 50),
]


def read_after(first: bytes | None, head: bytes, layouts: Layouts) -> PlainHead | None:
    heads = PlainHeads(BOUNDS, layouts)
    assert first is None or heads.read(first) is not None
    return heads.read(head)


def mutations() -> Iterator[bytes]:
    for at in range(len(HEAD) - 3):
        for piece in PIECES:
            yield HEAD[:at] + piece + HEAD[at:]
            yield HEAD[:at] + piece + HEAD[at + 1 :]


def test_any_changed_head_reads_as_on_a_new_connection() -> None:
    layouts = Layouts()

    for head in mutations():
        assert read_after(HEAD, head, layouts) == read_after(None, head, layouts), head


def test_head_with_other_values_is_not_parsed_again(monkeypatch: pytest.MonkeyPatch) -> None:
    heads = PlainHeads(BOUNDS, Layouts())
    heads.read(HEAD.replace(b"keep-alive", b"Keep-Alive"))
    heads.read(HEAD)
    monkeypatch.delattr(httptools, "HttpRequestParser")

    found = heads.read(HEAD.replace(b"a b", b"c").replace(b": 12", b": 345").replace(b"000000000000/q", b""))

    assert found is not None
    assert (found.target, found.fields[b"x.y*"], found.body_length) == (b"/", b"c", 345)
    assert found.is_continue_expected


def test_clients_cause_only_so_many_layouts_and_are_served_beyond() -> None:
    layouts = Layouts()
    names = [b"x" * (NAMES_BYTES_MAX + 1), *(b"x%d" % number for number in range(LAYOUTS_MAX + 1))]

    has_one = [layouts.of((name,), {name: b"1"}) is not None for name in names]

    assert has_one == [False, *[True] * LAYOUTS_MAX, False]
    assert read_after(HEAD, HEAD, layouts) is not None
