"""How a task sends recorded messages to a fake server, with threads that keep the order of each key."""

from __future__ import annotations

import os
import random
import threading
from collections import defaultdict
from collections.abc import Iterator
from queue import Queue
from threading import Lock
from types import SimpleNamespace

import pytest

from spark_jobs.common.errors import EndpointFailed
from spark_jobs.replay import load_clients, recorded
from spark_jobs.replay.connection import Access
from spark_jobs.replay.lossy_client import CallRejected
from spark_jobs.replay.recorded import WAITING_MAX, KeyedDispatcher, RecordedSend

URLS = {"1/q.fifo": ("run-0.fifo", "fifo"), "1/q": ("run-1", "standard")}
FIFO = RecordedSend("1/q.fifo", True, "g", 100, 0, 0)
STANDARD = RecordedSend("1/q", False, "", 100, 7_000, 0)


class Server:
    """Records what is sent, by queue."""

    def __init__(self) -> None:
        self.indexes: dict[str, list[int]] = defaultdict(list)
        self.delays_s: set[int] = set()
        self.refuses_at = -1
        self._lock = Lock()

    def send(self, url: str, body: str, content: object, group: str, dedup_id: str, delay_s: int) -> str:
        index = int(body.split()[2])
        with self._lock:
            self.indexes[url].append(index)
            self.delays_s |= {delay_s} if url == "standard" else set()
        if index == self.refuses_at:
            raise CallRejected("400 no such queue")
        return "m"

    def close(self) -> None: ...


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Server:
    server = Server()
    monkeypatch.setattr(load_clients, "LossyClient", lambda *_: server)
    monkeypatch.setattr(load_clients, "RETRY_S", 0.0)
    return server


def sent(rows: Iterator[RecordedSend], speed: float = 0.0) -> int:
    """Returns how many sends arrived."""
    return sum(
        len(batch) for batch in recorded._send_rows(rows, URLS, ["http://127.0.0.1:1"], "run", 0.0, speed, Access())
    )


def test_group_is_sent_in_its_order_and_everything_once(server: Server) -> None:
    assert sent(FIFO if number % 2 else STANDARD for number in range(400)) == 400

    assert server.indexes["fifo"] == list(range(1, 400, 2))
    assert sorted(server.indexes["standard"]) == list(range(0, 400, 2))


@pytest.mark.parametrize(("speed", "delay_s"), [(0.0, 0), (1.0, 7), (2.0, 4)])
def test_delay_goes_with_the_speed(server: Server, speed: float, delay_s: int) -> None:
    sent(iter([STANDARD, FIFO]), speed)

    assert server.delays_s == {delay_s}


def test_rows_that_can_not_be_read_end_the_task(server: Server) -> None:
    def rows() -> Iterator[RecordedSend]:
        yield FIFO
        raise OSError("the disk is gone")

    with pytest.raises(OSError, match="the disk is gone"):
        sent(rows())


def test_pause_without_end_ends_the_task(server: Server) -> None:
    with pytest.raises(OverflowError):
        sent(iter([RecordedSend("1/q", False, "", 100, 0, 1 << 62)]), 1.0)


def test_queue_that_refuses_ends_the_task(server: Server) -> None:
    server.refuses_at = 3

    with pytest.raises(EndpointFailed, match="refused a send 50 times: 400 no such queue"):
        sent(FIFO for _ in range(20))


def test_sends_are_due_as_they_were_recorded(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s, slept_s = 100.0, list[float]()
    monkeypatch.setattr(recorded, "time", SimpleNamespace(time=lambda: now_s, sleep=slept_s.append))
    rows = [RecordedSend("orders", False, "", 10, 0, offset_ms) for offset_ms in (0, 500, 2_000)]

    for speed in (2, 1, 0):
        assert list(recorded._paced(iter(rows), now_s + 3, speed)) == list(enumerate(rows))

    assert slept_s == [3, 3.25, 4, 3, 3.5, 5, 3, 3, 3]


def test_large_queue_gets_receivers_by_its_share_and_its_groups():
    queues = [(9_000, 32), (900, 32), (100, 32), (9_000, 5), (9_000, 1)]

    assert [recorded._count_receivers(messages, 10_000, 32, groups) for messages, groups in queues] == [29, 3, 2, 5, 2]


THREADS = 8


def worked(pieces: list[tuple[str | None, int]], yields_max: int = 1) -> dict[str | None, list[int]]:
    """Returns the numbers of each key in the order in which threads finished them."""
    waiting: Queue[tuple[str | None, int] | None] = Queue(THREADS)
    turns = KeyedDispatcher(waiting, lambda piece: piece[0])
    ended: dict[str | None, list[int]] = defaultdict(list)

    def work() -> None:
        rng = random.Random(1)
        for key, number in turns.pieces():
            for _ in range(rng.randrange(yields_max)):
                os.sched_yield()
            ended[key].append(number)

    threads = [threading.Thread(target=work, daemon=True) for _ in range(THREADS)]
    for thread in threads:
        thread.start()
    for piece in [*pieces, *[None] * THREADS]:
        waiting.put(piece)
    for thread in threads:
        thread.join(90)
    return ended


def test_pieces_of_a_key_keep_their_order_beside_others() -> None:
    ended = worked([("abc"[number % 3], number) for number in range(150)] + [(None, 150)], yields_max=20)

    assert [len(ended[key]) for key in ("a", "b", "c", None)] == [50, 50, 50, 1]
    assert all(numbers == sorted(numbers) for numbers in ended.values())


def test_more_pieces_of_one_key_than_may_wait_are_all_worked_on() -> None:
    count = 3 * WAITING_MAX

    assert worked([("a", number) for number in range(count)])["a"] == list(range(count))


def test_pieces_without_a_key_wait_for_nobody() -> None:
    waiting: Queue[int | None] = Queue()
    for number in (1, 2):
        waiting.put(number)
    turns = KeyedDispatcher(waiting, lambda _: None)

    assert (next(turns.pieces()), next(turns.pieces())) == (1, 2)
