"""The definitions of paused queues, as 0.7.0 stores them."""

from cqs.store.definitions import decode_queue
from tests.compat.server import HERE

END_MS = 1_893_456_000_000


def test_stored_pauses_keep_their_ends():
    endless, timed = map(decode_queue, (HERE / "pauses/1.jsonl").read_text().splitlines())

    assert (endless.is_paused(2 * END_MS), endless.resumes_ms) == (True, None)
    assert (timed.is_paused(END_MS - 1), timed.is_paused(END_MS), timed.resumes_ms) == (True, False, END_MS)
