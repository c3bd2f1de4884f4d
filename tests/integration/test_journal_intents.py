"""A real server is killed during a write, and its intent is settled after a restart."""

from concurrent.futures import ThreadPoolExecutor
from urllib.error import HTTPError

import psycopg
import pytest

from cqs.events import EventName
from cqs.telemetry.journal.files import find_files
from tests.integration.pair import postgres, settings, start, until_active  # noqa: F401
from tests.support.needs import needs
from tests.support.waiting import wait_until
from tests.unit.telemetry.journal.bench import lines_of

# ruff: noqa: F811
pytestmark = pytest.mark.extended


def list_outcomes(folder):
    lines = [line for file in find_files(folder) if file.is_finished for line in lines_of(file.path)]
    return [(one.intent, one.address, one.outcome) for one in lines if one.event is EventName.DOUBTFUL and one.outcome]


@needs("pg_ctlcluster")
@pytest.mark.parametrize("comeback", ["as the standby", "as the active server", "by a takeover", "without a kill"])
def test_a_server_of_a_pair_settles_the_delete_during_which_its_term_ended(start, settings, tmp_path, comeback):
    flags = "--journal", "full", "--journal-dir", str(folder := tmp_path / "first"), "--journal-file-age", "1s"
    first = start("first", *flags)
    second = None if comeback == "as the active server" else start("second")
    url = first.call("CreateQueue", QueueName="jobs.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]
    first.call("SendMessage", QueueUrl=url, MessageBody="a", MessageGroupId="g", MessageDeduplicationId="a")
    (message,) = first.call("ReceiveMessage", QueueUrl=url, VisibilityTimeout=600)["Messages"]
    with ThreadPoolExecutor() as pool, psycopg.connect(settings["CQS_POSTGRES"]) as database:
        database.execute("SELECT FROM cqs.messages FOR UPDATE")
        delete = pool.submit(first.call, "DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        wait_until(lambda: database.execute("SELECT pid FROM pg_locks WHERE NOT granted").fetchall())
        if comeback != "without a kill":
            first.process.kill()
        database.execute("SELECT pg_terminate_backend(pid, 5000) FROM pg_locks WHERE NOT granted")
        if is_deleted := comeback in ("as the standby", "without a kill"):
            database.execute("DELETE FROM cqs.messages")
    if isinstance(refusal := delete.exception(), HTTPError):
        refusal.close()
    if comeback != "without a kill":
        if second:
            until_active(second)
        first = start("first", *flags)
    if comeback == "by a takeover":
        second.stop()
        until_active(first)

    wait_until(lambda: list_outcomes(folder))

    assert list_outcomes(folder) == [("delete", message["MessageId"], "absent" if is_deleted else "stored")]
