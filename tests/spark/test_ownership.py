"""No job removes or overwrites what it did not make. Spark is never started."""

import fcntl
import shutil
from pathlib import Path

import pytest

from spark_jobs import __main__ as batch
from spark_jobs import bundle, proof, streaming
from spark_jobs.replay import servers
from tests.integration.process import ROOT

JOBS = {
    "batch": lambda journal: batch.main([journal, "--output", "."]),
    "stream": lambda journal: streaming.main([journal, "--output", "."]),
    "replay": lambda journal: proof.main(["--recorded", journal, "--output", "."]),
    "bundle": lambda _: bundle.main(["."], "bundle"),
}


class Accepted(Exception):
    pass


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    def accept(*_, **__):
        raise Accepted

    monkeypatch.chdir(tmp_path)
    Path("journal").mkdir()
    for module in (batch, proof, streaming):
        monkeypatch.setattr(module, "start_session", accept)


def write(name, text="mine"):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def is_accepted(job, journal="journal"):
    try:
        return JOBS[job](journal) == 0
    except Accepted:
        return True


@pytest.mark.parametrize(
    ("job", "name"),
    [
        *(("replay", name) for name in ("data/messages.db", "data", "server.log", "clients/a.py", "report.json")),
        *(("batch", name) for name in ("queues/part-00000.parquet", "stage/a.yaml", "report.html", "topics")),
        *(("stream", name) for name in ("states/0/a", "backlog/a.md", "figures.json", "checkpoint/a")),
        *(("bundle", name) for name in ("requirements.txt", "cqs_audit.py", "cqs_audit.zip")),
    ],
)
def test_a_users_file_is_kept_and_named_also_at_a_second_try(job, name, capsys):
    write(name)

    assert not is_accepted(job) and not is_accepted(job)
    assert Path(name).read_text() == "mine"
    assert name.partition("/")[0] in capsys.readouterr().err


@pytest.mark.parametrize("job", JOBS)
def test_a_job_runs_again_beside_other_files(job):
    write("notes.txt")

    assert is_accepted(job) and is_accepted(job)


@pytest.mark.parametrize("name", ["queues/mine/a.txt", "topics/part-1.md", "stage/a.yaml", "report.html"])
def test_an_output_is_replaced_until_a_user_adds_to_it(name):
    assert is_accepted("batch")
    write("queues/part-00000.parquet")
    assert is_accepted("batch")
    write(name)
    assert not is_accepted("batch")


def test_the_output_of_a_released_stream_is_known():
    shutil.copytree(ROOT / "tests/compat/streams/e94bc4af/output", ".", dirs_exist_ok=True)

    assert is_accepted("stream")


def test_an_earlier_runs_data_is_replaced_unless_it_is_read_or_another_server_has_used_it():
    with servers._fresh_data(Path()):
        write("data/journal/a.jsonl.gz")
        write("server.log")
    assert is_accepted("replay")
    assert not is_accepted("replay", "data/journal")
    with open("data/lock", "w") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        assert not is_accepted("replay")
    write("data/messages.db")
    assert not is_accepted("replay")


@pytest.mark.parametrize(
    "words",
    [
        "--recorded journal --messages 5",
        "--recorded journal --since 1h --until 2h",
        "--recorded journal --speed 0 --must-keep-up",
        *("--speed 0", "--since 1h", "--queues a", "--prompt-consumers", "--redis redis://127.0.0.1:1"),
    ],
)
def test_an_option_that_does_not_apply_is_refused(words, capsys):
    assert proof.main(words.split()) == 2
    assert [word for word in words.split() if word.startswith("--")][-1] in capsys.readouterr().err
