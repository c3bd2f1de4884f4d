"""What the audit says of running servers: through traffic, faults, crashes, late files and its own restarts."""

import gzip
import re
import shutil
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from cqs.audit.faults import CACHE_LOST, Fault
from cqs.ids import ms_of, text_of
from spark_jobs.common import files
from spark_jobs.common.errors import JobError
from spark_jobs.journal.coverage import Delays
from spark_jobs.stream.checkpoint import VERSION, StateDirectory
from spark_jobs.stream.runner import Options, Stream
from tests.spark.at_random import QUEUES, AtRandom
from tests.spark.running import Running
from tests.spark.stream.servers import GUIDE
from tests.unit.deploy.monitoring import AUDITED

HOUR_S = 3_600


@pytest.fixture
def servers(spark, tmp_path, monkeypatch):
    return Running(spark, tmp_path, monkeypatch)


def judge_window(statement, message):
    return next(one.verdict for one in statement.windows if one.from_ms <= ms_of(message.address) < one.until_ms)


def list_examples(statement, status):
    return {one.message_id for one in statement.examples if one.status == status}


def ids(*messages):
    return {text_of(message.address) for message in messages}


def test_open_messages_a_crash_and_explained_duplicates_spoil_nothing_until_a_loss(servers, spark):
    orders, other = servers.queue("orders"), servers.queue("other")
    waiting, held, *early = servers.send(orders, 5)
    servers.consume(other, *servers.send(other, 50))
    servers.receive(orders, held, *early)
    now_ms = servers.clock.now_ms()
    fault = Fault(kind=CACHE_LOST, subject="redis-1", from_ms=now_ms, until_ms=now_ms, shards=(orders.uid,))
    servers.node.record_faults([fault])
    servers.consume(orders, *early)
    servers.wait(150)
    servers.crash("api-3")
    servers.wait(120)
    [lost] = servers.send(other, 1)
    servers.wait(120)

    state, statement = servers.stream()

    assert state == "proven"
    assert statement.text == (
        "Accounted for until 2026-09-21 14:19 UTC. 53 ended, 3 open, 0 lost. 3 duplicates, explained by the loss of "
        "redis-1 at 14:13. Events may be missing in the crash of api-2 at 14:15."
    )
    assert [window.verdict for window in statement.windows] == ["proven", "unproven", "proven"]
    assert (list_examples(statement, "open"), list_examples(statement, "explained")) == (
        ids(waiting, held, lost),
        ids(*early),
    )
    assert servers.read_gauge("last_loss_seconds") == 0

    servers.record(other)
    servers.wait(60)
    servers.crash("api-4")  # It comes after the loss, and so can't excuse it.
    servers.record(other)
    servers.hidden_short(orders, *servers.send(orders, 1))  # Nor does the old fault excuse this.
    servers.wait(240)

    state, statement = servers.stream()

    assert (state, statement.lost, statement.violations, statement.explained) == ("violated", 1, 1, 3)
    assert (judge_window(statement, lost), judge_window(statement, waiting)) == ("violated", "proven")
    assert servers.read_gauge("last_loss_seconds") == servers.clock.now_ms() / 1_000
    page = text_string_to_metric_families((servers.output / "cqs_audit.prom").read_text())
    assert {one.name: tuple(one.labels) for family in page for one in family.samples}.items() >= AUDITED.items()
    servers.check_against_batch()
    assert servers.stream(since_ms=servers.clock.now_ms()) == ("proven", statement)
    assert "leaves out what was found before" in (servers.output / "figures.json").read_text()

    queries = re.search(r"```sql\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1].replace("MESSAGE_ID", *ids(early[0]))
    history, wrong, windows = (
        spark.sql(one).collect() for one in queries.replace("/var/lib/cqs-audit", str(servers.output)).split(";")[:-1]
    )
    assert [row.event for row in history] == ["sent", "received", "received", "deleted"]
    assert {row.message_id for row in wrong} == list_examples(statement, "violation")
    assert sum(row.lost for row in windows) == 1


def test_late_file_corrects_its_windows(servers):
    orders, payments = servers.queue("orders"), servers.queue("payments.fifo")
    deleted, lost = servers.send(orders, 2)
    first, *others = servers.send(payments, 4, "g")
    servers.wait(60)
    servers.on(1, servers.consume, orders, deleted)
    servers.on(1, servers.consume, payments, first)
    [unsent] = servers.on(1, servers.send, orders, 1)
    find_file = servers.crash("api-3")
    servers.consume(orders, unsent)
    for message in others:
        servers.consume(payments, message)
    servers.record(orders)
    servers.record(payments)
    servers.wait(240)

    state, statement = servers.stream()

    assert statement.text.endswith(" 0 lost. 3 undecided, in the crash of api-2 at 14:14.")
    assert (state, list_examples(statement, "undecided")) == ("unproven", ids(deleted, lost, first))

    find_file()
    servers.wait(30)
    state, statement = servers.stream()

    assert (state, statement.text.partition("UTC. ")[2]) == ("violated", "6 ended, 0 open, 1 lost.")
    assert (
        {one.message_id for one in statement.examples}
        == {one["address"] for one in servers.figures["lost"]}
        == ids(lost)
    )
    assert servers.read_table("lost", "kind address") == [("lost", *ids(lost))]
    servers.check_against_batch()


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(4))
def test_stream_of_a_random_history_with_late_files_ends_with_the_answer_of_the_batch(
    spark, tmp_path, monkeypatch, seed
):
    monkeypatch.setattr("spark_jobs.stream.backlog.MESSAGES_A_FILE", 5)
    servers = Running(spark, tmp_path, monkeypatch, seed)
    queues = [AtRandom(servers, servers.queue(name)) for name in QUEUES]
    for part in range(5):
        servers.cut_off = {"api-2"} if part in (seed % 3, 2) else set()
        for step in range(60):
            servers.rng.choice(queues).step()
            servers.wait(40 * (step % 10 == 0))
        servers.stream()
    for queue in queues:
        queue.drain()
    servers.wait(240)

    assert servers.stream()[1].violations > 0
    servers.check_against_batch()


