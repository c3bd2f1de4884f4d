"""What the client of a replay makes of servers that are none of SQS."""

from __future__ import annotations

import random
from contextlib import closing, contextmanager

import pytest

from spark_jobs.replay.lossy_client import (
    CallRejected,
    Dropped,
    LossyClient,
    OutcomeUnknown,
    QueueGone,
    Unavailable,
    parse_body,
)
from tests.spark.replay.stranger import refuse, respond, serve


@contextmanager
def connect(response):
    """A client of a server that answers every call with the same."""
    with serve(lambda *_: response) as url, closing(LossyClient(url, "c", random.Random(1))) as client:
        yield client


@pytest.mark.parametrize("body", [b"<html>welcome</html>", b"[]", b"{}", b"7", b"", b"\xff", b"[" * 5_000], ids=len)
def test_answer_of_another_kind_of_server_is_told(body):
    with connect(respond(body)) as client, pytest.raises(OutcomeUnknown, match="answers CreateQueue with status 200"):
        client.create_queue("q", 30)


def test_call_that_is_lost_on_purpose_is_told_apart():
    with connect(b"") as client:
        client.drop_probability = 1.0
        for _ in range(10):
            with pytest.raises(Dropped, match="dropped"):
                client.delete("url", "receipt")
    assert (Dropped.outcome, OutcomeUnknown.outcome) == ("dropped", "unknown")


@pytest.mark.parametrize(
    ("response", "error"),
    [
        (respond(b"", 400), CallRejected),
        (respond(b"", 404), CallRejected),
        (respond(b"", 503), OutcomeUnknown),
        (respond(b"", 429), Unavailable),
        (refuse("OverLimit"), Unavailable),
        (refuse("QueueDoesNotExist"), QueueGone),
        (respond({"Messages": "none"}), OutcomeUnknown),
        (respond({"Messages": [7]}), OutcomeUnknown),
    ],
)
def test_refusal_was_not_done_and_a_failure_may_be(response, error):
    with connect(response) as client, pytest.raises(error) as raised:
        client.receive("url", 1, 0)

    assert raised.type is error


def test_malformed_messages_become_texts_that_can_be_recorded():
    with connect(respond({"Messages": [{"MessageId": 7}, {"Body": "\ud800"}]})) as client:
        messages = client.receive("url", 2, 0)

    assert messages == [{"MessageId": "", "Body": body, "ReceiptHandle": ""} for body in ("", "?")]
    assert [parse_body(f"run s {index} x y") for index in ("²", "9" * 30)] == [None, None]
