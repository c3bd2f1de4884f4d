"""Two `cqs serve` processes on one PostgreSQL. The drills do the same under load."""

import json
import os
import re
import signal
import sys
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import psycopg
import pytest

from cqs.util.disclosure import SEE_LOG
from tests.integration.pair import OTHER_KEY, run, until_active
from tests.integration.pair import postgres as postgres
from tests.integration.pair import settings as settings
from tests.integration.pair import start as start
from tests.integration.process import refused, serving, serving_by
from tests.support import launcher
from tests.support.needs import needs
from tests.support.postgres_server import create_database
from tests.support.waiting import wait_until

pytestmark = [needs("pg_ctlcluster"), pytest.mark.slow]


def test_a_standby_that_holds_nothing_refuses_and_names_the_active_server_until_that_hands_over(start, settings):
    first, second = (
        start("first", "--hold-timeout", "0"),
        start("second", "--queues", "declared", "--hold-timeout", "0"),
    )
    url = first.call("CreateQueue", QueueName="jobs.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
    sends = [{"MessageBody": text, "MessageGroupId": text, "MessageDeduplicationId": text} for text in "ab"]
    sent = [first.call("SendMessage", QueueUrl=url, **one) for one in sends]
    (held,) = first.call("ReceiveMessage", QueueUrl=url, VisibilityTimeout=600)["Messages"]

    status, ready = second.get("/ready")
    assert (status, json.loads(ready)["reason"]) == (503, "This server stands by. The active server is first.")
    with pytest.raises(HTTPError) as refusal:
        second.call("SendMessage", QueueUrl=url, **sends[0])
    with refusal.value as answer:
        assert (answer.status, answer.headers["X-CQS-Standby"]) == (503, "true")
    assert second.get("/health")[0] == 200
    assert "The active server is first." in second.get("/ADMIN/nodes")[1]
    for path in ("/ready", "/accepting", "/ADMIN/login", "/?Action=ListQueues"):
        with pytest.raises(HTTPError) as refusal:
            urlopen(Request(second.endpoint + path, headers={"X-Forwarded-For": "192.0.2.7"}))
        with refusal.value as answer:
            text = answer.read().decode()
        assert ("The active server is elsewhere." in text, "first" in text, "href" in text) == (True, False, False)
    assert "cqs_active 0.0" in second.get("/metrics")[1]
    wait_until(lambda: {"cqs_active 1.0", "cqs_standby_servers 1.0"} <= set(first.get("/metrics")[1].splitlines()))
    assert "second" in first.get("/ADMIN/nodes")[1]
    (Path(settings["CQS_DATA_DIR"]) / "messages.db").touch()
    code, told = run(settings, "doctor", "--port", second.endpoint.rpartition(":")[2])
    assert (code, "listens on it, and stands by" in told, "a server on SQLite" in told) == (0, True, True)
    assert "pair: first is active; standing by: second" in told
    assert "The servers differ in declared queues or topics" in told
    wait_until(lambda: "The servers differ" in first.get("/ready")[1])
    assert "there is no replica" in told
    assert second.get("/accepting")[0] == 503
    assert "cqs_synchronous_replica 0.0" in first.get("/metrics")[1]
    assert "cqs_database_capacity_bytes 1e+" in first.get("/metrics")[1]
    wait_until(lambda: re.search(r"(?m)^cqs_database_size_bytes [1-9]", first.get("/metrics")[1]))
    assert "no synchronous replica" in first.get("/ADMIN")[1]

    assert run({}, "drain", "--endpoint", first.endpoint) == (
        0,
        f"{first.endpoint} has handed over; second is active\n",
    )
    code, log = first.stop()
    until_active(second)

    assert code == 0
    assert "hidden" not in log + json.dumps(first.lines) + told + run(settings, "config")[1].replace("stay hidden", "")
    assert second.call("SendMessage", QueueUrl=url, **sends[0])["MessageId"] == sent[0]["MessageId"]
    waiting = second.call("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)["Messages"]
    assert [one["Body"] for one in waiting] == ["b"]
    second.call("DeleteMessage", QueueUrl=url, ReceiptHandle=held["ReceiptHandle"])
    assert second.call("GetQueueUrl", QueueName="declared")
    wait_until(lambda: "cqs_standby_servers 0.0" in second.get("/metrics")[1])
    assert "No server stands by" in second.get("/ADMIN")[1]
    assert "No standby could take over" in run({}, "drain", "--endpoint", second.endpoint)[1]


@pytest.mark.extended
def test_a_schema_that_was_dropped_is_not_served_empty_until_the_operator_says_so(start, settings, tmp_path):
    own = settings | {"CQS_DATA_DIR": str(tmp_path / "second")}
    first = start("first")
    with serving("--node-name", "second", **own) as second:
        wait_until(lambda: any((tmp_path / "second").glob("served-*")))
        first.stop()
        with psycopg.connect(settings["CQS_POSTGRES"], autocommit=True) as connection:
            connection.execute("DROP SCHEMA cqs CASCADE")

        (mark,) = tmp_path.glob("served-*")
        for code, told in (refused("--port", "0", **settings), run(settings, "doctor"), run(settings, "user", "list")):
            assert code == 1 and "schema cqs is missing" in told and f"delete {mark}" in told
        mark.unlink()
        until_active(start("first"))
        wait_until(lambda: "was created anew" in second.get("/ready")[1])

    assert "was created anew" in refused("--port", "0", **own)[1]


@pytest.mark.extended
def test_one_data_directory_serves_another_database_of_the_same_host(start, settings, postgres):
    start("first").stop()
    other = f"postgresql://postgres@/{create_database(postgres)}?host={postgres}"

    with serving(**settings | {"CQS_POSTGRES": other}) as server:
        until_active(server)


@pytest.mark.extended
def test_a_paused_server_wakes_as_a_standby_and_later_serves_what_the_other_left(start):
    first, second = start("first"), start("second")
    url = first.call("CreateQueue", QueueName="jobs")["QueueUrl"]
    first.call("SendMessage", QueueUrl=url, MessageBody="deleted meanwhile")

    first.process.send_signal(signal.SIGSTOP)
    until_active(second)
    second.consume(url, 1)
    second.call("SendMessage", QueueUrl=url, MessageBody="sent meanwhile")
    first.process.send_signal(signal.SIGCONT)

    found = first.call("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, VisibilityTimeout=0)["Messages"]
    assert [one["Body"] for one in found] == ["sent meanwhile"]
    wait_until(lambda: "The active server is second" in first.get("/ready")[1])
    second.stop()
    until_active(first)
    found = first.call("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)["Messages"]
    assert [one["Body"] for one in found] == ["sent meanwhile"]


@pytest.mark.extended
def test_a_wrong_master_key_or_a_weaker_mode_stops_the_start(start, settings):
    wrong = settings | {"CQS_MASTER_KEY": OTHER_KEY}
    first = start("first", "--auth", "signed")
    code, text = refused("--port", "0", **wrong)
    assert (code, "not that of the running server first" in text) == (2, True)
    assert "auth: the running server first has signed" in refused("--port", "0", **settings)[1]
    assert "account: the running" in refused("--port", "0", "--auth", "enforced", "--account", "1" * 12, **settings)[1]

    assert run(settings, "user", "add", "ann", "--role", "operator")[0] == run(settings, "key", "add", "ann")[0] == 0
    first.stop()

    code, text = refused("--port", "0", "--auth", "signed", **wrong)
    assert (code, "does not decrypt access key" in text) == (2, True)
    assert "master_key: not given" in refused("--port", "0", "--auth", "signed", **settings | {"CQS_MASTER_KEY": ""})[1]


BROKEN_SERVER = """
from unittest.mock import Mock
from cqs import cli, errors
from cqs.util import failures, resolver
failures.LASTING_S, resolver.REFRESH_S, resolver.Resolver._refresh = 0, 0.1, Mock(side_effect=errors.CqsError("No."))
cli.main()
"""


@pytest.mark.extended
def test_failing_work_of_a_standby_shows_in_both_servers_and_in_doctor(start, settings):
    first, trouble = start("first"), "Background work keeps failing (host names): No."
    words = [sys.executable, "-c", BROKEN_SERVER, "serve", "--port", "0", "--node-name", "second"]
    with serving_by(words, launcher.ROOT, os.environ | settings, fresh=True) as second:
        wait_until(lambda: trouble in second.get("/ready")[1])
        with pytest.raises(HTTPError) as refusal:
            urlopen(Request(second.endpoint + "/ready", headers={"X-Forwarded-For": "192.0.2.7"}))
        with refusal.value as answer:
            assert json.load(answer)["troubles"] == [f"Problem with: background work. {SEE_LOG}"]
        wait_until(lambda: trouble in first.get("/ready")[1] and second.get("/accepting")[0] == 200)
        assert all(trouble in first.get(path)[1] for path in ("/ADMIN", "/ADMIN/nodes", "/metrics"))
        told = run(settings, "doctor", "--port", second.endpoint.rpartition(":")[2])[1]
        assert "the CQS server on it is degraded: Failures of DNS" in told
