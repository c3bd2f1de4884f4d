"""Real `cqs trigger` processes, also with Powertools and serverless-offline."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys

import pytest

from tests.sdk import toolchains
from tests.support import launcher
from tests.support.waiting import wait_until

pytestmark = pytest.mark.extended
APP = """
import os, pathlib, time

def handler(event, context):
    (record,) = event["Records"]
    pathlib.Path(record["body"]).write_text(str(os.getpid()))
    if record["body"] == "crash":
        os._exit(7)
    while record["body"].startswith("wait") and not os.path.exists("go"):
        time.sleep(0.02)
"""
TEMPLATE = """
Transform: AWS::Serverless-2016-10-31
Parameters: {Names: {Type: CommaDelimitedList}, Stage: {Type: String}, Team: {Type: String}}
Resources:
  Teas:
    Type: AWS::SQS::Queue
    Properties: {QueueName: !Join ["-", [!Select [1, !Ref Names], !Ref Stage, !Ref Team]]}
  Brew:
    Type: AWS::Serverless::Function
    Properties:
      {Runtime: python3.12, CodeUri: ., Handler: app.handler, Timeout: 100,
       Events: {Tea: {Type: SQS, Properties: {Queue: !GetAtt Teas.Arn}}}}
"""
POWERTOOLS = """
from aws_lambda_powertools import Logger
from aws_lambda_powertools.utilities import batch

def handle(record):
    assert record.json_body["ok"] and record.attributes.approximate_receive_count == "1"

def build(processor):
    @Logger().inject_lambda_context
    def handler(event, context):
        return batch.process_partial_response(event, handle, processor, context)
    return handler

