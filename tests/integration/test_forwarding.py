"""A call means the same through either server of a pair, and waits while none is active. No client here retries."""

import asyncio
import http.client
import json
import signal
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.error import HTTPError
from urllib.parse import urlsplit

import boto3
import botocore.config
import psycopg
import pytest
from botocore.exceptions import ClientError

from cqs.api.forwarding.handshake import PREFACE
from deploy.pair.postgres import ReplicatedPostgres
from tests.integration.forwarding import post, read, read_metric, start_both
from tests.integration.pair import postgres, run, settings, start, until_active  # noqa: F401 (fixtures)
from tests.integration.process import serving, until_waiting
from tests.support.needs import needs
from tests.support.processes import is_stopped
from tests.support.tls import certificate
from tests.support.waiting import wait_until

# ruff: noqa: F811
pytestmark = [needs("pg_ctlcluster"), pytest.mark.slow]
extended = pytest.mark.extended
SHORT = "--pair-lease", "2s"


def connect(server, source="127.0.0.1", tls=None):
    port = urlsplit(server.endpoint).port
    if tls is not None:
        return http.client.HTTPSConnection("127.0.0.1", port, timeout=60, source_address=(source, 0), context=tls)
    return http.client.HTTPConnection("127.0.0.1", port, 60, (source, 0))


def refuse(server, action, **members):
    """Returns whether the refusal says that nothing was done."""
    with pytest.raises(HTTPError, match="503") as refusal:
        server.call(action, **members)
    with refusal.value as answer:
        return answer.headers["X-CQS-Standby"] == "true"


