"""The stored definition of a queue whose back-off was set, changed and removed still says which delay a lease gets."""

from cqs.model.flow import Backoff
from cqs.store.definitions import decode_queue
from tests.compat.server import HERE


def test_each_lease_gets_the_back_off_of_its_time():
    queue = decode_queue((HERE / "past_backoffs/format-1.json").read_text())

    found = [queue.find_backoff(queue.created_ms + minutes * 60_000 + 30_000) for minutes in range(4)]

    assert found == [None, Backoff(3_600_000, 3_600_000), Backoff(10_000, 900_000), None]
