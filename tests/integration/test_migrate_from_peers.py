"""`cqs migrate` from the real moto and ElasticMQ, as a process that is killed in the middle."""

import json
import os
import signal
import socket
import subprocess
import sys
from contextlib import closing

import boto3
import pytest

from benchmarks.peers import PEERS
from cqs.cli.transfer.listing import Lister
from cqs.client import Client
from cqs.testing import Server
from tests.support import launcher
from tests.support.waiting import wait_until

pytestmark = pytest.mark.extended
ATTRIBUTES = {
    "blob": {"DataType": "Binary", "BinaryValue": bytes(range(256))},
    "price": {"DataType": "Number.euro", "StringValue": "1.5"},
}
COUNT = 150
GROUPS = {"elasticmq": 3, "moto": 10}
"""With ten groups, a batch has one message of each. If it has several, moto 5.2 delivers the last of them first after
their visibility timeout, whoever the consumer is."""


@pytest.fixture(params=["moto", pytest.param("elasticmq", marks=pytest.mark.needs("java", "mvn"))])
def source(request, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    command = PEERS[request.param].command(port, tmp_path)
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as peer:
        try:
            wait_until(is_listening, 100, pause_s=0.02)
            yield f"http://127.0.0.1:{port}"
        finally:
            peer.kill()


def fill(sqs, groups):
    dead = sqs.create_queue(QueueName="dead")["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=dead, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    redrive = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 5})
    jobs = sqs.create_queue(QueueName="jobs", Attributes={"RedrivePolicy": redrive}, tags={"team": "a"})["QueueUrl"]
    steps = sqs.create_queue(QueueName="steps.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
    sqs.send_message(QueueUrl=dead, MessageBody="é" * 100_000, MessageAttributes=ATTRIBUTES)
    for start in range(0, COUNT, 10):
        entries = [{"Id": str(number), "MessageBody": str(number)} for number in range(start, start + 10)]
        sqs.send_message_batch(QueueUrl=jobs, Entries=entries)
    for number in range(COUNT):
        group, body = str(number % groups), str(number)
        sqs.send_message(QueueUrl=steps, MessageBody=body, MessageGroupId=group, MessageDeduplicationId=body)
    sqs.send_message(QueueUrl=jobs, MessageBody=str(COUNT), DelaySeconds=3)


def test_the_dry_run_names_what_the_real_run_leaves_out(source, request):
    keys = {"aws_access_key_id": "a", "aws_secret_access_key": "b"}
    env = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "CQS_"))}
    env |= {name.upper(): value for name, value in keys.items()} | {"AWS_REGION": "us-east-1"}
    with closing(boto3.client("sqs", "us-east-1", endpoint_url=source, **keys)) as sqs:
        url = sqs.create_queue(QueueName="plain")["QueueUrl"]
        sqs.send_message(QueueUrl=url, MessageBody="a")
        arn = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
        if request.node.callspec.params["source"] == "moto":
            sqs.create_queue(QueueName="odd", Attributes={"MessageRetentionPeriod": "30"})
            with closing(boto3.client("sns", "us-east-1", endpoint_url=source, **keys)) as sns:
                sns.subscribe(TopicArn=sns.create_topic(Name="t")["TopicArn"], Protocol="sms", Endpoint="+12025550100")
            expected = ["queue odd is refused", "the subscription of +12025550100 is left out"]
        else:
            redrive = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": 3})
            sqs.create_queue(QueueName="odd.fifo", Attributes={"FifoQueue": "true", "RedrivePolicy": redrive})
            expected = ["queue odd.fifo is refused"]

    with Server() as server, Client(server.url, environ={}) as target:
        command = [sys.executable, "-m", "cqs", "migrate", "--from", source, "--endpoint", server.url, "--yes"]
        for flags, status in ((["--dry-run"], 0), ([], 1)):
            done = launcher.run([*command, *flags], env=env, capture_output=True, text=True)
            assert done.returncode == status and all(one in done.stderr for one in expected), done.stderr
        assert [one.body for one in Lister(target, pytest.fail).list_stored(QueueUrl=target.queue_url("plain"))] == [
            "a"
        ]


def test_a_killed_migration_is_repeated_and_loses_nothing(source, request, tmp_path):
    groups = GROUPS[request.node.callspec.params["source"]]
    (tmp_path / "config").write_text("[profile old]\nregion=us-east-1\naws_access_key_id=a\naws_secret_access_key=b\n")
    env = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "CQS_"))} | {
        "AWS_CONFIG_FILE": str(tmp_path / "config"),
        "AWS_SHARED_CREDENTIALS_FILE": str(tmp_path / "none"),
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    keys = {"aws_access_key_id": "a", "aws_secret_access_key": "b"}
    with closing(boto3.client("sqs", "us-east-1", endpoint_url=source, **keys)) as sqs:
        fill(sqs, groups)
    cqs = [sys.executable, "-m", "cqs"]
    signing = env | {name.upper(): value for name, value in keys.items()}
    export = launcher.run([*cqs, "export", "--endpoint", source], env=signing, capture_output=True, text=True)
    assert export.returncode == 1 and "`cqs migrate`" in export.stderr, export.stderr

    with Server() as server, Client(server.url, environ={}) as target:

        def peek(name):
            url = target.find_queue(name)
            return list(Lister(target, pytest.fail).list_stored(QueueUrl=url)) if url else []

        command = [*cqs, "migrate", "--from", source, "--endpoint", server.url, "--yes"]
        following = [*command, "--profile", "old", "--follow", "--visibility-timeout", "5"]
        with launcher.launch(following, env=env) as first:
            try:
                wait_until(lambda: peek("steps.fifo") or first.poll() is not None, 100, pause_s=0.02)
            finally:
                first.kill()
        assert first.returncode == -signal.SIGKILL
        launcher.run(command, env=env, check=True)

        jobs = [int(one.body) for one in peek("jobs")]
        assert sorted(jobs) == list(range(COUNT + 1))
        steps = sorted(peek("steps.fifo"), key=lambda one: int(one.attributes["SequenceNumber"]))
        assert len(steps) == COUNT
        for group in range(groups):
            bodies = [int(one.body) for one in steps if one.attributes["MessageGroupId"] == str(group)]
            assert bodies == list(range(group, COUNT, groups))
        letter = peek("dead")[0]
        assert (letter.body, letter.message_attributes["blob"].binary_value) == ("é" * 100_000, bytes(range(256)))
        assert letter.message_attributes["price"].data_type == "Number.euro"
        assert target.queue_arn("dead") in target.get_queue_attributes(target.queue_url("jobs"))["RedrivePolicy"]
        assert target.list_queue_tags(target.queue_url("jobs")) == {"team": "a"}
