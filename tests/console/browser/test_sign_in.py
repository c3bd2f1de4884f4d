"""Signing in through a real OpenID Connect provider, which is another site than the console."""

import subprocess
from pathlib import Path

import pytest
from playwright.sync_api import expect

from deploy.cluster.ports import free_ports
from deploy.cluster.process import is_answering
from tests.console.browser.world import client
from tests.sdk.server_process import ServerProcess
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [needs("chromium"), pytest.mark.extended]

SECRET = "a secret: 100 %"


@pytest.fixture
def federated(tmp_path, node_packages):
    """A server, and its provider's URL."""
    (port,) = free_ports(["127.0.0.1"], 1)
    issuer, secret = f"http://localhost:{port}", tmp_path / "secret"
    secret.write_text(SECRET + "\n")
    options = f"--console-oidc-issuer {issuer} --console-oidc-client-id cqs --console-oidc-roles platform=administrator"
    server = ServerProcess(tmp_path / "data", *options.split(), "--console-oidc-client-secret-file", str(secret))
    script = Path(__file__).with_name("npm").joinpath("provider.mjs").read_text()
    command = ["node", "--input-type=module", "--eval", script, str(port), f"{server.url}/ADMIN/login/callback"]
    with subprocess.Popen(command, cwd=node_packages) as provider:
        try:
            server.start()
            wait_until(lambda: is_answering(f"http://127.0.0.1:{port}/.well-known/openid-configuration"))
            yield server, issuer
        finally:
            provider.kill()
            status = server.stop()
    assert status == 0
    assert "console_failed" not in server.log
    assert SECRET not in server.log


def test_a_person_signs_in_and_out_and_a_stranger_is_refused(federated, look, axe):
    server, issuer = federated
    client(server.url).create_queue(QueueName="orders")

    def sign_in(name):
        eye = look(base=server.url)
        eye.expect(issuer, "403")
        page = eye.open("/queues")
        assert not eye.accessibility(axe)
        eye.picture("sign-in")
        page.get_by_role("link", name="Sign in with localhost").click()
        page.get_by_label("Name").fill(name)
        page.get_by_role("button", name="Continue").click()
        return eye, page

    eye, page = sign_in("mallory")
    expect(page.get_by_role("alert")).to_contain_text("oidc:mallory, but none of your groups has access")
    eye.picture("sign-in-refused")

    eye, page = sign_in("alice")
    expect(page.get_by_role("link", name="orders")).to_be_visible()

    page.goto(f"{issuer}/jwks")
    page.evaluate("url => { location.href = url }", f"{server.url}/ADMIN/changes")  # A link from another site.
    expect(page.get_by_role("row").filter(has_text="oidc:alice")).to_contain_text("subject alice")

    server.stop()
    server.start()
    eye.expect(issuer, "ERR_CONNECTION", "Failed to fetch")
    eye.open("/").locator(".who summary").click()
    page.get_by_role("button", name="Log out", exact=True).click()
    expect(page.get_by_role("link", name="Sign in with localhost")).to_be_visible()
