"""Programs that have a web identity token and no key, and get all their settings from the environment.

Each language's program takes a queue's URL. It sends each line of its input, receives it, deletes it, and prints it.

No variable makes an SDK ask for credentials that last less than an hour. So the proxy in front of the servers at first
tells an earlier `Expiration` than the server did. The credentials, and each SDK's decision to renew them, are real.
"""

import re
import signal
import subprocess
import sys
import time
from contextlib import contextmanager
from itertools import count, cycle
from pathlib import Path
from urllib.parse import parse_qs

import pytest
from msgspec.structs import astuple

from cqs.client import Client
from tests.integration.forwarding import start_both
from tests.integration.pair import postgres, settings, start  # noqa: F401 (fixtures)
from tests.integration.process import serving
from tests.sdk.lossy_proxy import LossyProxy
from tests.sdk.toolchains import JAVA_PROGRAM, go_program, java_classes, node_folder, pointed_at
from tests.support import launcher
from tests.support.issuer import AUDIENCE, SUBJECT, Issuer
from tests.support.needs import needs
from tests.support.waiting import wait_until

# ruff: noqa: F811
HERE = Path(__file__).with_name("roles")
BRIEF_S = 4
BOTO3 = [sys.executable, HERE / "echo.py"]
PROGRAMS = [
    pytest.param(lambda: BOTO3, id="python"),
    pytest.param(lambda: ["node", node_folder() / "echo.mjs"], id="javascript", marks=needs("node", "npm")),
    pytest.param(lambda: [go_program(HERE)], id="go", marks=needs("go")),
    pytest.param(lambda: [*JAVA_PROGRAM, java_classes(HERE), "Echo"], id="java", marks=needs("javac", "mvn")),
]
JOBS = """
from pathlib import Path
from cqs.consumer import App

app = App()

@app.task(name="touch")
def touch(name: str) -> None:
    Path(name).touch()
"""


class Balancer(LossyProxy):
    """Passes calls to the servers in turn. `tokens` has the token for which each key id was issued, and `signer` is
    the key id of the last call. Credentials for the token `brief` seem to last BRIEF_S."""

    def __init__(self, servers, brief):
        super().__init__([], lambda number: False)
        self.brief, self.tokens, self.signer = brief, {}, None
        self.use(*servers)

    def use(self, *servers):
        self.ports = cycle(int(one.endpoint.rpartition(":")[2]) for one in servers)

    def edit(self, headers, request, content):
        if signer := re.search(r"Credential=(\w+)", headers.get("Authorization", "")):
            self.signer = signer[1]
        if issued := re.search(rb"<AccessKeyId>(\w+)", content):
            token = self.tokens[issued[1].decode()] = parse_qs(request.decode())["WebIdentityToken"][0]
            if token == self.brief:
                soon = time.strftime("%FT%T", time.gmtime(time.time() + BRIEF_S))
                return re.sub(rb"(?<=<Expiration>).{19}", soon.encode(), content)
        return content


