"""Queues with flow controls, which are stored in format 7: their sample keeps them, also through a backup.

`python -m tests.compat.test_stored_flow NAME` records a sample.
"""

import sqlite3
import sys
from contextlib import closing

import pytest

from cqs.store.definitions import decode_queue
from tests.compat.server import HERE, Rejected, Server, copy_sample, record_sample
from tests.support.flow import FLOW, TAGS

SAMPLES = HERE / "flow"


def write_sample(server):
    server.call("CreateQueue", QueueName="kept")
    server.call("CreateQueue", QueueName="billing", tags=TAGS)
    server.call("CreateQueue", QueueName="small", tags={"cqs:max-messages": "1"})
    return {}


def read_flows(path):
    with closing(sqlite3.connect(path)) as store:
        queues = [decode_queue(text) for (text,) in store.execute("SELECT definition FROM queues")]
    return {queue.name: queue.flow for queue in queues}


@pytest.mark.slow
@pytest.mark.parametrize("sample", sorted(SAMPLES.glob("*")), ids=lambda path: path.name)
def test_stored_controls_still_hold_and_a_backup_has_them(sample, tmp_path):
    copy_sample(sample, tmp_path)
    with Server(tmp_path, {}) as server:
        assert server.call("ListQueueTags", "billing")["Tags"] == TAGS
        server.call("SendMessage", "small", MessageBody="one")
        with pytest.raises(Rejected, match="The queue small is full"):
            server.call("SendMessage", "small", MessageBody="two")
        server.run("backup", str(tmp_path / "backup.db"))

    assert read_flows(tmp_path / "data/messages.db")["billing"] == read_flows(tmp_path / "backup.db")["billing"] == FLOW


if __name__ == "__main__":
    record_sample(SAMPLES / sys.argv[1], write_sample)
