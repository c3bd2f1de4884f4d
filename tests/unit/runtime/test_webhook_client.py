"""The client's guards, with a fake resolver and receivers on loopback."""

import asyncio
import socket
from contextlib import asynccontextmanager

import pytest

from cqs.errors import ConfigError
from cqs.runtime.webhook_client import WebhookClient
from cqs.service.webhooks.sender import NoAnswer
from cqs.util.allowed_hosts import AllowedHosts
from tests.receiver import HANG, Receiver
from tests.tls import certificate


@asynccontextmanager
async def posting(*addresses, timeout_ms=60_000, ca_file=""):
    """hooks.test and 127.0.0.1 are listed, and every name leads to these addresses."""

    def look_up(host, port, *_):
        if not addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (one, port)) for one in addresses]

    client = WebhookClient(AllowedHosts(["hooks.test", "127.0.0.1"]), timeout_ms, ca_file, look_up)
    try:
        yield lambda url: client.post(url, {}, b"tea")
    finally:
        await client.close()


@pytest.mark.parametrize("host", ["hooks.test", "other.test", "127.0.0.2", "2130706434"])
async def test_no_name_or_form_leads_to_an_address_that_is_not_listed(host):
    with Receiver(host="127.0.0.2") as inner:
        async with posting("127.0.0.2") as post:
            with pytest.raises(NoAnswer, match=r"may not call .* the setting webhook_hosts"):
                await post(f"http://{host}:{inner.server_port}/")

    assert inner.calls == []


async def test_only_the_listed_one_of_several_addresses_is_called():
    with Receiver() as listed, Receiver(host="127.0.0.2", port=listed.server_port) as inner:
        async with posting("127.0.0.2", "127.0.0.1") as post:
            assert await post(f"http://hooks.test:{listed.server_port}/") == 200

    assert (len(listed.calls), inner.calls) == (1, [])


async def test_no_redirect_and_no_proxy_is_used(monkeypatch):
    with Receiver() as receiver, Receiver() as proxy:
        monkeypatch.setenv("http_proxy", proxy.url)
        receiver.answer = lambda path: 307
        async with posting() as post:
            assert await post(f"{receiver.url}/a") == 307

    assert ([one.path for one in receiver.calls], proxy.calls) == (["/a"], [])


async def test_an_unknown_name_and_a_silent_receiver_give_no_answer():
    with Receiver() as receiver:
        receiver.answer = lambda path: HANG
        async with posting() as post:
            with pytest.raises(NoAnswer, match="No connection: Name or service not known"):
                await post("http://hooks.test/")
        async with posting(timeout_ms=100) as post:
            with pytest.raises(NoAnswer, match=r"did not answer within 0\.1 s"):
                await post(receiver.url)


@pytest.mark.parametrize(
    ("start", "repeated", "outcome"),
    [
        (b"HTTP/1.1 200 OK\r\n\r\n", b"secret: x\r\n", 200),
        (b"HTTP/1.1 200 OK\r\n", b"secret: x\r\n", "gave no HTTP response"),
        (b"secret banner\r\n", b"secret: x\r\n", "gave no HTTP response"),
        (b"", b"HTTP/1.1 100 Continue\r\n\r\n", "gave no HTTP response"),
        (b"", b"HTTP/1.1 204 No Content\r\n\r\n", 204),
    ],
)
async def test_an_endless_response_is_not_read(start, repeated, outcome):
    written, is_over = 0, asyncio.Event()

    async def flood(reader, writer):
        nonlocal written
        await reader.readuntil(b"tea")
        writer.write(start)
        try:
            while written < 1 << 28:
                writer.write(repeated * 10_000)
                written += len(repeated) * 10_000
                await writer.drain()
                await asyncio.sleep(0)
        except ConnectionError:
            pass
        finally:
            writer.transport.abort()
            is_over.set()

    async with await asyncio.start_server(flood, "127.0.0.1", 0) as server, posting() as post:
        try:
            found = await post(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/")
        except NoAnswer as error:
            found = str(error)
        await is_over.wait()

    assert str(outcome) in str(found) and "secret" not in str(found)
    assert written < 1 << 25


async def test_each_call_on_a_connection_may_get_a_whole_response():
    with Receiver() as receiver:
        async with posting() as post:
            assert [await post(receiver.url) for _ in range(400)] == [200] * 400


async def test_a_certificate_must_be_trusted_and_fit_the_host(tmp_path):
    with Receiver(tls=certificate(str(tmp_path / "own")).server) as receiver:
        async with posting() as post:
            with pytest.raises(NoAnswer, match=r"certificate is not valid: .*webhook_ca"):
                await post(receiver.url)
        async with posting("127.0.0.1", ca_file=str(tmp_path / "own.pem")) as post:
            assert await post(receiver.url) == 200
            with pytest.raises(NoAnswer, match="certificate is not valid: Hostname mismatch"):
                await post(f"https://hooks.test:{receiver.server_port}/")
    with pytest.raises(ConfigError, match="webhook_ca: no certificates"):
        WebhookClient(AllowedHosts(), 100, str(tmp_path / "absent.pem"))
