"""The id of a message that is gone, pasted into a search field, leads to its whole life."""

import json

import pytest
from playwright.sync_api import expect

from tests.console.browser.eye import NARROW
from tests.console.browser.world import ACCOUNT, make_queue, own
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [needs("chromium", "npm"), pytest.mark.extended]


def test_a_purged_dead_letter_is_found_from_its_queue_and_after_that_is_gone(sqs, look, axe):
    dead = make_queue(sqs, "lives-dead")
    redrive = {"deadLetterTargetArn": f"arn:aws:sqs:us-east-1:{ACCOUNT}:lives-dead", "maxReceiveCount": 1}
    source = make_queue(sqs, "lives", RedrivePolicy=json.dumps(redrive))
    sent = sqs.send_message(QueueUrl=source, MessageBody="x")["MessageId"]
    wait_until(lambda: "Messages" not in sqs.receive_message(QueueUrl=source, VisibilityTimeout=0))
    sqs.purge_queue(QueueUrl=dead)
    life, eye = ["Sent", "Received", "Moved", "Queue purged"], look(NARROW)

    for path in (own("lives", "/messages"), own("lives-dead", "/dead-letters"), "/queues"):
        if path == "/queues":
            for url in (source, dead):
                sqs.delete_queue(QueueUrl=url)
        page = eye.open(path)
        field = page.locator("main input[type=search]").first
        field.fill(sent)
        field.press("Enter")
        expect(page.locator(".life strong")).to_have_text(life)

    eye.wait_for_scripts()
    assert not eye.overflow() and not eye.accessibility(axe)
    eye.picture("history")
