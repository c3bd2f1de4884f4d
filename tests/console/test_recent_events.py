"""The console's ring of recent events."""

from cqs.admin.state.history import EVENTS_MAX
from cqs.admin.state.recent_events import ADDRESSES_MAX, LINKS_MAX, RecentEvents
from cqs.model import ids
from cqs.model.message import Message
from cqs.model.queue import Queue
from cqs.model.topic import Copy, CopyOutcome, Notification, Published
from cqs.testing.clock import ManualClock

QUEUE = Queue(account="a", name="q", region="r", uid=1, created_ms=0, modified_ms=0)


def test_large_calls_push_out_old_ones_by_their_number_of_messages():
    events = RecentEvents(ManualClock())

    for start in range(0, ADDRESSES_MAX + 500, 500):
        events.expired(QUEUE, range(start, start + 500))

    assert [len(events.read_history({address}).lines) for address in (499, 500, ADDRESSES_MAX)] == [0, 1, 1]


def test_the_copies_of_a_busy_topic_push_out_older_copies_but_no_move():
    events, publish_id = RecentEvents(ManualClock()), ids.text_of(0)
    events.moved(QUEUE, QUEUE, [(1, Message(2, "x", 0))])
    copies = tuple(Copy(None, CopyOutcome.DELIVERED, QUEUE, ids.text_of(10 + n)) for n in range(LINKS_MAX + 1))

    events.published(None, [Published(notification=Notification(message="x"), message_id=publish_id, copies=copies)])

    assert events.follow([publish_id]) == {0, *range(11, 11 + LINKS_MAX)}
    assert events.follow([ids.text_of(2)]) == {1, 2}


def test_a_history_that_is_cut_short_says_so():
    events = RecentEvents(ManualClock())
    for _ in range(EVENTS_MAX + 1):
        events.deduplicated(QUEUE, [1])

    history = events.read_history({1})

    assert (len(history.lines), history.is_whole) == (EVENTS_MAX, False)
