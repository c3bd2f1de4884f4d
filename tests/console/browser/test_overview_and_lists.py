"""The overview leads to every alarm, lists keep their filters after an action, and a phone shows their rows whole."""

import json
import re

import pytest
from playwright.sync_api import expect

from tests.console.browser.eye import PICTURES
from tests.console.browser.world import ACCOUNT, client, make_queue, own, send
from tests.sdk.server_process import ServerProcess
from tests.support.needs import needs

pytestmark = [needs("chromium", "npm"), pytest.mark.extended]
SMALL_PHONE = (375, 740)
FIND_COVERED = """() => [...document.querySelectorAll("td.reason")].filter(cell => {
    const text = cell.getBoundingClientRect(), own = cell.parentNode.querySelector(".actions").getBoundingClientRect();
    const overlaps = own.left < text.right - 1 && own.top < text.bottom - 1 && own.bottom > text.top + 1;
    return overlaps || text.right > document.documentElement.clientWidth;
}).map(cell => cell.textContent)"""
FIND_RUN_IN = """() => [...document.querySelectorAll("dt")].filter(term => {
    const label = term.getBoundingClientRect(), value = term.nextElementSibling.getBoundingClientRect();
    return value.top < label.bottom - 1 && value.left < label.right + 4;
}).map(term => term.textContent)"""


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    """The URL of a server with 14 dead-letter queues that hold messages, dead jobs, and messages in flight."""
    server = ServerProcess(tmp_path_factory.mktemp("overview") / "data")
    server.start()
    try:
        sqs = client(server.url)
        for number in range(14):
            make_queue(sqs, f"dead-{number}")
            target = {"deadLetterTargetArn": f"arn:aws:sqs:us-east-1:{ACCOUNT}:dead-{number}", "maxReceiveCount": 1}
            url = make_queue(sqs, f"orders-{number}", RedrivePolicy=target)
            error = {"error": {"DataType": "String", "StringValue": "ConnectionError: the mail server refused it"}}
            sqs.send_message(QueueUrl=url, MessageBody=json.dumps({"task": "shop.send_mail"}), MessageAttributes=error)
            for _ in range(2):
                sqs.receive_message(QueueUrl=url, VisibilityTimeout=0)
        url = make_queue(sqs, "busy")
        send(sqs, url, ["red 1", "red 2", "blue"])
        sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, VisibilityTimeout=600)
        sqs.send_message(QueueUrl=url, MessageBody="later", DelaySeconds=900)
        yield server.url
    finally:
        assert server.stop() == 0, server.log


def test_a_phone_shows_labels_apart_from_their_values_and_errors_clear_of_buttons(base, look):
    eye = look(SMALL_PHONE, base=base)
    for name, path in (("overview", "/"), ("queue", own("busy")), ("groups", own("dead-0", "/dead-letters"))):
        page = eye.open(path)
        PICTURES.mkdir(parents=True, exist_ok=True)
        page.screenshot(path=PICTURES / f"small-phone-{name}.png")

        assert (page.evaluate(FIND_RUN_IN), page.evaluate(FIND_COVERED), eye.overflow()) == ([], [], "")
    expect(page.get_by_role("link", name="Retry group")).to_be_visible()
    page.get_by_role("region", name="Groups").screenshot(path=PICTURES / "small-phone-groups.png")


def test_the_overview_leads_to_all_alarms_and_counts_delayed_messages(base, look):
    page = look(base=base).open("/")

    page.get_by_role("link", name=re.compile(r"Show \d+ more")).click()

    expect(page.get_by_role("link", name="Handle them")).to_have_count(14)
    expect(page.get_by_role("row", name="busy").locator(".delayed")).to_have_text("1")


def test_lists_keep_their_filter_and_order_after_an_action(base, look):
    eye = look(base=base)
    page = eye.open("/queues?sort=name")
    page.get_by_label("Name contains").fill("orders-13")
    page.keyboard.press("Enter")
    expect(page.locator("input[name=chosen]")).to_have_count(1)
    listed = page.url
    assert "sort=name" in listed
    eye.wait_for_scripts()
    page.get_by_label("Select orders-13").check()
    page.get_by_role("button", name="Purge").click()
    page.locator("input[name=typed]").fill("orders-13")
    page.get_by_role("button", name="Purge queue").click()
    expect(page).to_have_url(listed)

    listed = eye.open(own("busy", "/messages?state=in_flight&text=red")).url
    page.get_by_role("link", name="red 1").click()
    page.get_by_role("button", name="Delete", exact=True).click()
    expect(page).to_have_url(listed)
