"""Both twins: what is repeated, what is gathered, and what each caller is told."""

import asyncio
import re
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from cqs.api import operations
from cqs.cli.commands.endpoint import client_of
from cqs.client import AsyncClient, CallFailed, Client, Keys, MessageAttributeValue, caller
from cqs.errors import ConfigError
from cqs.testing import Server
from tests.support.tls import certificate
from tests.unit.client.scripted import Held, ScriptedServer, hang_up, refuse, succeed
from tests.unit.client.twins import FIFO, THROTTLED, UNAVAILABLE, URL, finish
from tests.unit.client.twins import connect as connect
from tests.unit.client.twins import pauses as pauses


def test_the_twins_have_a_method_for_every_action():
    methods = {name for name in dir(AsyncClient) if not name.startswith("_")}
    actions = {re.sub(r"\B(?=[A-Z])", "_", one.name).lower() for one in operations.EXTENDED.values()}

    assert actions <= methods <= set(dir(Client))


def test_the_blocking_client_loads_neither_asyncio_nor_the_server():
    code = "import sys, cqs.client; print(*{'asyncio', 'aiohttp', 'cqs.config', 'cqs.service'} & set(sys.modules))"

    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "\n"


def test_options_come_from_the_environment():
    environ = {"AWS_REGION": "eu-west-1", "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "s"}
    with ScriptedServer(UNAVAILABLE, UNAVAILABLE) as server:
        environ |= {"AWS_ENDPOINT_URL_SQS": server.url, "AWS_MAX_ATTEMPTS": "2"}
        with Client(environ=environ) as client, pytest.raises(CallFailed):
            client.list_queues()

    assert len(server.calls) == 2
    assert re.search("Credential=id/[0-9]+/eu-west-1/sqs/", server.headers[0]["Authorization"])
    assert "X-CQS-Auto-Create" not in server.headers[0]


@pytest.mark.parametrize("options", [{"attempts": 0}, {"region": "a\r\nb"}, {"keys": Keys("a\nb", "s")}])
def test_a_wrong_option_is_refused_by_its_name(options):
    with pytest.raises(ConfigError, match=f"^{next(iter(options))}: "):
        Client(environ={}, **options)


def test_commands_repeat_nothing_and_create_no_queue():
    with ScriptedServer(UNAVAILABLE) as server, client_of(server.url, {}) as client, pytest.raises(CallFailed):
        client.list_queues()

    assert [headers["X-CQS-Auto-Create"] for headers in server.headers] == ["false"]


@pytest.mark.parametrize("step", [hang_up, UNAVAILABLE])
@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.send_message(URL, "a"),
        lambda client: client.call("SendMessage", QueueUrl=URL, MessageBody="a"),
        lambda client: client.import_messages(queue_url=FIFO, entries=[]),
        lambda client: client.change_lease(URL, "handle", "requeue"),
        lambda client: client.purge_queue(URL),
    ],
)
async def test_a_call_in_doubt_is_not_repeated_if_that_could_do_harm(connect, step, call):
    with ScriptedServer(step) as server, pytest.raises(CallFailed) as failed:
        await finish(call(connect(server.url)))

    assert failed.value.is_in_doubt
    assert len(server.calls) == 1


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.send_message(FIFO, "a", message_group_id="g"),
        lambda client: client.receive_message(URL),
        lambda client: client.delete_message(URL, "handle"),
        lambda client: client.change_lease(URL, "handle", "complete"),
    ],
)
async def test_a_harmless_call_is_repeated_after_growing_pauses(connect, pauses, call):
    with ScriptedServer(hang_up, UNAVAILABLE, THROTTLED) as server:
        await finish(call(connect(server.url)))

    assert server.calls == [server.calls[0]] * 4
    assert pauses == [0.2, 0.4, 0.8]


async def test_a_throttled_send_is_repeated(connect):
    with ScriptedServer(THROTTLED) as server:
        assert (await finish(connect(server.url).send_message(URL, "a"))).message_id == "a"


async def test_a_send_that_reached_no_server_is_repeated_and_not_in_doubt(connect, pauses):
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        with pytest.raises(CallFailed, match="Connection refused") as failed:
            await finish(connect(f"http://127.0.0.1:{deaf.getsockname()[1]}").send_message(URL, "a"))

    assert not failed.value.is_in_doubt
    assert len(pauses) == 4


