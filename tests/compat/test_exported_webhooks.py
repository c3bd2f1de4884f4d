"""An export with webhooks is read by today's code, and refused whole by a release that would take them for queues."""

import json

import pytest

from tests.compat.job_sample import EXPORTS
from tests.compat.server import Server, export
from tests.protocol.measured import measured
from tests.support.shell import Shell
from tests.support.subscribers import LOOPBACK, MASKED, PASSWORD

VERSION_3 = EXPORTS / "version-3.jsonl"


async def test_version_3_is_imported_into_another_account_and_region():
    async with measured(tuning=LOOPBACK) as node:
        await Shell(node).text("import", str(VERSION_3))
        (topic,) = await node.bench.store.list_topics()

    queue, webhook, address = sorted(topic.subscriptions, key=lambda one: one.endpoint)
    assert queue.endpoint == webhook.dead_letter_arn == "arn:aws:sqs:us-east-1:000000000000:dead"
    assert (webhook.endpoint, webhook.password, webhook.is_pending, webhook.is_raw) == (MASKED, PASSWORD, True, True)
    assert json.loads(webhook.attributes["DeliveryPolicy"]) == {"healthyRetryPolicy": {"numRetries": 7}}
    assert (address.protocol, address.endpoint) == ("email", "ops@example.org")


@pytest.mark.extended
def test_release_without_webhooks_refuses_version_3_before_it_creates_anything(tmp_path, tmp_path_factory):
    with Server(tmp_path, {}, export("b89615e", tmp_path_factory.mktemp("source"))) as old:
        with pytest.raises(AssertionError, match="line 1: the format has version 3, and this cqs reads 1 and 2"):
            old.run("import", str(VERSION_3))

        assert old.run("ls") + old.run("topic", "ls") == ""
