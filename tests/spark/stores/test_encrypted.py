"""The audit needs no key, and takes no message for corrupted because encryption was switched during its life."""

import pytest

from spark_jobs.audit import Rules, audit
from spark_jobs.checks.findings import Kind
from spark_jobs.checks.verdict import State
from spark_jobs.stores.sqlite import read_sqlite
from tests.compat.server import Server


@pytest.mark.extended
def test_store_and_journal_reconcile_without_the_key(spark, tmp_path):
    data = tmp_path / "data"
    for is_on in (False, True, False):
        with Server(tmp_path, {"journal": "full", "encrypt_messages": is_on}) as server:
            for queue in ("read", "unread"):
                server.call("CreateQueue", QueueName=queue)
            for one in server.receive("read"):
                server.call("DeleteMessage", "read", ReceiptHandle=one["ReceiptHandle"])
            for queue in ("read", "unread"):
                server.call("SendMessage", queue, MessageBody=f"encrypted: {is_on}")
    (data / "master.key").unlink()

    stored = read_sqlite(spark, str(data))
    found = audit(spark, [str(data / "journal")], str(tmp_path / "audit"), Rules(has_all_nodes=True), stored)

    assert (found.store.stored, found.store.lost, found.store.orphans, found.store.corrupted) == (4, 0, 0, 0)
    assert found.verdict.state is State.PROVEN
    assert not [one for one in found.tables["findings"] if one["kind"] in (Kind.CORRUPTED, Kind.STORED_CORRUPTED)]