@pytest.mark.parametrize(("before", "is_in_doubt"), [([], False), ([hang_up], True)])
async def test_a_refusal_is_final_and_keeps_an_earlier_doubt(connect, before, is_in_doubt):
    with ScriptedServer(*before, refuse(403, "AccessDenied")) as server, pytest.raises(CallFailed) as failed:
        await finish(connect(server.url).delete_message(URL, "handle"))

    assert (failed.value.code, failed.value.status, failed.value.is_in_doubt) == ("AccessDenied", 403, is_in_doubt)


async def test_a_call_without_a_response_times_out(connect, monkeypatch):
    monkeypatch.setattr(caller, "TIMEOUT_S", 0.01)
    with ScriptedServer(held := Held()) as server:
        with pytest.raises(CallFailed, match="timed out") as failed:
            await finish(connect(server.url).send_message(URL, "a"))
        held.released.set()

    assert failed.value.is_in_doubt


async def test_a_certificate_is_verified(connect, tmp_path, pauses):
    with ScriptedServer(tls=certificate(str(tmp_path / "ca")).server) as server:
        client = connect(server.url, ca_file=str(tmp_path / "ca.pem"))
        assert [(await finish(client.send_message(URL, body))).message_id for body in "ab"] == ["a", "b"]
        with pytest.raises(CallFailed, match="AWS_CA_BUNDLE"):
            await finish(connect(server.url).list_queues())

    assert not pauses


async def test_what_waits_during_a_call_goes_into_the_next_in_order():
    bodies = [str(number) for number in range(24)]
    with ScriptedServer(held := Held()) as server:
        async with AsyncClient(server.url) as client:
            first = asyncio.create_task(client.send_message(FIFO, bodies[0]))
            await asyncio.to_thread(held.reached.wait)
            sending = asyncio.gather(first, *(client.send_message(FIFO, body) for body in bodies[1:]))
            await client.list_queues()
            assert server.calls.pop(1) == {"MaxResults": 1000}, "a batch has overtaken the first"
            held.released.set()

            assert [sent.message_id for sent in await sending] == bodies
        assert not client._backlogs

    assert server.list_batches() == [bodies[:1], bodies[1:11], bodies[11:21], bodies[21:]]


async def test_a_full_batch_for_a_standard_queue_does_not_wait():
    with ScriptedServer(held := Held()) as server:
        async with AsyncClient(server.url) as client:
            first = asyncio.create_task(client.send_message(URL, "first"))
            await asyncio.to_thread(held.reached.wait)
            await asyncio.gather(*(client.send_message(URL, "a") for _ in range(10)))
            assert not first.done()
            held.released.set()

    assert server.list_batches() == [["first"], ["a"] * 10]


async def test_a_batch_keeps_to_the_size_limit_in_bytes():
    with ScriptedServer() as server:
        async with AsyncClient(server.url) as client:
            await asyncio.gather(*(client.send_message(FIFO, "é" * size) for size in (200_000,) * 3 + (600_000, 1)))

    assert [len(batch) for batch in server.list_batches()] == [2, 1, 1, 1]


async def test_a_cancelled_caller_harms_no_other():
    with ScriptedServer(held := Held()) as server:
        async with AsyncClient(server.url) as client:
            tasks = [asyncio.create_task(client.send_message(URL, body)) for body in "ab"]
            await asyncio.to_thread(held.reached.wait)
            tasks += [asyncio.create_task(client.send_message(URL, body)) for body in "cd"]
            await asyncio.sleep(0)
            tasks[0].cancel()
            tasks[2].cancel()
            held.released.set()

            assert [(await task).message_id for task in tasks[1::2]] == ["b", "d"]

    assert server.list_batches() == [["a", "b"], ["d"]]


async def test_of_a_batch_in_doubt_only_the_harmless_entries_are_repeated():
    with ScriptedServer(hang_up) as server:
        async with AsyncClient(server.url) as client:
            changes = [client.change_lease(URL, "handle", change) for change in ("requeue", "complete")]
            requeued, completed = await asyncio.gather(*changes, return_exceptions=True)

    assert requeued.is_in_doubt and not isinstance(completed, Exception)
    assert server.list_batches("Change") == [["requeue", "complete"], ["complete"]]


