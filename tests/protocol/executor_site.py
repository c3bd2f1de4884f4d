"""A dispatcher with queues in use, and connections that keep its replies."""

import json
import random

import msgspec

from cqs.api.auth.access import OpenAccess
from cqs.api.auth.cors import Origins
from cqs.api.dispatch import Dispatcher
from cqs.api.request import RequestIds
from cqs.api.urls import BaseUrls
from tests.protocol.world import BASE, code_of, headers_of, json_request, make_world
from tests.support.engine import spy_on_commits
from tests.support.waiting import yield_until


class Connection:
    is_forwarded = False

    def __init__(self):
        self.run = self.reply = self.gone = None
        self.is_there = True

    def answer(self, reply):
        assert self.reply is None
        self.reply = reply

    def is_client_there(self):
        return self.is_there

    def when_gone(self, call):
        self.gone = call

    def hold(self, permit):
        permit.resize(0)

    def close(self):
        self.is_there = False
        if self.gone:
            self.gone()

    @property
    def output(self):
        return json.loads(self.reply.body)

    @property
    def bodies(self):
        return [one["Body"] for one in self.output.get("Messages", [])]

    @property
    def code(self):
        return code_of(headers_of(self.reply), self.reply.body)


def submit(dispatcher, request):
    connection = Connection()
    dispatcher.submit(msgspec.structs.replace(request, client=connection))
    return connection


class Site:
    """Ten queues that are in use, and a dispatcher."""

    async def open(self, access=None, **parts):
        self.bench = bench = (await make_world(waits=True)).bench
        self.queues = [await bench.activate(await bench.create(f"q{number}")) for number in range(10)]
        self.appends = spy_on_commits(bench.store, "append")
        self.deletes = spy_on_commits(bench.store, "delete")
        return self.serve(bench, access, **parts)

    def serve(self, bench, access=None, **parts):
        ids = RequestIds(random.Random(1))
        self.dispatcher = Dispatcher(
            bench.engine, access or OpenAccess(), ids, origins=Origins(), base_urls=BaseUrls(), **parts
        )
        return self

    def offer(self, action, name, *headers, **members):
        body = json.dumps({"QueueUrl": f"{BASE}/{name}", **members}).encode()
        return submit(self.dispatcher, json_request(action, body, *headers))

    def send(self, name, body="x", *headers, **members):
        return self.offer("SendMessage", name, *headers, MessageBody=body, **members)

    def list_events(self, name):
        return [one for one in self.bench.listener.heard if one[0] == name]


async def list_codes(connections):
    await yield_until(lambda: all(one.reply for one in connections))
    return [one.code for one in connections]


async def park(site, count, name="q0", **members):
    waiters = site.bench.engine.waiters
    total = len(waiters) + count
    polls = [site.offer("ReceiveMessage", name, WaitTimeSeconds=20, **members) for _ in range(count)]
    await yield_until(lambda: len(waiters) == total and waiters.is_idle())
    return polls
