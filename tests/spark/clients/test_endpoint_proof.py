"""`python -m spark_jobs.proof --endpoint`, against a running server and through a proxy that plants faults."""

import json
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyarrow import parquet

from cqs.client import Client
from spark_jobs import proof
from tests.sdk.server_process import ServerProcess
from tests.spark.clients.wire import CHANGED, DROPPED, FAULTS, REPEATS, SWALLOWED, SWAPS, faulty_proxy

pytestmark = [pytest.mark.extended, pytest.mark.usefixtures("shared_session")]


@pytest.fixture
def server(tmp_path):
    (tmp_path / "data").mkdir()
    process = ServerProcess(tmp_path / "data", "--journal", "full")
    process.start()
    yield process
    process.stop()


def prove(tmp_path, workload, *arguments):
    """Returns the exit code and the figures."""
    (tmp_path / "load.toml").write_text(f'name = "wire"\n{workload}')
    code = proof.main(["--workload", str(tmp_path / "load.toml"), "--output", str(tmp_path / "out"), *arguments])
    return code, json.loads((tmp_path / "out" / "report.json").read_text())


def count_by_fault(folder):
    found = {fault: Counter() for fault in FAULTS}
    for row in parquet.read_table(folder).to_pylist():
        found[FAULTS[int(row["queue"].removesuffix(".fifo")[-1])]][row["kind"]] += row["amount"]
    return {fault: dict(kinds) for fault, kinds in found.items() if kinds}


def test_each_fault_on_the_wire_is_found_though_the_journal_is_proven(server, tmp_path, capsys):
    workload = f"queues = {len(FAULTS)}\nmessages = 20\nis_fifo = true\nis_two_phase = true\nvisibility_s = 600"
    with faulty_proxy(server.port) as url:
        code, figures = prove(tmp_path, workload, "--endpoint", url, "--journal", str(tmp_path / "data" / "journal"))

    assert (code, figures["view"], figures["views"]["journal"]["verdict"]["state"]) == (1, "clients", "proven")
    assert count_by_fault(tmp_path / "out" / "clients" / "findings") == {
        "swap in a response": {"fifo order": SWAPS},
        "swap responses": {"fifo order": 19},
        "repeat": {"duplicate": REPEATS, "resurrected": REPEATS},
        "drop sends": {"not received": DROPPED},
        "swallow": {"not received": SWALLOWED},
        "change": {"corrupted": CHANGED},
        "invent": {"unexpected": 1},
    }
    assert count_by_fault(tmp_path / "out" / "differences") == {
        "repeat": {"views differ": REPEATS},
        "drop sends": {"views differ": DROPPED},
        "swallow": {"views differ": SWALLOWED},
    }
    output, errors = capsys.readouterr()
    received, lost = 160 - DROPPED - SWALLOWED, DROPPED + SWALLOWED + CHANGED
    assert output.startswith(f"verdict: acknowledged 160 lost {lost} duplicates {REPEATS} ")
    assert f"out-of-order {(SWAPS + 1) / received:.3%}" in output
    assert f"journal: acknowledged {160 - DROPPED} lost 0 duplicates 0 (λ 0) out-of-order 0.000%" in errors
    assert "the views differ: 2 queues out of order only for the clients" in errors


def test_a_running_server_with_other_traffic_is_proven_and_keeps_only_its_own_queue(server, tmp_path):
    workload = "queues = 2\nsenders = 2\nreceivers = 2\nmessages = 30\ntenants = 3"
    with Client(server.url) as client, ThreadPoolExecutor(1) as beside:
        running = beside.submit(send_until_the_report_is_there, client, tmp_path / "out" / "report.json")
        code, figures = prove(
            tmp_path, workload, "--endpoint", server.url, "--journal", str(tmp_path / "data" / "journal")
        )
        running.result()
        left = client.call("ListQueues")["QueueUrls"]

    assert code == 0, figures["verdict"]
    for view in figures["views"].values():
        assert (view["verdict"]["state"], view["totals"]["acknowledged"]) == ("proven", 120)
    assert [url.rpartition("/")[2] for url in left] == ["other"]


def send_until_the_report_is_there(client, report):
    url = client.call("CreateQueue", QueueName="other")["QueueUrl"]
    for _ in range(600):
        client.call("SendMessage", QueueUrl=url, MessageBody="never received")
        if report.exists():
            return
        time.sleep(0.5)


def test_a_server_without_a_journal_is_judged_by_its_clients_alone(server, tmp_path):
    workload = (
        "senders = 2\nreceivers = 2\nmessages = 30\nis_fifo = true\ntenants = 3\nvisibility_s = 2\n"
        "quit_probability = 0.05\ndrop_probability = 0.05"
    )

    code, figures = prove(tmp_path, workload, "--endpoint", server.url)

    assert code == 0, figures["verdict"]
    assert (list(figures["views"]), figures["totals"]["acknowledged"]) == (["clients"], 60)
    assert figures["totals"]["duplicates"] == figures["jepsen"]["duplicated"] > 0
