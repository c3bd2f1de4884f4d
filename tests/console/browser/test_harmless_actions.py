"""A second redrive and the Enter key do no harm to messages, and a page shows a body as it is."""

import re

import pytest
from playwright.sync_api import expect

from tests.console.browser.flash import flash
from tests.console.browser.world import ACCOUNT, make_queue, own, send
from tests.support.needs import needs

pytestmark = [needs("chromium"), pytest.mark.extended]


def test_a_second_redrive_is_refused_and_a_letter_without_a_source_is_named(eye, sqs):
    dead = make_queue(sqs, "twice-dead")
    target = {"deadLetterTargetArn": f"arn:aws:sqs:us-east-1:{ACCOUNT}:twice-dead", "maxReceiveCount": 1}
    url = make_queue(sqs, "twice", RedrivePolicy=target)
    direct = sqs.send_message(QueueUrl=dead, MessageBody="items:\n- one")["MessageId"]
    for _ in range(3):
        send(sqs, url, ["letter"] * 10)
        for _ in range(2):
            sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, VisibilityTimeout=0)

    for told in ("The move has started.", "A redrive of twice-dead is already running"):
        page = eye.open(own("twice-dead", "/redrive?text=letter&rate=1"))
        page.get_by_role("button", name=re.compile(r"Redrive \d+ messages")).click()
        expect(flash(page)).to_contain_text(told)
    eye.open(own("twice-dead"))
    page.get_by_role("link", name="of 30 moved").click()
    page.get_by_role("button", name="Stop", exact=True).click()
    expect(page.locator(".card-head .badge")).to_have_text("stopped", timeout=15_000)

    eye.open(own("twice-dead", "/redrive"))
    page.get_by_role("button", name=re.compile(r"Redrive \d+ messages")).click()
    expect(page.locator("#live .note")).to_contain_text(f"Message {direct} was sent directly", timeout=15_000)
    page.get_by_role("link", name="See what is left").click()
    with page.expect_download() as download:
        page.get_by_role("link", name="downloaded as CSV").click()
    assert "items:\n'- one" in download.value.path().read_text(), "a line must not begin like a formula"
    counts = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
    assert counts["ApproximateNumberOfMessages"] == "30"


def test_enter_hides_beside_hide_and_does_nothing_on_a_checkbox(eye, sqs):
    url = make_queue(sqs, "entered")
    sent = sqs.send_message(QueueUrl=url, MessageBody='{"price":19.90,"price":1}')["MessageId"]
    sqs.receive_message(QueueUrl=url, VisibilityTimeout=600)

    page = eye.open(own("entered", "/messages?state=in_flight"))
    page.locator("input[name=chosen]").check()
    page.locator("input[name=chosen]").press("Enter")
    eye.open(own("entered", f"/messages/{sent}"))
    expect(page.get_by_label("Body", exact=True)).to_have_text('{ "price": 19.90, "price": 1 }')
    page.get_by_label("Hide for").fill("4 d")
    page.get_by_label("Hide for").press("Enter")
    expect(page.locator("#e-for")).to_contain_text("0 s to 12 h is needed. Enter a whole number and its unit")
    page.get_by_label("Hide for").fill("1 h")
    page.get_by_label("Hide for").press("Enter")

    expect(flash(page)).to_have_text("1 message hidden for longer.")
    assert not sqs.receive_message(QueueUrl=url).get("Messages")
