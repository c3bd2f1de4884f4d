"""Forms in the browser: errors beside their fields, and what a reload does."""

import json
import re
import time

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


def test_a_time_from_a_chart_and_a_word_with_spaces_find_a_message(sqs, eye):
    url = make_queue(sqs, "form-times")
    sqs.send_message(QueueUrl=url, MessageBody="needle")
    page = eye.open(own("form-times"))
    labels = page.wait_for_function("document.querySelector('figure[data-chart]').plot?.axes[0]._values").json_value()
    recent = [time.strftime("%H:%M UTC", time.gmtime(time.time() - 60 * minutes)) for minutes in range(15)]
    assert labels[0] in recent
    plot = page.locator(".plot").first
    plot.hover()
    expect(plot).to_have_attribute("title", re.compile(r":\d\d UTC$"))
    eye.picture("chart-times")
    shown = plot.get_attribute("title")

    eye.open(own("form-times", "/messages?since=7pm"))
    expect(page.locator("#e-since")).to_contain_text("needs a time such as")
    eye.picture("filter-errors")
    page.get_by_label("Arrived since").fill(shown)
    page.get_by_label("Search messages").fill(" needle ")
    page.get_by_role("button", name="Find", exact=True).click()
    expect(page.locator("#rows")).to_contain_text("needle")
    sqs.delete_queue(QueueUrl=url)


def test_a_refusal_keeps_the_text_of_every_form_and_a_typed_policy_is_tested(sqs, eye):
    url = make_queue(sqs, "form-typed")
    eye.expect("422")
    page = eye.open(own("form-typed", "/send"))
    body, lines, names = page.locator("#f-body"), page.locator("#f-lines"), page.locator("[name=attribute_name]")
    body.fill("one\ntwo")
    page.get_by_role("button", name="Attribute").click()
    names.last.fill("colour")
    lines.fill("a\nb")
    page.get_by_label("Group of the lines").fill("a b")
    page.get_by_role("button", name="Send all").click()
    expect(page.locator("#e-lines_group")).to_be_visible()
    expect(body).to_have_value("one\ntwo")
    expect(names.last).to_have_value("colour")
    page.get_by_label("Delay").fill("1 y")
    page.get_by_role("button", name="Send", exact=True).click()
    expect(page.locator("#e-delay")).to_be_visible()
    expect(lines).to_have_value("a\nb")

    eye.open(own("form-typed", "/policy"))
    condition = {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}
    deny = {"Effect": "Deny", "Principal": "*", "Action": "sqs:*", "Resource": "*", "Condition": condition}
    typed, verdict, ask = (
        json.dumps({"Statement": [deny]}),
        page.locator("#verdict"),
        page.get_by_text("Ask", exact=True),
    )
    page.get_by_label("JSON").fill(typed)
    page.get_by_label("Who").fill(ACCOUNT)
    ask.click()
    expect(verdict).to_contain_text("That depends on the call. A condition on aws:SourceIp")
    page.get_by_label("From address").fill("192.0.2.1")
    expect(verdict).to_be_empty()
    ask.click()
    expect(verdict).to_contain_text(re.compile("No.*explicit deny.*It is not saved", re.DOTALL))
    eye.picture("policy-typed")
    page.get_by_label("Label").fill("a b")
    page.get_by_label("Accounts").fill("1")
    page.get_by_role("button", name="Add", exact=True).click()
    expect(page.locator("#e-label")).to_be_visible()
    expect(page.get_by_label("JSON")).to_have_value(typed)

    sent = sqs.send_message(QueueUrl=url, MessageBody="later", DelaySeconds=600)["MessageId"]
    eye.open(own("form-typed", f"/messages/{sent}/edit"))
    expect(page.locator("main")).to_contain_text(re.compile("the order changes.*rest of the original.s delay"))
    eye.picture("resend")
    sqs.delete_queue(QueueUrl=url)
