"""The limits of what a process keeps for a database that does not take it."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from cqs.consumer.outbox import backlog as owing
from cqs.consumer.outbox.backlog import Backlog, Write
from tests.support.waiting import until


def refuse():
    raise OSError("refused")


@pytest.fixture
async def backlog(monkeypatch):
    monkeypatch.setattr(owing, "WAIT_S", 60)
    monkeypatch.setattr(owing, "RETRY_S", 0)
    with ThreadPoolExecutor(2) as threads:
        yield (backlog := Backlog(threads.submit))
        monkeypatch.setattr(owing, "AGE_S_MAX", 0)
        await backlog.finish(60)


async def test_a_write_that_is_always_refused_holds_up_no_other_and_is_given_up(backlog, monkeypatch, caplog):
    stored = []
    backlog.add(Write("bad", "failed", refuse)).result()
    backlog.add(Write("good", "failed", lambda: stored.append("good"))).result()
    assert (stored, len(backlog)) == (["good"], 1)
    monkeypatch.setattr(owing, "AGE_S_MAX", 0)
    await until(lambda: "status_not_stored job=bad status=failed reason=OSError: refused" in caplog.text)
    assert len(backlog) == 0


async def test_a_write_beyond_the_limit_of_memory_is_logged(backlog, caplog):
    for job in ("first", "second"):
        backlog.add(Write(job, "succeeded", refuse, owing.BYTES_MAX)).result()
    assert len(backlog) == 1 and "status_not_stored job=second" in caplog.text
