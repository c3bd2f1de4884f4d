"""The sends and deletes of one iteration share a commit, and are held to the dispatcher's rules."""

from __future__ import annotations

import asyncio
import json
import random
from unittest import mock

import msgspec
import pytest
from structlog.testing import capture_logs

from cqs.api import pipeline
from cqs.api.admission import CALLS_BYTES
from cqs.api.auth.access import OpenAccess
from cqs.api.auth.cors import Origins
from cqs.api.dispatch import Dispatcher, RateLimiter
from cqs.api.request import RequestIds, index_headers
from cqs.api.urls import BaseUrls
from cqs.errors import AccessDenied, OutcomeUnknown, StoreUnavailable
from cqs.service.engine import Tuning
from cqs.util.fair_semaphore import Permit
from tests.engine import make_bench, until
from tests.protocol.world import BASE, code_of, headers_of, json_request, make_world


class Connection:
    def __init__(self, dispatcher):
        self.dispatcher = dispatcher
        self.run = self.reply = self.task = None

    def answer(self, reply):
        assert self.reply is None
        self.reply = reply

    def dispatch(self, request):
        self.task = asyncio.ensure_future(self.dispatcher.dispatch(request))
        self.task.add_done_callback(lambda task: self.answer(task.result()))

    @property
    def code(self):
        return code_of(headers_of(self.reply), self.reply.body)


class Site:
    """Ten queues that are in use, and a pipeline."""

    async def open(self, access=None, **parts):
        self.bench = bench = (await make_world()).bench
        self.queues = [await bench.activate(await bench.create(f"q{number}")) for number in range(10)]
        ids = RequestIds(random.Random(1))
        self.dispatcher = Dispatcher(
            bench.engine, access or OpenAccess(), ids, origins=Origins(), base_urls=BaseUrls(), **parts
        )
        self.pipeline = pipeline.Pipeline(self.dispatcher, asyncio.get_running_loop())
        self.appends = bench.store.append_all = mock.AsyncMock(wraps=bench.store.append_all)
        self.deletes = bench.store.delete_all = mock.AsyncMock(wraps=bench.store.delete_all)
        return self

    def offer(self, action, name, *headers, **members):
        request = json_request(action, json.dumps({"QueueUrl": f"{BASE}/{name}", **members}).encode(), *headers)
        request = msgspec.structs.replace(request, head=index_headers(request.headers), headers=[])
        connection = Connection(self.dispatcher)
        if not self.pipeline.offer(connection, request):
            connection.dispatch(request)
        return connection

    def send(self, name, body="x", *headers, **members):
        return self.offer("SendMessage", name, *headers, MessageBody=body, **members)

    def list_events(self, name):
        return [one for one in self.bench.listener.heard if one[0] == name]


async def list_codes(connections):
    await until(lambda: all(one.reply for one in connections))
    return [one.code for one in connections]


async def test_sends_and_deletes_of_ten_queues_are_one_write_each():
    site = await Site().open()
    sends = {
        f"{queue.name} {turn}": site.send(queue.name, f"{queue.name} {turn}") for turn in "ab" for queue in site.queues
    }

    assert await list_codes(sends.values()) == [""] * 20
    assert site.appends.await_count == 1
    assert len({headers_of(one.reply)["x-amzn-requestid"] for one in sends.values()}) == 20

    handles = []
    for queue in site.queues:
        received = json.loads((await dispatch(site, "ReceiveMessage", queue.name, MaxNumberOfMessages=10)).body)
        assert [one["Body"] for one in received["Messages"]] == [f"{queue.name} a", f"{queue.name} b"]
        for one in received["Messages"]:
            sent = json.loads(sends[one["Body"]].reply.body)
            assert (sent["MessageId"], sent["MD5OfMessageBody"]) == (one["MessageId"], one["MD5OfBody"])
            handles.append((queue.name, one["ReceiptHandle"]))
    deletes = [site.offer("DeleteMessage", name, ReceiptHandle=handle) for name, handle in handles]

    assert await list_codes(deletes) == [""] * 20
    assert site.deletes.await_count == 1
    for queue in site.queues:
        assert (await site.bench.stored(queue), (await site.bench.counts(queue)).in_flight) == ([], 0)
    assert len(site.list_events("sent")) == len(site.list_events("deleted")) == 10
    calls = site.bench.engine.metrics.calls.by_action
    assert calls["SendMessage"].ok == calls["DeleteMessage"].ok == 20
    assert site.dispatcher.admission.calls.free == CALLS_BYTES


async def dispatch(site, action, name, **members):
    connection = site.offer(action, name, **members)
    await list_codes([connection])
    return connection.reply


