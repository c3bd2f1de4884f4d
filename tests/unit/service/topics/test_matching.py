"""A topic whose filters take long to match holds up nothing else."""

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor

from cqs.model.filters import documents
from tests.support.engine import make_bench
from tests.unit.service.topics.publishing import arn_of, create_topic, publish, subscribe


async def create_filtered(bench, name, count):
    topic = await create_topic(bench, name)
    for number in range(count):
        policy = json.dumps({"a": [{"wildcard": f"*-{number}-*"}]})
        await subscribe(bench, topic, f"q{number}", FilterPolicy=policy, FilterPolicyScope="MessageBody")
    return topic


async def test_the_event_loop_runs_while_a_small_message_meets_many_filters():
    bench = await make_bench()
    topic = await create_filtered(bench, "news", 50)
    compiled = await bench.engine.topics.find(topic.key)
    (published,) = await publish(bench, topic, json.dumps({"a": [*map(str, range(550)), "-7-"]}))

    matching = asyncio.create_task(bench.engine.topics.match(compiled, [published.notification]))
    await asyncio.sleep(0)

    assert not matching.done()
    assert [one.subscription.endpoint for one in (await matching)[0]] == [arn_of("q7")]


async def test_other_topics_and_threads_work_while_the_publishes_of_one_topic_are_stuck(monkeypatch):
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(2))
    bench, released, read_body = await make_bench(), threading.Event(), documents.read_body
    slow, other = await create_filtered(bench, "slow", 1), await create_filtered(bench, "other", 1)
    large = json.dumps({"a": "-0-" * 10_000})

    def read_slowly(body):
        assert not body.endswith(" ") or released.wait(20)
        return read_body(body)

    monkeypatch.setattr(documents, "read_body", read_slowly)
    stuck = asyncio.gather(*[publish(bench, slow, large + " ") for _ in range(6)])
    try:
        async with asyncio.timeout(4):
            await publish(bench, slow, '{"a": "small"}')
            await publish(bench, other, large)
            await asyncio.to_thread(int)
    finally:
        released.set()
    assert [len(published.copies) for (published,) in await stuck] == [1] * 6
