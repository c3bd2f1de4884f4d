"""A common mistake in an address gets a hint: in a queue's URL, in the scheme, or in what a proxy passes on."""

import asyncio
import socket
import ssl
from contextlib import suppress
from urllib.parse import unquote

import pytest
from structlog.testing import capture_logs

from cqs.api.http.acceptors import TlsAcceptor
from cqs.api.http.connections import Connections
from cqs.api.http.limits import DEFAULT_LIMITS
from cqs.api.http.scheme_log import LINES_AT_ONCE
from cqs.api.proxy_hints import explain_mismatch
from cqs.api.urls import BaseUrls
from tests.protocol.world import BASE, headers_of, make_world, text_of
from tests.support.tls import certificate
from tests.support.waiting import eventually
from tests.unit.api.restricted_shop import Shop, allow, both_modes
from tests.unit.api.signed_world import URL


def hint_of(reply):
    return unquote(headers_of(reply).get("x-cqs-hint", ""))


@pytest.mark.parametrize(
    ("url", "hint"),
    [
        ("arn:aws:sqs:us-east-1:000000000000:orders", "an ARN, not a URL"),
        ("arn:aws:sns:us-east-1:000000000000:orders", "a topic's ARN"),
        ("http://localhost:9324/admin/queues/000000000000/orders/messages", "a console"),
        ("https://us-east-1.console.aws.amazon.com/sqs/v3/home?region=us-east-1#/queues/x", "a console"),
        ("http://user:hunter2@localhost:9324", "the endpoint"),
        (f"{BASE}/", "the endpoint"),
        ("localhost:9324/000000000000/orders", "http(s)://HOST/ACCOUNT/NAME"),
        (f"{BASE}/arn:aws:sqs:us-east-1:000000000000:orders", "name is expected"),
        ("http://localhost/123456789012/orders", "Your own account, 000000000000, has a queue named orders."),
        ("http://localhost/123456789012/teas", "the account 123456789012, and yours is 000000000000"),
        (f"{BASE}/jobs", "named jobs.fifo."),
        (f"{BASE}/jobs-fifo", "named jobs.fifo."),
        (f"{BASE}/mails.fifo", "named mails."),
        (f"{BASE}/orders.FIFO", "named orders.fifo."),
        (f"{BASE}/orders\n", "named orders."),
    ],
)
async def test_a_mistaken_url_gets_the_usual_error_and_a_hint(url, hint):
    world = await make_world()
    await world.json("CreateQueue", QueueName="jobs.fifo", Attributes={"FifoQueue": "true"})
    await world.json("CreateQueue", QueueName="mails")

    with capture_logs() as lines:
        reply = await world.json("SendMessage", QueueUrl=url, MessageBody="x")

    wrong = f"The address {url} is not valid for this endpoint."
    assert text_of(reply.body) == (wrong if url.startswith("arn:") else "The specified queue does not exist.")
    assert hint in hint_of(reply) == lines[0]["hint"]
    assert "hunter2" not in str(lines)


async def test_a_queue_that_is_just_missing_gets_no_hint_and_no_line():
    world = await make_world()

    with capture_logs() as lines:
        replies = [
            await world.json(one, QueueUrl=f"{BASE}/teas", QueueName="teas") for one in ("PurgeQueue", "GetQueueUrl")
        ]

    assert ([hint_of(reply) for reply in replies], lines) == (["", ""], [])


@both_modes
async def test_a_hint_tells_nothing_of_a_queue_that_the_caller_may_not_use(mode):
    shop = await Shop.make(mode)
    account, name = URL.split("/")[-2:]

    async def ask(user, suffix):
        by_url = await shop.world.call(user, "GetQueueAttributes", QueueUrl=URL + suffix)
        by_name = await shop.world.call(user, "GetQueueUrl", QueueName=name + suffix, QueueOwnerAWSAccountId=account)
        return [(reply.body, hint_of(reply)) for reply in (by_url, by_name)]

    assert await ask("bob", "") == await ask("bob", ".fifo") == await ask("bob", "-missing")
    assert all(name in hint for _, hint in await ask("alice", ".fifo"))
    await shop.restrict(allow("sqs:SendMessage"))
    assert await ask("shop", ".fifo") == await ask("shop", "-missing")


