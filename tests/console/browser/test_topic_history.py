"""A topic's history in the browser: it is switched on, searched, replayed and deleted."""

import pytest
from playwright.sync_api import expect

from tests.console.browser.eye import NARROW
from tests.console.browser.flash import flash
from tests.console.browser.world import ACCOUNT, client
from tests.support.needs import needs

pytestmark = [needs("chromium", "npm"), pytest.mark.extended]
TOPIC = f"/t/{ACCOUNT}/news"


def test_a_history_is_kept_searched_replayed_and_deleted(server, look, axe):
    sns, sqs, eye, phone = client(server.url, "sns"), client(server.url, "sqs"), look(), look(NARROW)
    arn, url = sns.create_topic(Name="news")["TopicArn"], sqs.create_queue(QueueName="late")["QueueUrl"]
    page = eye.open(TOPIC)

    def check(name):
        eye.picture(f"topic-history-{name}")
        phone.open(page.url.partition("/ADMIN")[2])
        assert (eye.accessibility(axe), phone.overflow()) == ([], "")

    page.get_by_role("link", name="Keep a history").click()
    page.get_by_role("button", name="Keep a history").click()
    expect(flash(page)).to_have_text("The topic keeps its messages for 7 d.")
    for body in ("sunny", "rainy"):
        sns.publish(TopicArn=arn, Message=body, Subject="Weather")

    page.get_by_label("Queue or URL").fill("late")
    page.get_by_label("And give it the last").fill("1h")
    page.get_by_role("button", name="Subscribe").click()
    expect(page.get_by_role("row").filter(has_text="late")).to_contain_text("replay completed")
    check("topic")

    page.get_by_role("link", name="Search the history").click()
    page.get_by_label("Search messages").fill("rainy")
    page.get_by_role("button", name="Find", exact=True).click()
    expect(page.locator("tbody tr")).to_have_count(1)
    check("search")
    page.get_by_role("link", name="rainy").click()
    expect(page.get_by_label("Body", exact=True)).to_have_text("rainy")
    check("message")

    eye.open(TOPIC).get_by_role("link", name="Change", exact=True).click()
    page.get_by_role("link", name="Replay a range of time").click()
    page.get_by_label("Published since").fill("10m")
    page.get_by_role("button", name="Count the messages").click()
    expect(page.locator("#replay")).to_be_visible()
    check("replay")
    page.get_by_role("button", name="Replay 2 messages").click()
    expect(page.get_by_role("heading", name="2 of 2 handled")).to_be_visible()
    check("move")
    held = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["ApproximateNumberOfMessages"])["Attributes"]
    assert held == {"ApproximateNumberOfMessages": "4"}

    eye.open(TOPIC).get_by_role("link", name="Switch off").click()
    page.get_by_label("to continue").fill("news")
    page.get_by_role("button", name="Delete the history").click()
    expect(flash(page)).to_have_text("The history was switched off and deleted.")
    sns.delete_topic(TopicArn=arn)
    sqs.delete_queue(QueueUrl=url)
