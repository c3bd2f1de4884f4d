"""The commands and files of docs/guides/pair.md, as printed. Only addresses, paths and the secrets are filled in."""

import os
import re
import shutil
import ssl
import subprocess
import sys
import textwrap
from contextlib import closing, contextmanager, suppress
from http.client import HTTPSConnection
from pathlib import Path

import boto3
import botocore.config
import pytest

from deploy.cluster.ports import free_ports
from deploy.pair.postgres import ReplicatedPostgres
from tests.compat.server import export
from tests.integration.certificates import make_certificate
from tests.integration.process import ROOT, serving_by
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [needs("pg_ctlcluster", "/usr/sbin/haproxy"), pytest.mark.extended]
PAGE = (ROOT / "docs/guides/pair.md").read_text()
CLIENT = "127.0.0.7"
"""Not the balancer's address."""


def find_block(beginning):
    blocks = map(textwrap.dedent, re.findall(r"```\w*\n(.*?) *```", PAGE, re.DOTALL))
    (block,) = (one for one in blocks if one.startswith(beginning))
    return block


def find_command(beginning):
    (command,) = re.findall(f"`({beginning}[^`]*)`", PAGE)
    return command


class Reader:
    """Follows the guide in `folder`, which stands for /etc/cqs and has a directory for each server's machine."""

    def __init__(self, folder, database, is_shared):
        self.folder, self._database, self._is_shared = folder, database, is_shared
        self.front, *self.ports = free_ports(["127.0.0.1"], 3)
        self.environment = {
            "PATH": f"{folder}:{os.defpath}",
            "HOME": str(folder),
            "PYTHONPATH": str(ROOT),
            "AWS_CA_BUNDLE": f"{folder}/ca.pem",
        }
        self._secrets = {}
        (folder / "cqs").write_text(f'#!/bin/sh\nexec {sys.executable} -m cqs "$@"\n')
        (folder / "cqs").chmod(0o700)
        self.run(find_block("openssl req").replace("DNS:queue1", "IP:127.0.0.1"))
        shutil.copy(database.folder / "cert.pem", folder / "db-ca.pem")
        (folder / "balancer.pem").write_text((folder / "cert.pem").read_text() + (folder / "key.pem").read_text())
        self.environment["PGPASSWORD"] = password = self.run(find_command("openssl rand -hex")).strip()
        self._secrets = {
            "PASSWORD_HERE": password,
            "MASTER_KEY_HERE": self.run(find_command("openssl rand -base64")).strip(),
        }
        for machine, port in enumerate(self.ports):
            settings = find_block("postgres =").replace("queue1", f"queue{machine + 1}")
            (folder / f"{machine}.toml").touch(0o600)
            (folder / f"{machine}.toml").write_text(f"{self.fill_in(settings, machine)}port = {port}\n")

    def fill_in(self, text, machine=0):
        replica, primary = (f"127.0.0.1:{one.port}" for one in (self._database.standby, self._database.primary))
        for shown, real in {
            "db1,db2/cqs": f"{replica},{primary}/{'shop' if self._is_shared else 'cqs'}",
            "/etc/cqs.toml": f"{self.folder}/{machine}.toml",
            "/etc/cqs/": f"{self.folder}/",
            "/var/lib/cqs": f"{self.folder}/{machine}",
            "/opt/cqs/bin/": f"{self.folder}/",
            "0.0.0.0": "127.0.0.1",
            "10.0.0.5": "127.0.0.1",
            "queue1:9324": f"127.0.0.1:{self.ports[0]}",
            "queue2:9324": f"127.0.0.1:{self.ports[1]}",
            "//queue.example.com": f"//127.0.0.1:{self.front}",
            "queue.example.com": "localhost",
            "=:443": f"=127.0.0.1:{self.front}",
            **self._secrets,
        }.items():
            text = text.replace(shown, real)
        return text

    def run(self, script, typed=""):
        done = subprocess.run(
            ["bash", "-ec", self.fill_in(script)], cwd=self.folder, env=self.environment, input=typed,
            capture_output=True, text=True, start_new_session=True,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def create_database(self):
        """Step 1, on a PostgreSQL that has nothing of CQS."""
        primary, lines = self._database.primary, find_block("CREATE ROLE").splitlines()
        for sql in ("DROP DATABASE IF EXISTS cqs", "DROP DATABASE IF EXISTS shop", "DROP ROLE IF EXISTS cqs"):
            primary.ask(sql)
        primary.ask("CREATE DATABASE shop")
        primary.ask("CREATE TABLE orders AS SELECT 1", "shop")
        script = "\n".join([lines[0], lines[-1]] if self._is_shared else lines)
        psql = f"psql -v ON_ERROR_STOP=1 -h {primary.folder} -p {primary.port} -U postgres shop"
        self.run(psql, self.fill_in(script))

    def create_users(self, is_restricted=True):
        """Step 4, without a terminal."""
        script = find_block("cqs user add").replace("--password ", "--password-stdin ")
        self.use_key(script if is_restricted else re.sub(r" --\w+ 'jobs\*'", "", script), "a long password\n")

    def use_key(self, script, typed=""):
        told = self.run(script, typed)
        self.environment |= dict(re.findall(r"(AWS_\w+)=(\S+)", told))

    def run_backup(self, program):
        lines = [*(find_block("url=") + find_block("pg_restore")).splitlines(), find_command("cqs key reseal")]
        self.run("\n".join(one for one in lines if one.startswith("url=") or program in one))

    def _read_start(self, unit, machine=0):
        (command,) = re.findall(r"^ExecStart=(.*)", (ROOT / "deploy/systemd" / unit).read_text(), re.MULTILINE)
        return self.fill_in(command, machine).split()

    def serve(self, machine=0):
        return serving_by(self._read_start("cqs.service", machine), self.folder, self.environment)

    @contextmanager
    def balance(self):
        """Step 5."""
        shutil.copy(ROOT / "deploy/pair/haproxy.cfg", self.folder)
        variables = dict(re.findall(r"^(\w+)=(.*)", self.fill_in(find_block("LISTEN=")), re.MULTILINE))

        def is_routing():
            assert haproxy.poll() is None
            with suppress(ConnectionRefusedError):
                return self.get_status("/ready") == 200

        with subprocess.Popen(self._read_start("cqs-balancer.service"), env=variables) as haproxy:
            try:
                wait_until(is_routing)
                yield
            finally:
                haproxy.terminate()

    def get_status(self, path):
        trusting = ssl.create_default_context(cafile=self.folder / "ca.pem")
        with closing(HTTPSConnection("127.0.0.1", self.front, timeout=60, context=trusting)) as connection:
            connection.request("GET", path)
            with connection.getresponse() as response:
                return response.status

    def connect(self, port):
        client = boto3.client(
            "sqs", "us-east-1", endpoint_url=f"https://127.0.0.1:{port}", verify=f"{self.folder}/ca.pem",
            aws_access_key_id=self.environment["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=self.environment["AWS_SECRET_ACCESS_KEY"],
            config=botocore.config.Config(retries={"total_max_attempts": 1}),
        )  # fmt: skip
        client._endpoint.http_session._manager.connection_pool_kw["source_address"] = CLIENT, 0
        return closing(client)


@pytest.fixture(scope="module")
def database():
    replicated = ReplicatedPostgres({"ssl": "on"})
    make_certificate(replicated.folder)
    for kind in ("cert", "key"):
        (file := replicated.folder / f"{kind}.pem").chmod(0o600)
        if os.getuid() == 0:
            shutil.chown(file, "postgres")
        for server in (replicated.primary, replicated.standby):
            server.settings[f"ssl_{kind}_file"] = str(file)
    with replicated:
        yield replicated


@pytest.fixture(params=["own", "shared"])
def reader(request, database, tmp_path):
    reader = Reader(tmp_path, database, request.param == "shared")
    reader.create_database()
    return reader


def test_the_steps_lead_to_a_pair_with_tls_that_knows_its_clients_and_hands_over(reader):
    reader.create_users()
    with reader.serve(0), reader.serve(1), reader.balance(), reader.connect(reader.front) as sqs:
        url = sqs.create_queue(QueueName="jobs")["QueueUrl"]
        assert url.startswith(f"https://127.0.0.1:{reader.front}/")
        assert (reader.get_status("/metrics"), reader.get_status("/jmx")) == (403, 403)
        doctor = reader.run(find_command("cqs doctor --config"))
        assert ("with a synchronous replica" in doctor, "is active; standing by" in doctor) == (True, True), doctor

        reader.use_key(find_command("export \\$") + " && env")
        wait_until(lambda: "has handed over" in reader.run(find_command("cqs drain ") + " || true"))
        sqs.create_queue(QueueName="jobs-later")

    for machine in "01":  # Each has made one of the two changes.
        assert f'"{CLIENT}"' in Path(reader.folder, machine, "console/actions.jsonl").read_text()


@pytest.mark.parametrize("case", ["same database", "new database", "dump of 0.4.0"])
def test_a_dump_is_restored(reader, case, tmp_path_factory):
    if case == "dump of 0.4.0":
        reader.environment["PYTHONPATH"] = str(export("a26f77d3", tmp_path_factory.mktemp("source")))
    else:
        reader.environment["CQS_ENCRYPT_MESSAGES"] = "true"
    reader.create_users(is_restricted=case != "dump of 0.4.0")
    with reader.serve() as server, reader.connect(reader.ports[0]) as sqs:
        url = sqs.create_queue(QueueName="jobs")["QueueUrl"]
        sqs.send_message(QueueUrl=url, MessageBody="before")
        reader.run_backup("pg_dump")
        server.stop()
    assert ("migrations" in reader.run("pg_restore --file - cqs.dump")) == (case != "dump of 0.4.0")
    reader.environment["PYTHONPATH"] = str(ROOT)
    with reader.serve() as server, reader.connect(reader.ports[0]) as sqs:
        sqs.send_message(QueueUrl=url, MessageBody="after")
        server.stop()
    if case == "new database":
        reader.create_database()

    reader.run_backup("pg_restore")
    reader.run_backup("cqs key reseal")

    with reader.serve(), reader.connect(reader.ports[0]) as sqs:
        sqs.send_message(QueueUrl=url, MessageBody="restored")
        found = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10)["Messages"]
    assert sorted(one["Body"] for one in found) == ["before", "restored"]
    reader.run_backup("pg_dump")
    assert reader.run("pg_restore --file - cqs.dump").count("data key\t") == (0 if case == "dump of 0.4.0" else 2)
