"""examples/keda without KEDA or Kubernetes: its parts name each other, and their calls and commands work."""

import os
import re
import subprocess
import sys

import pytest
import yaml

from tests.integration.signed import KEYS, client, signed_server
from tests.unit.sources import ROOT

FOLDER = ROOT / "examples" / "keda"
PARTS = {part["kind"]: part for part in yaml.safe_load_all((FOLDER / "workers.yaml").read_text())}
README = (FOLDER / "README.md").read_text()
[TRIGGER] = PARTS["ScaledObject"]["spec"]["triggers"]
[WORKER] = PARTS["Deployment"]["spec"]["template"]["spec"]["containers"]
COUNTED_IF = {
    "scaleOnInFlight": "ApproximateNumberOfMessagesNotVisible",
    "scaleOnDelayed": "ApproximateNumberOfMessagesDelayed",
}


def measure(server):
    """The scaler's call, with a read-only key, and the sum that it makes of the answer."""
    metadata = TRIGGER["metadata"]
    names = ["ApproximateNumberOfMessages", *(name for flag, name in COUNTED_IF.items() if metadata[flag] == "true")]
    sqs = client(server, "probe", region_name=metadata["awsRegion"])
    counts = sqs.get_queue_attributes(QueueUrl=metadata["queueURL"], AttributeNames=names)["Attributes"]
    return sum(int(counts[name]) for name in names)


def test_the_parts_name_each_other_and_the_service():
    service = next(yaml.safe_load_all((ROOT / "deploy" / "kubernetes" / "cluster.yaml").read_text()))
    endpoint = f"http://{service['metadata']['name']}.default.svc:{service['spec']['ports'][0]['port']}"
    keys = PARTS["TriggerAuthentication"]["spec"]["secretTargetRef"]
    secrets = {key["name"] for key in keys} | {WORKER["envFrom"][0]["secretRef"]["name"]}

    assert TRIGGER["metadata"]["awsEndpoint"] == WORKER["env"][0]["value"] == endpoint
    assert TRIGGER["authenticationRef"]["name"] == PARTS["TriggerAuthentication"]["metadata"]["name"]
    assert PARTS["ScaledObject"]["spec"]["scaleTargetRef"]["name"] == PARTS["Deployment"]["metadata"]["name"]
    assert secrets == set(re.findall(r"create secret generic (\S+)", README))
    assert all(isinstance(value, str) for value in TRIGGER["metadata"].values())


@pytest.mark.slow
@pytest.mark.extended
def test_the_scaler_counts_the_jobs_of_all_shards_until_the_worker_has_run_them(tmp_path):
    (tmp_path / "jobs.py").write_text(PARTS["ConfigMap"]["data"]["jobs.py"])
    enqueue = "import jobs\nfor n in range(40): jobs.greet.with_options(zone=f't{n}').enqueue_sync(str(n))"

    with signed_server(tmp_path, "enforced") as server:
        key = dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), KEYS["alice"], strict=True))
        environ = os.environ | key | {WORKER["env"][0]["name"]: server.endpoint}

        def run(*words):
            return subprocess.check_output([sys.executable, *words], cwd=tmp_path, env=environ, text=True, timeout=90)

        run("-m", *re.search("^cqs create .*", README, re.MULTILINE)[0].split())
        assert measure(server) == 0
        run("-c", enqueue)
        sqs = client(server)
        assert sqs.list_queue_tags(QueueUrl="jobs")["Tags"]["cqs:shards"] == "4"
        sqs.send_message(QueueUrl="jobs", MessageBody="not yet", DelaySeconds=900, MessageGroupId="t0")
        [held] = sqs.receive_message(QueueUrl="jobs", VisibilityTimeout=600)["Messages"]
        assert measure(server) == 40

        sqs.change_message_visibility(QueueUrl="jobs", ReceiptHandle=held["ReceiptHandle"], VisibilityTimeout=0)
        assert run("-m", *WORKER["command"], *WORKER["args"], "--until-idle").count("hello") == 40
        assert measure(server) == 0
