"""An option has its effect, or the command says that it has none and succeeds as it would without."""

import pytest
from click.testing import CliRunner

from cqs.cli import cli
from cqs.cli.commands.messages import trigger
from cqs.client import CallFailed, Client
from cqs.config import load
from cqs.errors import ConfigError
from cqs.service.engine import Tuning
from tests.protocol.measured import Measured, measured, measured_bench
from tests.protocol.world import make_world
from tests.support.shell import Shell
from tests.unit.auth.auth_node import cheap_passwords


@pytest.fixture
async def shell():
    async with measured() as node:
        yield Shell(node)


async def read_warnings(shell, line):
    result = await shell.run(*line.split())
    assert result.exit_code == 0, result.output
    return result.stderr


def run(line, given=None):
    return CliRunner().invoke(cli, line.split(), given)


async def test_create_adds_its_tags_to_an_existing_queue(shell):
    await shell.text("create", "jobs", "-t", "team=a", "-t", "stage=dev")

    assert await read_warnings(shell, "create jobs -t team=a") == ""
    assert await read_warnings(shell, "create jobs -t team=b -t cqs:pool=true") == (
        "cqs: the queue exists already, and keeps team=a; `cqs set jobs --tag` changes it to b\n"
    )
    assert (await shell.json("set", "jobs"))["Tags"] == {"team": "a", "stage": "dev", "cqs:pool": "true"}
    assert await shell.json("tenants", "jobs") == []


async def test_create_warns_of_tags_that_an_existing_queue_refuses(shell):
    warning = await read_warnings(shell, "create orders.fifo -t cqs:pool=true")

    assert "exists already, and keeps its tags" in warning and "can't be a pool" in warning


async def test_a_caller_who_may_not_read_tags_replaces_them_only_with_set(shell, monkeypatch):
    def refuse_reading(client, url):
        raise CallFailed("denied", "AccessDenied", 403)

    with monkeypatch.context() as patch:
        patch.setattr(Client, "list_queue_tags", refuse_reading)
        assert await read_warnings(shell, "set orders -t a=1") == ""
        assert "if the queue existed already, it keeps its tags" in await read_warnings(shell, "create orders -t a=2")
        assert await read_warnings(shell, "set orders -t b=2 --untag c") == ""

    assert (await shell.json("set", "orders"))["Tags"] == {"a": "1", "b": "2"}


async def test_a_pools_tag_causes_a_warning_while_the_queue_is_no_pool(shell):
    for line, is_warned in [
        ("create jobs -t cqs:tenant-rate=2 -t cqs:pool=true", False),
        ("set jobs -t cqs:pool=false", True),
        ("set jobs -t team=a", False),
        ("set jobs", True),
        ("set jobs -t cqs:pool=true", False),
        ("set jobs -t cqs:tenant-rate=4", False),
        ("set jobs --untag cqs:pool", True),
        ("set jobs --untag cqs:tenant-rate", False),
    ]:
        warning = "cqs: the tag 'cqs:tenant-rate' has no effect on a queue that is no pool"
        assert (await read_warnings(shell, line)).partition(";")[0] == warning * is_warned, line


async def test_commands_on_a_server_name_the_options_without_effect(shell):
    await shell.text("create", "jobs", "-t", "cqs:pool=true")
    await shell.text("send", "orders", "hello")
    (message,) = await shell.json("receive", "orders")
    for line, warning in [
        ("set orders --untag team", "--untag team has no effect, since the queue has no such tag"),
        ("set orders --untag team -t team=a", "--untag team has no effect, since --tag sets it again"),
        ("stats --every 5", "--every has no effect without --watch"),
        ("tenants jobs a --rate 1 -n 5 --prefix a", "--prefix and --count have no effect when limits are set"),
        (f"delete --yes orders -- {message['ReceiptHandle']}", "--yes has no effect with HANDLES: the queue stays"),
    ]:
        assert await read_warnings(shell, line) == f"cqs: {warning}\n"


async def test_commands_that_change_a_queue_print_json_only_on_request(shell):
    url = (await shell.text("create", "jobs", "-t", "old=1")).strip()

    assert await shell.text("set", "jobs", "-t", "a=1") == ""
    assert await shell.json("set", "jobs", "-a", "DelaySeconds=1m", "-t", "a=2", "--untag", "old") == {
        "QueueUrl": url,
        "Attributes": {"DelaySeconds": "60"},
        "Tags": {"a": "2"},
        "RemovedTags": ["old"],
    }
    assert await shell.json("purge", "jobs", "--yes") == {"QueueUrl": url, "Purged": True}
    assert await shell.json("delete", "jobs", "-", given="") == {"QueueUrl": url, "ReceiptHandles": []}
    assert await shell.json("delete", "jobs", "--yes") == {"QueueUrl": url, "QueueDeleted": True}


