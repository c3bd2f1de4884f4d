"""Long commands wait for a server that answers 503, and take no part for the whole."""

import json
import weakref
from collections import Counter

import pytest
from structlog.testing import capture_logs

from cqs.cli.commands.retrying import RetryingClient
from cqs.cli.transfer import topic_calls
from cqs.client import CallFailed, Client, Keys
from cqs.client.blocking import BlockingActions
from cqs.client.caller import Caller
from cqs.client.failover import Failover
from cqs.errors import CqsError, StoreUnavailable
from cqs.service import export_messages
from cqs.util import files
from tests.protocol.measured import measured
from tests.support.shell import Shell


@pytest.fixture
async def shell():
    async with measured() as node:
        yield Shell(node)


def refuse_twice(monkeypatch):
    """Of the calls of each action but ImportMessages only every third is made."""
    counts, call = Counter(), Caller._request

    def refuse(caller, action, *args, **options):
        counts[action] += 1
        if counts[action] % 3 and action != "ImportMessages":
            raise CallFailed("busy", "ServiceUnavailable", 503)
        return call(caller, action, *args, **options)

    monkeypatch.setattr(Caller, "_request", refuse)


async def test_export_continues_at_the_page_that_was_refused(shell, monkeypatch):
    await shell.text("send", "orders", "--lines", given="a\nb\nc\nd\ne\n")
    await shell.text("topic", "create", "events")
    whole = await shell.text("export")
    monkeypatch.setattr(export_messages, "COUNT_MAX", 2)
    shell.node.bench.store.fail("list_topics", StoreUnavailable("busy"), times=3)
    refuse_twice(monkeypatch)

    with capture_logs():  # The server shares standard output with the command.
        assert await shell.text("export") == whole
    assert whole.count('"Type":"Message"') == 5


async def test_move_of_a_tenant_waits_for_both_pools(shell, monkeypatch):
    for pool in ("here", "there"):
        await shell.text("create", pool, "-t", "cqs:pool=true")
    await shell.text("send", "here", "--lines", "--group", "acme", given="a\nb\n")
    with monkeypatch.context() as patch:
        refuse_twice(patch)
        await shell.text("move-tenant", "here", "acme", "--to", "there")

    assert [len(await shell.json("peek", pool)) for pool in ("here", "there")] == [0, 2]


async def test_redrive_waits_until_it_can_start(shell, monkeypatch):
    await shell.text("create", "jobs", "--dead-letter", "orders")
    refuse_twice(monkeypatch)

    await shell.text("redrive", "orders")

    assert len(await shell.json("redrive", "orders", "--list")) == 1


@pytest.mark.parametrize(("answers", "is_waited_for"), [(0, False), (1, True)])
async def test_only_a_server_that_has_answered_is_waited_for(shell, monkeypatch, pauses, answers, is_waited_for):
    lost, call, left = CallFailed("no connection"), Caller._request, iter(range(answers))
    lost.is_transient = True

    def lose(*args, **members):
        if next(left, None) is None:
            raise lost
        return call(*args, **members)

    monkeypatch.setattr(Caller, "_request", lose)

    assert (await shell.run("export", "/000000000000/orders")).exception is lost
    assert bool(pauses) == is_waited_for


@pytest.mark.parametrize("call", [Client.list_queues, lambda client: client.call_sns("ListTopics")], ids=["sqs", "sns"])
def test_each_attempt_is_signed_with_the_current_keys_at_any_endpoint(monkeypatch, call):
    keys, requests = (Keys(key_id, "secret") for key_id in ("first", "second")), []

    async def refuse(_actions, _route, request, _timeout_s):
        requests.append(request)
        raise CallFailed("busy", "ServiceUnavailable", 503) if len(requests) == 1 else CallFailed("no", "Denied", 403)

    monkeypatch.setattr(BlockingActions, "_exchange", refuse)
    client = RetryingClient("http://127.0.0.1:1,http://127.0.0.1:2", find_keys=lambda: next(keys), attempts=1)
    monkeypatch.setattr(Failover, "attempt", lambda _, attempt: attempt(client._settings.endpoints[len(requests)]))
    with pytest.raises(CallFailed, match="no"):
        call(client)

    assert [request.split(b"Credential=")[1].split(b"/")[0] for request in requests] == [b"first", b"second"]


async def test_second_export_to_a_file_leaves_the_first_alone(shell, tmp_path):
    path, partial = tmp_path / "backup", tmp_path / "backup.partial"
    path.write_text(good := '{"Type":"Export","Version":4}')
    partial.write_text("half" * 1_000)

    with partial.open("ab") as first:
        assert files.lock(first.fileno())
        assert isinstance((await shell.run("export", "--file", str(path))).exception, CqsError)
    assert (path.read_text(), partial.read_text()) == (good, "half" * 1_000)

    await shell.text("export", "--file", str(path))
    assert path.read_text() == await shell.text("export")


async def test_export_leaves_out_a_subscription_that_ends_meanwhile(shell, monkeypatch):
    await shell.text("topic", "create", "events")
    await shell.text("topic", "subscribe", "events", "orders")
    list_subscriptions = topic_calls.list_subscriptions

    def list_and_end(client, arn):
        listed = list_subscriptions(client, arn)
        client.call_sns("Unsubscribe", SubscriptionArn=listed[0].arn)
        return listed

    monkeypatch.setattr(topic_calls, "list_subscriptions", list_and_end)

    assert json.loads((await shell.text("export")).splitlines()[-2])["Subscriptions"] == []


@pytest.mark.parametrize("form", ["table", "json"])
async def test_peek_keeps_no_earlier_page_and_passes_empty_ones(shell, monkeypatch, form):
    class Body(str):
        pass

    await shell.text("send", "orders", "--lines", given="".join(f"body{n}{'.' * 99}\n" for n in range(20)))
    alive, held, call = weakref.WeakSet(), [], Client.call

    def watch(client, action, **members):
        if action != "PeekMessages":
            return call(client, action, **members)
        held.append(len(alive))
        if len(held) % 2 == 0:
            return {"Messages": [], "NextToken": members["NextToken"]}
        page = call(client, action, **members)
        for message in page["Messages"]:
            message["Body"] = Body(message["Body"])
            alive.add(message["Body"])
        return page

    monkeypatch.setattr(Client, "call", watch)
    monkeypatch.setattr("cqs.cli.commands.messages.selection.PAGE_MAX", 2)

    assert "body19" in await shell.text("peek", "orders", "-n", "100", "-o", form)
    assert max(held) <= 4
