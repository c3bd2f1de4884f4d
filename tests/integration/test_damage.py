"""What the operator of a server process sees of a damaged message, and does about it."""

import json
import sqlite3
import sys
from contextlib import closing

import pytest

from tests.integration.process import serving
from tests.support import launcher
from tests.support.waiting import wait_until


@pytest.mark.slow
def test_a_damaged_head_of_a_group_is_a_trouble_and_a_metric_until_the_command_deletes_it(tmp_path):
    with serving("--data-dir", str(tmp_path), "--queues", "jobs.fifo") as server:
        for body in ("first", "second"):
            members = {"MessageBody": body * 5_000, "MessageGroupId": "g", "MessageDeduplicationId": body}
            last = server.call("SendMessage", QueueUrl="jobs.fifo", **members)
        server.stop()
    with closing(sqlite3.connect(tmp_path / "messages.db")) as db, db:
        db.execute("UPDATE messages SET body = x'00' WHERE id = (SELECT min(id) FROM messages)")

    with serving("--data-dir", str(tmp_path)) as server:

        def run(*words):
            command = [sys.executable, "-m", "cqs", "damaged", "--endpoint", server.endpoint, "-o", "json", *words]
            done = launcher.run(command, capture_output=True, text=True)
            return done.returncode, json.loads(done.stdout)

        assert not server.call("ReceiveMessage", QueueUrl="jobs.fifo", MaxNumberOfMessages=10).get("Messages")
        wait_until(lambda: "1 damaged message is set aside" in server.get("/ready")[1])
        assert 'cqs_messages_damaged{account="000000000000",queue="jobs.fifo"} 1.0' in server.get("/metrics")[1]
        code, (found,) = run()
        assert (code, found["Queue"]) == (1, "jobs.fifo")

        assert run("jobs.fifo", "--delete") == (0, [found])

        (message,) = server.call("ReceiveMessage", QueueUrl="jobs.fifo", WaitTimeSeconds=20)["Messages"]
        assert message["MessageId"] == last["MessageId"]
        wait_until(lambda: "damaged" not in server.get("/ready")[1])
