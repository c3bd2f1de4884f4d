"""An open page follows a real `cqs audit stream` of the server's own journal, from its start to its end."""

import re
from contextlib import ExitStack

import pytest
from playwright.sync_api import expect

from deploy.cluster.ports import free_ports
from tests.console.browser.world import client
from tests.sdk.server_process import ServerProcess
from tests.support import launcher
from tests.support.needs import needs

pytestmark = [needs("chromium", "java"), pytest.mark.extended, pytest.mark.timeout(480)]


@pytest.fixture
def audited(tmp_path):
    """A server, and a function that starts its audit and returns that process."""
    (port,) = free_ports(["127.0.0.1"], 1)
    options = "--journal=full", "--journal-file-age=1s", f"--audit-url=http://127.0.0.1:{port}"
    server = ServerProcess(tmp_path / "data", *options)
    stream = launcher.Launched("the audit", tmp_path / "audit.log", AssertionError)

    def start_audit():
        words = server.data_dir / "journal", f"--output={tmp_path}/audit", f"--metrics-port={port}", "--delay-ms=2000"
        stream.spawn([*launcher.CQS, "audit", "stream", *words], cwd=launcher.ROOT, fresh=True)
        running.callback(stream.terminate, 60)
        return stream

    with ExitStack() as running:
        server.start()
        running.callback(server.stop)
        yield server, start_audit


def test_the_console_shows_the_verdict_of_a_running_audit_until_it_stops(audited, look):
    server, start_audit = audited
    sqs = client(server.url)
    url = sqs.create_queue(QueueName="orders")["QueueUrl"]
    for body in "abc":
        sqs.send_message(QueueUrl=url, MessageBody=body)
    [received] = sqs.receive_message(QueueUrl=url)["Messages"]
    sqs.delete_message(QueueUrl=url, ReceiptHandle=received["ReceiptHandle"])
    eye = look(base=server.url)
    page = eye.open("/reports")
    card = page.locator("section", has=page.get_by_role("heading", name="Live audit"))
    expect(card).to_contain_text("No verdict")

    stream = start_audit()

    expect(card.locator(".card-head .badge")).to_have_text("proven", timeout=300_000)
    expect(card.locator(".statement")).to_have_text(re.compile(r"Accounted for until .* 1 ended, 2 open, 0 lost\.$"))
    eye.picture("live-verdict")
    card.get_by_role("link", name=re.compile(r"\d messages?, .*\d open")).first.click()
    expect(card.get_by_role("region", name="Messages of this period")).to_contain_text("orders")
    eye.picture("live-verdict-period")

    assert stream.terminate(60) == 143
    expect(card).to_contain_text("can't be reached")
    expect(card).not_to_contain_text("proven")
    assert "Verdict: proven." in stream.read_log() and "Traceback" not in stream.read_log()
