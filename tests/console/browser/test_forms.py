"""Forms in the browser: errors beside their fields, and what a reload does."""

import pytest
from playwright.sync_api import expect

from tests.console.browser.eye import PHONE
from tests.console.browser.flash import flash
from tests.console.browser.world import ACCOUNT, client, make_queue, own
from tests.support.needs import needs

pytestmark = [needs("chromium", "npm"), pytest.mark.extended]


def count(sqs, url):
    name = "ApproximateNumberOfMessages"
    return int(sqs.get_queue_attributes(QueueUrl=url, AttributeNames=[name])["Attributes"][name])


def test_a_phone_shows_the_first_wrong_field_and_a_conflict_is_saved_again(sqs, look, axe):
    eye, url = look(PHONE), make_queue(sqs, "form-settings")
    eye.expect("422")
    page = eye.open(own("form-settings", "/settings"))
    receives, key = page.get_by_label("Maximum receives"), page.get_by_label("KMS key id")
    save, delay = page.get_by_role("button", name="Save", exact=True), page.locator("#f-delay_ms")
    receives.fill("3")
    key.fill("alias/x")
    save.click()

    expect(receives).to_be_focused()
    expect(page.locator("#e-receive_count_max")).to_be_in_viewport()
    expect(key).to_have_attribute("aria-invalid", "true")
    expect(key).to_have_value("alias/x")
    eye.picture("form-errors")
    assert (eye.accessibility(axe), eye.overflow()) == ([], "")

    eye.wait_for_scripts()
    page.reload()
    expect(page.locator(".field-error")).to_have_count(0)
    receives.fill("")
    key.fill("")
    delay.fill("9 s")
    sqs.set_queue_attributes(QueueUrl=url, Attributes={"DelaySeconds": "5"})
    save.click()
    expect(page.locator("#e-delay_ms")).to_contain_text("is now “5 s”")
    save.click()
    expect(flash(page)).to_have_text("Saved.")
    expect(delay).to_have_value("9 s")
    sqs.delete_queue(QueueUrl=url)


def test_duplicates_are_counted_and_a_reload_publishes_nothing(server, sqs, eye):
    url = make_queue(sqs, "form-line.fifo", FifoQueue="true", ContentBasedDeduplication="true")
    page = eye.open(own("form-line.fifo", "/send"))
    page.get_by_label("One message per line").fill("a\na\na")
    page.get_by_label("Group of the lines").fill("g")
    page.get_by_role("button", name="Send all").click()
    expect(flash(page)).to_contain_text("1 message sent. 2 were not stored")

    sns = client(server.url, "sns")
    arn = sns.create_topic(Name="form-news.fifo", Attributes={"FifoTopic": "true"})["TopicArn"]
    sns.subscribe(TopicArn=arn, Protocol="sqs", Endpoint=f"arn:aws:sqs:us-east-1:{ACCOUNT}:form-line.fifo")
    eye.open(f"/t/{ACCOUNT}/form-news.fifo/publish")
    page.get_by_label("Message", exact=True).fill("news")
    page.get_by_label("Message group").fill("g")
    page.get_by_role("button", name="Publish", exact=True).click()
    expect(flash(page)).to_contain_text("1 of 1 copy delivered.")
    page.reload()

    expect(page.get_by_role("region", name="Copies")).to_contain_text("delivered")
    assert count(sqs, url) == 2
    sns.delete_topic(TopicArn=arn)
    sqs.delete_queue(QueueUrl=url)
