"""`cqs doctor` names each subscription that could not deliver with the given settings."""

import pytest

from cqs.clock import SystemClock
from cqs.config import load
from cqs.doctor.examine import examine
from cqs.identity import Caller
from cqs.queue import QueueName
from cqs.service import queues
from cqs.service.topics import subscriptions
from cqs.store.sqlite.store import SqliteStore
from tests.engine import make_bench
from tests.unit.service.topics.publishing import arn_of, create_topic, listen

OTHER = "111122223333"
POLICY = '{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "sqs:SendMessage", "Resource": "*"}]}'
THEIRS = f"arn:aws:sqs:us-east-1:{OTHER}:theirs"


@pytest.mark.parametrize(("auth", "refusing"), [("open", []), ("signed", [THEIRS]), ("enforced", [arn_of("own")])])
async def test_each_subscription_that_cannot_deliver_in_this_mode_is_named(tmp_path, auth, refusing):
    bench = await make_bench(store=SqliteStore(tmp_path, SystemClock()))
    engine, topic = bench.engine, await create_topic(bench)
    await listen(bench, topic, "own", dead_letters="gone")
    await queues.create(engine, QueueName(OTHER, "theirs"), {"policy": POLICY}, {})
    await subscriptions.subscribe(engine, topic, subscriptions.draft(engine, topic, Caller(account=OTHER), THEIRS, {}))
    await bench.store.close()

    found = await examine(load({"port": 0, "data_dir": str(tmp_path), "auth": auth}, {}, None), SystemClock())

    assert {one.text for one in found if one.part == f"topic {topic.arn}"} == {
        f"the dead-letter queue {arn_of('gone')} of {arn_of('own')} does not exist",
        *(f"the subscribed queue {arn} refuses this topic" for arn in refusing),
    }
