"""An offer to upgrade the connection is ignored, and the request is answered (RFC 9110, 7.8)."""

import pytest
from aiohttp import web

from tests.protocol.case import Meaning
from tests.protocol.wire import PROBE, answer, heard, wire
from tests.protocol.world import STANDARD, make_world

H2C = b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQCAAAAAAIAAAAA\r\n"
WEBSOCKET = b"Connection: Upgrade\r\nUpgrade: websocket\r\n"
SEND = Meaning("send", "SendMessage", {"QueueUrl": STANDARD, "MessageBody": "x"})
OK = b"HTTP/1.1 200 "

offers = pytest.mark.parametrize("offer", [H2C, WEBSOCKET], ids=["h2c", "websocket"])


def offering(request: bytes, offer: bytes = H2C) -> bytes:
    return request.replace(b"\r\n", b"\r\n" + offer, 1)


@offers
@pytest.mark.parametrize("send", [wire(SEND.as_json()), wire(SEND.as_form())], ids=["json", "query"])
async def test_call_is_served_and_keeps_its_connection(offer: bytes, send: bytes) -> None:
    world = await make_world()
    request = offering(send, offer)
    async with world.listening() as door:
        for pieces in ([request], [request[:-9], request[-9:]]):
            first, second = await heard(door, pieces)

            assert first.startswith(OK)
            assert second.startswith(OK) and b"Connection: close" not in first
    assert len(await world.bench.receive(world.standard, count_max=10)) == 2


@offers
@pytest.mark.parametrize(
    ("sent", "expected"),
    [
        (b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n", b'"ok"'),
        (b"GET /?Action=ListQueues HTTP/1.1\r\nHost: a\r\n\r\n", b"/orders"),
        (b"POST /ADMIN/echo HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nform", b"form"),
        (b"POST /ADMIN/echo HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nform\r\n0\r\n\r\n", b"form"),
    ],
    ids=["health", "get", "mounted", "chunked"],
)
async def test_any_path_is_served(offer: bytes, sent: bytes, expected: bytes) -> None:
    async def echo(request: web.Request) -> web.Response:
        return web.Response(body=await request.read())

    console = web.Application()
    console.router.add_post("/ADMIN/echo", echo)
    async with (await make_world()).listening(mounts={"/ADMIN": console}) as door:
        served = await door.exchange(offering(sent, offer))

    assert served.status == 200
    assert expected in served.body


@offers
async def test_client_that_pipelines_behind_an_offer_is_told_to_repeat_the_rest(offer: bytes) -> None:
    world = await make_world()
    async with world.listening() as door:
        reader, writer = await door.connect()
        writer.write(PROBE + offering(PROBE, offer) + wire(SEND.as_json()))
        before, offered, behind = [await answer(reader) for _ in range(3)]
        writer.close()

    assert before.startswith(OK)
    assert offered.startswith(OK)
    assert b"Connection: close" in offered
    assert behind == b""
    assert await world.bench.receive(world.standard) == []
