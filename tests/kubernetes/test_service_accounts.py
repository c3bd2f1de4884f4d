"""The guide's pod without a secret, with tokens and keys of the real API server."""

import re
import sys
from textwrap import dedent

import pytest
import yaml

from tests.hosts.setups import needs_network
from tests.kubernetes.container import mount_volumes
from tests.kubernetes.proxy import Proxy
from tests.kubernetes.volumes import sync_volumes
from tests.support.needs import needs
from tests.unit.sources import ROOT

pytestmark = [pytest.mark.extended, pytest.mark.timeout(900), needs_network, needs("openssl")]

SHOP = "/api/v1/namespaces/shop"
PROGRAM = """
import boto3

sqs = boto3.client("sqs")
queue = sqs.create_queue(QueueName="invoices")["QueueUrl"]
sqs.send_message(QueueUrl=queue, MessageBody="paid")
print(sqs.receive_message(QueueUrl=queue)["Messages"][0]["Body"])
"""


def read_example(language):
    guide = (ROOT / "docs/guides/kubernetes.md").read_text()
    section = guide.partition("## Run a pod without a secret")[2]
    return dedent(re.search(rf"(?s)```{language}\n(.*?)```", section)[1])


def run_program(release, pod):
    """Runs PROGRAM on a new host, with the pod's volumes and variables. There, `cqs` is the release's Service."""
    [container] = pod["spec"]["containers"]
    host = release.network.add_host(pod["metadata"]["name"])
    Proxy(release.api, release.namespace, host).sync()
    mount_volumes(host, container, sync_volumes(release.api, pod, host.folder / "volumes"))
    variables = [f"{one['name']}={one['value']}" for one in container["env"]]
    isolated = "env", "-i", f"HOME={host.folder}", "AWS_EC2_METADATA_DISABLED=true"
    return host.run(*isolated, *variables, sys.executable, "-c", PROGRAM, check=False)


def test_only_the_trusted_service_account_and_audience_need_no_secret(embedded):
    release, api = embedded, embedded.api
    release.values["tls"] = {"enabled": False}
    release.update_secret({"users.toml": read_example("toml")})
    release.install(ROOT, *re.findall(r"--set \S+", read_example("sh"))[0].split())
    api.create("/api/v1/namespaces", {"metadata": {"name": "shop"}})
    release.wait_until(lambda: api.list(f"{SHOP}/configmaps") and api.list(f"{SHOP}/serviceaccounts"))
    account, _ = yaml.safe_load_all(read_example("yaml"))
    api.create(f"{SHOP}/serviceaccounts", account)

    def run_pod(name, old="", new=""):
        _, pod = yaml.safe_load_all(read_example("yaml").replace(old, new))
        pod["metadata"]["name"] = name
        return run_program(release, api.create(f"{SHOP}/pods", pod))

    trusted = run_pod("billing")
    stranger = run_pod("stranger", "serviceAccountName: billing", "serviceAccountName: default")
    misdirected = run_pod("misdirected", "audience: cqs", "audience: vault")

    assert trusted.stdout == "paid\n", trusted.stderr
    assert "(AccessDenied) when calling the AssumeRoleWithWebIdentity" in stranger.stderr
    assert "(AccessDenied) when calling the AssumeRoleWithWebIdentity" in misdirected.stderr
    [server] = release.list_servers()
    assert "subject is 'system:serviceaccount:shop:default'" in server.host.log.read_text()
    assert "audience is 'vault'" in server.host.log.read_text()
