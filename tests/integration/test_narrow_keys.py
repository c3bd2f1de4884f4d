"""A command that succeeds with a key that may do nothing else causes no refusal on the server."""

import pytest
from click.testing import CliRunner

from cqs.auth.policy.identity import compose
from cqs.cli import cli
from cqs.client import Client
from cqs.client.blocking import finish, get_actions
from cqs.consumer import App
from cqs.consumer.pools import locate, open_pool
from tests.compat.server import KEY, Server
from tests.unit.api.restricted_shop import allow, write

pytestmark = pytest.mark.slow

NEEDS = {
    "send jobs one": "sqs:SendMessage",
    "send jobs --lines -a cqs.priority=1": "sqs:SendMessage",
    "receive orders --visibility 0": "sqs:ReceiveMessage",
    "peek jobs": "sqs:ReceiveMessage",
    "create new -t team=a": "sqs:CreateQueue sqs:TagQueue",
    "set orders -t team=a --untag stage": "sqs:TagQueue sqs:UntagQueue",
    "purge orders --yes": "sqs:PurgeQueue",
    "ls --with-messages": "sqs:ListQueues",
    "env": "sqs:SendMessage",
}


def test_commands_and_producers_cause_no_refusal(tmp_path, monkeypatch):
    users = tmp_path / "users.toml"
    users.write_text(
        f'[[user]]\nname = "alice"\nrole = "administrator"\nkeys = [{{id = "{KEY[0]}", secret = "{KEY[1]}"}}]\n'
    )
    users.chmod(0o600)
    with Server(tmp_path / "server", {"auth": "signed", "users_file": users}) as server:
        server.call("CreateQueue", QueueName="jobs", tags={"cqs:pool": "true"})
        server.call("CreateQueue", QueueName="orders")
        server.call("AddRestrictedUser", UserName="narrow", Policy=write(allow("sqs:GetQueueUrl")))
        key = server.call("AddKey", UserName="narrow")
        monkeypatch.setenv("AWS_ENDPOINT_URL_SQS", server.endpoint)
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", key["KeyId"])
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", key["Secret"])
        monkeypatch.setenv("CQS_PORT", str(server.port))

        for line, actions in NEEDS.items():
            server.call("SetUserPolicy", UserName="narrow", Policy=write(allow(["sqs:GetQueueUrl", *actions.split()])))
            result = CliRunner().invoke(cli, line.split(), "two\n")
            assert result.exit_code == 0, (line, result.output)
        with Client() as client:
            finish(open_pool(get_actions(client), locate("jobs", None)))
        assert CliRunner().invoke(cli, ["purge", "orders", "--yes"]).exit_code == 1

        actions = server.call("GetNodeStatistics")["Actions"]
    assert [name for name, one in actions.items() if one.get("Failures")] == ["PurgeQueue"]
    assert server.log.read_text().count("access_refused") == 1


async def test_a_worker_that_may_only_work_keeps_the_failed_jobs_of_a_pool_made_by_create_queue(tmp_path, monkeypatch):
    users = tmp_path / "users.toml"
    users.write_text(
        f'[[user]]\nname = "alice"\nrole = "administrator"\nkeys = [{{id = "{KEY[0]}", secret = "{KEY[1]}"}}]\n'
    )
    users.chmod(0o600)
    with Server(tmp_path / "server", {"auth": "signed", "users_file": users}) as server:
        server.call("CreateQueue", QueueName="jobs", tags={"cqs:pool": "true"})
        server.call("AddRestrictedUser", UserName="worker", Policy=compose([], {"work": ["jobs"]}))
        key = server.call("AddKey", UserName="worker")
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", key["KeyId"])
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", key["Secret"])
        app = App(endpoint=server.endpoint)
        await app.task(name="fail", retries=0)(lambda: 1 / 0).enqueue()

        assert await app.run_until_idle() == {"dead": 1}

        url = server.call("GetQueueUrl", QueueName="jobs-dead")["QueueUrl"]
        assert len(server.call("ReceiveMessage", QueueUrl=url)["Messages"]) == 1
    assert "access_refused" not in server.log.read_text()