def test_calls_pages_and_hang_ups_go_through_the_standby_and_one_connection_outlasts_two_handovers(start):
    first, second = start_both(start)
    url, large = second.call("CreateQueue", QueueName="jobs")["QueueUrl"], "é" * 500_000
    assert url.startswith(second.endpoint)
    assert [one.get(path)[0] for one in (first, second) for path in ("/ready", "/accepting")] == [200, 200, 503, 200]
    assert "jobs" in second.get("/ADMIN/queues")[1]
    assert "<QueueUrl>" in second.get("/?Action=ListQueues")[1]
    with closing(connect(second)) as leaving:
        post(leaving, "ReceiveMessage", QueueUrl=url, WaitTimeSeconds=20, VisibilityTimeout=600)
        until_waiting(first.endpoint)
    until_waiting(first.endpoint, 0)
    for _ in range(3):
        second.call("SendMessage", QueueUrl=url, MessageBody=large)

    with closing(connect(first)) as kept:
        post(kept, "ListQueues")
        assert read(kept)[0] == 200
        for former, name in ((first, "second"), (second, "first")):
            wait_until(lambda former=former: read_metric(former, "cqs_standby_servers"))
            assert run({}, "drain", "--endpoint", former.endpoint) == (
                0,
                f"{former.endpoint} has handed over; {name} is active\n",
            )
            assert f"stands by already; {name} is active" in run({}, "drain", "--endpoint", former.endpoint)[1]
            post(kept, "ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, VisibilityTimeout=0)
            assert [one["Body"] for one in read(kept)[1]["Messages"]] == [large] * 3

    assert read_metric(second, "cqs_calls_forwarded_total") >= 6
    log = [json.loads(line) for line in first.get("/ADMIN/changes.jsonl")[1].splitlines()]
    assert [(one["action"], one["target"].rpartition(":")[2]) for one in log] == [
        ("CreateQueue", "jobs"),
        ("DrainNode", "first"),
        ("DrainNode", "second"),
    ]


@extended
def test_a_send_with_a_half_close_is_answered_by_either_server_over_tls(start, tmp_path):
    trust, pem = certificate(str(tmp_path / "own")).client, str(tmp_path / "own.pem")
    servers = [start(name, "--tls-cert", pem, "--tls-key", pem) for name in ("first", "second")]
    for server in servers:
        with closing(connect(server, tls=trust)) as connection:
            post(connection, "CreateQueue", QueueName="jobs")
            url = read(connection)[1]["QueueUrl"]
            post(connection, "SendMessage", QueueUrl=url, MessageBody="tea")
            socket.socket.shutdown(connection.sock, socket.SHUT_WR)

            assert read(connection)[0] == 200


@extended
def test_signatures_the_address_and_tls_are_the_clients_and_cannot_be_forged(start, settings, tmp_path):
    """Each server has a certificate of its own, which the other has no reason to trust."""
    assert run(settings, "user", "add", "ann", "--role", "administrator")[0] == 0
    told = json.loads(run(settings, "key", "add", "ann", "--output", "json")[1])
    servers, trusting = {}, {}
    for name in ("first", "second"):
        trusting[name], file = certificate(f"{tmp_path}/{name}").client, f"{tmp_path}/{name}.pem"
        servers[name] = start(name, "--auth", "enforced", "--tls-cert", file, "--tls-key", file)
    second = servers["second"]

    def build_client(source, secret=told["secret"]):
        config = botocore.config.Config(retries={"total_max_attempts": 1})
        client = boto3.client(
            "sqs", "us-east-1", endpoint_url=second.endpoint, verify=f"{tmp_path}/second.pem", config=config,
            aws_access_key_id=told["key_id"], aws_secret_access_key=secret,
        )  # fmt: skip
        client._endpoint.http_session._manager.connection_pool_kw["source_address"] = source, 0
        client.meta.events.register(
            "before-send", lambda request, **_: request.headers.update({"X-Forwarded-For": "127.0.0.7"})
        )
        return closing(client)

    def deny(condition):
        return {
            "Effect": "Deny",
            "Principal": "*",
            "Action": "sqs:SendMessage",
            "Resource": "*",
            "Condition": condition,
        }

    rules = [deny({"NotIpAddress": {"aws:SourceIp": "127.0.0.7/32"}}), deny({"Bool": {"aws:SecureTransport": "false"}})]
    with (
        build_client("127.0.0.7") as allowed,
        build_client("127.0.0.8") as other,
        build_client("127.0.0.7", "x") as wrong,
    ):
        url = allowed.create_queue(QueueName="jobs", Attributes={"Policy": json.dumps({"Statement": rules})})[
            "QueueUrl"
        ]
        allowed.send_message(QueueUrl=url, MessageBody="a")
        with pytest.raises(ClientError, match="AccessDenied"):
            other.send_message(QueueUrl=url, MessageBody="b")
        with pytest.raises(ClientError, match="SignatureDoesNotMatch"):
            wrong.send_message(QueueUrl=url, MessageBody="c")
    with closing(connect(second, "127.0.0.8", trusting["second"])) as browser:
        browser.request("GET", "/ADMIN/queues", headers={"X-Forwarded-For": "127.0.0.1"})
        assert browser.getresponse().status in (303, 403)

    address = "127.0.0.1", urlsplit(servers["first"].endpoint).port
    with trusting["first"].wrap_socket(socket.create_connection(address), server_hostname="127.0.0.1") as forger:
        forger.sendall(PREFACE + b"00\r\n\r\n")
        proof = forger.recv(1_000).split()[-1]
        forger.sendall(b"forward 127.0.0.7 1 %b\r\n\r\nGET /health HTTP/1.1\r\nHost: h\r\n\r\n" % proof)
        with pytest.raises((ConnectionError, ssl.SSLError, AssertionError)):
            assert forger.recv(1_000)


@extended
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL, signal.SIGSTOP], ids=lambda one: one.name)
def test_calls_are_held_through_a_takeover_and_one_in_doubt_is_not_repeated(start, number):
    first, second = start_both(start, *SHORT)
    url = second.call("CreateQueue", QueueName="jobs")["QueueUrl"]
    other = second.call("CreateQueue", QueueName="other")["QueueUrl"]

    with closing(connect(second)) as kept:
        post(kept, "ListQueues")
        assert read(kept)[0] == 200
    first.process.send_signal(number)
    if number == signal.SIGSTOP:  # It goes to an open connection, and nobody knows what has become of it.
        wait_until(lambda: is_stopped(first.process.pid))
        assert not refuse(second, "SendMessage", QueueUrl=url, MessageBody="in doubt")
    elif number == signal.SIGKILL:
        first.process.wait()
    with ThreadPoolExecutor(21) as threads:
        polled = threads.submit(second.call, "ReceiveMessage", QueueUrl=other, WaitTimeSeconds=1)
        list(threads.map(lambda body: second.call("SendMessage", QueueUrl=url, MessageBody=str(body)), range(20)))

    assert not polled.result().get("Messages")
    until_active(second)
    counted = second.call("GetQueueAttributes", QueueUrl=url, AttributeNames=["ApproximateNumberOfMessages"])
    assert counted["Attributes"] == {"ApproximateNumberOfMessages": "20"}


@extended
def test_a_server_that_stops_says_so_passes_calls_on_and_has_its_long_polls_answered(start):
    first, second = start_both(start)
    url = first.call("CreateQueue", QueueName="jobs")["QueueUrl"]
    with closing(connect(first)) as kept:
        kept.connect()
        first.process.terminate()
        wait_until(lambda: first.get("/accepting")[0] == 503)
        post(kept, "ReceiveMessage", QueueUrl=url, WaitTimeSeconds=20)
        until_waiting(second.endpoint)

        assert read(kept) == (200, {})
    assert first.process.wait(60) == 0


@extended
def test_holding_is_limited_in_time_count_and_bytes_and_a_client_that_has_left_sends_nothing(start, settings):
    first = start("first", "--hold-timeout", "4s", "--connections-max", "8", "--request-memory", "7MB")
    url = first.call("CreateQueue", QueueName="jobs")["QueueUrl"]
    with psycopg.connect(settings["CQS_POSTGRES"]) as blocker, ThreadPoolExecutor(4) as threads:
        blocker.execute("LOCK cqs.servers")
        wait_until(lambda: first.get("/ready")[0] == 503)
        assert first.get("/accepting")[0] == 200

        for count, body in ((4, "small"), (3, "x" * 1_000_000)):
            held = [threads.submit(refuse, first, "SendMessage", QueueUrl=url, MessageBody=body) for _ in range(count)]
            wait_until(lambda count=count: read_metric(first, "cqs_calls_held") == count)
            assert refuse(first, "SendMessage", QueueUrl=url, MessageBody=body)
            assert not any(one.done() for one in held)
            assert all(one.result() for one in held)
        assert first.get("/accepting")[0] == 503
        with closing(connect(first)) as leaving:
            post(leaving, "SendMessage", QueueUrl=url, MessageBody="abandoned")
            wait_until(lambda: read_metric(first, "cqs_calls_held") == 1)
        wait_until(lambda: read_metric(first, "cqs_calls_held") == 0)

    until_active(first)
    assert first.call("ReceiveMessage", QueueUrl=url) == {}


