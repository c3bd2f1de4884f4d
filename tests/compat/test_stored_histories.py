"""Topics with a history, which are stored in format 8: their sample is replayed, also after a backup and a restore.

`python -m tests.compat.test_stored_histories NAME` records a sample.
"""

import json
import sys

import pytest

from tests.compat.other_code import run
from tests.compat.server import HERE, LAST_RELEASE, Server, copy_sample, export, record_sample, wait_until
from tests.compat.topic_sample import create_queue, create_topic, publish, subscribe
from tests.unit.service.history.replaying import write_policy

SAMPLES = HERE / "histories"
TAG = {"Tags.member.1.Key": "cqs:history", "Tags.member.1.Value": "365d"}
MESSAGES = ["first", "grün"]


def create_topics(server):
    standard = create_topic(server, "events", KmsMasterKeyId="alias/aws/sns")
    server.call_sns("TagResource", ResourceArn=standard, **TAG)
    return {"": standard, ".fifo": create_topic(server, "ordered.fifo", ArchivePolicy='{"MessageRetentionPeriod":365}')}


def replay(server, topic, queue, until_ms=None):
    """Returns the id and the text of each message that a new subscriber gets."""
    create_queue(server, queue)
    subscribe(server, topic, queue, ReplayPolicy=write_policy(0, until_ms))
    wait_until(lambda: len(server.peek(queue, "ready")) >= len(MESSAGES))
    return [
        [one["MessageId"], one["Message"]] for one in (json.loads(one["Body"]) for one in server.peek(queue, "ready"))
    ]


def write_sample(server):
    topics = create_topics(server)
    published = {
        suffix: [[publish(server, topic, text, colour="red")["MessageId"], text] for text in MESSAGES]
        for suffix, topic in topics.items()
    }
    for suffix, topic in topics.items():
        assert replay(server, topic, f"early{suffix}") == published[suffix]
    return {"topics": topics, "published": published}


@pytest.mark.slow
@pytest.mark.parametrize("sample", sorted(SAMPLES.glob("*")), ids=lambda path: path.name)
def test_a_stored_history_is_replayed_after_a_backup_and_a_restore(sample, tmp_path):
    expected = copy_sample(sample, tmp_path)
    server = Server(tmp_path, {}, now_ms=expected["stopped_ms"] + 3_600_000)
    server.run("backup", str(tmp_path / "backup.db"))
    for path in (tmp_path / "data").glob("messages.db*"):
        path.unlink()
    server.run("restore", str(tmp_path / "backup.db"))

    with server:  # Its clock stands still, so a FIFO replay without an end would never reach the present.
        for suffix, topic in expected["topics"].items():
            assert replay(server, topic, f"late{suffix}", expected["stopped_ms"]) == expected["published"][suffix]


@pytest.mark.extended
def test_the_last_release_refuses_the_data_even_before_a_publish(tmp_path, tmp_path_factory):
    release = export(LAST_RELEASE, tmp_path_factory.mktemp("release"))
    with Server(tmp_path, {}) as server:
        create_topics(server)

    assert "has schema version 8" in run(release, tmp_path, {}, "-m", "cqs", "user", "list")


if __name__ == "__main__":
    record_sample(SAMPLES / sys.argv[1], write_sample)
