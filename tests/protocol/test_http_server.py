"""The HTTP app: operators' endpoints, applications mounted next to the API, and general requirements."""

import asyncio
import json
from urllib.parse import urljoin

import pytest
from aiohttp import web

from cqs.api.http.limits import HttpLimits
from cqs.api.http.server import HttpServer
from cqs.api.http.site import Site
from tests.protocol.world import make_world, read_answer

GET = b"GET %s HTTP/1.1\r\nHost: a\r\n\r\n"


@pytest.mark.parametrize("path", [b"/health", b"/healthz", b"/ready", b"/readyz", b"/health?full=1"])
async def test_operators_are_told_that_all_is_well(path: bytes) -> None:
    world = await make_world()
    async with world.listening() as door:
        answer = await door.exchange(GET % path)

    assert (answer.status, json.loads(answer.body)) == (200, {"status": "ok"})
    assert answer.headers["server"] == "cqs"


async def test_a_stranger_gets_the_public_troubles() -> None:
    world = await make_world()
    async with world.listening(troubles=lambda: ["db7 is full"], public_troubles=lambda: ["store"]) as door:
        ready = await door.exchange(GET % b"/ready")

    assert (ready.status, json.loads(ready.body)) == (200, {"status": "degraded", "troubles": ["store"]})


async def test_server_that_is_not_ready_lives_and_says_why() -> None:
    world = await make_world()
    async with world.listening(why_not_ready=lambda: "the clock is 7 s off") as door:
        ready = await door.exchange(b"GET /ready HTTP/1.1\r\nHost: localhost\r\n\r\n")
        health = await door.exchange(GET % b"/health")

    assert (ready.status, json.loads(ready.body)["reason"]) == (503, "the clock is 7 s off")
    assert health.status == 200


@pytest.mark.parametrize("path", [b"/_localstack/health", b"/_localstack/health?reload", b"/_localstack/init/ready"])
async def test_what_waits_for_localstack_waits_until_the_server_is_ready(path: bytes) -> None:
    world = await make_world()
    problems = ["", "filling"]
    async with world.listening(why_not_ready=problems.pop) as door:
        early, ready = await door.exchange(GET % path), await door.exchange(GET % path)

    assert (early.status, ready.status) == (503, 200)
    assert json.loads(ready.body)["services"] == {"sqs": "running", "sns": "running"}
    for searched in (b'"sqs": "running"', b'"sqs": "available"', b'"completed": true,'):
        assert searched in ready.body
        assert searched not in early.body


async def test_init_stages_of_localstack_have_no_scripts_and_follow_readiness() -> None:
    world = await make_world()
    problem = "filling"
    async with world.listening(why_not_ready=lambda: problem) as door:

        async def probe(rest: str) -> tuple[int, object]:
            answer = await door.exchange(GET % f"/_localstack/init{rest}".encode())
            state = json.loads(answer.body)
            assert state["scripts"] == []
            return answer.status, state["completed"]

        assert await probe("") == (503, {"BOOT": True, "START": True, "READY": False, "SHUTDOWN": False})
        problem = ""
        stages = {"BOOT": True, "START": True, "READY": True, "SHUTDOWN": False}
        assert await probe("") == (200, stages)
        for stage, is_completed in stages.items():
            assert await probe(f"/{stage}") == await probe(f"/{stage.lower()}") == (200, is_completed)
        assert (await door.exchange(GET % b"/_localstack/init/later")).status == 404


async def test_mounted_application_serves_everything_below_its_prefix() -> None:
    world = await make_world()

    async def hello(request: web.Request) -> web.Response:
        return web.Response(text=request.match_info["name"])

    console = web.Application()
    console.router.add_get("/ADMIN/{name}", hello)
    async with world.listening(mounts={"/ADMIN": console}) as door:
        mounted = await door.exchange(GET % b"/ADMIN/you?x=1")
        beside = await door.exchange(GET % b"/ADMINISTRATOR/you")

    assert (mounted.status, mounted.body) == (200, b"you")
    assert (beside.status, beside.body) == (404, b"<UnknownOperationException/>\n")


@pytest.mark.parametrize("path", ["/", "/admin", "/admin/"])
async def test_browser_is_sent_to_the_console_and_a_client_is_not(path: str) -> None:
    world = await make_world()
    browser = b"GET %s HTTP/1.1\r\nHost: a\r\nAccept: text/html,*/*\r\n\r\n" % path.encode()
    async with world.listening(front="ADMIN") as door:
        sent = await door.exchange(browser)
        client = await door.exchange(GET % path.encode())
        call = await door.exchange(browser.replace(b" HTTP", b"?Action=ListQueues HTTP"))
    async with world.listening() as door:
        without_console = await door.exchange(browser)

    assert (sent.status, urljoin(f"http://a/proxy{path}", sent.headers["location"])) == (302, "http://a/proxy/ADMIN")
    assert call.status == 200
    assert client.status == without_console.status == 404


async def test_http_before_1_0_is_refused() -> None:
    world = await make_world()
    async with world.listening() as door:
        answer = await door.exchange(b"GET /health\r\n\r\n")

    assert answer.status == 400


async def test_one_connection_serves_the_api_and_mounts_in_turn_and_drops_unread_bodies() -> None:
    world = await make_world()
    post = b"POST /ADMIN HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\n\r\nfo"
    async with world.listening(HttpLimits(linger_s_max=3_600), mounts={"/ADMIN": web.Application()}) as door:
        reader, writer = await door.connect()
        writer.write(GET % b"/health" + post)
        answers = [await read_answer(reader), await read_answer(reader)]
        writer.write(b"rm" + GET % b"/?Action=ListQueues")
        answers.append(await read_answer(reader))
        writer.close()

    assert [(one.status, one.headers["server"]) for one in answers] == [(200, "cqs"), (404, "cqs"), (200, "cqs")]


@pytest.mark.parametrize("target", [b"/", b"/ADMIN"])
async def test_a_body_that_arrives_after_the_stop_has_begun_is_read(target: bytes) -> None:
    async def echo(request: web.Request) -> web.Response:
        return web.Response(body=await request.read())

    world, console, body = await make_world(), web.Application(), b"Action=ListQueues"
    console.router.add_post("/ADMIN", echo)
    async with world.listening(mounts={"/ADMIN": console}) as door:
        reader, writer = await door.connect()
        head = b"POST %s HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n"
        writer.write(head % (target, len(body)))
        assert (await read_answer(reader)).status == 100
        stopping = asyncio.create_task(door.app.stop())
        await asyncio.wait([stopping], timeout=0.05)
        writer.write(body)
        answer = await read_answer(reader)
        await stopping
        writer.close()

    assert (answer.status, b"ListQueues" in answer.body) == (200, True)


async def test_stopping_twice_and_without_a_start_is_fine() -> None:
    world = await make_world()
    app = HttpServer(Site(world.dispatcher))

    await app.stop()
    await app.stop()
