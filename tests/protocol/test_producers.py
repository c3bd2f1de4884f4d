"""Who the producer of a send is."""

import json
import re
from ipaddress import ip_network
from unittest import mock
from urllib.parse import urlencode

import pytest
from msgspec.structs import replace

from cqs.api.auth.authenticator import Proxies
from cqs.api.producers import name_producer
from cqs.api.request import Request, index_headers
from cqs.model.identity import Caller
from tests.protocol.world import BASE, STANDARD, form_request, headers_of, json_request, make_world, wire_of

URL = f"{BASE}/jobs"
HEADER = b"X-CQS-Producer"


def name(*headers, peer="10.0.0.7", caller=None, proxies=()):
    request = Request(b"POST", b"/", list(headers), peer=peer)
    caller = caller or Caller(account="000000000000")
    return name_producer(caller, request, index_headers(request.headers), Proxies(proxies))


def signed(key):
    return b"Authorization", b"AWS4-HMAC-SHA256 Credential=%s/20250101/us-east-1/sqs/aws4_request" % key


def list_sends(*headers):
    one, batch = {"QueueUrl": URL, "MessageBody": "x"}, {"QueueUrl": URL, "Entries": [{"Id": "a", "MessageBody": "x"}]}
    return [
        json_request("SendMessage", json.dumps(one).encode(), *headers),
        json_request("SendMessageBatch", json.dumps(batch).encode(), *headers),
        form_request(urlencode({"Action": "SendMessage"} | one).encode(), *headers),
    ]


def test_key_address_and_header_each_make_another_producer():
    names = [name(), name(signed(b"a")), name(signed(b"b")), name(peer="10.0.0.8"), name((HEADER, b"billing"))]
    assert len(set(names)) == len(names)


def test_a_name_is_short_and_plain_and_shows_no_key():
    found = name(signed(b"hunter2"), (HEADER, b"<b>\xff" + b"x" * 5_000))
    assert re.fullmatch(r"_b__x{28}@10\.0\.0\.7#[0-9a-f]{8}", found)
    alice = Caller(account="000000000000", user="alice", key_id="AKIAALICE")
    assert re.fullmatch(r"alice@10\.0\.0\.7#[0-9a-f]{8}", name(caller=alice))


def test_only_a_trusted_proxy_tells_the_clients_address():
    forwarded = (b"X-Forwarded-For", b"192.0.2.7")
    assert "@10.0.0.7#" in name(forwarded)
    assert "@192.0.2.7#" in name(forwarded, proxies=[ip_network("10.0.0.0/8")])


async def test_a_producer_sticks_to_one_shard_in_both_protocols_on_kept_and_closing_connections():
    world = await make_world()
    queue = await world.bench.create("jobs", {"cqs:shards": "4"})
    used = set()
    async with world.listening() as door:
        for number in range(12):
            for request in list_sends((HEADER, b"p%d" % number)):
                closing = wire_of(request)
                for data in (closing, closing.replace(b"Connection: close\r\n", b"")):
                    assert (await door.exchange(data)).status == 200
            deliveries = await world.bench.receive(queue)
            assert len(deliveries) == 6
            used.add(deliveries[0].shard)
    assert len(used) > 2


async def test_a_queue_without_a_layout_names_no_producer():
    world = await make_world()
    with mock.patch("cqs.api.context.name_producer", side_effect=AssertionError):
        assert (await world.json("SendMessage", QueueUrl=STANDARD, MessageBody="x")).status == 200


@pytest.mark.parametrize("asked", [b"x-cqs-producer", b"content-type,x-cqs-producer"])
async def test_a_listed_page_may_send_the_header(asked):
    world = await make_world()
    request = form_request(b"", (b"Origin", b"http://localhost:3000"), (b"Access-Control-Request-Headers", asked))
    reply = await world.dispatcher.dispatch(replace(request, method=b"OPTIONS"))
    assert "x-cqs-producer" in headers_of(reply)["access-control-allow-headers"]
