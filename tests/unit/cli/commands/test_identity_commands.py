"""`cqs user` and `cqs key` on a data folder that no server uses."""

import asyncio
import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from cqs.auth.key_ring import KeyRing
from cqs.cli import cli
from cqs.cli.commands.identity import identity_command
from cqs.client import Client
from cqs.config import load
from cqs.errors import CannotStart, ConfigError, IdentityError
from cqs.server.runtime.backends import build_backend
from cqs.server.runtime.identities import load_identities, open_accounts
from cqs.store.sqlite.store import SqliteStore
from cqs.util.clock import SystemClock
from tests.integration.doctor_case import doctor
from tests.unit.auth.auth_node import cheap_passwords

PASSWORD = "correct horse battery"
Run = Callable[..., Result]


@pytest.fixture(autouse=True)
def _cheap(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cqs.server.runtime.identities.Passwords", cheap_passwords)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return tmp_path / "data"


@pytest.fixture
def run(folder: Path) -> Run:
    """Runs a command on the folder. Returns its result, failed or not."""

    def run(*arguments: str, given: str | None = None, **env: str) -> Result:
        return CliRunner().invoke(cli, arguments, given, env={"CQS_DATA_DIR": str(folder)} | env)

    return run


@pytest.fixture
def told(run: Run) -> Callable[..., Any]:
    """Runs a command that must succeed. Returns its JSON output."""

    def told(*arguments: str, given: str | None = None, **env: str) -> Any:
        result = run(*arguments, "-o", "json", given=given, **env)
        assert result.exit_code == 0, result.output
        return json.loads(result.stdout)

    return told


@pytest.mark.parametrize(
    "words", [("key", "list"), ("user", "list"), ("key", "add", "ann"), ("user", "disable", "ann")]
)
def test_a_folder_without_data_is_not_made_by_other_commands(run: Run, folder: Path, words: tuple[str, ...]) -> None:
    with pytest.raises(CannotStart, match="There is no data of a server in"):
        raise run(*words).exception or AssertionError("no error")

    assert not folder.exists()


def test_first_user_needs_no_server_and_no_folder(told: Callable[..., Any], folder: Path) -> None:
    made = told("user", "add", "alice", "--role", "administrator", "--account", "111122223333")

    assert (made["user"], made["account"], made["role"]) == ("alice", "111122223333", "administrator")
    assert (made["enabled"], made["password"], made["keys"]) == (True, False, [])
    assert told("user", "list") == [made]
    for path in (folder, folder / "master.key", folder / "messages.db"):
        assert os.stat(path).st_mode & 0o077 == 0


def test_user_without_an_account_is_of_the_servers_own(told: Callable[..., Any]) -> None:
    assert told("user", "add", "alice", "--role", "operator", CQS_ACCOUNT="999988887777")["account"] == "999988887777"
    assert told("user", "add", "bob", "--role", "operator")["role"] == "operator"


def test_password_is_not_asked_where_nobody_can_type_it(run: Run) -> None:
    result = run("user", "add", "alice", "--role", "operator", "--password")

    assert (result.exit_code, "say --password-stdin" in result.stderr) == (2, True)


def test_secret_of_a_key_is_shown_once(run: Run, told: Callable[..., Any], folder: Path) -> None:
    told("user", "add", "alice", "--role", "operator")
    result = run("key", "add", "alice")
    key_id, secret = (line.partition("=")[2] for line in result.stdout.splitlines())

    assert result.stderr == "A key of alice, account 000000000000. The secret is not shown again.\n"
    assert len(secret) >= 40 and key_id.startswith("AKIA")
    listed = run("key", "list").output + run("key", "list", "alice", "-o", "json").output + run("user", "list").output
    assert key_id in listed and secret not in listed
    assert secret.encode() not in (folder / "messages.db").read_bytes()


def test_key_of_ones_own_is_taken_from_standard_input(told: Callable[..., Any], run: Run) -> None:
    told("user", "add", "alice", "--role", "operator")
    made = told("key", "add", "alice", "--id", "AKIAMINE", "--secret-stdin", given="my own secret\n")

    assert (made["key_id"], made["secret"]) == ("AKIAMINE", "my own secret")
    assert run("key", "add", "alice", "--secret-stdin", given="").exit_code == 2


async def _accounts(folder: Path, name: str, password: str) -> bool:
    config = load({"data_dir": str(folder)}, {}).config
    async with open_accounts(config, SystemClock()) as accounts:
        return await accounts.user_with_password(name, password) is not None


def test_password_is_typed_twice_or_read_and_can_be_taken_away(
    run: Run, told: Callable[..., Any], folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(identity_command, "_is_terminal", lambda: True)
    told("user", "add", "alice", "--role", "operator", "--password-stdin", given=PASSWORD + "\n")
    assert asyncio.run(_accounts(folder, "alice", PASSWORD))

    assert run("user", "passwd", "alice", given="another password\nanother password\n").exit_code == 0
    assert asyncio.run(_accounts(folder, "alice", "another password"))
    assert told("user", "passwd", "alice", "--remove")["password"] is False
    assert run("user", "passwd", "alice", given="one password\nanother one\n").exit_code == 1


def test_users_and_keys_are_disabled_enabled_changed_and_deleted(told: Callable[..., Any], run: Run) -> None:
    told("user", "add", "alice", "--role", "operator")
    key_id = told("key", "add", "alice")["key_id"]

    assert [told("key", verb, key_id)[0]["enabled"] for verb in ("disable", "enable")] == [False, True]
    assert [told("user", verb, "alice")["enabled"] for verb in ("disable", "enable")] == [False, True]
    for name in ("read-only", "read_only", "Read-Only"):
        assert told("user", "role", "alice", name)["role"] == "read_only"
    assert [run(*words).exit_code for words in (("key", "delete", key_id), ("user", "delete", "alice"))] == [2, 2]
    told("key", "delete", key_id, "--yes")
    assert told("key", "list") == []
    told("user", "delete", "alice", "--yes")
    assert told("user", "list") == []


@pytest.mark.parametrize(
    "words",
    [
        ("user", "disable", "nobody"),
        ("user", "delete", "nobody", "--yes"),
        ("user", "role", "nobody", "operator"),
        ("key", "add", "nobody"),
        ("key", "list", "nobody"),
        ("key", "disable", "AKIANONE"),
        ("key", "delete", "AKIANONE", "--yes"),
    ],
)
def test_what_does_not_exist_is_exit_code_3_and_one_line(run: Run, words: tuple[str, ...]) -> None:
    run("user", "add", "ann", "--role", "operator")
    result = run(*words)

    assert result.exit_code == 3
    assert result.stdout == "" and result.stderr.startswith("cqs: There is no ") and result.stderr.count("\n") == 1


def test_what_is_refused_says_why(run: Run, told: Callable[..., Any]) -> None:
    told("user", "add", "alice", "--role", "administrator", "--password-stdin", given=PASSWORD)

    for words, reason in {
        ("user", "add", "alice", "--role", "operator"): "already",
        ("user", "add", "a b", "--role", "operator"): "not a valid user name",
        ("user", "add", "bob", "--role", "operator", "--account", "1"): "twelve digits",
        ("user", "disable", "alice"): "last administrator",
    }.items():
        assert reason in str(run(*words).exception) and isinstance(run(*words).exception, IdentityError)


@pytest.mark.parametrize("words", [("key", "add", "ann"), ("user", "passwd", "ann", "--stdin")])
def test_no_secret_is_sent_to_another_machine_over_plain_http(run: Run, monkeypatch, words: tuple[str, ...]) -> None:
    monkeypatch.setattr(Client, "call", lambda *_, **__: pytest.fail("it was sent"))

    result = run(*words, "--endpoint", "http://cqs.invalid:9324", given=PASSWORD)

    assert "plain HTTP" in str(result.exception)


def test_endpoint_is_refused_together_with_a_data_directory(run: Run, folder: Path) -> None:
    assert run("key", "list", "--endpoint", "http://cqs.invalid", "--data-dir", str(folder)).exit_code == 2


def test_change_log_that_root_creates_belongs_to_the_owner_of_the_data(told: Callable[..., Any], folder: Path) -> None:
    folder.mkdir()
    owner = os.geteuid() or 4711
    os.chown(folder, owner, -1)
    told("user", "add", "alice", "--role", "operator", SUDO_USER="ann")

    log = folder / "console" / "actions.jsonl"
    assert (log.stat().st_uid, log.parent.stat().st_uid, json.loads(log.read_text())["who"]) == (owner, owner, "ann")


def test_files_that_cannot_be_given_to_the_owner_are_reported(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: Path) -> None:
        raise PermissionError("Operation not permitted")

    monkeypatch.setattr("cqs.util.files.give_to_owner", refuse)
    result = run("user", "add", "alice", "--role", "operator")
    assert result.exit_code == 0
    assert "chown the files" in result.stderr


def test_users_of_a_server_in_memory_are_its_own(run: Run) -> None:
    assert isinstance(run("user", "list", CQS_IN_MEMORY="true").exception, ConfigError)


async def test_folder_in_use_is_said_with_what_to_do(run: Run, folder: Path) -> None:
    store = SqliteStore(folder, SystemClock())
    await store.open()
    try:
        result = await asyncio.to_thread(run, "user", "list", CQS_PORT="9400")
    finally:
        await store.close()

    assert isinstance(result.exception, CannotStart)
    assert f"a server (pid {os.getpid()}) uses {folder}" in str(result.exception)
    assert "/ADMIN where it listens, http://127.0.0.1:9400 by these settings" in str(result.exception)


@pytest.mark.parametrize("kind", ["access key", "data key", "sealing key"])
def test_reseal_reports_each_kind_of_key_and_a_backup_then_names_no_retired_master_key(
    told: Callable[..., Any], run: Run, tmp_path: Path, folder: Path, kind: str
) -> None:
    async def add_key() -> None:
        async with open_accounts(load({"data_dir": str(folder)}, {}).config, SystemClock()) as accounts:
            if kind == "access key":
                await accounts.add_key("alice")
            elif kind == "data key":
                await accounts.key_ring.begin_encrypting(0)
            else:
                await KeyRing(accounts._store, accounts.cipher).seal("password", "webhook")

    told("user", "add", "alice", "--role", "operator")
    asyncio.run(add_key())
    old, new = (folder / "master.key").read_text().strip(), "A" * 43 + "="
    backup = ("backup", str(tmp_path / "backup.db"))
    assert f"and {folder / 'master.key'}, without" in run(*backup).stdout

    first, again = (run("key", "reseal", CQS_MASTER_KEY=f"{new},{old}").stdout for _ in range(2))

    assert f"1 {kind}" in first and "1" not in again.replace("of 1", "")
    unnamed = run(*backup).stdout
    assert "master.key" not in unnamed and "the master key that the server runs with" in unnamed
    assert "the setting master_key" not in run(*backup, CQS_MASTER_KEY=old).stdout
    assert "the setting master_key" in run(*backup, CQS_MASTER_KEY=new).stdout


def test_master_key_is_changed_by_sealing_anew(
    told: Callable[..., Any], run: Run, tmp_path: Path, folder: Path
) -> None:
    told("user", "add", "alice", "--role", "operator")
    told("key", "add", "alice")
    old, new = (folder / "master.key").read_text().strip(), "A" * 43 + "="
    both = tmp_path / "both"
    both.write_text(f"{new},{old}")

    assert told("key", "reseal", "--master-key-file", str(both)) == {"resealed": 1}
    assert told("key", "reseal", "--master-key-file", str(both)) == {"resealed": 0}
    (tmp_path / "new").write_text(new)
    assert asyncio.run(_starts(folder, master_key=new, auth="signed")) == ""
    assert asyncio.run(_starts(folder, auth="signed")).startswith("master_key: it does not decrypt access key AKIA")
    assert asyncio.run(_starts(folder)) == ""


def test_a_master_key_that_is_missing_is_not_replaced_where_there_are_access_keys(
    told: Callable[..., Any], folder: Path
) -> None:
    told("user", "add", "alice", "--role", "operator")
    told("key", "add", "alice")
    (folder / "master.key").unlink()
    missing = f"master_key: {folder / 'master.key'} is missing, which encrypted access key AKIA"

    findings = doctor("--data-dir", str(folder), "--auth", "signed").about("access keys")

    assert asyncio.run(_starts(folder, auth="signed")).startswith(missing)
    assert not (folder / "master.key").exists()
    assert [(level, text.startswith(missing)) for level, text in findings] == [("error", True)]


def test_a_master_key_that_decrypts_nothing_is_told_by_the_doctor(told: Callable[..., Any], folder: Path) -> None:
    told("user", "add", "alice", "--role", "operator")
    told("key", "add", "alice")

    well, ill = (
        doctor("--data-dir", str(folder), "--auth", "signed", *more).about("access keys")
        for more in ([], ["--master-key", "A" * 43 + "="])
    )

    assert well == []
    assert [(level, "does not decrypt access key AKIA" in text) for level, text in ill] == [("error", True)]


async def _starts(folder: Path, **flags: str) -> str:
    """Returns why a server would not start on the folder; "" = it would."""
    config = load({"data_dir": str(folder), "sqlite_writer": "thread", **flags}, {}).config
    backend = build_backend(config, SystemClock())
    store = backend.store
    await store.open()
    try:
        await load_identities(config, backend, SystemClock())
    except ConfigError as error:
        return str(error)
    finally:
        await store.close()
    return ""


def test_the_command_and_the_doctor_warn_of_a_deny_for_an_unknown_account(run: Run, folder: Path) -> None:
    deny = {"Effect": "Deny", "Action": "sqs:*", "Resource": "arn:aws:sqs:us-east-1:444455556666:wages"}
    warning = "names the account 444455556666, which this server does not have"

    for verb in ("add", "policy"):
        assert warning in run("user", verb, "shop", "--policy", "-", given=json.dumps({"Statement": deny})).stderr
    ((level, text),) = doctor("--data-dir", str(folder), "--auth", "signed").about("user shop")
    assert level == "warning" and warning in text


def test_full_access_must_be_asked_for(run, told) -> None:
    assert "--role operator for full access" in run("user", "add", "shop").output
    told("user", "add", "shop", "--send", "orders")

    assert told("user", "policy", "shop")["Statement"]
    assert told("user", "policy", "shop", "--full-access")["policy"] is False


def test_a_change_without_effect_is_made_with_a_warning(run, folder):
    added = run("user", "add", "shop", "--role", "read_only", "--send", "orders", CQS_AUTH="signed")
    assert "warning: the policy's Allow of SendMessage has no effect" in added.stderr
    ((level, text),) = doctor("--data-dir", str(folder), "--auth", "signed").about("user shop")
    assert level == "warning" and text in added.stderr
    assert "warning" not in run("user", "disable", "shop", CQS_AUTH="signed").stderr
    assert "no effect while the user shop is disabled" in run("key", "add", "shop", "--id", "KEY").stderr

    for command in ("key disable KEY", "key delete KEY --yes", "user disable shop", "user delete shop --yes"):
        done = run(*command.split())
        assert done.exit_code == 0 and "warning: this has no effect on calls to the API" in done.stderr, command


def test_a_dot_segment_is_no_user_name(run):
    refused = run("user", "add", "..", "--role", "operator")

    assert refused.exit_code != 0 and "is not a valid user name" in f"{refused.exception}{refused.stderr}"


def test_a_user_is_created_with_a_trust_and_shown_with_its_variables(run: Run, told: Callable[..., Any]) -> None:
    add = "user", "add", "shop", "--send", "orders", "--issuer", "kubernetes", "--audience", "cqs"
    assert run(*add).exit_code == 2 and isinstance(run(*add, "--subject", "**").exception, IdentityError)

    assert "oidc_issuers" in run(*add, "--subject", "a").stderr
    more = run("user", "trust", "shop", *add[5:], "--subject", "b", CQS_OIDC_ISSUERS="kubernetes")
    assert (more.exit_code, more.stderr) == (0, "")
    assert "AWS_ROLE_ARN=arn:aws:iam::000000000000:role/shop\n" in run("user", "show", "shop").stdout
    assert told("user", "list")[0]["issuers"] == ["kubernetes"]

    assert run("user", "untrust", "shop", *add[5:], "--subject", "c").exit_code == 3
    assert told("user", "untrust", "shop", "--issuer", "kubernetes")["issuers"] == []
    assert "AWS_ROLE_ARN" not in run("user", "show", "shop").stdout


def test_can_says_first_that_a_condition_is_left_open(run, tmp_path):
    allow = {"Effect": "Allow", "Action": "sqs:SendMessage", "Resource": "*"}
    deny = allow | {"Effect": "Deny", "Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}}
    policy = tmp_path / "policy.json"
    policy.write_text(json.dumps({"Version": "2012-10-17", "Statement": [allow, deny]}))
    assert run("user", "add", "shop", "--policy", str(policy)).exit_code == 0
    question = ("user", "can", "shop", "SendMessage", "orders")
    for address, verdict, code in (("", "That depends on the call", 0), ("10.0.0.1", "Yes", 0), ("192.0.2.1", "No", 1)):
        done = run(*question, "--source-ip", address)
        assert (done.stdout.partition(".")[0], done.exit_code) == (verdict, code)
        assert ("--source-ip" in done.stderr) is (not address)
        shown = json.loads(run(*question, "--source-ip", address, "-o", "json").stdout)
        assert (shown["allowed"], shown["conditional"]) == (not code, not address)
