"""The consumers and the metric series of a queue in the browser, with an unchanged SDK."""

import boto3
import pytest
from botocore.config import Config
from playwright.sync_api import expect

from tests.console.browser.eye import NARROW
from tests.console.browser.world import ACCOUNT, client, make_queue, send
from tests.sdk.server_process import ServerProcess
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [needs("chromium", "npm"), pytest.mark.extended]


def test_the_tab_tells_two_releases_apart_and_a_message_names_its_holder(server, sqs, look, axe):
    url, eye = make_queue(sqs, "invoices", VisibilityTimeout=600), look()
    keys = {"aws_access_key_id": ACCOUNT, "aws_secret_access_key": "any"}
    for name in ("billing-1.9", "billing-2.0"):
        own = boto3.client("sqs", "us-east-1", endpoint_url=server.url, config=Config(user_agent_appid=name), **keys)
        sqs.send_message(QueueUrl=url, MessageBody="job")
        (message,) = own.receive_message(QueueUrl=url)["Messages"]
        if name == "billing-1.9":
            own.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])

    page = eye.open(f"/q/{ACCOUNT}/invoices")
    page.get_by_role("link", name="Consumers", exact=True).click()

    for name, held in (("billing-1.9", "0"), ("billing-2.0", "1")):
        cells = page.get_by_role("row").filter(has_text=name).get_by_role("cell")
        expect(cells).to_contain_text(["127.0.0.1", name, "Boto3/"])
        expect(cells.last).to_have_text(held)
        expect(cells.last).to_be_in_viewport(ratio=0.95)
    assert eye.accessibility(axe) == []
    eye.picture("consumers")
    narrow = look(size=NARROW)
    narrow.open(f"/q/{ACCOUNT}/invoices/consumers")
    assert not narrow.overflow()
    page = eye.open(f"/q/{ACCOUNT}/invoices/messages/{message['MessageId']}")
    expect(page.get_by_text("a client at 127.0.0.1 (billing-2.0, Boto3/")).to_be_visible()
    sqs.delete_queue(QueueUrl=url)


@pytest.fixture
def crowded(tmp_path):
    """A server whose two metric series belong to queues that hold one message each."""
    running = ServerProcess(tmp_path / "data", "--queue-series", "2")
    running.start()
    sqs = client(running.url)
    for number in range(5):
        send(sqs, make_queue(sqs, f"reply-{number}"), ["reply"])
    yield running
    assert running.stop() == 0, running.log


def test_a_deep_queue_takes_the_chart_of_a_light_one(crowded, look):
    sqs, eye = client(crowded.url), look(base=crowded.url)
    url = make_queue(sqs, "deep")
    page = eye.open(f"/q/{ACCOUNT}/deep")
    chart = page.locator("#chart-queue-depth")

    def read_depths():
        _, *lines = page.request.get(crowded.url + chart.get_attribute("data-chart")).json()["data"]
        return {depth for line in lines for depth in line}

    assert read_depths() == {None}
    send(sqs, url, ["job"] * 300)

    wait_until(lambda: 300 in read_depths(), pause_s=0.5)
    page.reload()
    expect(chart.locator("canvas")).to_be_visible()
