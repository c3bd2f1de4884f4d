"""Changes that wait, warn or can be undone: the page tells what really happened, without a reload."""

from collections.abc import Iterator
from typing import Any
from urllib.request import urlopen

import pytest
from playwright.sync_api import Page, expect

from tests.console.browser.eye import Eye
from tests.console.browser.flash import flash
from tests.console.browser.world import client, make_queue, own
from tests.integration.process import serving
from tests.support.needs import needs

pytestmark = [needs("chromium"), pytest.mark.extended]


@pytest.fixture
def aging() -> Iterator[str]:
    """The URL of a server whose clock can be advanced."""
    with serving("--testing", "--console") as served:
        yield served.endpoint


def confirm(page: Page, typed: str, button: str) -> None:
    page.get_by_label("to continue").fill(typed)
    page.get_by_role("button", name=button).click()


def test_delayed_changes_show_their_outcome_without_a_reload(eye: Eye, sqs: Any) -> None:
    sqs.send_message(QueueUrl=make_queue(sqs, "late-purged"), MessageBody="x")
    make_queue(sqs, "late-deleted")
    page = eye.open("/queues")
    page.locator("#refresh").select_option("0")

    for _ in range(2):
        confirm(eye.open("/queues/sure?do=purge&chosen=late-purged"), "late-purged", "Purge queue")
    expect(flash(page)).to_contain_text("Only one PurgeQueue operation on late-purged is allowed every 60 seconds.")
    confirm(eye.open("/queues/sure?do=delete&chosen=late-deleted"), "late-deleted", "Delete queue")
    expect(flash(page)).to_have_text("late-deleted will be deleted in 10 seconds.")

    expect(page.locator("#notices")).to_contain_text("Done. late-purged purged.")
    expect(page.locator("#notices")).to_contain_text("Done. late-deleted deleted.")
    expect(page.locator("main")).not_to_contain_text("late-deleted")


def test_a_deletion_warns_is_undone_and_is_logged_for_each_queue(patient, look) -> None:
    sqs, eye = client(patient.url), look(base=patient.url)
    for name in ("q1", "q2", "q3", "q4", "q5", "source"):
        make_queue(sqs, name)
    page = eye.open(own("source", "/settings"))
    for target in ("source", "q4"):
        page.get_by_label("Dead-letter queue", exact=True).fill(target)
        page.get_by_role("button", name="Save", exact=True).click()
        expect(page.get_by_text("is its own dead-letter queue")).to_have_count(int(target == "source"))

    eye.open("/queues/sure?do=delete&all=1&q=q")
    expect(page.locator("main")).to_contain_text("q4 is the dead-letter queue of source.")
    confirm(page, "delete 5 queues", "Delete 5 queues")
    page.locator(".strip", has_text="will be deleted").get_by_role("button", name="Undo").click()
    expect(flash(page)).to_have_text("Cancelled: nothing was done.")

    eye.open("/changes?q=q4")
    expect(page.locator("tbody tr").first).to_contain_text("not deleted, cancelled by local")


def test_a_shorter_retention_is_confirmed_and_undo_says_what_is_gone(aging: str, look) -> None:
    sqs, eye = client(aging), look(base=aging)
    url = make_queue(sqs, "aged")
    sqs.send_message(QueueUrl=url, MessageBody="old")
    urlopen(f"{aging}/_cqs/advance?seconds=300", data=b"", timeout=30).close()
    page = eye.open(own("aged", "/settings"))
    page.get_by_label("Retention").fill("4 m")
    page.get_by_label("Tags").fill("team = a\nstage = b")
    page.get_by_role("button", name="Save", exact=True).click()

    expect(page.locator("main")).to_contain_text("deleted permanently, including those in flight: 1 message now.")
    eye.expect("422")
    page.get_by_role("button", name="Cancel").click()
    expect(page.get_by_label("Retention")).to_have_value("4 m")
    assert "stage" not in sqs.list_queue_tags(QueueUrl=url)["Tags"]
    eye.wait_for_scripts()
    page.get_by_role("button", name="Save", exact=True).click()
    page.get_by_label("to continue").fill("agde")
    page.locator("#typed").evaluate("field => field.form.submit()")  # Only a script disables the button.
    expect(page.locator("#e-typed")).to_contain_text("type 'aged' to continue")
    expect(page.locator("#typed")).to_have_value("agde")
    confirm(page, "aged", "Shorten the retention")
    expect(flash(page)).to_have_text("Saved.")
    assert sqs.list_queue_tags(QueueUrl=url)["Tags"] == {"team": "a", "stage": "b"}
    page.locator(".strip", has_text="aged was changed").get_by_role("button", name="Undo").click()
    expect(flash(page)).to_contain_text("do not come back")


def test_an_open_page_follows_a_pause_a_lost_dead_letter_queue_and_a_restart(patient, look) -> None:
    sqs, eye, other = client(patient.url), look(base=patient.url), look(base=patient.url)
    eye.expect("ERR_", "Failed to fetch")
    url, dead = make_queue(sqs, "orders"), make_queue(sqs, "dead")
    policy = '{"deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:dead", "maxReceiveCount": 3}'
    sqs.set_queue_attributes(QueueUrl=url, Attributes={"RedrivePolicy": policy})
    page = eye.open(own("orders", "/settings"))
    page.get_by_label("Tags").fill("team = a")
    page.get_by_role("button", name="Save", exact=True).click()
    expect(flash(page)).to_have_text("Saved.")
    eye.open(own("orders"))

    other.open(own("orders", "/pause")).locator("main form button").last.click()
    expect(flash(other.page)).to_have_text("orders is paused.")
    other.page.close()
    expect(page.get_by_role("button", name="Resume deliveries")).to_be_visible()
    expect(page.get_by_role("link", name="Pause …")).to_have_count(0)
    page.get_by_role("button", name="Undo").click()
    expect(flash(page)).to_have_text("The settings were restored.")
    sqs.delete_queue(QueueUrl=dead)
    expect(page.locator("main")).to_contain_text("its dead-letter queue is gone")

    confirm(eye.open("/queues/sure?do=delete&chosen=orders"), "orders", "Delete queue")
    expect(flash(page)).to_contain_text("orders will be deleted in")
    eye.wait_for_scripts()
    assert patient.stop() == 0
    patient.start()
    expect(page.locator(".strip", has_text="has restarted")).to_contain_text("will be deleted” was not carried out")
    expect(page.locator("main")).not_to_contain_text("will be deleted")
    expect(page.get_by_role("button", name="Undo")).to_have_count(0)
    eye.picture("restarted")