standard, fifo = build(batch.BatchProcessor(batch.EventType.SQS)), build(batch.SqsFifoPartialProcessor())
"""


@pytest.fixture
def start(cqs_server, tmp_path):
    (tmp_path / "app.py").write_text(APP)
    started = []

    def start(*arguments, **variables):
        command = [sys.executable, "-P", "-m", "cqs", "trigger", "--endpoint", cqs_server.url, *arguments]
        options = {"cwd": tmp_path, "env": os.environ | variables, "stderr": subprocess.PIPE, "text": True}
        started.append(launcher.launch(command, **options))
        return started[-1]

    yield start
    for process in started:
        with process:
            process.kill()


def finish(process):
    """The exit code, the outcomes and the log."""
    log = process.communicate(timeout=100)[1]
    stopped = next((json.loads(line) for line in log.splitlines() if "trigger_stopped" in line), {})
    return process.returncode, {name: count for name, count in stopped.items() if isinstance(count, int)}, log


def test_a_crash_or_a_timeout_fails_only_its_own_call(create, start, tmp_path):
    create("q").send("crash", "wait", "good")

    code, outcomes, log = finish(start("q", "app:handler", "--batch-size=1", "-c1", "--timeout=3", "--until-idle"))

    assert (code, outcomes) == (1, {"completed": 1, "failed": 2})
    assert "code 7" in log
    assert "timed out after 3 s" in log
    with pytest.raises(ProcessLookupError):
        os.kill(int((tmp_path / "wait").read_text()), 0)


@pytest.mark.parametrize(("grace", "outcome", "left"), [("100", "completed", 1), ("0", "given_back", 2)])
def test_sigterm_lets_a_call_finish_within_the_grace_period(create, start, tmp_path, grace, outcome, left):
    (queue := create("q.fifo")).send("wait", "next", MessageGroupId="a")
    process = start("q.fifo", "app:handler", "--batch-size=1", "-c1", "--timeout=900", "--grace", grace)
    wait_until((tmp_path / "wait").exists, 100)

    process.send_signal(signal.SIGTERM)
    if outcome == "completed":
        assert any("trigger_stopping" in line for line in process.stderr)
        (tmp_path / "go").touch()

    assert finish(process)[:2] == (0, {outcome: 1})
    assert queue.count() == (left, 0)


@pytest.mark.extended
def test_until_idle_fails_if_it_is_interrupted(create, start, tmp_path):
    create("q.fifo").send("wait", "next", MessageGroupId="a")
    process = start("q.fifo", "app:handler", "--batch-size=1", "-c1", "--timeout=900", "--grace=100", "--until-idle")
    wait_until((tmp_path / "wait").exists, 100)

    process.send_signal(signal.SIGTERM)
    assert any("trigger_stopping" in line for line in process.stderr)
    (tmp_path / "go").touch()

    assert process.wait(100) == 1
    assert "stopped before the queues were idle" in process.stderr.read()


def test_until_idle_fails_after_a_lost_lease(create, start, tmp_path):
    (queue := create("q", VisibilityTimeout="1")).send("wait")
    process = start("q", "app:handler", "-c1", "--timeout=900", "--until-idle")
    wait_until((tmp_path / "wait").exists, 100)

    process.send_signal(signal.SIGSTOP)
    wait_until(lambda: queue.count() == (1, 0), 100)
    queue.client.purge_queue(queue.url)
    process.send_signal(signal.SIGCONT)
    assert any("lease_lost" in line for line in process.stderr)
    (tmp_path / "go").touch()

    assert process.wait(100) == 1
    assert "1 message may be delivered again after a lost lease" in process.stderr.read()


def test_template_parameters_are_written_as_for_the_server(create, start, tmp_path):
    (tmp_path / "t.yaml").write_text(TEMPLATE)
    create("b-c-d").send("good")
    parameters = "--template-parameters", "Names=a,b, Stage=c", "--template-parameters", "Team=d"

    process = start("--template", "t.yaml", *parameters, "--until-idle")

    assert finish(process)[:2] == (0, {"completed": 1})


@pytest.mark.extended
def test_a_handler_logs_and_gets_the_endpoint(cqs_server, create, start, tmp_path, monkeypatch):
    for name in ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_SQS", "AWS_ENDPOINT_URL_SNS"):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / "logs.py").write_text(
        "import logging, os\n"
        "log = logging.getLogger()\n"
        "log.setLevel('INFO')\n"
        "def handler(*_): log.info('SQS is at %s', os.environ['AWS_ENDPOINT_URL_SQS'])\n"
    )
    create("q").send("one")

    code, _, log = finish(start("q", "logs:handler", "--until-idle"))

    assert code == 0
    assert f"SQS is at {cqs_server.url}" in log


@pytest.mark.parametrize(
    ("arguments", "code", "text"),
    [
        (["q", "app:missing"], 2, "no attribute 'missing'"),
        (["q", "app.handler"], 2, "app:handler"),
        (["none", "app:handler"], 3, "create the queue none"),
        (["q", "app:handler", "--template-parameters", "a=b"], 2, "needs --template"),
        (["--template", "t.yaml", "--template-parameters", "Stage"], 2, "Stage=dev"),
        (["--template", "t.yaml", "--window", "1"], 2, "can't be combined"),
    ],
)
def test_a_mistake_is_reported_before_any_receive(create, start, arguments, code, text):
    (queue := create("q")).send("a")
    found, _, log = finish(start(*arguments))
    assert (found, queue.count()) == (code, (1, 0))
    assert text in log


@pytest.mark.parametrize(("name", "handler", "failed"), [("q", "standard", 1), ("q.fifo", "fifo", 2)])
def test_powertools_reports_the_failed_messages(create, start, tmp_path, name, handler, failed):
    (tmp_path / "tools.py").write_text(POWERTOOLS)
    (queue := create(name)).send('{"ok": 1}', '{"ok": 0}', '{"ok": 2}', MessageGroupId="a")
    arguments = name, f"tools:{handler}", "--report-batch-item-failures", "--until-idle"

    code, outcomes, log = finish(start(*arguments, PYTHONPATH=str(toolchains.powertools_folder())))

    assert (code, outcomes) == (1, {"completed": 3 - failed, "failed": failed}), log
    assert queue.count() == (0, failed)


@pytest.mark.needs("node", "npm")
def test_serverless_offline_runs_the_functions_of_its_packaged_template(create, start, tmp_path):
    folder = toolchains.serverless_folder()
    for name in ("serverless.yml", "handler.js"):
        shutil.copy(folder / name, tmp_path)
    (tmp_path / "node_modules").mkdir()
    (tmp_path / "node_modules/serverless-offline").symlink_to(folder / "node_modules/serverless-offline")
    switches = ("SLS_TELEMETRY_DISABLED", "SLS_TRACKING_DISABLED", "AWS_EC2_METADATA_DISABLED")
    environment = (
        os.environ | dict.fromkeys(switches, "true") | {"SLS_NOTIFICATIONS_MODE": "off", "HOME": str(tmp_path)}
    )
    serverless, options = str(folder / "node_modules/.bin/serverless"), {"cwd": tmp_path, "env": environment}
    subprocess.run([serverless, "package"], check=True, timeout=100, **options)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    (queue := create("teas")).send("good", "report", "throw", "nothing")

    def is_listening():
        assert offline.poll() is None
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    command = [serverless, "offline", "start", "--host", "127.0.0.1", "--lambdaPort", str(port)]
    with subprocess.Popen(command, **options) as offline:
        try:
            wait_until(is_listening, 100)
            template = ".serverless/cloudformation-template-update-stack.json"
            process = start("--template", template, "--lambda-endpoint", f"http://127.0.0.1:{port}", "--until-idle")
            code, outcomes, log = finish(process)
        finally:
            offline.kill()

    assert (code, outcomes) == (1, {"completed": 2, "failed": 2}), log
    assert "no tea" in log
    assert queue.count() == (0, 2)