async def test_a_call_that_breaks_a_rule_fails_alone():
    site = await Site().open()
    await site.bench.send(site.queues[1], "of another queue")
    (foreign,) = await site.bench.receive(site.queues[1])
    calls = [
        site.send("q0", "\ufffe"),
        site.send("q0", DelaySeconds=901),
        site.send("missing"),
        site.send("orders.fifo"),
        site.send("q0", "x", (b"Sec-Fetch-Site", b"cross-site")),
        site.offer("DeleteMessage", "q0", ReceiptHandle=foreign.handle),
        site.send("q0", "good"),
    ]

    codes = await list_codes(calls)

    assert all(codes[:-1]) and not codes[-1]
    assert [one.body for one in await site.bench.stored(site.queues[0])] == ["good"]
    assert len(await site.bench.stored(site.queues[1])) == 1


@pytest.mark.parametrize("check", ["authenticate", "authorize_call", "authorize"])
async def test_each_check_of_access_refuses(check):
    access = OpenAccess()
    site = await Site().open(access)
    await site.bench.send(site.queues[0], "kept")
    (held,) = await site.bench.receive(site.queues[0])
    setattr(access, check, mock.Mock(side_effect=AccessDenied("No.")))

    codes = await list_codes([site.send("q0"), site.offer("DeleteMessage", "q0", ReceiptHandle=held.handle)])

    assert codes == ["AccessDenied"] * 2
    assert [one.body for one in await site.bench.stored(site.queues[0])] == ["kept"]


async def test_the_rate_limit_counts_each_call_once():
    site = await Site().open()
    site.dispatcher.rate_limiter = RateLimiter(site.bench.clock, 3)

    codes = await list_codes([site.send("q0") for _ in range(5)])

    assert codes == ["", "", "", "RequestThrottled", "RequestThrottled"]
    assert site.dispatcher.admission.calls.free == CALLS_BYTES


async def test_a_send_waits_for_admission():
    site = await Site().open()
    flood = Permit(site.dispatcher.admission.calls, "flood")
    flood.resize(CALLS_BYTES)
    send = site.send("q0")

    await until(lambda: site.dispatcher.admission.waiting_count == 1)
    assert await site.bench.stored(site.queues[0]) == []
    flood.resize(0)
    assert await list_codes([send]) == [""]


@pytest.mark.parametrize(("error", "doubts"), [(StoreUnavailable("full"), 0), (OutcomeUnknown("died"), 2)])
async def test_a_failed_commit_fails_all_its_calls(error, doubts):
    site = await Site().open()
    await site.bench.send(site.queues[2], "kept")
    (held,) = await site.bench.receive(site.queues[2])
    site.appends.side_effect = site.deletes.side_effect = error
    calls = [site.send("q0"), site.send("q1"), site.offer("DeleteMessage", "q2", ReceiptHandle=held.handle)]

    with capture_logs() as logs:
        assert await list_codes(calls) == ["ServiceUnavailable"] * 3
    assert {line["request_id"] for line in logs} == {headers_of(one.reply)["x-amzn-requestid"] for one in calls}
    assert len(site.list_events("doubtful")) == doubts + bool(doubts)
    assert len(site.bench.engine.coherence.dirty) == doubts
    assert (await site.bench.counts(site.queues[2])).in_flight == 1
    assert site.bench.engine.metrics.calls.by_action["SendMessage"].failures == {"ServiceUnavailable": 2}
    assert site.dispatcher.admission.calls.free == CALLS_BYTES


async def test_nothing_is_answered_or_received_before_the_commit_and_a_cancelled_one_is_in_doubt():
    site = await Site().open()

    async def hang(_):
        await asyncio.Future()

    site.appends.side_effect = hang
    sends = [site.send("q0"), site.send("q1")]
    await until(lambda: site.appends.await_count == 1)
    assert await site.bench.bodies(site.queues[0]) == []

    sends[1].run.cancel()

    await until(lambda: len(site.list_events("doubtful")) == 2)
    assert [one.reply for one in sends] == [None, None]
    assert site.dispatcher.admission.calls.free == CALLS_BYTES


async def test_a_commit_has_a_bounded_number_of_calls():
    site = await Site().open()

    await list_codes([site.send("q0") for _ in range(2 * pipeline.CALLS_MAX + 1)])

    assert site.appends.await_count == 3


@pytest.mark.parametrize("tuning", [Tuning(), Tuning(is_local=True, is_coalescing_on=False)])
async def test_a_cluster_and_a_traced_server_have_no_pipeline(tuning):
    assert not (await make_world(bench=await make_bench(tuning=tuning))).dispatcher.is_pipelined
