"""A test server starts from what the real CDK and Serverless Framework write. They run offline."""

import os
import shutil
import subprocess
from pathlib import Path

import boto3
import pytest

from cqs.config.cloudformation.mappings import read_mappings
from cqs.config.cloudformation.template import Stack
from cqs.testing import Server
from tests.sdk import toolchains

pytestmark = [pytest.mark.extended, pytest.mark.needs("node", "npm"), pytest.mark.timeout(600)]
SOURCES = Path(__file__).with_name("templates")
NODE = ("node", "--require", str(SOURCES / "offline.js"))


@pytest.fixture(scope="module")
def tools():
    return toolchains.template_tools_folder()


@pytest.fixture
def run(tools, tmp_path):
    shutil.copytree(SOURCES, tmp_path, dirs_exist_ok=True)
    environ = {
        "PATH": os.environ["PATH"],
        "HOME": str(tmp_path),
        "NODE_PATH": str(tools / "node_modules"),
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "SLS_TELEMETRY_DISABLED": "1",
        "SLS_NOTIFICATIONS_MODE": "off",
    }

    def run(*command):
        done = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    return run


def connect(server, service):
    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
    return boto3.client(service, endpoint_url=server.url, region_name="us-east-1", **keys)


def test_cdks_topic_delivers_to_its_queue_through_the_filter(run, tmp_path):
    run(*NODE, "cdk.js")
    path = tmp_path / "cdk.out/Shop.template.json"

    with Server(config=str(path), template_parameters=["Stage=test"]) as server:
        sqs, sns = connect(server, "sqs"), connect(server, "sns")
        for total in ("5", "100"):
            attributes = {"total": {"DataType": "Number", "StringValue": total}}
            sns.publish(
                TopicArn="arn:aws:sns:us-east-1:000000000000:events", Message=total, MessageAttributes=attributes
            )
        url = sqs.get_queue_url(QueueName="orders-test")["QueueUrl"]
        received = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)["Messages"]
        assert [one["Body"] for one in received] == ["100"]
    (mapping,) = read_mappings(path, Stack())
    assert (mapping.function.code_directory / "app.py").exists()


def test_serverless_package_declares_its_queue_and_its_function(run, tools, tmp_path):
    run(*NODE, tools / "node_modules/serverless/bin/serverless.js", "package")
    path = tmp_path / ".serverless/cloudformation-template-update-stack.json"

    with Server(config=str(path)) as server:
        assert connect(server, "sqs").list_queues()["QueueUrls"] == [f"{server.url}/000000000000/orders-dev"]
    (mapping,) = read_mappings(path, Stack())
    assert (mapping.queue, mapping.function.name, mapping.function.code_directory) == (
        "orders-dev",
        "shop-dev-work",
        tmp_path,
    )
