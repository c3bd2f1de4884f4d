"""A server as containers meet it: `localhost` may be either address, and a volume is given to a group."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.integration.process import ROOT, refused, serving, serving_by
from tests.support.needs import absent, needs

pytestmark = pytest.mark.slow
GROUP = 4_000


@pytest.mark.usefixtures("ipv6")
def test_the_default_server_answers_on_both_loopback_addresses_and_counts_as_local():
    with serving("--in-memory") as server:
        started, port = server.lines[-1], server.endpoint.rpartition(":")[2]
        for host in ("127.0.0.1", "[::1]"):
            server.endpoint = f"http://{host}:{port}"
            assert server.get("/health")[0] == server.get("/ADMIN/")[0] == 200
            assert server.call("CreateQueue", QueueName="q")["QueueUrl"].startswith(f"{server.endpoint}/")

    assert (started["endpoint"], started["access"]) == (f"http://127.0.0.1:{port}", "this machine or container only")


def give_to_group(folder):
    subprocess.run(["chmod", "-R", "g+rwX", folder], check=True)


def test_a_folder_that_its_group_may_use_is_served_but_not_with_a_key_that_the_world_can_read(tmp_path):
    flags = "--data-dir", str(tmp_path), "--encrypt-messages"
    with serving(*flags) as server:
        server.call("SendMessage", QueueUrl=server.call("CreateQueue", QueueName="q")["QueueUrl"], MessageBody="a")
        server.stop()
    give_to_group(tmp_path)

    with serving(*flags) as server:
        server.consume(f"{server.endpoint}/000000000000/q", 1)
        server.stop()
    (tmp_path / "master.key").chmod(0o664)

    code, error = refused("--port", "0", *flags)
    assert code and "master_key: others may read or change" in error


@pytest.fixture
def volume():
    """A folder of GROUP. Other users can't enter pytest's folders."""
    if os.geteuid():
        absent("needs to change its user id", "make test-slow as root")
    folder = Path(tempfile.mkdtemp(prefix="cqs-volume-"))
    os.chown(folder, 0, GROUP)
    folder.chmod(0o2770)
    yield folder
    shutil.rmtree(folder)


def run_as(user, *words):
    """The user may read everything, since Python may be in root's home."""
    rights = "--clear-groups", "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"
    return ["setpriv", f"--reuid={user}", f"--regid={GROUP}", *rights, sys.executable, "-m", "cqs", *map(str, words)]


@needs("setpriv")
def test_a_new_user_of_the_group_serves_and_backs_up_what_a_killed_server_left(volume):
    data = "--data-dir", volume / "data"
    for number, user in enumerate((4_001, 4_002), 1):
        words = run_as(user, "serve", "--port", 0, "--encrypt-messages", *data)
        with serving_by(words, ROOT, dict(os.environ), fresh=True) as server:
            url = server.call("CreateQueue", QueueName="q")["QueueUrl"]
            server.call("SendMessage", QueueUrl=url, MessageBody="a")
            subprocess.run(run_as(user, "backup", volume / "backup.db", *data), cwd=ROOT, check=True)
            assert json.loads(server.get("/ready")[1])["status"] == "ok"
            if number == 2:
                server.consume(url, 2)
        give_to_group(volume)