@extended
def test_a_large_answer_waits_at_the_active_server_and_returns_if_its_client_hangs_up(start):
    first, second = start_both(start)
    url = first.call("CreateQueue", QueueName="jobs")["QueueUrl"]
    for _ in range(10):
        first.call("SendMessage", QueueUrl=url, MessageBody="\t" * 1_000_000)

    with closing(connect(second)) as leaving:
        post(leaving, "ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, VisibilityTimeout=600)
        leaving.getresponse().close()

    found = second.call("ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)["Messages"]
    assert [len(one["Body"]) for one in found] == [1_000_000] * 10


@extended
async def test_a_burst_through_a_standby_with_tls_is_served(start, tmp_path):
    tls, file = certificate(f"{tmp_path}/tls").client, f"{tmp_path}/tls.pem"
    start("first", "--tls-cert", file, "--tls-key", file)
    # The first connection is silent until the last is open, which takes long on a busy machine.
    second = start("second", "--tls-cert", file, "--tls-key", file, "--header-timeout", "3600s")
    port = urlsplit(second.endpoint).port
    opened = [await asyncio.open_connection("127.0.0.1", port, ssl=tls) for _ in range(800)]

    for _, writer in opened:
        writer.write(b"POST / HTTP/1.1\r\nHost: h\r\nX-Amz-Target: AmazonSQS.ListQueues\r\nContent-Length: 2\r\n\r\n{}")
    answers = {await reader.readline() for reader, _ in opened}

    for _, writer in opened:
        writer.transport.abort()
    assert answers == {b"HTTP/1.1 200 OK\r\n"}


@extended
def test_a_standby_that_cannot_reach_the_active_server_refuses_and_both_say_why(start, tmp_path):
    certificate(f"{tmp_path}/tls")
    first = start("first")
    second = start("second", "--tls-cert", f"{tmp_path}/tls.pem", "--tls-key", f"{tmp_path}/tls.pem")
    with closing(connect(second, tls=ssl._create_unverified_context())) as client:
        post(client, "ListQueues")
        status, told = read(client)
        assert (status, "can't be passed on to server first: it has no TLS" in told["message"]) == (503, True)
        client.request("GET", "/accepting")
        assert read(client)[0] == 503
    wait_until(lambda: "it has no TLS" in first.get("/ready")[1])


@extended
def test_calls_wait_for_a_failover_of_the_database(tmp_path):
    with ReplicatedPostgres() as database:
        given = {"CQS_POSTGRES": database.url, "CQS_DATA_DIR": str(tmp_path), "CQS_HOLD_TIMEOUT": "50s"}
        with serving(**given) as first, serving(**given) as second, ThreadPoolExecutor(4) as threads:
            url = first.call("CreateQueue", QueueName="jobs")["QueueUrl"]
            assert read_metric(first, "cqs_synchronous_replica") == 1
            database.primary.kill()
            calls = [threads.submit(one.call, "SendMessage", QueueUrl=url, MessageBody="a") for one in (first, second)]
            calls += [threads.submit(one.call, "CreateQueue", QueueName="more") for one in (first, second)]
            wait_until(lambda: read_metric(first, "cqs_calls_held") + read_metric(second, "cqs_calls_held") == 4)
            database.promote()
            database.attach_standby()

            assert all(one.result() for one in calls)
            second.consume(url, 2)
            assert first.call("ReceiveMessage", QueueUrl=url) == {}


@extended
def test_a_pause_through_the_standby_outlasts_a_takeover(start):
    first, second = start_both(start, *SHORT)
    url = second.call("CreateQueue", QueueName="jobs")["QueueUrl"]
    second.call("PauseQueue", QueueUrl=url)
    second.call("SendMessage", QueueUrl=url, MessageBody="waits")
    assert not any(one.call("ReceiveMessage", QueueUrl=url).get("Messages") for one in (first, second))

    first.process.kill()
    until_active(second)

    with closing(connect(second)) as waiting:
        post(waiting, "ReceiveMessage", QueueUrl=url, WaitTimeSeconds=20)
        until_waiting(second.endpoint)
        assert not second.call("ReceiveMessage", QueueUrl=url, WaitTimeSeconds=1).get("Messages")
        assert second.call("ResumeQueue", QueueUrl=url)["WasPaused"]
        assert [one["Body"] for one in read(waiting)[1]["Messages"]] == ["waits"]
