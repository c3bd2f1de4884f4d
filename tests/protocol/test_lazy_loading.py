"""Until it has loaded aiohttp and its mounts, a server serves calls, and holds the requests for pages."""

import asyncio

import pytest

from cqs.api.http.limits import HttpLimits
from cqs.errors import CannotStart
from tests.protocol.world import make_world, read_answer

HEALTH = b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n"
CALL = (
    b"POST / HTTP/1.1\r\nHost: a\r\nContent-Type: application/x-amz-json-1.0\r\nX-Amz-Target: AmazonSQS.ListQueues\r\n"
    b"Content-Length: 2\r\n\r\n{}"
)


class SlowMounts:
    def __init__(self):
        self.begun, self.may_end, self.count = asyncio.Event(), asyncio.Event(), 0

    async def build(self):
        self.count += 1
        self.begun.set()
        await self.may_end.wait()
        return {}


async def test_calls_are_served_while_other_requests_wait_for_one_loading():
    mounts = SlowMounts()
    async with (await make_world()).listening(is_lazy=True, build_mounts=mounts.build) as door:
        assert ((await door.exchange(CALL)).status, mounts.count) == (200, 0)
        probes = [asyncio.create_task(door.exchange(HEALTH)) for _ in range(3)]
        await mounts.begun.wait()

        assert (await door.exchange(CALL)).status == 200
        assert not any(probe.done() for probe in probes)
        mounts.may_end.set()

        assert ([answer.status for answer in await asyncio.gather(*probes)], mounts.count) == ([200] * 3, 1)


@pytest.mark.parametrize("meanwhile", ["half-close", "deadline", "stop"])
async def test_a_request_that_waited_is_answered(meanwhile):
    mounts, stopping = SlowMounts(), []
    async with (await make_world()).listening(is_lazy=True, build_mounts=mounts.build) as door:
        reader, writer = await door.connect()
        writer.write(HEALTH)
        await mounts.begun.wait()
        if meanwhile == "half-close":
            writer.write_eof()
            await door.exchange(CALL)  # The server has then read the end too.
        elif meanwhile == "deadline":
            door.app.connections.sweep(asyncio.get_running_loop().time() + HttpLimits().header_s_max + 1)
        else:
            stopping.append(asyncio.create_task(door.app.stop()))
            await asyncio.sleep(0.05)
        mounts.may_end.set()

        assert (await read_answer(reader)).status == 200
        writer.close()
        await asyncio.gather(*stopping)


async def test_a_server_that_needed_no_mounts_stops_without_building_them():
    mounts, stops = SlowMounts(), []
    parts = {"build_mounts": mounts.build, "on_stop": lambda: stops.append(mounts.count)}
    async with (await make_world()).listening(is_lazy=True, **parts) as door:
        await door.exchange(CALL)

    assert (stops, mounts.count) == ([0], 0)


async def test_a_failure_to_load_reaches_whoever_started_the_server():
    async def fail():
        raise ImportError("no such module")

    async with (await make_world()).listening(is_lazy=True, build_mounts=fail) as door:
        loading = asyncio.create_task(door.app.load(delay_s=3_600))
        reader, writer = await door.connect()
        writer.write(HEALTH)
        with pytest.raises(CannotStart, match="no such module"):
            await loading

    assert await reader.read() == b""
    writer.close()


EARLY = {"is_lazy": True, "is_ready_before_loading": True, "facts": {"auth": "open"}}


@pytest.mark.parametrize("path", ["/ready", "/health", "/accepting", "/_localstack/health", "/_localstack/init/ready"])
@pytest.mark.parametrize("line", ["GET {} HTTP/1.1\r\nHost: a", "GET {} HTTP/1.0", "HEAD {} HTTP/1.1\r\nHost: a"])
async def test_a_probe_gets_the_same_answer_before_the_loading_as_after_it(line, path):
    async def ask(door):
        reader, writer = await door.connect()
        writer.write(f"{line.format(path)}\r\nConnection: close\r\n\r\n".encode())
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
        writer.close()
        status, *fields = head.split(b"\r\n")
        return status.split()[1], {one for one in fields if not one.startswith((b"Date:", b"Connection:"))}, body

    mounts = SlowMounts()
    mounts.may_end.set()
    async with (await make_world()).listening(build_mounts=mounts.build, **EARLY) as door:
        early = await ask(door)
        assert (early[0], mounts.count) == (b"200", 0)
        await door.app.load()

        assert await ask(door) == early


@pytest.mark.parametrize(
    ("sent", "site", "status"),
    [
        (b"GET /ready HTTP/1.1\r\nHost: a\r\n\r\n", {"why_not_ready": lambda: "draining"}, 503),
        (b"GET /ready HTTP/1.1\r\nHost: a\r\n\r\n", {"public_troubles": lambda: ["store"]}, 200),
        (b"GET /ready?loaded HTTP/1.1\r\nHost: a\r\n\r\n", {}, 200),
        (b"GET /ready HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\n", {}, 200),
        (HEALTH * 2, {}, 200),
    ],
    ids=["not ready", "degraded", "query", "body", "pipelined"],
)
async def test_only_a_plain_probe_of_a_healthy_server_is_answered_before_the_loading(sent, site, status):
    mounts = SlowMounts()
    mounts.may_end.set()
    async with (await make_world()).listening(build_mounts=mounts.build, **EARLY, **site) as door:
        assert ((await door.exchange(sent)).status, mounts.count) == (status, 1)


@pytest.mark.parametrize(
    "fields",
    [b"Host: a\r\nAuthorization: AWS key:signature\r\n", b"", b"Host a\r\n"],
    ids=["a bucket", "no host", "malformed"],
)
async def test_a_bad_probe_is_refused_before_the_loading(fields):
    mounts = SlowMounts()
    async with (await make_world()).listening(build_mounts=mounts.build, **EARLY) as door:
        assert ((await door.exchange(b"GET /ready HTTP/1.1\r\n%b\r\n" % fields)).status, mounts.count) == (400, 0)
