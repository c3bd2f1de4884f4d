"""The audit's commands name the options that have no effect. No Spark is started."""

from unittest.mock import Mock

import pytest

from spark_jobs import __main__ as batch
from spark_jobs import proof, streaming
from spark_jobs.stores import options


@pytest.fixture(autouse=True)
def _without_spark(monkeypatch):
    monkeypatch.setattr("spark_jobs.common.arguments.qualify", str)
    monkeypatch.setattr("spark_jobs.common.arguments.is_submitted", lambda: False)


def list_named(capsys):
    return [line.split()[1] for line in capsys.readouterr().err.splitlines() if "has no effect" in line]


@pytest.mark.parametrize(
    ("job", "line", "named"),
    [
        (batch, "j --margin-ms 5 --retention 1d", "--margin-ms --retention"),
        (batch, "j --margin-ms 5 --retention 1d --since 1h --memory 3g", ""),
        (
            batch,
            "j --keyspace a --cassandra-user b --postgres-schema c",
            "--keyspace --cassandra-user --postgres-schema",
        ),
        (batch, "j --cassandra 127.0.0.1 --keyspace a --cassandra-password-file f", "--cassandra-password-file"),
        (batch, "j --postgres dbname=a --postgres-schema c", ""),
        (proof, "--keyspace cqs", "--keyspace"),
        (proof, "--endpoint http://127.0.0.1:1 --all-nodes", "--all-nodes"),
        (proof, "--endpoint http://127.0.0.1:1 --all-nodes --journal j", ""),
    ],
)
def test_options_without_effect_are_named(capsys, job, line, named):
    job._arguments(line.split())

    assert list_named(capsys) == named.split()


def test_master_and_memory_have_no_effect_under_spark_submit(capsys, monkeypatch):
    monkeypatch.setattr("spark_jobs.common.arguments.is_submitted", lambda: True)
    monkeypatch.setattr(streaming, "_run", lambda _: 0)

    batch._arguments(["j", "--memory", "7g"])
    proof._arguments(["--master", "yarn"])
    streaming.main(["j", "--master", "yarn", "--memory", "7g"])

    assert list_named(capsys) == ["--memory", "--master", "--master", "--memory"]


def test_an_empty_postgres_is_read_as_it_is_checked(monkeypatch):
    monkeypatch.setattr(options, "read_postgres", read := Mock())
    given = batch._arguments(["j", "--postgres", ""])

    assert options.read_store(None, given, "") is read.return_value
    assert options.dropped_ms(given, 1) == 0
