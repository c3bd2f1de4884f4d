"""How a reader knows up to which time the journal of a running server is complete."""

from __future__ import annotations

from pathlib import Path

from cqs.ids import texts_of
from cqs.journal.journal import BEAT_MS
from tests.unit.journal_bench import QUEUE, JournalBench


def test_idle_server_says_now_and_then_that_all_before_is_written(tmp_path: Path) -> None:
    bench = JournalBench(tmp_path)
    bench.send("before")
    bench.journal.received_nothing(QUEUE)
    bench.journal.beat()
    for _ in range(3):
        bench.clock.advance_ms(BEAT_MS // 2)
        bench.journal.beat()
    bench.clock.advance_ms(-BEAT_MS)
    bench.journal.beat()
    bench.flush()

    assert bench.names() == ["opened", "sent", "received_nothing", "alive", "alive"]
    alive = bench.lines()[3]
    assert (alive.number, alive.at_ms, alive.queue) == (4, bench.lines()[0].at_ms + BEAT_MS, "")


def test_what_is_missing_is_told_before_anything_that_came_later(tmp_path: Path) -> None:
    """A concurrent reader never sees a line after an unreported gap."""
    bench = JournalBench(tmp_path)
    bench.journal.buffer.miss(7)
    bench.send("later")
    bench.flush()

    assert bench.names() == ["opened", "dropped_events", "sent"]


def test_calls_beside_a_kind_that_can_not_be_packed_keep_their_order_and_their_messages(tmp_path: Path) -> None:
    bench = JournalBench(tmp_path)
    bench.journal.deleted(QUEUE, [1, 2])
    bench.journal.expired(QUEUE, [3])
    bench.journal.revealed(QUEUE, object())  # type: ignore[arg-type]
    bench.journal.deleted(QUEUE, [4])
    bench.flush()

    told = sorted(bench.lines(), key=lambda line: line.number)[2:]
    assert [line.address for line in told] == texts_of([1, 2, 3, 4])
    assert bench.journal.dropped == 1


def test_last_frame_that_can_not_be_packed_leaves_its_gap(tmp_path: Path) -> None:
    bench = JournalBench(tmp_path)
    bench.journal.deleted(QUEUE, [1, 2], object())  # type: ignore[arg-type]
    bench.journal.finish()

    assert bench.names() == ["opened", "dropped_events", "closed"]
