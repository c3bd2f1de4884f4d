"""Users and keys in a real browser: passwords, confirmations, warnings, and the test of a policy."""

import boto3
import pytest
from playwright.sync_api import expect

from tests.console.browser.login import log_in
from tests.console.browser.world import ACCOUNT, client
from tests.sdk.server_process import ServerProcess
from tests.support.needs import needs

pytestmark = [needs("chromium"), pytest.mark.extended]

PASSWORD, NEW = "correct horse battery", "a much better password"


@pytest.fixture
def fresh(tmp_path):
    """An open server without users. If requested before `look`, it outlives the pages."""
    running = ServerProcess(tmp_path / "data")
    running.start()
    yield running
    assert running.stop() == 0
    assert "console_failed" not in running.log


def add_user(eye, name, role, password="", account=ACCOUNT):
    page = eye.open("/users")
    page.get_by_label("Name").fill(name)
    page.get_by_label("Role").select_option(role)
    page.get_by_role("textbox", name="Account").fill(account)
    page.get_by_label("Console password").fill(password)
    page.get_by_role("button", name="Add user").click()
    return page


def test_an_administrator_is_told_what_a_change_really_does(fresh, look):
    eye = look(base=fresh.url)
    eye.expect("422")
    client(fresh.url).create_queue(QueueName="orders")
    expect(add_user(eye, "..", "operator").locator("main")).to_contain_text("is not a valid user name")
    page = add_user(eye, "shop", "operator")
    flash = page.locator("main > .note")
    for told in ("shop has a new policy now.", "Nothing had changed."):
        page.get_by_label("Send", exact=True).fill("orders")
        page.get_by_role("button", name="Save policy").click()
        expect(flash).to_contain_text(told)

    page.get_by_role("button", name="New key").click()
    page.get_by_role("button", name="Disable AKIA").click()
    expect(page.locator("main > .note.flight")).to_contain_text("no effect on calls to the API")
    page.get_by_role("link", name="Delete AKIA").click()
    expect(page.get_by_role("button", name="Delete key")).to_be_disabled()
    eye.picture("light-1360/delete-key")
    page.locator("#typed").fill(page.locator("#typed").get_attribute("data-typed"))
    page.get_by_role("button", name="Delete key").click()
    expect(flash).to_contain_text("was deleted permanently.")

    eye.open(f"/q/{ACCOUNT}/orders/policy")
    page.get_by_label("Who").fill("a b")
    page.get_by_label("From address").fill("here")
    page.get_by_role("button", name="Ask").click()
    expect(page.locator(".field-error")).to_contain_text(["Enter a user", "is not an IP address"])
    expect(page.get_by_label("Who")).to_be_focused()
    page.get_by_label("From address").fill("")
    for who, action, answer in (
        ("shop", "SendMessage", "Yes."),
        ("shop", "DeleteQueue", "no identity-based policy allows"),
        ("nobody", "SendMessage", "has no user 'nobody'"),
    ):
        page.get_by_label("Who").fill(who)
        page.get_by_label("Does what").select_option(action)
        page.get_by_role("button", name="Ask").click()
        expect(page.locator("#verdict")).to_contain_text(answer)


def test_a_reader_logs_in_on_an_outdated_page_and_changes_the_password(fresh, look):
    eye = look(base=fresh.url)
    eye.expect("403")
    log_in(add_user(eye, "root", "administrator", PASSWORD), "root", PASSWORD)
    expect(eye.page.locator("h1")).to_have_text("Overview")
    page = add_user(eye, "reader", "read_only", PASSWORD)
    expect(page.locator("h1")).to_have_text("reader")
    page.context.clear_cookies()
    eye.open("/topics")
    page.context.clear_cookies()

    log_in(page, "reader", PASSWORD)
    expect(page.get_by_role("alert")).to_contain_text("This page was out of date")
    log_in(page, "reader", PASSWORD)
    expect(page.locator("h1")).to_have_text("Topics")

    page.locator(".who summary").click()
    eye.picture("light-1360/user-menu")
    page.get_by_role("link", name="Change your password").click()
    page.get_by_label("Current password").fill(PASSWORD)
    page.get_by_label("New password", exact=True).fill(NEW)
    page.get_by_label("Repeat the new password").fill(NEW)
    page.get_by_role("button", name="Change password").click()
    expect(page.get_by_role("status").first).to_contain_text("Your password was changed")
    expect(page.locator("h1")).to_have_text("Overview")


def test_a_search_leads_to_another_account_and_names_a_deleted_user(fresh, look, request):
    eye, other = look(base=fresh.url), "111122223333"
    log_in(add_user(eye, "root", "administrator", PASSWORD), "root", PASSWORD)
    expect(eye.page.locator("h1")).to_have_text("Overview")
    page = add_user(eye, "shop", "operator", account=other)
    page.get_by_label("Create", exact=True).fill("orders")
    page.get_by_label("Send", exact=True).fill("orders")
    page.get_by_role("button", name="Save policy").click()
    expect(page.locator("main > .note")).to_contain_text("shop has a new policy now.")
    page.get_by_role("button", name="New key").click()
    expect(page.locator("dd.secret")).to_have_count(2)
    key, secret = (text.split()[0] for text in page.locator("dd.secret").all_inner_texts())
    page.close()
    assert fresh.stop() == 0
    signed = ServerProcess(fresh.data_dir, "--auth", "signed")  # An open server does not tell senders apart.
    signed.start()
    request.addfinalizer(signed.stop)
    sqs = boto3.Session(key, secret, region_name="us-east-1").client("sqs", endpoint_url=signed.url)
    sent = sqs.send_message(QueueUrl=sqs.create_queue(QueueName="orders")["QueueUrl"], MessageBody="tea")

    eye = look(base=signed.url)
    log_in(eye.open("/"), "root", PASSWORD)
    expect(eye.page.locator("h1")).to_have_text("Overview")
    page = eye.open("/users/shop")
    page.get_by_label("to continue").fill("shop")
    page.get_by_role("button", name="Delete user").click()
    expect(page.locator("h1")).not_to_have_text("shop")
    eye.open(f"/search?id={sent['MessageId']}")
    expect(page.locator("main")).to_contain_text(f"This search covered only the queues of account {ACCOUNT}.")
    page.locator("main").get_by_role("link", name=other).click()
    expect(page.get_by_role("link", name="in orders")).to_be_visible()
    expect(page.locator(".life").first).to_contain_text("by shop (deleted)")
    page.close()


def test_a_trust_is_added_and_removed(fresh, look):
    eye = look(base=fresh.url)
    page = add_user(eye, "billing", "operator")
    page.get_by_label("Issuer").fill("https://token.actions.githubusercontent.com")
    page.get_by_label("Audience").fill("cqs")
    page.get_by_label("Subjects").fill("repo:shop/billing:ref:refs/heads/main\nrepo:shop/tools:*")
    page.get_by_role("button", name="Add trust").click()
    expect(page.locator("main")).to_contain_text(f"arn:aws:iam::{ACCOUNT}:role/billing")
    eye.picture("light-1360/trusts")
    assert (eye.overflow(), eye.find_squeezed()) == ("", [])

    page.get_by_role("button", name="Remove repo:shop/tools:*").click()
    expect(page.get_by_role("region", name="Trusted subjects").get_by_role("button")).to_have_count(1)