async def test_extensions_have_no_effect_on_a_strict_server():
    world = await make_world(bench=await measured_bench(tuning=Tuning(is_strict=True)), is_strict=True)
    async with world.listening() as door:
        shell = Shell(Measured(world, door))
        for line in "ls --with-messages", "create jobs -t cqs:pool=true", "set orders -t cqs:paused=true":
            assert (await read_warnings(shell, line)).endswith("has no effect on a strict server\n")


@pytest.mark.parametrize(
    ("line", "given", "warning"),
    [
        ("config -o markdown --port 1", None, "--port has no effect with --format markdown"),
        ("journal --config x.toml list --dir .", None, "--config has no effect with --dir"),
        ("journal --dir . list --config x.toml", None, "--config has no effect with --dir"),
        ("env --keys --auth signed --public-url http://127.0.0.1:1", None, "--keys has no effect on a server that"),
        (
            "user add bo --role operator --password --stdin --data-dir d",
            "correct horse battery\n",
            "--password has no effect with",
        ),
        ("user passwd ann --remove --stdin --data-dir d", None, "--password-stdin has no effect with --remove"),
        ("user passwd ann --stdin --data-dir d", "", "standard input has no password"),
    ],
)
def test_local_commands_name_the_options_without_effect(tmp_path, monkeypatch, line, given, warning):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("cqs.server.runtime.identities.Passwords", cheap_passwords)
    if "ann" in line:
        run("user add ann --role operator --data-dir d")

    result = run(line, given)

    assert result.exit_code == 0 and f"cqs: {warning}" in result.stderr


def test_worker_names_a_metrics_host_without_a_port(monkeypatch):
    def refuse(*_):
        raise ConfigError("no app")

    monkeypatch.setattr("cqs.cli.commands.pools.work.load_app", refuse)

    assert run("work app --processes 1 --metrics-host ::1").stderr.startswith("cqs: --metrics-host has no effect")


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        ("orders app:handle --window 5 --batch-size 1", "cqs: --window has no effect with --batch-size 1\n"),
        ("orders app:handle --window 5", ""),
        ("--template t.yaml --lambda-endpoint http://127.0.0.1:1/", ""),
        (
            "--template t.yaml --lambda-endpoint http://127.0.0.1:1 --function F=app:handle",
            "cqs: --lambda-endpoint has no effect when --function names every function\n",
        ),
    ],
)
def test_trigger_names_the_options_without_effect(tmp_path, monkeypatch, line, warning):
    async def refuse(*_, **__):
        raise ConfigError("not started")

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(trigger, "run", refuse)
    monkeypatch.setattr(trigger, "set_up_structlog", lambda: None)
    (tmp_path / "t.yaml").write_text("""Resources:
  Q: { Type: AWS::SQS::Queue }
  F: { Type: AWS::Lambda::Function, Properties: { Runtime: nodejs22.x, Handler: a.b } }
  M: { Type: AWS::Lambda::EventSourceMapping, Properties: { FunctionName: !Ref F, EventSourceArn: !GetAtt Q.Arn } }
""")

    result = run(f"trigger {line}")

    assert (str(result.exception), result.stderr) == ("not started", warning)


@pytest.mark.parametrize(
    ("name", "value", "needed"),
    [
        ("postgres_schema", "a", {"postgres": "postgresql://127.0.0.1/cqs"}),
        ("pair_lease", "5s", {"postgres": "postgresql://127.0.0.1/cqs"}),
        ("cassandra_keyspace", "a", {"cassandra": "127.0.0.1"}),
        ("redis_memory", "1GB", {"redis": "spawn"}),
        ("journal_dir", "a", {"journal": "full"}),
        ("journal_sample", "5", {"journal": "sampled"}),
        ("request_burst", "5", {"request_rate": "1"}),
        ("reports_dir", "a", {"console": True}),
        ("sqlite_writer", "thread", {"in_memory": False}),
    ],
)
def test_a_servers_flag_for_a_part_that_is_off_causes_a_warning(name, value, needed):
    off = {"console": False, "in_memory": True}

    (warning,) = load(off | {name: value}, {}).warnings

    assert warning.startswith(f"{name}: (flag --{name.replace('_', '-')}) has no effect")
    assert load(off | needed | {name: value}, {}).warnings == load(off, {f"CQS_{name.upper()}": value}).warnings == ()
