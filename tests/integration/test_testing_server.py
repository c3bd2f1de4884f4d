"""`cqs.testing.Server`, used with boto3 as a user's tests do."""

import gc
import json
import logging
import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from urllib.request import urlopen

import boto3
import pytest
import structlog
from aiobotocore.session import get_session
from botocore.config import Config

from cqs.client import Client, Keys
from cqs.errors import CannotStart, ConfigError, CqsError
from cqs.testing import Server
from tests.integration.process import until_waiting
from tests.sdk.behaviour.talk import arn, bodies, counts, receive, refused, send, send_to_group
from tests.support.processes import children_of, runs
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

DAY_S = 86_400


def connect(server, key="test", secret="any"):
    keys = {"aws_access_key_id": key, "aws_secret_access_key": secret}
    return boto3.client("sqs", "us-east-1", endpoint_url=server.url, config=Config(retries={"max_attempts": 0}), **keys)


def create(sqs, name="orders", **attributes):
    return sqs.create_queue(QueueName=name, Attributes={key: str(one) for key, one in attributes.items()})["QueueUrl"]


@pytest.fixture(scope="module")
def server():
    with Server(recreate_wait=True) as server:
        yield server
        assert "Traceback" not in server.log
        assert '"level":"error"' not in server.log


@pytest.fixture
def sqs(server):
    server.reset()
    return connect(server)


@pytest.fixture
def poll(server, sqs):
    with ThreadPoolExecutor() as pool:
        yield lambda url: pool.submit(receive, sqs, url, 1, 20)
        server.reset()


def test_a_reset_removes_a_history_and_its_replay(server):
    sns = boto3.Session("test", "any", region_name="us-east-1").client("sns", endpoint_url=server.url)
    replay = {"ReplayPolicy": '{"PointType": "Timestamp", "StartingPoint": "2020-01-01"}', "RawMessageDelivery": "true"}
    for body in ("before", "after"):
        server.reset()
        url = create(sqs := connect(server))
        topic = sns.create_topic(Name="news", Tags=[{"Key": "cqs:history", "Value": "1d"}])["TopicArn"]
        sns.publish(TopicArn=topic, Message=body)

        sns.subscribe(TopicArn=topic, Protocol="sqs", Endpoint=arn(sqs, url), Attributes=replay)

        assert bodies(receive(sqs, url, 10, 5)) == [body]


def test_sts_names_the_account_of_the_queues_but_is_not_offered_unasked(server):
    for key, account in (("test", "000000000000"), ("111122223333", "111122223333")):
        sqs = connect(server, key)
        sts = boto3.Session(key, "any", region_name="us-east-1").client("sts", endpoint_url=server.url)

        caller = sts.get_caller_identity()

        assert (caller["Account"], caller["Arn"]) == (account, f"arn:aws:iam::{account}:root")
        assert arn(sqs, create(sqs)).split(":")[4] == account
    with pytest.raises(sts.exceptions.ClientError, match="InvalidAction"):
        sts.get_session_token()
    assert "only GetCallerIdentity" in server.hints[-1]
    assert "AWS_ENDPOINT_URL_STS" not in server.environ


def test_boto3_peeks_through_the_endpoint_of_localstack(server, sqs):
    url = create(sqs)
    sqs.send_message(QueueUrl=url, MessageBody="one")
    session = boto3.Session("test", "any", region_name="us-east-1")
    peeking = session.client("sqs", endpoint_url=f"{server.url}/_aws/sqs/messages")

    assert bodies(peeking.receive_message(QueueUrl=url)["Messages"]) == ["one"]
    assert bodies(receive(sqs, url)) == ["one"]


def test_advance_passes_delay_visibility_timeout_and_retention(server, sqs):
    url = create(sqs, DelaySeconds=900, VisibilityTimeout=3_600, MessageRetentionPeriod=DAY_S)
    send(sqs, url)

    server.advance(600)
    assert counts(sqs, url) == (0, 0, 1)
    server.advance(300)
    assert counts(sqs, url) == (1, 0, 0)
    assert bodies(receive(sqs, url)) == ["hello"]
    assert counts(sqs, url) == (0, 1, 0)
    server.advance(timedelta(hours=1))
    assert counts(sqs, url) == (1, 0, 0)
    server.advance(DAY_S)
    assert counts(sqs, url) == (0, 0, 0)
    assert receive(sqs, url) == []


def test_advance_passes_the_deduplication_window(server, sqs):
    url = create(sqs, "orders.fifo", FifoQueue="true")
    send_to_group(sqs, url, "group", "same", "same")
    server.advance(301)
    send_to_group(sqs, url, "group", "same")

    assert bodies(receive(sqs, url)) == ["same", "same"]


def test_advance_passes_the_waits_after_purge_and_deletion(server, sqs):
    url = create(sqs)
    sqs.purge_queue(QueueUrl=url)
    with refused("AWS.SimpleQueueService.PurgeQueueInProgress", status=403):
        sqs.purge_queue(QueueUrl=url)
    server.advance(60)
    sqs.purge_queue(QueueUrl=url)

    sqs.delete_queue(QueueUrl=url)
    with refused("AWS.SimpleQueueService.QueueDeletedRecently"):
        create(sqs)
    server.advance(60)
    assert create(sqs) == url


def test_waiting_receives_have_done_their_work_when_advance_returns(server, sqs, poll):
    dead = create(sqs, "dead")
    url = create(sqs, RedrivePolicy=json.dumps({"deadLetterTargetArn": arn(sqs, dead), "maxReceiveCount": 1}))
    later = create(sqs, "later", DelaySeconds=900)
    send(sqs, url)
    send(sqs, later, "later")
    receive(sqs, url, VisibilityTimeout=600)
    of_source, of_later = poll(url), poll(later)
    until_waiting(server.url, 2)

    server.advance(900)

    assert [counts(sqs, one) for one in (url, dead, later)] == [(0, 0, 0), (1, 0, 0), (0, 1, 0)]
    assert (of_source.result(), bodies(of_later.result())) == ([], ["later"])