async def test_tls_to_a_plain_port_is_logged_a_few_times():
    world, context = await make_world(), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

    async with world.listening() as door:
        with capture_logs() as lines:
            for _ in range(LINES_AT_ONCE + 2):
                with pytest.raises(ssl.SSLError):
                    await asyncio.open_connection("127.0.0.1", door.port, ssl=context)

    assert [(line["event"], "Use http://" in line["hint"]) for line in lines] == [
        ("wrong_scheme", True)
    ] * LINES_AT_ONCE


async def test_plain_http_to_a_tls_port_is_logged_but_a_probe_is_not(tmp_path):
    listening, tls = socket.create_server(("127.0.0.1", 0)), certificate(str(tmp_path / "server"))
    acceptor = TlsAcceptor(listening, asyncio.Protocol, tls.server, Connections(DEFAULT_LIMITS), DEFAULT_LIMITS)

    with capture_logs() as lines:
        for data in (b"", b"POST / HTTP/1.1\r\nHost: a\r\n\r\n"):
            reader, writer = await asyncio.open_connection(*listening.getsockname())
            writer.write(data)
            writer.write_eof()
            with suppress(ConnectionError):
                await reader.read()
            writer.close()
            await eventually(lambda: not acceptor.pending)
    acceptor.close()

    (line,) = lines
    assert (line["address"], "Use https://" in line["hint"]) == ("127.0.0.1", True)


async def test_a_wrong_signature_is_logged_with_the_host_and_path_that_were_checked():
    world = (await Shop.make()).world
    request = world.sign("alice", headers={"X-Amz-Target": "AmazonSQS.ListQueues"}, body=b"{}")
    signed_host = dict((name.lower(), value) for name, value in request.headers)[b"host"]
    kept = [(name, value) for name, value in request.headers if name.lower() != b"host"]
    request.headers[:] = [*kept, (b"Host", b"upstream:9324"), (b"X-Forwarded-Host", signed_host)]

    with capture_logs() as lines:
        reply = await world.send(request, "192.0.2.7")

    (line,) = lines
    assert (line["error"], line["host"], line["path"]) == ("SignatureDoesNotMatch", "upstream:9324", "/")
    assert "has changed Host" in line["hint"]
    assert "upstream" not in str(reply)


@pytest.mark.parametrize(
    ("head", "public_url", "hint"),
    [
        ({b"x-forwarded-prefix": b"/sqs"}, "", "The proxy seems to strip"),
        ({}, "https://a/sqs", "The proxy seems to strip"),
        ({}, "https://a:8443", "The host differs"),
        ({b"x-forwarded-host": b"a"}, "https://a", "The secret is wrong"),
        ({}, "", "The secret is wrong"),
    ],
)
def test_the_likely_cause_of_a_wrong_signature_comes_first(head, public_url, hint):
    assert explain_mismatch(head, "a", "/", public_url).startswith(hint)


@pytest.mark.parametrize(
    ("head", "count"),
    [
        ({b"host": b"a", b"x-forwarded-prefix": b"/sqs"}, 1),
        ({b"host": b"127.0.0.1:9324", b"x-forwarded-for": b"192.0.2.7"}, 1),
        ({b"host": b"127.0.0.1:9324", b"x-forwarded-for": b"192.0.2.7", b"x-forwarded-host": b"a"}, 0),
        ({b"host": b"127.0.0.1:9324"}, 0),
    ],
)
def test_queue_urls_that_a_proxy_spoils_are_logged_once(head, count):
    with capture_logs() as lines:
        for base_urls in [BaseUrls(), BaseUrls("https://a/sqs")] * 2:
            base_urls.of(head)

    assert ["public_url" in line["hint"] for line in lines] == [True] * count