@pytest.mark.extended
def test_message_that_waited_through_a_crash_is_seen_to_be_overtaken_once_it_is_delivered(servers):
    payments = servers.queue("payments.fifo")
    first, second = servers.send(payments, 2, "g")
    servers.wait(60)
    servers.crash("api-3")
    servers.wait(60)
    servers.consume(payments, second)
    servers.wait(240)
    assert list_examples(servers.stream()[1], "undecided") == ids(second)

    servers.consume(payments, first)
    servers.wait(120)

    assert list_examples(servers.stream()[1], "violation") == ids(second)
    servers.check_against_batch()


@pytest.mark.extended
def test_fifo_messages_whose_deletes_a_crash_took_are_overtaken_once_although_they_close_apart(servers):
    payments = servers.queue("payments.fifo")
    [first], [second] = servers.send(payments, 1, "g"), servers.send(payments, 1, "g")
    servers.wait(60)
    servers.on(1, servers.consume, payments, first)
    servers.record(payments, second)
    servers.on(1, servers.consume, payments, second)
    servers.crash("api-3")
    servers.consume(payments, third := servers.send(payments, 1, "g")[0])
    servers.wait(240)
    assert list_examples(servers.stream()[1], "undecided") == ids(first, third)

    servers.consume(payments, *servers.send(payments, 1, "g"))
    servers.record(payments)
    servers.wait(240)

    assert list_examples(servers.stream()[1], "undecided") == ids(first, second)
    servers.check_against_batch()


@pytest.mark.extended
def test_time_stands_while_a_server_delivers_nothing(servers):
    orders = servers.queue("orders")
    [message] = servers.send(orders, 1)
    servers.wait(60)
    cut_ms, servers.cut_off = servers.clock.now_ms(), {"api-2"}
    servers.on(1, servers.consume, orders, message)
    servers.record(orders)
    servers.wait(600)

    state, statement = servers.stream()
    assert (state, statement.lost, statement.until_ms <= cut_ms) == ("unproven", 0, True)

    servers.cut_off = set()
    servers.wait(30)
    state, statement = servers.stream()
    assert (state, statement.ended, statement.until_ms > cut_ms + 500_000) == ("proven", 1, True)


def test_idle_stream_advances_without_a_batch_and_waits_through_an_outage(servers, monkeypatch, capsys):
    orders, away, seen = servers.queue("orders"), servers.folder / "away", []
    [message] = servers.send(orders, 1)
    servers.wait(180)

    def live():
        for _ in range(3):
            servers.node.received_nothing(orders)
            yield servers.wait(60)
        yield shutil.move(servers.url, away)
        shutil.move(away, servers.url)
        servers.consume(orders, message)
        yield servers.wait(60)
        raise KeyboardInterrupt

    def sleep(_, events=live()):  # noqa: B008
        seen.append((next((servers.output / "states").iterdir()).name, servers.read_gauge("accounted_until_seconds")))
        next(events)

    monkeypatch.setattr("spark_jobs.stream.runner.sleep", sleep)
    with pytest.raises(KeyboardInterrupt):
        servers.open_stream().follow()

    assert [batch for batch, _ in seen] == ["0", "0", "0", "0", "0", "1"]
    assert len({until_s for _, until_s in seen}) == 5
    assert (servers.read_answer()[1].ended, servers.figures["totals"]["empty"]) == (1, 3)
    assert "Trying again" in capsys.readouterr().err


