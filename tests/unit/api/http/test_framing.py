"""A request ends at the same byte, however it is split on its way."""

import pytest

from cqs.api.http.framing import HeadReader, frame_body

START = b"\r\nPOST /a?b HTTP/1.1\r\nHost: a \r\nX-Empty:\r\n"
NEXT = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"
CHUNKS = b"5\r\na\r\n\r\n\r\n800;x=y\r\n" + b"\n" * 0x800 + b"\r\n0\r\n"
CONTENT = b"a\r\n\r\n" + b"\n" * 0x800


@pytest.mark.parametrize("is_decoded", [False, True])
@pytest.mark.parametrize("step", [1, 2, 3, 7, 10_000])
@pytest.mark.parametrize("offer", [b"", b"Connection: Upgrade\r\nUpgrade: h2c\r\n"], ids=["plain", "upgrade"])
@pytest.mark.parametrize(
    ("field", "body", "content"),
    [
        (b"X-A: b", b"", b""),
        (b"Content-Length: 5", b"a\r\n\r\n", b"a\r\n\r\n"),
        (b"Transfer-Encoding: chunked", CHUNKS + b"\r\n", CONTENT),
        (b"Transfer-Encoding: chunked", CHUNKS + b"X-T: 1\r\n\r\n", CONTENT),
    ],
    ids=["none", "sized", "chunked", "trailer"],
)
def test_request_is_taken_and_the_next_is_left(field, body, content, offer, step, is_decoded):
    head = START + offer + field + b"\r\n\r\n"
    data = head + body + NEXT
    reader, framed, received, taken = HeadReader(1_000), None, bytearray(), b""
    for at in range(0, len(data), step):
        received += data[at : at + step]
        if framed is None and (read := reader.read(received)):
            framed = frame_body(read, 1_000, is_decoded=is_decoded)
        if framed is not None:
            taken += framed.take(received)

    assert (read.raw, taken, received) == (head, content if is_decoded else body, NEXT)
    assert (read.method, read.target, read.is_http_11) == (b"POST", b"/a?b", True)
    assert read.headers[:2] == [(b"Host", b"a"), (b"X-Empty", b"")]
    assert framed.is_complete
