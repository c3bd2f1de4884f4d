"""The record of consumers' calls."""

from cqs.events import SLOT_MS, ConsumerCalls
from cqs.model.queue import Queue
from cqs.telemetry.journal.journal import ConsumerCounter
from cqs.testing.clock import ManualClock

QUEUE = Queue(account="1", name="q", region="", uid=1, created_ms=0, modified_ms=0)


def test_equal_calls_are_counted_in_the_slot_in_which_they_began():
    counter = ConsumerCounter(clock := ManualClock())
    first_ms = clock.now_ms() // SLOT_MS * SLOT_MS
    for _ in range(1_000):
        counter.count(QUEUE, "DeleteMessageBatch", 7)
    clock.advance_ms(2_000)
    counter.count(QUEUE, "DeleteMessageBatch", 7)
    counter.count(QUEUE, "ReceiveMessage", 10, 2_000, 2_000, True)

    assert counter.take() == [
        ConsumerCalls("1/q", "DeleteMessageBatch", 7, 0, False, first_ms, [(0, 1_000), (2_000, 1)]),
        ConsumerCalls("1/q", "ReceiveMessage", 10, 2_000, True, first_ms, [(0, 1)]),
    ]
    assert counter.take() == []
