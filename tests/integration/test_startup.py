"""A start loads only what simple calls need, and still notices a broken installation."""

import fcntl
import os
import signal
import subprocess
import sys

import boto3
import pytest
from botocore.config import Config

from cqs.store.sqlite.data_dir import LOCK_NAME
from tests.integration.process import ROOT, START_S_MAX, serving, serving_by
from tests.support.processes import children_of, command_of, runs
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

DEFERRED = {"aiohttp", "jinja2", "prometheus_client", "cqs.admin.app"}
KEYS = {"aws_access_key_id": "any", "aws_secret_access_key": "any"}
FEW_CLIENTS = "--connections-max", "100"
"""So that a machine with a low limit on open files also defers the loading."""
SERVE = "import sys; {}; from cqs.__main__ import main; main()"


def list_imports(errors):
    """Reads what `-X importtime` has printed."""
    return {line.rpartition("|")[2].strip() for line in errors.splitlines() if line.startswith("import time:")}


@pytest.mark.parametrize("flags", [["--data-dir", "data"], ["--testing"]], ids=["durable", "testing"])
def test_readiness_and_the_life_of_a_message_need_no_deferred_library(flags, tmp_path):
    """The timer for loading them is put off, and an import of one of them would end the process."""
    guard = (
        "import os, cqs.util.imports\nwith cqs.util.imports.importing_server(): import cqs.server.main\n"
        f"cqs.server.main.LOAD_DELAY_S = 3600; unwanted = {DEFERRED | {'rich.console', 'redis', 'hiredis', 'psutil'}}\n"
        "assert not unwanted & sys.modules.keys(), unwanted & sys.modules.keys()\n"
        "sys.addaudithook(lambda event, about: event == 'import' and about[0] in unwanted and os._exit(9))"
    )
    words = [sys.executable, "-c", SERVE.format(guard), "serve", "--port", "0", *FEW_CLIENTS, *flags]

    with serving_by(words, tmp_path, dict(os.environ)) as server:
        assert server.get("/ready")[0] == 200
        sqs = boto3.client("sqs", "us-east-1", endpoint_url=server.endpoint, **KEYS)
        url = sqs.create_queue(QueueName="orders")["QueueUrl"]
        sqs.send_message(QueueUrl=url, MessageBody="hello")
        (message,) = sqs.receive_message(QueueUrl=url)["Messages"]
        sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        sqs.close()

        assert server.stop()[0] == 0


def test_server_without_issuers_loads_no_library_for_tokens(tmp_path):
    guard = (
        "import os; unwanted = {'joserfc', 'authlib'}\n"
        "sys.addaudithook(lambda event, about: event == 'import' and about[0] in unwanted and os._exit(9))"
    )
    words = [
        sys.executable,
        "-c",
        SERVE.format(guard),
        "serve",
        "--port",
        "0",
        "--data-dir",
        "data",
        "--auth",
        "signed",
    ]

    with serving_by(words, tmp_path, dict(os.environ)) as server:
        assert server.get("/ADMIN")[0] < 500
        sts = boto3.client("sts", "us-east-1", endpoint_url=server.endpoint, config=Config(retries={"max_attempts": 0}))
        with pytest.raises(sts.exceptions.InvalidIdentityTokenException):
            sts.assume_role_with_web_identity(
                RoleArn="arn:aws:iam::000000000000:role/billing", RoleSessionName="test", WebIdentityToken="a.b.c"
            )
        sts.close()

        assert server.stop()[0] == 0


def test_the_writer_process_loads_neither_a_log_nor_an_event_loop():
    words = [sys.executable, "-X", "importtime", "-c", "import cqs.store.sqlite.writing"]

    imported = list_imports(subprocess.run(words, cwd=ROOT, capture_output=True, text=True, check=True).stderr)

    assert "sqlite3" in imported
    assert not {"structlog", "asyncio"} & imported


def test_the_writer_that_starts_ahead_is_the_only_one_and_holds_the_lock_after_the_server_has_died(tmp_path):
    with serving("--data-dir", str(tmp_path)) as server, (tmp_path / LOCK_NAME).open() as lock:
        (writer,) = [pid for pid in children_of(server.process.pid) if "cqs.store.sqlite.writing" in command_of(pid)]
        assert command_of(writer)[-2] == "cqs.store.sqlite.writing"
        assert server.call("CreateQueue", QueueName="orders")["QueueUrl"]
        os.kill(writer, signal.SIGSTOP)
        try:
            server.process.kill()
            server.process.wait()

            with pytest.raises(BlockingIOError):
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        finally:
            os.kill(writer, signal.SIGCONT)
        wait_until(lambda: not runs(writer))


def serve_broken(setup, *flags, **env):
    words = [sys.executable, "-c", SERVE.format(setup), "serve", "--port", "0", *FEW_CLIENTS, *flags]
    return subprocess.run(words, cwd=ROOT, env=os.environ | env, capture_output=True, text=True, timeout=START_S_MAX)


@pytest.mark.parametrize("mode", ["--in-memory", "--testing"])
def test_a_missing_library_is_refused_before_the_server_serves(mode):
    done = serve_broken("sys.modules['jinja2'] = None", mode)

    assert (done.returncode, done.stdout) == (1, "")
    assert done.stderr == "cqs: The installation lacks jinja2; install CQS again.\n"


@pytest.mark.parametrize(("mode", "library"), [("--in-memory", "jinja2"), ("--testing", "aiohttp")])
def test_a_damaged_library_ends_the_server_although_no_request_needs_it(mode, library, tmp_path):
    (tmp_path / f"{library}.py").write_text("raise ImportError('undefined symbol')")

    done = serve_broken("pass", mode, PYTHONPATH=str(tmp_path))

    (line,) = [line for line in done.stdout.splitlines() if "start_failed" in line]
    assert (done.returncode, "undefined symbol" in line) == (1, True)


def test_a_server_whose_clients_can_use_up_its_files_loads_everything_first(tmp_path):
    """Otherwise a burst of connections would make an import fail, and so end the server."""
    (tmp_path / "jinja2.py").write_text("raise ImportError('it was imported')")
    few_files = "import resource; resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))"

    done = serve_broken(few_files, "--in-memory", PYTHONPATH=str(tmp_path))

    assert (done.returncode, "it was imported" in done.stdout, '"serving"' in done.stdout) == (1, True, False)


def test_a_loading_that_fails_while_the_server_stops_is_reported(tmp_path):
    (tmp_path / "jinja2.py").write_text("import os, time; os.kill(os.getpid(), 15); time.sleep(1); raise ImportError")

    done = serve_broken("pass", "--in-memory", PYTHONPATH=str(tmp_path))

    assert (done.returncode, "start_failed" in done.stdout) == (1, True)
