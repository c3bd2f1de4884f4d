"""The audit needs no key, and takes no message for corrupted because encryption was switched during its life."""

import pytest

from spark_jobs.audit import Rules, audit
from spark_jobs.checks.findings import Kind
from spark_jobs.checks.verdict import State
from tests.compat.server import Server, wait_until


@pytest.mark.extended
def test_store_and_journal_reconcile_without_the_key(spark, store, tmp_path):
    settings, read = store
    for turn, is_on in enumerate((False, True, False)):
        encryption = {"encrypt_messages": is_on, "allow_plain_messages": not is_on}
        with Server(tmp_path, settings | {"auth": "open", "journal": "full"} | encryption) as server:
            for queue in ("read", "unread"):
                server.call("CreateQueue", QueueName=queue)
            if turn:
                (one,) = wait_until(lambda: server.receive("read"))
                server.call("DeleteMessage", "read", ReceiptHandle=one["ReceiptHandle"])
            for queue in ("read", "unread"):
                server.call("SendMessage", queue, MessageBody=f"encrypted: {is_on}")

    stored = read()
    found = audit(spark, [str(tmp_path / "data/journal")], str(tmp_path / "audit"), Rules(has_all_nodes=True), stored)

    assert stored.where("md5 IS NULL").count() == 1, "encrypted messages"
    assert (found.store.stored, found.store.lost, found.store.orphans, found.store.corrupted) == (4, 0, 0, 0)
    assert found.verdict.state is State.PROVEN
    assert not [one for one in found.tables["findings"] if one["kind"] in (Kind.CORRUPTED, Kind.STORED_CORRUPTED)]
