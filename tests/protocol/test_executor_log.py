"""Each call is logged once, and a bug fails only the calls of its group."""

import logging
from operator import itemgetter
from unittest import mock

import msgspec
import pytest
import structlog
from structlog.testing import capture_logs

from cqs.api.admission import CALLS_BYTES
from cqs.api.auth.access import OpenAccess
from cqs.api.error_replies import LINES_PER_SECOND
from cqs.api.verbs import send
from cqs.errors import AccessDenied, RequestThrottled, StoreUnavailable
from tests.protocol.executor_site import Site, list_codes, park, submit
from tests.protocol.world import BASE, headers_of, json_request
from tests.support.waiting import yield_until

ACCOUNT = "000000000000"


@pytest.fixture
def logs():
    """All lines from debug up."""
    before = structlog.get_config()["wrapper_class"]
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.DEBUG))
    with capture_logs() as lines:
        yield lines
    structlog.configure(wrapper_class=before)


def select(logs, event):
    return [line for line in logs if line["event"] == event]


def assert_logged_once(logs, calls, account=ACCOUNT):
    """`calls`: actions and their connections."""
    expected = [
        {
            "event": "request",
            "log_level": "debug",
            "request_id": headers_of(call.reply)["x-amzn-requestid"],
            "action": action,
            "account": account,
            "peer": "",
            "status": call.reply.status,
        }
        for action, call in calls
    ]
    by_id = itemgetter("request_id")
    assert sorted(select(logs, "request"), key=by_id) == sorted(expected, key=by_id)


@pytest.mark.parametrize("is_logging", [True, False])
async def test_calls_are_logged_only_when_asked(logs, is_logging):
    site = await Site().open(is_logging_requests=is_logging)
    (poll,) = await park(site, 1)
    calls = [
        ("ReceiveMessage", poll),
        ("SendMessage", site.send("q0", "a secret")),
        ("SendMessage", site.send("q0", "a secret")),
        ("SendMessageBatch", site.offer("SendMessageBatch", "q1", Entries=[{"Id": "a", "MessageBody": "a secret"}])),
    ]
    await list_codes([call for _, call in calls])
    handle = poll.output["Messages"][0]["ReceiptHandle"]
    calls.append(("DeleteMessage", site.offer("DeleteMessage", "q0", ReceiptHandle=handle)))

    assert await list_codes([call for _, call in calls]) == [""] * 5
    assert (site.dispatcher.executor.grouped_count, site.appends.await_count) == (5, 1)
    assert_logged_once(logs, calls if is_logging else [])
    assert "a secret" not in str(logs)


async def test_calls_that_fail_are_logged_once(logs):
    site = await Site().open(is_logging_requests=True)
    site.appends.side_effect = StoreUnavailable("full")
    calls = [
        ("SendMessage", site.send("q0")),
        ("DeleteMessage", site.offer("DeleteMessage", "q0", ReceiptHandle="nonsense")),
        ("SendMessage", site.send("missing")),
        ("SendMessage", site.send("q1", "\ufffe")),
        ("SendMessage", site.send("q2", {"not": "text"})),
        ("ReceiveMessage", site.offer("ReceiveMessage", "q3")),
    ]

    await list_codes([call for _, call in calls])

    assert [call.reply.status for _, call in calls] == [503, 404, 400, 400, 400, 200]
    assert_logged_once(logs, calls)
    assert site.dispatcher.executor.failure_count == 0 and not select(logs, "pipeline_failed")


async def test_a_stranger_is_logged_without_an_account(logs):
    access = OpenAccess()
    access.authenticate = mock.Mock(side_effect=AccessDenied("No."))
    site = await Site().open(access, is_logging_requests=True)

    call = site.send("q0")

    assert await list_codes([call]) == ["AccessDenied"]
    assert_logged_once(logs, [("SendMessage", call)], account="")


async def test_the_line_has_the_peer(logs):
    site = await Site().open(is_logging_requests=True)
    request = json_request("SendMessage", msgspec.json.encode({"QueueUrl": f"{BASE}/q0", "MessageBody": "x"}))

    assert await list_codes([submit(site.dispatcher, msgspec.structs.replace(request, peer="192.0.2.7"))]) == [""]
    assert [line["peer"] for line in select(logs, "request")] == ["192.0.2.7"]


def plant(monkeypatch, owner, name, error=None):
    """Its next call raises."""
    real, errors = getattr(owner, name), [error or KeyError("planted")]

    def fail_once(*arguments, **named):
        if errors:
            raise errors.pop()
        return real(*arguments, **named)

    monkeypatch.setattr(owner, name, fail_once)


@pytest.mark.parametrize(("name", "stored"), [("read_attempt", 0), ("identify_messages", 0), ("_to_result", 2)])
async def test_a_bug_fails_the_calls_of_its_group_and_repeats_none(monkeypatch, logs, name, stored):
    site = await Site().open()
    plant(monkeypatch, send, name)
    calls = [site.send("q0", "a"), site.send("q0", "b"), site.offer("ReceiveMessage", "q1")]

    assert await list_codes(calls) == ["ServiceUnavailable", "ServiceUnavailable", ""]
    assert len(await site.bench.stored(site.queues[0])) == stored
    assert site.dispatcher.admission.calls.free == CALLS_BYTES
    (line,) = select(logs, "pipeline_failed")
    assert (line["log_level"], line["action"], line["exc_info"].args) == ("error", "SendMessage", ("planted",))
    assert site.dispatcher.executor.failure_count == 1


async def test_a_refusal_to_wait_fails_only_that_receive(monkeypatch, logs):
    site = await Site().open()
    plant(monkeypatch, site.bench.engine.waiters, "register", RequestThrottled("Too many wait."))
    polls = [site.offer("ReceiveMessage", "q0", WaitTimeSeconds=20) for _ in range(2)]
    await yield_until(lambda: polls[0].reply)

    assert await list_codes([site.send("q0"), *polls]) == ["", "RequestThrottled", ""]
    assert site.dispatcher.executor.failure_count == 0


async def test_all_failures_are_counted_and_few_are_logged(monkeypatch, logs):
    site = await Site().open()
    monkeypatch.setattr(send, "identify_messages", mock.Mock(side_effect=KeyError("planted")))
    for _ in range(LINES_PER_SECOND + 5):
        await list_codes([site.send("q0")])
    site.bench.clock.advance_ms(1_000)

    assert await list_codes([site.send("q0")]) == ["ServiceUnavailable"]
    assert [line.get("untold") for line in select(logs, "pipeline_failed")] == [None] * LINES_PER_SECOND + [5]
    assert site.dispatcher.executor.failure_count == LINES_PER_SECOND + 6
