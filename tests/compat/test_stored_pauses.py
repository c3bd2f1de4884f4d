"""The definitions of paused queues, as 0.7.0 stores them."""

import pytest

from cqs.model.queue import UNTIL_RESUMED
from cqs.service.pause import find_ends
from cqs.store.definitions import decode_queue
from tests.compat.server import HERE

END_MS = 1_893_456_000_000


@pytest.mark.parametrize("name", ["1", "4d96ef32", "25d5db66"])
def test_stored_pauses_keep_their_ends(name):
    endless, timed = map(decode_queue, (HERE / f"pauses/{name}.jsonl").read_text().splitlines())

    assert (endless.is_paused(2 * END_MS), endless.resumes_ms) == (True, None)
    assert (timed.is_paused(END_MS - 1), timed.is_paused(END_MS), timed.resumes_ms) == (True, False, END_MS)


def test_stored_untagged_pauses_keep_their_ends():
    endless, timed = map(decode_queue, (HERE / "pauses/untagged.jsonl").read_text().splitlines())

    assert (endless.tags, find_ends(endless)) == ({}, (0, UNTIL_RESUMED))
    assert (timed.tags, find_ends(timed)) == ({}, (0, timed.resumes_ms))
    assert timed.is_paused(timed.created_ms + 3_599_000)
