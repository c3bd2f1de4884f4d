"""Users and keys of a server process: edits of its users file, the commands while it runs, and the change log."""

import json
import signal
import stat
from urllib.request import urlopen

import pytest
from click.testing import CliRunner

from cqs.cli import cli
from cqs.errors import CannotStart, ConfigError, IdentityError
from tests.integration.browser import log_in_first
from tests.integration.credentials import USERS, accepts, connect, read_until
from tests.integration.doctor_case import doctor
from tests.integration.process import serving

pytestmark = pytest.mark.slow

ROOT = {"AWS_ACCESS_KEY_ID": "AKIAROOT", "AWS_SECRET_ACCESS_KEY": "secret of root"}
SHOP = {"AWS_ACCESS_KEY_ID": "AKIASHOP", "AWS_SECRET_ACCESS_KEY": "first secret"}


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "users.toml"
    path.write_text(USERS)
    path.chmod(0o600)
    return path


@pytest.fixture
def data(tmp_path):
    return tmp_path / "data"


@pytest.fixture
def flags(file, data):
    return "--data-dir", str(data), "--users-file", str(file), "--auth", "signed"


def run(*words, given=None, **env):
    return CliRunner().invoke(cli, [str(word) for word in words], given, env=env)


def told(*words, given=None, **env):
    result = run(*words, "-o", "json", given=given, **env)
    assert result.exit_code == 0, (result.output, result.exception)
    return json.loads(result.stdout)


def read_changes(data):
    return [json.loads(line) for line in (data / "console" / "actions.jsonl").read_text().splitlines()]


def test_edit_takes_effect_at_a_restart_and_the_doctor_says_so_before(file, flags, data):
    with serving(*flags) as server:
        assert doctor(*flags).about("users_file") == []
        file.write_text(USERS.replace("first secret", "second secret"))
        ((level, text),) = doctor(*flags).about("users_file")
        server.stop()
    with serving(*flags) as server:
        assert (accepts(server, "first secret"), accepts(server, "second secret")) == (False, True)

    assert level == "warning" and "AKIASHOP" in text and "not in effect" in text
    assert doctor(*flags).about("users_file") == []
    last = read_changes(data)[-1]
    assert (last["via"], last["target"], last["detail"]) == ("users_file", "shop", "key AKIASHOP: new secret")
    assert not [path for path in data.rglob("*") if path.is_file() and b"second secret" in path.read_bytes()]


def test_sighup_applies_the_file_and_a_bad_one_changes_nothing(file, flags, data):
    with serving(*flags) as server:
        file.write_text(USERS.replace("first secret", "second secret") + '[[user]]\nname = "a b"\nsend = []')
        server.process.send_signal(signal.SIGHUP)
        assert "not a valid user name" in read_until(server, "users_file_not_reloaded")["reason"]
        assert accepts(server, "first secret")

        file.write_text(USERS.replace("first secret", "second secret"))
        server.process.send_signal(signal.SIGHUP)
        read_until(server, "users_file_reloaded")
        assert (accepts(server, "first secret"), accepts(server, "second secret")) == (False, True)

        file.write_text(USERS.replace("AKIASHOP", "AKIANEW"))
        server.process.send_signal(signal.SIGHUP)
        read_until(server, "users_file_reloaded")
        assert (accepts(server, "second secret"), accepts(server, "first secret", "AKIANEW")) == (False, True)
        assert server.stop()[0] == 0

    assert len([line for line in read_changes(data) if "not a valid user name" in line.get("error", "")]) == 1


def test_key_that_left_the_file_while_the_server_was_stopped_is_disabled(file, flags):
    with serving(*flags) as server:
        assert accepts(server, "first secret")
        server.stop()
    file.write_text(USERS.replace("AKIASHOP", "AKIANEW"))
    ((level, text),) = doctor(*flags).about("users_file")[1:]

    with serving(*flags) as server:
        assert (accepts(server, "first secret"), accepts(server, "first secret", "AKIANEW")) == (False, True)
    assert level == "warning" and "key AKIASHOP: disabled" in text


def test_another_account_stops_neither_a_reload_nor_a_start(file, flags, tmp_path):
    theirs, config = "222233334444", tmp_path / "cqs.toml"
    boss = f'''[[user]]\nname = "boss"\naccount = "{theirs}"\nrole = "administrator"\n'''
    boss += 'keys = [{ id = "AKIABOSS", secret = "s" }, { id = "AKIAMOVED", secret = "s" }]\n'
    billing = '[[user]]\nname = "billing"\nsend = ["q"]\nkeys = [{ id = "AKIABILLING", secret = "s" }]\n'
    config.write_text(
        f'[[queue]]\nname = "q"\naccount = "{theirs}"\ntags = {{ team = "a" }}\n'
        f'[[topic]]\nname = "t"\naccount = "{theirs}"\n[[topic.subscription]]\nqueue = "q"\n'
    )
    file.write_text(USERS + boss)
    with serving(*flags, "--config", str(config)) as server, connect(server, "s", "AKIABOSS") as client:
        keys = {"AWS_ACCESS_KEY_ID": "AKIABOSS", "AWS_SECRET_ACCESS_KEY": "s"}
        for words in (
            "user add billing --role operator",
            "key delete AKIAMOVED --yes",
            "key add billing --id AKIAMOVED",
        ):
            told(*words.split(), "--endpoint", server.endpoint, **keys)
        url = client.get_queue_url(queue_name="q")
        client.untag_queue(queue_url=url, tag_keys=["team"])
        client.tag_queue(queue_url=url, tags={str(number): "" for number in range(50)})
        file.write_text(USERS.replace("first secret", "second secret") + boss + billing)
        server.process.send_signal(signal.SIGHUP)
        read_until(server, "users_file_reloaded")
        assert (accepts(server, "first secret"), accepts(server, "second secret")) == (False, True)
        server.stop()

    config.write_text(config.read_text().replace('team = "a"', 'team = "b"'))
    with serving(*flags, "--config", str(config)) as server, urlopen(server.endpoint + "/ready") as answer:
        user, queue = sorted(json.load(answer)["troubles"])
        assert "queue 'q'" in queue and "users file is not applied" in user and "billing" not in user
        assert accepts(server, "second secret") and not accepts(server, "s", "AKIABILLING")
    assert [level for level, _ in doctor(*flags).about("users_file")] == ["error", "warning"]


