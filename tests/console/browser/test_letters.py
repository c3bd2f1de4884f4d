"""An operator finds archived messages and dead letters, and sends them back, also after their source is gone."""

import pytest
from playwright.sync_api import expect

from tests.console.browser.world import ACCOUNT, client, make_queue, own, send
from tests.support.needs import needs

pytestmark = [needs("chromium", "npm"), pytest.mark.extended]


def test_an_archive_is_reached_from_its_source_and_outlives_its_tag(patient, look):
    sqs, eye = client(patient.url), look(base=patient.url)
    make_queue(sqs, "kept")
    url = make_queue(sqs, "billing")
    sqs.tag_queue(QueueUrl=url, Tags={"cqs:archive": "kept"})
    send(sqs, url, ["invoice"])
    (message,) = sqs.receive_message(QueueUrl=url)["Messages"]
    sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])

    page = eye.open(own("billing"))
    page.locator(".tabs").get_by_role("link", name="Archive").click()
    expect(page.get_by_text("It was deleted from billing.")).to_be_visible()
    eye.picture("archive")
    page = eye.open("/")
    expect(page.locator(".figure", has_text="Archived")).to_contain_text("1", timeout=20_000)
    expect(page.locator(".figure", has_text="Ready")).to_contain_text("0")
    expect(page.locator(".figure", has_text="Oldest message")).to_contain_text("–")

    sqs.untag_queue(QueueUrl=url, TagKeys=["cqs:archive"])
    page = eye.open("/dead-letters")
    page.get_by_role("link", name="kept").click()
    page.get_by_role("button", name="Redrive all …").click()
    page.get_by_role("button", name="Redrive 1 message").click()

    assert sqs.receive_message(QueueUrl=url, WaitTimeSeconds=10)["Messages"][0]["Body"] == "invoice"


def test_the_last_dead_letters_are_found_and_moved_after_their_source_is_deleted(patient, look):
    sqs, eye = client(patient.url), look(base=patient.url)
    send(sqs, make_queue(sqs, "dead"), ["early"] * 2_200)
    target = {"deadLetterTargetArn": f"arn:aws:sqs:us-east-1:{ACCOUNT}:dead", "maxReceiveCount": 1}
    url = make_queue(sqs, "late", RedrivePolicy=target)
    make_queue(sqs, "elsewhere")
    make_queue(sqs, "wrong.fifo", FifoQueue="true")
    send(sqs, url, ["late"] * 300)
    for _ in range(70):
        sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, VisibilityTimeout=0)

    page = eye.open(own("dead", "/dead-letters?from=late"))
    expect(page.get_by_text("The 300 matching messages")).to_be_visible()
    sqs.delete_queue(QueueUrl=url)
    page.get_by_role("button", name="Redrive all that match …").click()
    expect(page.get_by_text("300 messages will stay.")).to_be_visible()
    for name, answer in (("wrong.fifo", "must be of the same queue type"), ("elsewhere", "moved to elsewhere")):
        eye.picture("redrive-staying")
        page.get_by_role("textbox", name="Redrive to").fill(name)
        page.get_by_role("button", name="Count again").click()
        expect(page.get_by_text(answer).first).to_be_visible()
    page.get_by_role("button", name="Redrive 300 messages").click()

    expect(page.get_by_text("300 of 300 moved")).to_be_visible(timeout=20_000)
