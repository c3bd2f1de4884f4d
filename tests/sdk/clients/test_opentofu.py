"""OpenTofu with the AWS provider manages a stack of queues. The provider waits for each change to settle, so this takes
minutes, with little CPU."""

from __future__ import annotations

import shutil
import subprocess

import pytest

from tests.needs import absent
from tests.sdk.toolchains import OPENTOFU, opentofu_folder, pointed_at

pytestmark = pytest.mark.extended


@pytest.fixture
def tofu(server, tmp_path):
    """Runs a command, which must succeed, and returns its output. The provider comes from a local mirror."""
    if shutil.which("micromamba") is None:
        absent("needs micromamba", "install it from https://mamba.readthedocs.io")
    folder = opentofu_folder()
    shutil.copy(OPENTOFU / "main.tf", tmp_path)
    mirror = f'provider_installation {{\n  filesystem_mirror {{\n    path = "{folder / "plugins"}"\n  }}\n}}\n'
    (tmp_path / "tofurc").write_text(mirror)
    environment = pointed_at(server.url) | {
        "CHECKPOINT_DISABLE": "1",
        "TF_CLI_CONFIG_FILE": str(tmp_path / "tofurc"),
        "TF_INPUT": "0",
        "TF_VAR_endpoint": server.url,
    }

    def run(name, *arguments):
        command = [folder / "bin" / "tofu", name, "-no-color", *arguments]
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=400)
        print(done.stdout)
        assert done.returncode == 0, done.stderr
        return done.stdout

    return run


@pytest.mark.timeout(900)
def test_stack_is_applied_has_an_empty_second_plan_and_is_destroyed(tofu, json_client):
    def list_queues():
        urls = json_client().list_queues(QueueNamePrefix="tofu-").get("QueueUrls", [])
        return [url.rpartition("/")[2] for url in urls]

    tofu("init")
    tofu("apply", "-auto-approve")
    assert list_queues() == ["tofu-dead", "tofu-orders", "tofu-payments.fifo"]
    assert tofu("output", "-raw", "arn") == "arn:aws:sqs:eu-west-2:000000000000:tofu-orders"

    assert "No changes." in tofu("plan", "-detailed-exitcode")

    tofu("destroy", "-auto-approve")
    assert list_queues() == []