def test_receive_keeps_waiting_through_a_shorter_advance(server, sqs, poll):
    url = create(sqs)
    waiting = poll(url)
    until_waiting(server.url)

    server.advance(0.5)
    send(sqs, url)

    assert bodies(waiting.result()) == ["hello"]


def test_reset_ends_receives_and_forgets_queues_and_the_advance(server, sqs, poll):
    server.advance(10 * DAY_S)
    url = create(sqs)
    waiting = poll(url)
    until_waiting(server.url)

    server.reset()

    assert waiting.result() == []
    assert "QueueUrls" not in sqs.list_queues()
    send(sqs, create(sqs))
    (message,) = receive(sqs, url, AttributeNames=["SentTimestamp"])
    assert int(message["Attributes"]["SentTimestamp"]) <= time.time() * 1_000


async def test_calls_from_an_event_loop(server, sqs):
    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "any"}
    async with get_session().create_client("sqs", "us-east-1", endpoint_url=server.url, **keys) as client:
        url = (await client.create_queue(QueueName="orders"))["QueueUrl"]
        await client.send_message(QueueUrl=url, MessageBody="hello", DelaySeconds=900)
        server.advance(900)
        assert bodies((await client.receive_message(QueueUrl=url))["Messages"]) == ["hello"]
        server.reset()
        assert "QueueUrls" not in await client.list_queues()


@pytest.mark.parametrize("seconds", [-1, float("nan"), float("inf"), 1e12])
def test_advance_refuses(server, seconds):
    with pytest.raises(ValueError, match="only forward"):
        server.advance(seconds)


def test_declared_queues_and_signatures_outlast_advance_and_reset(tmp_path):
    users, config = tmp_path / "users.toml", tmp_path / "cqs.toml"
    users.write_text(
        '[[user]]\nname = "alice"\naccount = "000000000000"\nrole = "operator"\nfull_access = true\n'
        'keys = [{ id = "AKIAALICE", secret = "secret of alice" }]'
    )
    users.chmod(0o600)
    config.write_text(f'port = 1\ndata_dir = "{tmp_path}/data"\nredis = ["spawn"]\n[[queue]]\nname = "orders"')
    config.write_text(config.read_text() + '\n[[topic]]\nname = "events"\nsubscription = [{ queue = "orders" }]')

    with Server(config=config, auth="enforced", users_file=users) as server:
        sqs = connect(server, "AKIAALICE", "secret of alice")
        server.advance(DAY_S)
        url = sqs.get_queue_url(QueueName="orders")["QueueUrl"]
        send(sqs, url)
        server.reset()

        assert counts(sqs, url) == (0, 0, 0)
        with Client(server.url, keys=Keys("AKIAALICE", "secret of alice"), environ={}) as client:
            (subscription,) = client.call_sns("ListSubscriptions")["Subscriptions"]
        assert subscription["Endpoint"] == arn(sqs, url)
        assert "AWS_ACCESS_KEY_ID" not in server.environ
        with refused("SignatureDoesNotMatch", status=403):
            connect(server, "AKIAALICE", "wrong").list_queues()
    assert set(tmp_path.iterdir()) == {users, config}


def test_server_reads_no_variables_and_leaves_nothing(tmp_path, monkeypatch):
    def observe():
        handlers = [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)]
        logs = list(logging.root.handlers), structlog.get_config()
        return handlers, logs, list(gc.callbacks), threading.enumerate(), dict(os.environ), children_of(os.getpid())

    monkeypatch.chdir(tmp_path)
    for name, value in {"HOME": tmp_path, "TMPDIR": tmp_path, "CQS_REGION": "eu-west-2", "CQS_TYPO": 1}.items():
        monkeypatch.setenv(name, str(value))
    before = observe()

    with Server() as server:
        assert server.environ["AWS_REGION"] == "us-east-1"
        server.reset()

    assert observe() == before
    assert list(tmp_path.iterdir()) == []
    with pytest.raises(RuntimeError, match="not running"):
        server.reset()


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ({"regoin": "eu-west-2"}, "regoin: no such setting; did you mean region?"),
        ({"port": "many"}, "port: 'many'"),
        ({"data_dir": "data"}, "data_dir: a test server is one process in memory"),
    ],
)
def test_wrong_setting_is_named(settings, text):
    with pytest.raises(ConfigError) as raised, Server(**settings):
        pass

    assert str(raised.value).startswith(text)


def test_console_is_served_on_request():
    with Server(console=True) as server:
        server.reset()
        with urlopen(f"{server.url}/ADMIN/", timeout=60) as page:
            assert page.headers.get_content_type() == "text/html"


def test_port_in_use_is_named(server):
    with pytest.raises(CannotStart, match="is in use"), Server(port=server.url.rpartition(":")[2]):
        pass


def test_call_to_a_dead_server_fails_with_its_log():
    before = set(children_of(os.getpid()))
    with Server() as server:
        (child,) = set(children_of(os.getpid())) - before
        os.kill(child, signal.SIGTERM)
        wait_until(lambda: not runs(child))

        with pytest.raises(CqsError, match=r'(?s)did not answer.*"stopped"'):
            server.reset()


def test_server_ends_when_the_tests_are_killed():
    code = "from cqs.testing import Server\nwith Server():\n    print(flush=True)\n    input()"
    with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as tests:
        tests.stdout.readline()
        (child,) = children_of(tests.pid)
        tests.kill()

    wait_until(lambda: not runs(child))
