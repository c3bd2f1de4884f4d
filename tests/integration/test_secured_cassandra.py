"""Commands and a server on a real Cassandra node that has TLS, client certificates and passwords."""

import asyncio
import contextlib
import random
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import aiohttp
import pytest
from click.testing import CliRunner

from cqs.cli import cli
from cqs.errors import StoreUnavailable
from cqs.store.cassandra import Options
from deploy.cluster.api_node import ApiNode
from spark_jobs.common.errors import NoStore
from spark_jobs.stores.cassandra import Keyspace
from spark_jobs.stores.cassandra_slices import list_shards
from tests.contract.cassandra.home import SECONDS_MAX, ask
from tests.crash.raw_client import RawClient
from tests.integration.certificates import make_certificate
from tests.integration.doctor_case import doctor
from tests.support import launcher
from tests.support.cassandra_server import Ring, Tuning, free_ports, options_of
from tests.support.needs import needs
from tests.support.proxy import End, Proxy

pytestmark = [needs("java", "mvn"), pytest.mark.extended]
SECURED = """
authenticator: PasswordAuthenticator
credentials_validity: 0ms
client_encryption_options:
  enabled: true
  optional: true  # For the launcher, which asks in plain text whether the node is up.
  require_client_auth: true
  ssl_context_factory: {{class_name: org.apache.cassandra.security.PEMBasedSslContextFactory}}
  keystore: {folder}/both.pem
  truststore: {folder}/cert.pem
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Has one certificate, for the node and its clients."""
    folder = tmp_path_factory.mktemp("certificate")
    make_certificate(folder)
    (folder / "both.pem").write_bytes((folder / "key.pem").read_bytes() + (folder / "cert.pem").read_bytes())
    return folder


@pytest.fixture(scope="module")
def superuser(folder: Path) -> Iterator[Options]:
    ring = Ring(tuning=Tuning(is_brief=True, is_started_once=True))
    with (ring.nodes[0].folder / "conf" / "cassandra.yaml").open("a") as configuration:
        configuration.write(SECURED.format(folder=folder))
    with ring:
        options = replace(options_of(ring, "system"), user="cassandra", password="cassandra")
        asyncio.run(change_role(options, "CREATE ROLE IF NOT EXISTS cqs WITH LOGIN = true AND PASSWORD = 'sesame'"))
        yield options


async def change_role(superuser: Options, statement: str) -> None:
    """Repeats the statement until the node accepts it. The node creates its superuser a moment after it begins to
    answer, and changes a role's password only once in five seconds."""
    async with asyncio.timeout(SECONDS_MAX):
        while True:
            with contextlib.suppress(StoreUnavailable):
                await ask(superuser, statement)
                return
            await asyncio.sleep(0.5)


@pytest.fixture(scope="module")
def settings(superuser: Options, folder: Path) -> dict[str, str]:
    """Environment variables for a keyspace that `cqs schema apply` has made with them."""
    settings = {
        "CQS_CASSANDRA": "localhost",
        "CQS_CASSANDRA_PORT": str(superuser.port),
        "CQS_CASSANDRA_USER": "cqs",
        "CQS_CASSANDRA_PASSWORD": "sesame",
        "CQS_CASSANDRA_TLS_CA": str(folder / "cert.pem"),
        "CQS_CASSANDRA_TLS_CERT": str(folder / "cert.pem"),
        "CQS_CASSANDRA_TLS_KEY": str(folder / "key.pem"),
        "CQS_DATA_DIR": str(folder / "data"),
    }
    result = CliRunner().invoke(cli, ["schema", "apply"], env=settings)
    assert result.exit_code == 0, (result.output, result.exception)
    return settings


def test_the_audits_driver_reaches_it_only_with_a_certificate(settings: dict[str, str], folder: Path) -> None:
    keyspace = Keyspace(f"127.0.0.1:{settings['CQS_CASSANDRA_PORT']}", user="cqs", tls_ca=str(folder / "cert.pem"))

    assert list_shards(replace(keyspace, tls_cert=str(folder / "both.pem")), "sesame") == {}
    with pytest.raises(NoStore, match="can't be read"):
        list_shards(keyspace, "sesame")


def test_the_doctor_reaches_it(settings: dict[str, str]) -> None:
    told = doctor(**settings)

    assert told.code == 0, told.findings
    assert any("1 copy" in text for _, text in told.about("cassandra"))


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"CQS_CASSANDRA_TLS_CA": ""}, "certificate verify failed"),
        ({"CQS_CASSANDRA_TLS_NAME": "other.example"}, "not valid for 'other.example'"),
        ({"CQS_CASSANDRA_TLS_CERT": "", "CQS_CASSANDRA_TLS_KEY": ""}, "no node answers"),
    ],
    ids=["unknown authority", "another name", "no client certificate"],
)
def test_the_doctor_points_to_the_settings_of_tls(
    settings: dict[str, str], changes: dict[str, str], words: str
) -> None:
    told = doctor(**settings | changes | {"CQS_CASSANDRA": "127.0.0.1"})

    ((text, to_do),) = [(text, to_do) for level, _, text, to_do in told.findings if level == "error"]
    assert words in text
    assert "cassandra_tls" in to_do


async def ready(node: ApiNode, status: str, words: str = "") -> None:
    """Waits until /ready has this status, and these words in its reason."""
    async with asyncio.timeout(SECONDS_MAX), aiohttp.ClientSession() as http:
        while True:
            async with http.get(f"{node.endpoint}/ready") as response:
                answer = await response.json()
            if answer["status"] == status and words in answer.get("reason", ""):
                return
            await asyncio.sleep(0.2)


async def test_a_server_serves_over_tls_and_names_a_password_that_is_refused_later(
    settings: dict[str, str], superuser: Options, tmp_path: Path
) -> None:
    far = End(host="127.0.0.1", port=superuser.port)
    link = Proxy(End(host="127.0.0.1"), far, random.Random(0))
    await link.start()
    node = launcher.Node("node", tmp_path, free_ports(["127.0.0.1"], 1)[0], ["--cassandra-port", str(link.near.port)])
    node.environment, body = settings, "x" * 200_000
    client = RawClient(node.port)
    node.launch()
    try:
        await asyncio.to_thread(node.wait)
        url = (await client.call("CreateQueue", QueueName="orders"))["QueueUrl"]
        await asyncio.gather(*(send(node, url, body) for _ in range(8)))
        clients = await ask(superuser, "SELECT username, ssl_enabled FROM system_views.clients")
        assert {is_encrypted for user, is_encrypted in clients if user == "cqs"} == {True}

        await change_role(superuser, "ALTER ROLE cqs WITH PASSWORD = 'other'")
        link.lead_to(far)
        await ready(node, "unavailable", "user or password is wrong")  # Its lease may lapse before it is refused.

        await change_role(superuser, "ALTER ROLE cqs WITH PASSWORD = 'sesame'")
        await ready(node, "ok")
        received = await client.call("ReceiveMessage", QueueUrl=url, WaitTimeSeconds=20)
        assert received["Messages"][0]["Body"] == body
    finally:
        client.close()
        node.kill()
        await link.stop()


async def send(node: ApiNode, url: str, body: str) -> None:
    with contextlib.closing(RawClient(node.port)) as client:
        await client.call("SendMessage", QueueUrl=url, MessageBody=body)
