"""A webhook's life in the browser, with a real sender and receiver."""

import json
from urllib.request import urlopen

import pytest
from playwright.sync_api import expect

from tests.console.browser.eye import NARROW
from tests.console.browser.flash import flash
from tests.console.browser.world import ACCOUNT, client
from tests.support.needs import needs
from tests.support.receiver import Receiver
from tests.support.subscribers import FAILURE, PASSWORD
from tests.support.waiting import wait_until

pytestmark = [needs("chromium", "npm"), pytest.mark.extended]
TOPIC = f"/t/{ACCOUNT}/hooks"


def test_a_webhook_is_subscribed_confirmed_repaired_and_sent_its_kept_copy(server, look, axe):
    sns, eye = client(server.url, "sns"), look()
    arn = sns.create_topic(Name="hooks")["TopicArn"]
    sns.subscribe(TopicArn=arn, Protocol="email", Endpoint="ops@example.org")
    with Receiver(is_confirming=False) as receiver:
        page = eye.open(TOPIC)
        row = page.get_by_role("row").filter(has_text="http://me:****@")
        page.get_by_label("Queue or URL").fill(receiver.url.replace("//", f"//me:{PASSWORD}@") + "/hook")
        page.get_by_label("Delivery policy").fill('{"healthyRetryPolicy": {"minDelayTarget": 3600}}')
        page.get_by_role("button", name="Subscribe").click()
        expect(row).to_contain_text("pending")

        row.get_by_role("link", name="Change").click()
        expect(page.locator(".facts")).to_contain_text("3, after 3600 s each")
        eye.picture("webhook-pending")
        assert eye.accessibility(axe) == []
        page.get_by_role("button", name="Ask again to confirm").click()
        wait_until(lambda: len(receiver.confirmations) == 2)
        urlopen(json.loads(receiver.confirmations[0].body)["SubscribeURL"]).close()

        receiver.answer = lambda _: 503
        sns.publish(TopicArn=arn, Message="waits")
        expect(row).to_contain_text(f"It fails: {FAILURE} 1 waiting")

        row.get_by_role("link", name="Change").click()
        page.get_by_label("Delivery policy").fill('{"healthyRetryPolicy": {"numRetries": 0}}')
        page.get_by_role("button", name="Save", exact=True).click()
        expect(flash(page)).to_have_text("The subscription was saved.")
        sns.publish(TopicArn=arn, Message="kept")
        expect(row).to_contain_text("1 kept")
        phone = look(NARROW)
        phone.open(TOPIC)
        eye.picture("webhook-failing")
        assert (phone.accessibility(axe), phone.overflow(), PASSWORD in page.content()) == ([], "", False)

        receiver.answer = lambda _: 200
        row.get_by_role("link", name="1 kept").click()
        eye.picture("webhook-kept")
        page.get_by_role("button", name="Redrive 1 kept copy").click()
        expect(flash(page)).to_have_text("The move has started.")
        calls = [(call.text, call.status) for call in receiver.wait_for("/hook", 3)]

    sns.delete_topic(TopicArn=arn)
    assert calls == [("waits", 503), ("kept", 503), ("kept", 200)]
    assert PASSWORD not in server.log
