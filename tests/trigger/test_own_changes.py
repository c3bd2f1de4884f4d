"""A handler that delays or deletes its own message."""

import threading
import time

import pytest

from cqs.trigger import Mapping, run_until_idle, source

pytestmark = pytest.mark.slow


def call(queue, action, event, **members):
    queue.client.call(action, QueueUrl=queue.url, ReceiptHandle=event["Records"][0]["receiptHandle"], **members)


@pytest.mark.parametrize(("visibility", "call_s"), [(14, 0), pytest.param(30, 11, marks=pytest.mark.extended)])
def test_a_delay_that_the_handler_sets_stays(create, cqs_server, visibility, call_s):
    (queue := create("q", VisibilityTimeout=str(visibility))).send("a")

    def handler(event, context):
        call(queue, "ChangeMessageVisibility", event, VisibilityTimeout=600)
        time.sleep(call_s)
        raise ValueError("later")

    assert run_until_idle(Mapping("q", handler)) == {"failed": 1}
    cqs_server.advance(500)
    assert queue.count() == (0, 1)
    cqs_server.advance(101)
    assert queue.count() == (1, 0)


@pytest.mark.extended
def test_a_message_that_waited_for_its_call_keeps_the_handlers_delay_too(create, cqs_server):
    (queue := create("q", VisibilityTimeout="10")).send("first", "second")
    calls = []

    def handler(event, context):
        calls.append(event)
        if len(calls) == 1:
            return time.sleep(6)
        call(queue, "ChangeMessageVisibility", event, VisibilityTimeout=600)
        raise ValueError("later")

    assert run_until_idle(Mapping("q", handler, batch_size=1)) == {"completed": 1, "failed": 1}
    cqs_server.advance(500)
    assert queue.count() == (0, 1)


@pytest.mark.extended
@pytest.mark.parametrize("name", ["q", "q.fifo"])
def test_a_handler_that_deletes_its_message_and_goes_on_has_succeeded(create, monkeypatch, name):
    (queue := create(name, VisibilityTimeout="6")).send("a", MessageGroupId="a")
    refused, lose = threading.Event(), source.QueueSource._lose
    monkeypatch.setattr(source.QueueSource, "_lose", lambda *given: (lose(*given), refused.set()))

    def handler(event, context):
        call(queue, "DeleteMessage", event)
        assert refused.wait(60)

    assert run_until_idle(Mapping(name, handler, timeout=100)) == {"completed": 1}
