"""What a change of a topic costs SQLite's writer."""

import pickle

from cqs.store.sqlite.executors import Executors
from tests.contract.store.topics_suite import change, make_subscription, make_topic


async def test_a_new_subscription_sends_the_writer_no_other(home, make, monkeypatch):
    store, sizes, write = await home.open(), [], Executors.write

    def measure(executors, work):
        sizes.append(len(pickle.dumps(work)))
        return write(executors, work)

    for count in (10, 2_000):
        topic = make_topic(make, subscriptions=count)
        changed = change(topic.with_subscription(make_subscription(count)))
        assert await store.replace_topic(None, topic)
        with monkeypatch.context() as patch:
            patch.setattr(Executors, "write", measure)
            assert await store.replace_topic(topic, changed)
        assert await store.read_topic(topic.key) == changed

    few, many = sizes
    assert many < few + 20
