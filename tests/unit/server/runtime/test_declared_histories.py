"""A file or template declares a history and a replay, and a start repeats or deletes neither by itself."""

import pytest

from cqs.cli.doctor.start_checks import try_declared
from cqs.config import load
from cqs.errors import ConfigError
from cqs.server.runtime import declared_queues, declared_topics
from cqs.server.runtime.applied_file import AppliedFile
from cqs.service.topics import topics
from tests.support.engine import make_bench
from tests.unit.service.history.replaying import create_with_history, finish_replays

FILE = """
[[queue]]
name = "a.fifo"
[[topic]]
name = "news.fifo"
attributes = { ArchivePolicy = { MessageRetentionPeriod = 7 } }
[[topic.subscription]]
queue = "a.fifo"
replay_policy = { PointType = "Timestamp", StartingPoint = 2020-01-01T00:00:00Z }
"""
TEMPLATE = """
Resources:
  A: { Type: AWS::SQS::Queue, Properties: { QueueName: a.fifo, FifoQueue: true } }
  News:
    Type: AWS::SNS::Topic
    Properties: { TopicName: news.fifo, FifoTopic: true, ArchivePolicy: { MessageRetentionPeriod: 7 } }
  S:
    Type: AWS::SNS::Subscription
    Properties:
      TopicArn: !Ref News
      Protocol: sqs
      Endpoint: !GetAtt A.Arn
      ReplayPolicy: { PointType: Timestamp, StartingPoint: 2020-01-01T00:00:00Z }
"""
SILENT = FILE.replace("attributes =", "# ")


@pytest.fixture
def read(tmp_path):
    def read(text):
        (path := tmp_path / ("t.yaml" if "Resources" in text else "c.toml")).write_text(text)
        return load({"in_memory": True}, {}, str(path))

    return read


async def start(bench, loaded):
    await declared_queues.declare(bench.engine, loaded.queues)
    await declared_topics.declare(bench.engine, loaded.topics, file=(file := AppliedFile()))
    (topic,) = await bench.engine.store.list_topics()
    return topic, " ".join(file.warnings)


@pytest.mark.parametrize("text", [FILE, TEMPLATE], ids=["file", "template"])
async def test_a_replay_runs_once_and_a_history_that_a_client_has_ended_stops_no_start(read, text):
    bench = await make_bench()
    topic, _ = await start(bench, read(text))
    assert topic.history.retention_ms == 7 * 86_400_000 and len(await finish_replays(bench)) == 1

    _, told = await start(bench, read(text.replace(": Timestamp", ":  Timestamp")))
    assert not told and not await finish_replays(bench)

    await topics.set_attributes(bench.engine, topic, {"ArchivePolicy": "{}"})
    topic, told = await start(bench, read(text))
    assert topic.history is None and "keeps its own ArchivePolicy" in told


async def test_only_an_edit_deletes_a_history_and_the_start_says_so(read):
    bench, off = await make_bench(), '[[topic]]\nname = "news.fifo"\nattributes = { ArchivePolicy = {} }'
    await create_with_history(bench)

    topic, told = await start(bench, read(off))
    assert topic.history and "keeps its own ArchivePolicy" in told

    await start(bench, read(FILE))
    topic, told = await start(bench, read(off))
    assert topic.history is None and "the file deletes its history" in told


async def test_a_dry_run_knows_of_a_history_that_a_client_has_set(read):
    bench = await make_bench()

    for stored in (None, [await create_with_history(bench)]):
        assert await try_declared(read(SILENT), [], bench.clock, stored) == []
    with pytest.raises(ConfigError, match="ArchivePolicy attribute is missing"):
        await try_declared(read(SILENT), [], bench.clock, [])
