"""AWS's own Lambda emulator and Python runtime. The emulator listens on all addresses, so it runs with the server and
the trigger in a network namespace that has only loopback: this file is also the program that runs there."""

import fcntl
import json
import os
import platform
import socket
import struct
import subprocess
import sys

import pytest

from cqs.client import Client
from cqs.trigger import Mapping, run_until_idle
from tests.sdk import toolchains
from tests.support import needs
from tests.support.waiting import wait_until

ISOLATED = ("unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child")
APP = """
import os, time

def handler(event, context):
    body = event["Records"][0]["body"]
    if body == "exits":
        os._exit(0)
    time.sleep(100 if body == "late" else 0)
    return {"nothing": None, "set": {1}, "large": "x" * 7_000_000, "text": "Task timed out after 1.00 seconds"}[body]
"""
OUTCOMES = dict.fromkeys(["nothing", "text"], "completed") | dict.fromkeys(
    ["raises", "set", "large", "exits", "late"], "failed"
)


@pytest.mark.extended
@needs.needs("unshare")
def test_only_what_the_emulators_handler_has_handled_is_deleted(tmp_path):
    if subprocess.run([*ISOLATED, "true"], check=False).returncode:
        needs.absent("needs a network namespace", "allow user namespaces")
    (tmp_path / "app.py").write_text(APP)
    command = [*ISOLATED, sys.executable, "-m", __name__, str(toolchains.lambda_emulator_folder())]
    environment = os.environ | {"PYTHONPATH": str(toolchains.ROOT)}

    subprocess.run(command, cwd=tmp_path, env=environment, check=True, timeout=200)

    assert json.loads((tmp_path / "outcomes").read_text()) == {body: {one: 1} for body, one in OUTCOMES.items()}


def wait_for_port(port):
    wait_until(lambda: socket.create_connection(("127.0.0.1", port)), 100, ignoring=OSError, pause_s=0.1).close()


def main(folder):
    """Its children end with the namespace."""
    assert os.getpid() == 1
    with socket.socket() as one:
        fcntl.ioctl(one, 0x8914, struct.pack("16sH22x", b"lo", 1))  # SIOCSIFFLAGS, IFF_UP
    emulator = f"{folder}/samcli/local/rapid/aws-lambda-rie-{platform.machine().replace('aarch64', 'arm64')}"
    variables = {"PYTHONPATH": folder, "AWS_LAMBDA_FUNCTION_TIMEOUT": "5"}
    subprocess.Popen([emulator, sys.executable, "-m", "awslambdaric", "app.handler"], env=variables)
    subprocess.Popen([sys.executable, "-m", "cqs", "serve", "--in-memory"])
    wait_for_port(8080)
    wait_for_port(9324)
    outcomes, url = {}, "http://127.0.0.1:8080/2015-03-31/functions/function/invocations"
    with Client(endpoint := "http://127.0.0.1:9324") as client:
        for body in OUTCOMES:
            client.call("SendMessage", QueueUrl=client.create_queue(body), MessageBody=body)
            outcomes[body] = run_until_idle(Mapping(body, url), endpoint=endpoint)
    with open("outcomes", "w") as file:
        json.dump(outcomes, file)


if __name__ == "__main__":
    main(sys.argv[1])
