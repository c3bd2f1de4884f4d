"""`cqs config` refuses what the start would refuse."""

import json

import pytest
from click.testing import CliRunner

from cqs.cli import cli
from cqs.errors import ConfigError

QUEUE = '[[queue]]\nname = "orders"\n'
POSTGRES = 'postgres = "postgresql://cqs@127.0.0.1:1/cqs"\n'


@pytest.fixture
def check(tmp_path):
    def run(text, *flags):
        (file := tmp_path / "cqs.toml").write_text(text)
        result = CliRunner().invoke(cli, ["config", f"--config={file}", f"--data-dir={tmp_path}/data", *flags])
        assert list(tmp_path.iterdir()) == [file]
        return result

    return run


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (QUEUE + 'attributes = { VisibilityTimeout = "13h" }', "VisibilityTimeout"),
        (POSTGRES + QUEUE + "attributes = { Visibility = 1 }", "Visibility"),
        (QUEUE + 'tags = { "cqs:pool" = "maybe" }', "cqs:pool"),
        (QUEUE + 'dead_letter = "absent"', "names no queue"),
        ('[[topic]]\nname = "news"\nattributes = { Colour = "red" }', "news"),
        ('host = "0.0.0.0"', "open-to-network"),
        ("workers = 2", "workers"),
        (POSTGRES + "in_memory = true", "choose one"),
        (POSTGRES + 'auth = "signed"', "master_key"),
        ('in_memory = true\njournal = "full"', "journal_dir"),
        ('redis = "redis://127.0.0.1:port"', "port"),
        ('tls_cert = "absent.pem"', "tls_"),
        ('users_file = "absent.toml"', "users_file"),
    ],
)
def test_it_refuses_what_the_start_refuses(check, text, reason):
    refused, for_programs = check(text), check(text, "--format=json")

    assert isinstance(refused.exception, ConfigError) and reason in str(refused.exception)
    assert for_programs.exit_code == 0 and json.loads(for_programs.stdout) and reason in for_programs.stderr


def test_the_trial_logs_nothing_into_the_output(check):
    result = check(QUEUE + 'attributes = { VisibilityTimeout = "5m" }\ntags = { "cqs.pool" = "true" }', "--format=json")

    assert json.loads(result.stdout) and "would not start" not in result.stderr


@pytest.mark.parametrize(
    "text",
    [
        'dead_letter = "old"',
        """attributes.RedrivePolicy = '{"deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:old"}'""",
        '[[topic]]\nname = "news"\n[[topic.subscription]]\nqueue = "old"',
    ],
)
def test_an_undeclared_queue_may_be_in_a_store_that_is_not_asked(check, text):
    result = check(POSTGRES + QUEUE + text)

    assert result.exit_code == 0, result.exception
    assert "queue old is not declared" in result.stderr
