"""Unchanged boto3 assumes a role at a real server."""

import base64
import json
import sys

import boto3
import pytest

from tests.integration.forwarding import read_metric, start_both
from tests.integration.pair import postgres, settings, start, until_active  # noqa: F401 (fixtures)
from tests.integration.process import serving
from tests.integration.signed import OURS, said
from tests.support import launcher
from tests.support.issuer import AUDIENCE, SUBJECT, Issuer
from tests.support.needs import needs

pytestmark = pytest.mark.slow
OLD, NEW = (base64.b64encode(bytes([one]) * 32).decode() for one in (1, 2))


@pytest.fixture
def issuer(tmp_path, monkeypatch):
    with Issuer() as running:
        (tmp_path / "token").write_text(running.mint())
        (tmp_path / "users.toml").write_text(
            f'[[user]]\nname = "billing"\naccount = "{OURS}"\nrole = "operator"\nfull_access = true\n'
            f'trust = [{{ issuer = "{running.url}", audience = "{AUDIENCE}", subjects = ["{SUBJECT}"] }}]'
        )
        (tmp_path / "users.toml").chmod(0o600)
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("AWS_ROLE_ARN", f"arn:aws:iam::{OURS}:role/billing")
        monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
        yield running


def serve(folder, issuer, master_key, *flags):
    named = "--data-dir", str(folder), "--users-file", str(folder.parent / "users.toml"), "--oidc-issuers", issuer.url
    return serving(*named, "--auth", "signed", *flags, CQS_MASTER_KEY=master_key)


def test_credentials_outlast_a_restart_and_a_rotation_but_suit_no_other_store(tmp_path, issuer, monkeypatch):
    session = boto3.Session(region_name="us-east-1")
    with serve(tmp_path / "data", issuer, OLD, "--journal", "full") as server:
        monkeypatch.setenv("AWS_ENDPOINT_URL", server.endpoint)
        sqs = session.client("sqs")
        url = sqs.create_queue(QueueName="orders")["QueueUrl"]
        sqs.send_message(QueueUrl=url, MessageBody="tea")
        session.client("sns").create_topic(Name="news")
        arn = session.client("sts").get_caller_identity()["Arn"]
        server.stop()
    journal = launcher.run(
        [sys.executable, "-m", "cqs", "journal", "tail", "--dir", str(tmp_path / "data/journal")],
        capture_output=True,
        text=True,
    )
    issuer.is_down = True
    with serve(tmp_path / "data", issuer, f"{NEW},{OLD}") as server:
        sqs = session.client("sqs", endpoint_url=server.endpoint)
        (message,) = sqs.receive_message(QueueUrl=url, MessageSystemAttributeNames=["SenderId"])["Messages"]
    with serve(tmp_path / "other", issuer, OLD) as server:
        elsewhere = said(session.client("sqs", endpoint_url=server.endpoint).list_queues)

    assert message["Attributes"]["SenderId"] in journal.stdout, journal.stderr
    changes = [json.loads(line) for line in (tmp_path / "data/console/actions.jsonl").read_text().splitlines()]
    assert arn.startswith(f"arn:aws:sts::{OURS}:assumed-role/billing/botocore-session-")
    assert message["Attributes"]["SenderId"].endswith(f":{SUBJECT}")
    assert [(one["action"], one["who"], one["subject"]) for one in changes if one["via"] == "api"] == [
        ("CreateQueue", "billing", SUBJECT),
        ("CreateTopic", "billing", SUBJECT),
    ]
    assert elsewhere == (403, "InvalidClientTokenId")


@needs("pg_ctlcluster")
@pytest.mark.extended
def test_role_is_assumed_through_a_standby_and_outlasts_its_takeover(tmp_path, issuer, start, monkeypatch):  # noqa: F811
    flags = "--auth", "signed", "--users-file", str(tmp_path / "users.toml"), "--oidc-issuers", issuer.url
    first, second = start_both(start, *flags)
    monkeypatch.setenv("AWS_ENDPOINT_URL", second.endpoint)
    sqs = boto3.Session(region_name="us-east-1").client("sqs")
    url = sqs.create_queue(QueueName="orders")["QueueUrl"]
    assert read_metric(second, "cqs_calls_forwarded_total") == 2

    issuer.is_down = True
    first.stop()
    until_active(second)

    assert said(sqs.send_message, QueueUrl=url, MessageBody="tea") == (200, "")
    assert said(boto3.Session(region_name="us-east-1").client("sqs").list_queues) == (200, "")  # new credentials


def test_open_server_takes_the_account_from_the_role(issuer, monkeypatch):
    with serving("--in-memory") as server:
        monkeypatch.setenv("AWS_ENDPOINT_URL", server.endpoint)
        sqs = boto3.Session(region_name="us-east-1").client("sqs")

        assert sqs.create_queue(QueueName="orders")["QueueUrl"].endswith(f"/{OURS}/orders")
    assert issuer.requests == []