def test_changes_through_the_api_are_in_the_log_and_the_console(flags, data):
    with serving(*flags, "--queues", "declared") as server, connect(server, "first secret") as client:
        url = client.create_queue("orders")
        client.call("SetQueueAttributes", QueueUrl=url, Attributes={"MessageRetentionPeriod": "60"})
        client.purge_queue(url)
        client.delete_queue(url)
        lines = [read_until(server, "changed") for _ in range(4)]
        assert "AKIASHOP" not in server.get("/ADMIN/changes")[1]
        page = log_in_first(server, data).read("/ADMIN/changes")

    actions = ["CreateQueue", "SetQueueAttributes", "PurgeQueue", "DeleteQueue"]
    assert [(line["action"], line["who"], line["key_id"], line["address"]) for line in lines] == [
        (action, "shop", "AKIASHOP", "127.0.0.1") for action in actions
    ]
    assert all(word in page for word in (*actions, "MessageRetentionPeriod=60 (was 345600)", "AKIASHOP", ":declared"))


def test_key_is_revoked_at_once_on_the_servers_machine(tmp_path, file):
    """Without a key, the extensions or the console; and in a directory too deep for the address of a socket."""
    folder = tmp_path / ("a long name " * 12).strip()
    here = ("--data-dir", str(folder))
    with serving(*here, "--users-file", str(file), "--auth", "enforced", "--strict", "--no-console") as server:
        assert stat.S_IMODE((folder / "admin.sock").stat().st_mode) == 0o600
        assert accepts(server, "first secret")
        assert told("key", "disable", "AKIASHOP", *here)[0]["enabled"] is False
        assert not accepts(server, "first secret")

        made = told("key", "add", "shop", *here)
        assert accepts(server, made["secret"], made["key_id"])
        assert run("key", "disable", "AKIANONE", *here).exit_code == 3
        assert isinstance(run("user", "add", "shop", "--role", "operator", *here).exception, IdentityError)
        assert "--strict" in str(run("key", "list", "--endpoint", server.endpoint, **ROOT).exception)
        output = server.stop()[1]

    assert not (folder / "admin.sock").exists()
    assert "key AKIASHOP: disabled" in output and made["secret"] not in output
    told("key", "enable", "AKIASHOP", *here)
    assert [(line["via"], line["action"]) for line in read_changes(folder)[-3:]] == [
        ("command", "SetKeyEnabled"),
        ("command", "AddKey"),
        ("command", "SetKeyEnabled"),
    ]


def test_commands_work_after_a_crash_and_never_reseal_with_a_key_that_was_not_given(flags, data, tmp_path):
    with serving(*flags):
        pass
    assert len(told("key", "list", "--data-dir", data)) == 2
    (tmp_path / "both").write_text(f"{'A' * 43}=,{(data / 'master.key').read_text().strip()}")
    with serving(*flags):
        assert told("key", "reseal", "--data-dir", data) == {"resealed": 0}
        refused = run("key", "reseal", "--data-dir", data, "--master-key-file", tmp_path / "both")

    assert "another master key" in str(refused.exception)


def test_commands_work_at_an_endpoint_for_administrators(file, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    with serving("--in-memory", "--users-file", str(file), "--auth", "signed") as server:
        there = ("--endpoint", server.endpoint)
        assert "not authorized" in str(run("key", "disable", "AKIAROOT", *there, **SHOP).exception)
        assert "not authorized" in str(
            run("user", "add", "eve", "--role", "operator", AWS_ENDPOINT_URL=server.endpoint, **SHOP).exception
        )

        assert told("key", "disable", "AKIASHOP", *there, **ROOT)[0]["enabled"] is False
        assert not accepts(server, "first secret")
        ann = told(
            "user",
            "add",
            "ann",
            "--role",
            "operator",
            "--password-stdin",
            given="a password\n",
            CQS_ENDPOINT=server.endpoint,
            **ROOT,
        )
        made = told("key", "add", "ann", AWS_ENDPOINT_URL_SQS=server.endpoint, **ROOT)
        assert ann["password"] and accepts(server, made["secret"], made["key_id"])
        assert run("user", "disable", "nobody", *there, **ROOT).exit_code == 3
        told("user", "delete", "ann", "--yes", *there, **ROOT)
        assert not accepts(server, made["secret"], made["key_id"])

    assert [path.name for path in tmp_path.iterdir()] == ["users.toml"]


def test_endpoint_in_the_environment_does_not_divert_commands_from_a_data_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    with serving("--in-memory") as server:
        env = {"AWS_ENDPOINT_URL": server.endpoint, **ROOT}
        assert "auth" in str(run("user", "list", **env).exception)
        assert isinstance(run("user", "list", "--data-dir", "elsewhere", **env).exception, CannotStart)
        assert isinstance(run("user", "list", CQS_IN_MEMORY="true").exception, ConfigError)

        added = run("user", "add", "ann", "--role", "operator", **env)
        assert added.exit_code == 0 and str(tmp_path / ".local") in added.stderr
        assert [user["user"] for user in told("user", "list", **env)] == ["ann"]
