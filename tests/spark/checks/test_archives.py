"""To the audit an archived message was deleted, and its copy need not be received."""

from collections import Counter

from msgspec.structs import replace

from cqs.client import Client
from spark_jobs.audit import Rules, audit
from spark_jobs.checks.findings import Kind
from spark_jobs.checks.verdict import State
from spark_jobs.stores.sqlite import read_sqlite
from tests.sdk.server_process import ServerProcess
from tests.spark.golden import Golden
from tests.spark.streams import run
from tests.support.waiting import wait_until


def consume(client, url, count):
    for _ in range(count):
        (message,) = client.call("ReceiveMessage", QueueUrl=url, WaitTimeSeconds=20)["Messages"]
        client.call("DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


def play(client, suffix):
    """Deletes three messages, brings them back from the archive, and deletes them again."""
    fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true"} if suffix else {}
    kept = client.call("CreateQueue", QueueName=f"kept{suffix}", Attributes=fifo)["QueueUrl"]
    tags = {"cqs:archive": f"kept{suffix}"}
    url = client.call("CreateQueue", QueueName=f"orders{suffix}", Attributes=fifo, tags=tags)["QueueUrl"]
    for body in "abc":
        client.call("SendMessage", QueueUrl=url, MessageBody=body, MessageGroupId="g")
    consume(client, url, 3)
    client.call("StartMessageMoveTask", SourceArn=client.queue_arn(kept))
    wait_until(
        lambda: (
            client.call("ListMessageMoveTasks", SourceArn=client.queue_arn(kept))["Results"][0]["Status"] == "COMPLETED"
        )
    )
    consume(client, url, 3)


def test_messages_that_are_archived_and_redriven_are_neither_lost_nor_duplicates(spark, tmp_path):
    data = tmp_path / "data"
    server = ServerProcess(data, "--journal", "full")
    server.start()
    try:
        with Client(server.url) as client:
            for suffix in ("", ".fifo"):
                play(client, suffix)
    finally:
        assert server.stop() == 0
    rules = Rules(is_drained=True, has_all_nodes=True)

    found = audit(spark, [str(data / "journal")], str(tmp_path / "audit"), rules, read_sqlite(spark, str(data)))
    figures = run(spark, data / "journal", output=tmp_path / "stream")

    assert (found.verdict.state, found.totals.found, found.store.stored) == (State.PROVEN, {}, 6)
    assert found.totals.duplicates == 0
    fates = spark.read.parquet(str(tmp_path / "audit/messages")).selectExpr("left(queue, 4)", "fate").collect()
    assert Counter(map(tuple, fates)) == {("orde", "deleted"): 12, ("kept", "moved"): 6, ("kept", ""): 6}
    counts = "ended", "open", "lost", "undecided", "duplicates", "violations"
    assert [figures["statement"][name] for name in counts] == [18, 6, 0, 0, 0, 0]
    # A server that has run for a second has begun its first census, and the stream's proof then waits for that.
    (reason,) = figures["verdict"]["reasons"]
    assert figures["verdict"]["state"] == "proven" or reason.endswith("waits for later events or a census")


def test_a_delivery_after_an_archiving_delete_is_a_resurrection(spark, tmp_path):
    golden = Golden(tmp_path / "journal", seed=1)
    orders, kept = golden.queue("orders"), golden.queue("kept")
    (message,) = golden.send(orders, 1)
    golden.consume(orders, message)
    copy = replace(message, address=golden.message(kept).address, moved_id=message.message_id)
    golden.node.archived(orders, kept, [(message.address, copy)])
    golden.clock.advance_ms(60_000)
    golden.receive(orders, message)
    golden.close()

    found = audit(spark, [str(tmp_path / "journal")], str(tmp_path / "audit"), Rules(has_all_nodes=True))

    assert (found.totals.found, found.totals.duplicates) == ({Kind.RESURRECTED: 1}, 1)
