"""What a replay makes of servers that are none of SQS, of large responses, and of nodes that are down."""

import asyncio
import socket
from contextlib import closing, contextmanager

import pytest

from cqs.client import CallFailed
from spark_jobs.common.errors import JobError
from spark_jobs.replay import connections
from spark_jobs.replay.bodies import parse_body
from spark_jobs.replay.client import Client
from spark_jobs.replay.protocol import Access, get_list, get_outcome, read_access, to_text
from tests.spark.replay.stranger import refuse, respond, serve


@contextmanager
def connect(response):
    """A client of a server that answers every call with the same."""
    with serve(lambda *_: response) as url, closing(Client([url], Access())) as client:
        yield client


@pytest.mark.parametrize("body", [b"<html>welcome</html>", b"[]", b"{}", b"7", b"", b"\xff", b"[" * 5_000], ids=len)
def test_answer_of_another_kind_of_server_is_told(body):
    with connect(respond(body)) as client, pytest.raises(CallFailed, match="answers CreateQueue with status 200"):
        client.create_queue("q", 30)


@pytest.mark.parametrize(
    ("response", "outcome", "is_transient"),
    [
        (respond(b"", 400), "failed", False),
        (respond(b"", 503), "unknown", True),
        (respond(b"", 429), "failed", True),
        (refuse("OverLimit"), "failed", True),
        (respond({})[:-1], "unknown", True),
        (respond({"Messages": "none"}), "unknown", False),
        (respond({"Messages": [7]}), "unknown", False),
    ],
)
def test_refusal_was_not_done_and_a_failure_may_be(response, outcome, is_transient):
    with connect(response) as client, pytest.raises(CallFailed) as raised:
        get_list(client.call("ReceiveMessage", {}), "Messages")

    assert (get_outcome(raised.value), raised.value.is_transient) == (outcome, is_transient)


def test_malformed_messages_become_texts_that_can_be_recorded():
    with connect(respond({"Messages": [{"Body": 7}, {"Body": "\ud800"}]})) as client:
        messages = client.call("ReceiveMessage", {})["Messages"]

    assert [to_text(one["Body"]) for one in messages] == ["", "?"]
    assert [parse_body(f"run s {index} x y") for index in ("²", "9" * 30)] == [None, None]


async def test_large_responses_are_read_whole_and_in_turn(monkeypatch):
    monkeypatch.setattr(connections, "LARGE_READS_MAX", 1)
    with serve(lambda _, request: respond({"Body": request["Sign"] * 2_000_000})) as url:
        pool = connections.Connections([url], Access())
        answers = await asyncio.gather(*(pool.call("ReceiveMessage", {"Sign": sign}) for sign in "abcd"))
        await pool.close()

    assert [one["Body"].count(sign) for one, sign in zip(answers, "abcd", strict=True)] == [2_000_000] * 4


def test_calls_go_to_the_nodes_in_turn_and_around_one_that_is_down():
    with socket.socket() as unused, serve(lambda *_: respond({"a": 1})) as a, serve(lambda *_: respond({})) as b:
        unused.bind(("127.0.0.1", 0))
        with closing(Client([f"http://127.0.0.1:{unused.getsockname()[1]}", a, b], Access())) as client:
            assert [client.call("ListQueues", {}) for _ in range(4)] == [{"a": 1}, {}] * 2


def test_the_targets_key_takes_nothing_from_the_buckets(monkeypatch):
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION"):
        monkeypatch.setenv(name, "bucket")
    assert read_access().environ["AWS_SESSION_TOKEN"] == "bucket"
    monkeypatch.setenv("REPLAY_AWS_ACCESS_KEY_ID", "target")
    with pytest.raises(JobError, match="Set both"):
        read_access()
    monkeypatch.setenv("REPLAY_AWS_SECRET_ACCESS_KEY", "target")

    assert [name for name, value in read_access().environ.items() if value == "bucket"] == ["AWS_REGION"]


async def test_the_drivers_client_works_beside_a_running_loop():
    with connect(respond({"QueueUrl": "url"})) as client:
        assert client.create_queue("q", 30) == "url"
