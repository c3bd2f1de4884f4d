"""Each SDK, with its own rules for retries, gets through a server that throttles every second call."""

import asyncio
import shutil
import subprocess
import sys
from itertools import cycle
from pathlib import Path

import pytest

from cqs.api.dispatch import RateLimiter
from cqs.client import AsyncClient
from tests.protocol.world import STANDARD, make_world
from tests.sdk.examples.programs import EXAMPLES, RUN_S_MAX, TEAS
from tests.sdk.interpreters import query_python
from tests.sdk.toolchains import JAVA_PROGRAM, go_program, java_class_path, node_folder, pointed_at
from tests.support.needs import needs
from tests.unit.service.topics.publishing import create_topic, subscribe, take_bodies

pytestmark = pytest.mark.slow

BOTOCORE = """
import os, botocore.session
for service, action in [("sqs", "list_queues"), ("sns", "list_topics"), ("sts", "get_caller_identity")]:
    client = botocore.session.Session().create_client(service, endpoint_url=os.environ["AWS_ENDPOINT_URL_SQS"])
    print(getattr(client, action)()["ResponseMetadata"]["RetryAttempts"])
"""


class EverySecond(RateLimiter):
    def __init__(self, clock):
        super().__init__(clock, 1)
        self._waits_ms, self.refused_count = cycle([1, 0]), 0
        self._buckets = self

    def take(self, key, now_ms):
        wait_ms = next(self._waits_ms)
        self.refused_count += bool(wait_ms)
        return wait_ms


@pytest.fixture
async def world():
    return await make_world(waits=True)


async def run_throttled(world, *command, given=""):
    """Returns the lines that the program prints."""
    limiter = world.dispatcher.rate_limiter = EverySecond(world.bench.clock)
    async with world.listening() as door:
        environment = pointed_at(f"http://127.0.0.1:{door.port}")
        options = {"input": given, "env": environment, "capture_output": True, "text": True, "timeout": RUN_S_MAX}
        done = await asyncio.to_thread(subprocess.run, command, **options)
    assert done.returncode == 0 < limiter.refused_count, done.stderr
    return done.stdout.splitlines()


@pytest.mark.parametrize("mode", ["legacy", "standard"])
@pytest.mark.parametrize("protocol_of_sqs", ["json", pytest.param("query", marks=pytest.mark.extended)])
async def test_botocore_retries_calls_to_sqs_sns_and_sts(world, mode, protocol_of_sqs):
    python = sys.executable if protocol_of_sqs == "json" else query_python()
    command = "env", f"AWS_RETRY_MODE={mode}", python, "-c", BOTOCORE

    assert await run_throttled(world, *command) == ["1", "1", "1"]


async def test_our_client_retries_calls_to_sqs_and_sns(world):
    limiter = world.dispatcher.rate_limiter = EverySecond(world.bench.clock)

    async with world.listening() as door, AsyncClient(f"http://127.0.0.1:{door.port}", environ={}) as client:
        await client.call("SendMessage", QueueUrl=STANDARD, MessageBody="tea")
        await client.call_sns("CreateTopic", Name="news")

    assert (limiter.refused_count, await take_bodies(world.bench, world.standard)) == (2, ["tea"])


@needs("node", "npm")
@pytest.mark.extended
async def test_javascript_retries(world):
    program = shutil.copy(EXAMPLES / "teas.mjs", node_folder() / "throttled.mjs")

    assert await run_throttled(world, "node", program) == TEAS


@needs("javac", "mvn")
@pytest.mark.extended
async def test_java_retries(world):
    assert await run_throttled(world, *JAVA_PROGRAM, java_class_path(), EXAMPLES / "java" / "Teas.java") == TEAS


@needs("go")
@pytest.mark.extended
async def test_go_retries(world):
    assert await run_throttled(world, go_program(EXAMPLES / "go")) == TEAS


@needs("go")
@pytest.mark.extended
@pytest.mark.timeout(600)
async def test_go_retries_a_publish(world):
    topic = await create_topic(world.bench)
    await subscribe(world.bench, topic, "orders")
    program = go_program(Path(__file__).with_name("gocloud"))

    await run_throttled(world, program, f"awssns:///{topic.arn}", given='[{"body": "dGVh"}]')

    assert await take_bodies(world.bench, world.standard) == ["tea"]