@pytest.mark.extended
def test_crash_of_the_stream_neither_loses_nor_doubles_a_row(servers, monkeypatch):
    orders = servers.queue("orders")
    servers.consume(orders, *(messages := servers.send(orders, 5)))
    servers.wait(120)
    servers.stream()
    servers.receive(orders, messages[0])
    servers.wait(120)

    def crash(*_):
        raise KeyboardInterrupt

    def move_some(source, target, move=files.move):
        crash() if "/out/messages/hour=2" in target else move(source, target)

    for failing in ((StateDirectory, "write_metadata", crash), (files, "move", move_some)):
        with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
            patch.setattr(*failing)
            servers.stream()

    assert servers.stream()[1].text.endswith("5 ended, 0 open, 0 lost. 1 violation: resurrected.")
    servers.check_against_batch()
    with pytest.raises(JobError, match="has read a journal_url"):
        Stream(servers.spark, str(servers.output), Options([servers.url], Delays(0)))
    metadata = servers.output / "states/1/memory.json"
    for text in (metadata.read_text().replace(f'"version":{VERSION}', '"version":99'), "[]", "", None):
        metadata.unlink() if text is None else metadata.write_text(text)
        with pytest.raises(JobError, match="name a new --output"):
            servers.stream()


@pytest.mark.extended
def test_old_hours_go_and_so_does_a_doubt_but_the_record_stays(servers):
    orders = servers.queue("orders")
    servers.wait(60)
    [unended] = servers.on(0, servers.send, orders, 1)
    servers.on(1, servers.consume, orders, unended)
    [unsent] = servers.on(1, servers.send, orders, 1)
    find_file = servers.crash("api-3")
    servers.consume(orders, unsent)
    servers.record(orders)
    servers.wait(240)
    assert servers.stream(keep_ms=1)[0] == "unproven"

    servers.tick(26 * HOUR_S * 1_000)
    servers.consume(orders, *servers.send(orders, 1))
    servers.wait(240)
    state, statement = servers.stream(keep_ms=1)

    assert (state, statement.undecided, judge_window(statement, unsent)) == ("proven", 1, "unproven")
    hours = {name: len(list((servers.output / name).glob("hour=2*"))) for name in ("events", "messages", "verdicts")}
    assert hours == {"events": 1, "messages": 1, "verdicts": 2}

    find_file()  # Its send comes when its delete is forgotten.
    servers.record(orders)
    servers.wait(240)
    assert servers.stream(keep_ms=1)[1].lost == 0


@pytest.mark.extended
def test_journal_without_its_first_files_is_proven_at_any_url(servers, mounted):
    orders = servers.queue("orders")
    [old] = servers.send(orders, 1)
    servers.wait(120)
    shutil.rmtree(next(Path(servers.url).iterdir()))
    servers.wait(30)
    servers.consume(orders, old, *servers.send(orders, 2))
    servers.hidden_short(orders, *servers.send(orders, 1))
    servers.node.record_faults([Fault(kind=CACHE_LOST, from_ms=1, until_ms=servers.clock.now_ms(), shards=None)])
    servers.wait(120)
    servers.url = f"{mounted}/archive"

    Stream(servers.spark, f"{mounted}/out", Options([servers.url], Delays(90_000), True)).catch_up()

    assert servers.read_answer()[0] == "proven"
    servers.check_against_batch()


@pytest.mark.extended
def test_loss_keeps_its_time_through_a_purge_and_a_late_file(servers):
    orders = servers.queue("orders")
    servers.send(orders, 5)
    servers.record(orders)
    servers.wait(120)
    assert servers.stream()[1].lost == 5

    cleared_ms = servers.clock.now_ms()
    servers.record(orders)
    servers.send(orders, 2)
    servers.record(servers.purge(orders))
    servers.cut_off = {"api-2"}
    for _ in range(2):
        servers.wait(300)
        servers.stream()
    servers.cut_off = set()
    servers.wait(60)

    assert servers.stream()[1].text.endswith(" 2 ended, 0 open, 5 lost.")
    servers.check_against_batch()
    assert servers.stream(since_ms=cleared_ms)[0] == "proven"


@pytest.mark.extended
def test_message_is_kept_from_its_end_and_old_records_are_merged(servers, spark):
    orders = servers.queue("orders")
    [old] = servers.send(orders, 1)
    for number in range(3):
        servers.record(orders, old)
        servers.wait(90)
        servers.crash(f"api-{3 + number}")
    servers.tick(80 * HOUR_S * 1_000)
    servers.consume(orders, old)
    servers.wait(120)
    servers.stream()
    servers.receive(orders, old)
    servers.wait(120)

    assert servers.stream()[1].text.endswith(" 1 ended, 0 open, 0 lost. 1 violation: resurrected.")
    assert spark.read.parquet(str(servers.output / "states/1/queues")).count() == 1


@pytest.mark.extended
def test_damaged_address_does_not_stop_the_stream(servers):
    [message] = servers.send(servers.queue("orders"), 1)
    servers.wait(120)
    for path in Path(servers.url).rglob("*.gz"):
        path.write_bytes(gzip.compress(gzip.decompress(path.read_bytes()).replace(message.message_id.encode(), b" ")))

    assert servers.stream()[0] == "unproven"