async def test_an_entry_that_the_response_omits_is_in_doubt(connect):
    with ScriptedServer(lambda _: succeed({})) as server, pytest.raises(CallFailed) as failed:
        await finish(connect(server.url).send_message(URL, "a"))

    assert failed.value.is_in_doubt


async def test_the_calls_of_threads_are_gathered():
    with ScriptedServer(held := Held()) as server, Client(server.url) as client, ThreadPoolExecutor(6) as threads:
        sends = [threads.submit(client.send_message, URL, "a")]
        held.reached.wait()
        sends += [threads.submit(client.send_message, URL, body) for body in "bcdef"]
        (backlog,) = client._actions._backlogs.values()
        while len(backlog.waiting) < 5:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        held.released.set()

        assert [send.result().message_id for send in sends] == list("abcdef")

    assert [sorted(batch) for batch in server.list_batches()] == [["a"], list("bcdef")]
    assert not client._actions._backlogs


@pytest.mark.slow
async def test_with_the_server_a_bad_message_fails_alone():
    attributes = {"raw": MessageAttributeValue(data_type="Binary", binary_value=b"\0\xff")}
    with Server() as server:
        async with AsyncClient(environ=server.environ) as client:
            url = await client.create_queue("q.fifo", attributes={"FifoQueue": "true"}, tags={"team": "a"})
            sends = [
                client.send_message(
                    url, body, message_group_id=group, message_deduplication_id=str(n), message_attributes=attributes
                )
                for n, (body, group) in enumerate([("a", "g"), ("b", None), ("\0", "g"), ("\ud800", "g"), ("é", "g")])
            ]
            results = await asyncio.gather(*sends, return_exceptions=True)
            assert [isinstance(result, CallFailed) for result in results] == [False, True, True, True, False]
            assert len((await client.peek_messages(queue_url=url)).messages) == 2

            messages = await client.receive_message(url, max_number_of_messages=10, message_attribute_names=["All"])
            assert [(one.body, one.message_attributes) for one in messages] == [("a", attributes), ("é", attributes)]
            handles = [messages[0].receipt_handle, "forged", messages[1].receipt_handle]
            deleted = await asyncio.gather(
                *(client.delete_message(url, one) for one in handles), return_exceptions=True
            )
            assert [one and one.code for one in deleted] == [None, "ReceiptHandleIsInvalid", None]

        with Client(environ=server.environ) as blocking:
            assert blocking.list_queue_tags(url) == {"team": "a"}
            assert blocking.get_node_statistics(queue_url=url).totals.in_flight == 0
            blocking.add_permission(queue_url=url, label="l", aws_account_ids=["1" * 12], actions=["SendMessage"])
            assert "Policy" in blocking.get_queue_attributes(url)
            blocking.delete_queue(url)
            assert blocking.find_queue("q.fifo") is None


@pytest.mark.slow
def test_with_the_server_a_pool_is_worked_and_steered():
    with Server() as server, Client(environ=server.environ) as client:
        url = client.create_queue("jobs", tags={"cqs:pool": "true"})
        sent = [client.send_message(url, body, message_group_id="acme") for body in "abc"]
        assert client.cancel_message(url, message_id=sent[2].message_id) == "cancelled"
        (message,) = client.receive_message(url)
        client.change_lease(url, message.receipt_handle, "dead-letter", reason="no job")
        assert [one.body for one in client.receive_message(client.queue_url("jobs-dead"))] == [message.body]

        assert client.set_tenant(queue_url=url, tenant="acme", weight=3).limits.weight == 3
        assert [(one.tenant, one.ready) for one in client.list_tenants(queue_url=url).tenants] == [("acme", 1)]
        assert [one.zone for one in client.list_zones(queue_url=url).zones] == ["acme"]
        assert client.purge_zone(queue_url=url, tenant="acme").purged == 1
        client.send_message(url, "once")
        assert [one.body for one in client.pop_messages(url, max_number_of_messages=10)] == ["once"]
