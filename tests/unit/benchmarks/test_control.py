"""The bare server that is the control of the benchmarks, under the loads that it must carry."""

import pytest

from benchmarks import bare, paper
from benchmarks.scheduled_load import ScheduledLoad, Workload


@pytest.fixture
async def endpoint():
    server = await bare.listen(0)
    yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    server.close()
    server.close_clients()


async def test_it_delivers_a_backlog_and_wakes_long_polls(endpoint):
    async with ScheduledLoad([endpoint], Workload(queues=2, backlog=50)) as load:
        while not (await load.run(0.1, rate=200)).sent:
            pass
        outcome = await load.drain(3)

    assert outcome.acknowledged > 50
    assert (outcome.missing, outcome.duplicates) == (0, 0)


async def test_the_load_of_the_paper_keeps_to_its_goal(endpoint, monkeypatch):
    monkeypatch.setattr(paper, "SETTLE_S", 0.2)

    figures = await paper.PaperLoad([endpoint], goal=10).measure(1)

    assert 50 < figures["sent/s"] < 200
    assert figures["empty %"] > 0


async def test_the_load_of_the_paper_fails_if_messages_are_lost(endpoint, monkeypatch):
    send = bare._Queue.send
    monkeypatch.setattr(paper, "SETTLE_S", 0)
    monkeypatch.setattr(paper, "DRAIN_S_MAX", 0.1)
    monkeypatch.setattr(
        bare._Queue, "send", lambda queue, entry: {} if entry["MessageBody"].startswith("0 ") else send(queue, entry)
    )

    with pytest.raises(AssertionError, match=r"missing=[1-9]"):
        await paper.PaperLoad([endpoint], goal=10).measure(1)
