"""kombu's fanout exchanges, which are SNS topics. The server enforces policies, so a message arrives only if the policy
that kombu gives a queue lets the topic in."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.integration.signed import KEYS, signed_server
from tests.sdk.toolchains import pointed_at

pytestmark = pytest.mark.extended

PROGRAM = Path(__file__).with_name("kombu_fanout.py")
SENT = [{"number": number, "text": "h\u00e9llo <&>"} for number in range(12)]


@pytest.fixture(scope="module")
def broadcast(tmp_path_factory):
    with signed_server(tmp_path_factory.mktemp("kombu"), "enforced") as server:

        def run(suffix):
            command = [sys.executable, PROGRAM, server.endpoint.removeprefix("http://"), suffix, str(len(SENT))]
            environment = pointed_at(server.endpoint, *KEYS["alice"])
            done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)
            assert done.returncode == 0, done.stderr
            return json.loads(done.stdout)

        yield run


def test_each_consumer_gets_the_broadcast_also_after_declaring_everything_again(broadcast):
    for _ in range(2):
        got = broadcast("")
        assert {name: sorted(bodies, key=SENT.index) for name, bodies in got.items()} == {"one": SENT, "two": SENT}


def test_each_consumer_gets_a_fifo_broadcast_in_order(broadcast):
    assert broadcast(".fifo") == {"one": SENT, "two": SENT}
