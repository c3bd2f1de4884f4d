"""One consumer is killed and another never deletes. A real Prometheus must raise both alerts within five minutes, and
spare a queue whose consumer is healthy. All times are real."""

import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from functools import partial
from urllib.error import URLError

import pytest

from tests.integration.process import serving
from tests.integration.prometheus import prometheus
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.timeout(420), needs("prometheus")]

CONSUMER = """
import sys, boto3, botocore.config
endpoint, url, name = sys.argv[1:]
sqs = boto3.client("sqs", "us-east-1", endpoint_url=endpoint, aws_access_key_id="any", aws_secret_access_key="any",
                   config=botocore.config.Config(user_agent_appid=name))
while True:
    for message in sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20).get("Messages", []):
        if name != "billing-2.0":
            sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
"""


@contextmanager
def consuming(endpoint, url, name):
    with subprocess.Popen([sys.executable, "-c", CONSUMER, endpoint, url, name]) as process:
        try:
            yield process
        finally:
            process.kill()


def test_prometheus_reports_a_stopped_consumer_and_one_that_never_deletes(tmp_path):
    with ExitStack() as stack:
        server = stack.enter_context(serving("--data-dir", str(tmp_path / "cqs")))
        prom = stack.enter_context(prometheus(tmp_path, server.endpoint))
        urls = {name: server.call("CreateQueue", QueueName=name)["QueueUrl"] for name in ("mail", "billing", "calm")}
        programs = [("mail", "mailer"), ("billing", "billing-1.9"), ("billing", "billing-2.0"), ("calm", "calm")]
        mailer, *_ = [stack.enter_context(consuming(server.endpoint, urls[queue], name)) for queue, name in programs]
        wait_until(
            lambda: sum(len(server.call("ListConsumers", QueueUrl=one)["Consumers"]) for one in urls.values()) == 4
        )

        mailer.kill()
        mailer.wait()
        stopped_s = time.monotonic()
        server.call("SendMessage", QueueUrl=urls["mail"], MessageBody="the only one")

        def are_both_firing():
            for name in ("billing", "calm"):
                server.call("SendMessage", QueueUrl=urls[name], MessageBody="job")
            return firing() == {("CqsNobodyPolls", "mail"), ("CqsConsumerNeverDeletes", "billing")}

        def firing():
            found = prom.ask("query", query='ALERTS{alertstate="firing",queue!=""}')["result"]
            return {(one["metric"]["alertname"], one["metric"]["queue"]) for one in found}

        eventually = partial(wait_until, ignoring=(URLError, ConnectionError), pause_s=2, explain=firing)
        eventually(are_both_firing, within_s=270)  # The shipped intervals of Prometheus add up to 30 seconds.
        print(f"Both alerts fired after {time.monotonic() - stopped_s:.0f} seconds.")
        command = [sys.executable, "-m", "cqs", "consumers", "billing", "--endpoint", server.endpoint]
        listed = subprocess.check_output(command, text=True)
        assert [line.split()[3] for line in listed.splitlines() if "never deletes" in line] == ["billing-2.0"], listed

        stack.enter_context(consuming(server.endpoint, urls["mail"], "mailer"))
        eventually(lambda: ("CqsNobodyPolls", "mail") not in firing(), within_s=60)
