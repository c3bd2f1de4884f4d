"""AWS's SDKs, with their default retries, behind a proxy that loses one in fifty of the answers to each action.

Each language's program takes a queue's URL, the ARN of a topic to which it is subscribed, and a number of rounds. A
round sends one message and a batch of two, publishes as many, receives, and deletes. All bodies are equal. At the end
the program empties the queue. It prints `sent ID` and `handled ID RECEIVE_COUNT BODY_IN_HEX`.
"""

import asyncio
import json
import secrets
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from cqs.client import Client
from cqs.store.cassandra import schema
from tests.sdk.lossy_proxy import LossyProxy
from tests.sdk.server_process import ServerProcess
from tests.sdk.toolchains import JAVA_PROGRAM, go_program, java_classes, node_folder, pointed_at
from tests.support.cassandra_server import options_of, to_flags
from tests.support.needs import needs
from tests.support.postgres_server import create_database
from tests.support.redis_server import RedisProcess

HERE = Path(__file__).with_name("lost_answers")
ROUNDS, MESSAGES_IN_ROUND, LOSS_PERIOD = 100, 6, 50
ACTIONS = {"SendMessage", "SendMessageBatch", "Publish", "PublishBatch", "ReceiveMessage", "DeleteMessage"}
SET_UPS = [
    pytest.param(None, id="sqlite"),
    pytest.param("postgres_host", id="postgres", marks=needs("pg_ctlcluster")),
    pytest.param("cassandra_ring", id="cluster", marks=needs("java", "mvn", "redis-server")),
]
PROGRAMS = [
    pytest.param(lambda: [sys.executable, HERE / "rounds.py"], id="python"),
    pytest.param(lambda: ["node", node_folder() / "rounds.mjs"], id="javascript", marks=needs("node", "npm")),
    pytest.param(lambda: [go_program(HERE)], id="go", marks=needs("go")),
    pytest.param(lambda: [*JAVA_PROGRAM, java_classes(HERE), "Rounds"], id="java", marks=needs("javac", "mvn")),
]

pytestmark = [pytest.mark.extended, pytest.mark.timeout(600), pytest.mark.parametrize("build_command", PROGRAMS)]


class Run(NamedTuple):
    """`sent` and `handled` are sorted ids; a published message has that of its envelope."""

    sent: list[str]
    handled: list[str]
    receive_counts: set[str]
    hidden_count: int


@contextmanager
def serve(request, *flags):
    """Yields one server, a pair, or two nodes of a cluster."""
    store, folder = request.param, request.getfixturevalue("tmp_path_factory").mktemp("lost-answers")
    with ExitStack() as stack:
        if store == "postgres_host":
            host = request.getfixturevalue(store)
            flags += "--postgres", f"postgresql://postgres@/{create_database(host)}?host={host}"
        elif store:
            keyspace = options_of(request.getfixturevalue(store), f"sdk_{secrets.token_hex(4)}")
            asyncio.run(schema.apply(keyspace, {}))
            flags += "--redis", stack.enter_context(RedisProcess()).url, *to_flags(keyspace)
        started = [ServerProcess(folder / name, *flags) for name in ("ab" if store else "a")]
        for one in started:
            one.start("/ready" if one is started[0] else "/accepting")
            stack.callback(one.stop)
        yield started
    for one in started:
        assert "Traceback" not in one.log, one.log


@pytest.fixture(scope="module", params=SET_UPS)
def servers(request):
    with serve(request, "--retry-dedup", "on") as started:
        yield started


@pytest.fixture(scope="module", params=SET_UPS)
def servers_without_dedup(request):
    with serve(request, "--retry-dedup", "off") as started:
        yield started


def run_rounds(servers, command, rounds):
    name = secrets.token_hex(4)
    with (
        Client(servers[0].url, environ={}) as client,
        LossyProxy([one.port for one in servers], lambda number: number % LOSS_PERIOD == LOSS_PERIOD // 2) as proxy,
    ):
        url = client.call("CreateQueue", QueueName=name, Attributes={"VisibilityTimeout": "3600"})["QueueUrl"]
        topic = client.call_sns("CreateTopic", Name=name)["TopicArn"]
        client.call_sns("Subscribe", TopicArn=topic, Protocol="sqs", Endpoint=client.queue_arn(name))
        command = [*command, url.replace(servers[0].url, proxy.url), topic, str(rounds)]
        done = subprocess.run(command, env=pointed_at(proxy.url), capture_output=True, text=True, check=False)
        left = client.call("GetQueueAttributes", QueueUrl=url, AttributeNames=["All"])["Attributes"]
    assert done.returncode == 0, done.stderr
    assert {action for action, count in proxy.lost.items() if count >= rounds // LOSS_PERIOD} == ACTIONS
    assert left["ApproximateNumberOfMessages"] == "0"
    sent, handled, receive_counts = [], [], set()
    for line in done.stdout.splitlines():
        match line.split():
            case "sent", message_id:
                sent.append(message_id)
            case "handled", message_id, count, text:
                body = bytes.fromhex(text)
                handled.append(message_id if body == b"tea" else json.loads(body)["MessageId"])
                receive_counts.add(count)
    assert len(set(sent)) == rounds * MESSAGES_IN_ROUND
    return Run(sorted(sent), sorted(handled), receive_counts, int(left["ApproximateNumberOfMessagesNotVisible"]))


def test_each_message_is_handled_once_and_none_waits_out_its_timeout(servers, build_command):
    run = run_rounds(servers, build_command(), ROUNDS)

    assert (len(run.handled), run.receive_counts, run.hidden_count) == (len(run.sent), {"1"}, 0)
    assert run.handled == run.sent


def test_with_the_setting_off_messages_are_stored_twice_and_stay_hidden(servers_without_dedup, build_command):
    run = run_rounds(servers_without_dedup, build_command(), LOSS_PERIOD)

    assert len(run.handled) + run.hidden_count >= len(run.sent) + MESSAGES_IN_ROUND
    assert run.hidden_count > 0