class Workload:
    """The token file of a role, the flags of a server that trusts it, and the programs that use it."""

    def __init__(self, issuer, folder):
        self._issuer, self._numbers, self.folder = issuer, count(), folder
        self.replace_token()
        (users := folder / "users.toml").write_text(f"""[[user]]
            name = "billing"
            role = "operator"
            full_access = true
            trust = [{{ issuer = "{issuer.url}", audience = "{AUDIENCE}", subjects = ["{SUBJECT}"] }}]""")
        users.chmod(0o600)
        self.flags = "--auth", "signed", "--users-file", str(users), "--oidc-issuers", issuer.url

    def replace_token(self):
        self.token = self._issuer.mint(jti=str(next(self._numbers)))
        (self.folder / "new").write_text(self.token)
        (self.folder / "new").replace(self.folder / "token")

    def build_environ(self, endpoint):
        return {name: value for name, value in pointed_at(endpoint).items() if "_ACCESS_KEY" not in name} | {
            "AWS_ROLE_ARN": "arn:aws:iam::000000000000:role/billing",
            "AWS_WEB_IDENTITY_TOKEN_FILE": str(self.folder / "token"),
            "AWS_MAX_ATTEMPTS": "20",
        }

    def run_cqs(self, endpoint, *words):
        options = {"env": self.build_environ(endpoint), "capture_output": True, "text": True}
        return launcher.run([*launcher.CQS, *words], **options)

    @contextmanager
    def run(self, endpoint, *command):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        with subprocess.Popen(command, env=self.build_environ(endpoint), cwd=self.folder, **pipes) as program:
            try:
                yield program
            finally:
                program.kill()

    @contextmanager
    def renew(self, servers, command):
        """Runs a program until it signs with credentials for a second token. Yields the proxy, and a function that
        passes one more message."""

        def echo():
            word = f"word-{next(self._numbers)}\n"
            print(word, end="", file=program.stdin, flush=True)
            assert program.stdout.readline() == word
            return proxy.tokens[proxy.signer]

        with Balancer(servers, self.token) as proxy:
            created = self.run_cqs(servers[0].endpoint, "create", "orders")
            assert created.returncode == 0, created.stderr
            with self.run(proxy.url, *command, f"{proxy.url}/000000000000/orders") as program:
                assert echo() == self.token
                self.replace_token()
                wait_until(lambda: echo() == self.token)
                yield proxy, echo


@pytest.fixture
def workload(tmp_path_factory):
    with Issuer() as issuer:
        yield Workload(issuer, tmp_path_factory.mktemp("workload"))


@pytest.fixture
def server(workload, tmp_path):
    with serving(*workload.flags, CQS_DATA_DIR=str(tmp_path)) as served:
        yield served


def test_boto3_renews_its_credentials(workload, server):
    with workload.renew([server], BOTO3) as (proxy, _):
        assert proxy.signer.startswith("ASIA")


@pytest.mark.extended
@pytest.mark.timeout(600)
@needs("pg_ctlcluster")
@pytest.mark.parametrize("build_command", PROGRAMS)
def test_an_sdk_works_through_a_renewal_and_a_takeover(workload, start, build_command):
    command = build_command()
    first, second = start_both(start, "--pair-lease", "2s", *workload.flags)
    with workload.renew([first, second], command) as (proxy, echo):
        before = proxy.signer
        proxy.use(second)
        first.stop(signal.SIGKILL)
        echo()
        assert proxy.signer == before


@pytest.mark.slow
def test_a_worker_and_its_producer_renew_their_credentials(workload, server):
    (workload.folder / "jobs.py").write_text(JOBS)
    produce = "import sys, jobs\nfor line in sys.stdin: jobs.touch.enqueue_sync(line.strip())"
    with (
        Balancer([server], workload.token) as proxy,
        workload.run(proxy.url, *launcher.CQS, "work", "jobs:app"),
        workload.run(proxy.url, sys.executable, "-c", produce) as producer,
    ):
        for name in ("before", "after"):
            print(name, file=producer.stdin, flush=True)
            wait_until((workload.folder / name).exists)
            if name == "before":
                workload.replace_token()
                time.sleep(BRIEF_S)
        wait_until(lambda: list(proxy.tokens.values()).count(workload.token) >= 2)


def test_the_client_takes_a_session_token_from_the_environment(workload, server):
    environ = workload.build_environ(server.endpoint)
    with Client(environ=environ) as client:
        url, keys = client.create_queue("orders"), client._settings.role.keys
    names = "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"
    with Client(server.endpoint, environ=dict(zip(names, astuple(keys), strict=True))) as client:
        assert client.get_queue_url("orders") == url


def test_a_command_says_why_its_token_is_refused(workload, server):
    (workload.folder / "token").write_text("nonsense")
    done = workload.run_cqs(server.endpoint, "ls")
    assert done.returncode == 1
    assert "the role arn:aws:iam::000000000000:role/billing can't be assumed: " in done.stderr
