"""`cqs doctor` on this machine and on real Redis servers, each with one fault."""

import random
import shutil
import signal
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner

from cqs.cache.redis.probe import FAILS
from cqs.cache.redis.replies import TOO_LITTLE
from cqs.cache.redis.subscriber import NO_PUB_SUB
from cqs.cli import cli
from cqs.cli.doctor.redis_checks import ACL_RULES, check_redis
from cqs.config.settings import Backends
from cqs.server.runtime.backends import build_connector
from cqs.testing.clock import ManualClock
from cqs.util.clock import SystemClock
from deploy.cluster.ports import free_ports
from deploy.cluster.redis_process import RedisProcess
from tests.contract.redis.world import admin_of
from tests.integration.certificates import make_certificate
from tests.integration.doctor_case import doctor, pretended_redis
from tests.integration.process import serving
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

PASSWORD = "hush"
NAMES = ("Redis ", "Valkey ")


@pytest.fixture
def folder(tmp_path: Path) -> str:
    return str(tmp_path / "data")


def test_all_is_well_on_a_machine_of_this_kind(folder: str) -> None:
    told = doctor("--data-dir", folder)

    assert told.code == 0
    assert {level for level, _, _, _ in told.findings} == {"ok"}
    assert not Path(folder).exists()


def test_people_are_told_in_lines(folder: str) -> None:
    (port,) = free_ports(["127.0.0.1"], 1)
    flags = ["--data-dir", folder, "--port", "0", "--redis", f"redis://127.0.0.1:{port}"]
    result = CliRunner().invoke(cli, ["doctor", *flags])

    lines = result.output.splitlines()
    assert result.exit_code == 1
    assert lines[-3].startswith(f"error    redis 127.0.0.1:{port}: it can't be reached: ")
    assert lines[-2].startswith("         -> start it")
    assert lines[-1] == "1 error, 0 warnings."


def test_a_server_that_is_down_is_a_warning_so_that_a_check_before_a_start_passes(folder: str, tmp_path: Path) -> None:
    (port,) = free_ports(["127.0.0.1"], 1)
    (file := tmp_path / "cqs.toml").write_text(f'port = {port}\ndata_dir = "{folder}"\n')

    result = CliRunner().invoke(cli, ["doctor", "--config", str(file)])

    assert f"warning  port {port}: nothing listens at http://127.0.0.1:{port}" in result.output
    assert (result.exit_code, result.output.splitlines()[-1]) == (0, "0 errors, 1 warning.")


def test_a_port_that_another_program_uses(folder: str) -> None:
    with pretended_redis("7.0.0") as place:
        port = place.rpartition(":")[2]
        told = doctor("--data-dir", folder, "--port", port)

    assert told.code == 1
    ((level, text),) = told.about("settings")
    assert (level, text.startswith(f"port {port} on 127.0.0.1 is in use; ")) == ("error", True)


def test_what_a_running_server_knows_is_passed_on(folder: str, tmp_path: Path) -> None:
    (users := tmp_path / "users.toml").touch(0o600)
    with serving("--data-dir", folder, "--users-file", str(users)) as server:
        port = server.endpoint.rpartition(":")[2]

        def has_found(level: str, words: str) -> bool:
            found = doctor("--data-dir", folder, "--port", port).about(f"port {port}")
            return any(one == level and words in text for one, text in found)

        Path(folder, "console/actions.jsonl").mkdir(parents=True)
        users.write_text("[[usr]]")
        server.process.send_signal(signal.SIGHUP)
        wait_until(
            lambda: has_found("warning", "users file was not reloaded") and has_found("warning", "the change log")
        )
        shutil.rmtree(folder)
        wait_until(lambda: has_found("error", "is not ready"))


@pytest.mark.parametrize("is_secure", [False, True])
def test_the_port_of_a_server_that_runs(folder: str, tmp_path: Path, is_secure: bool) -> None:
    make_certificate(tmp_path)
    tls = ["--tls-cert", str(tmp_path / "cert.pem"), "--tls-key", str(tmp_path / "key.pem")] if is_secure else []
    with serving("--data-dir", folder, *tls) as server:
        port = server.endpoint.rpartition(":")[2]
        told = doctor("--data-dir", folder, "--port", port, *tls)

    assert told.about(f"port {port}") == [("ok", "a CQS server listens on it")]
    assert "error" not in {level for level, _, _, _ in told.findings}


def test_more_connections_than_files(folder: str) -> None:
    told = doctor("--data-dir", folder, "--connections-max", "1000000")

    assert told.code == 0
    assert told.about("open files")[0][0] == "warning"


def test_a_file_where_the_folder_should_be(tmp_path: Path) -> None:
    (tmp_path / "data").write_text("")

    assert doctor("--data-dir", str(tmp_path / "data")).about("data folder") == [
        ("error", f"{tmp_path / 'data'} is a file")
    ]


def test_a_sound_database_is_looked_at_while_a_server_uses_it(folder: str) -> None:
    with serving("--data-dir", folder):
        ((level, text),) = doctor("--data-dir", folder).about("database")

    assert (level, text.endswith("MB, sound")) == ("ok", True)


def make_database_of_another_program(path: Path) -> None:
    with closing(sqlite3.connect(path)) as connection:
        connection.execute("CREATE TABLE t (x)")


@pytest.mark.parametrize(
    ("damage", "words"),
    [
        (lambda path: path.write_bytes(b""), "it is empty"),
        (lambda path: path.write_bytes(b"no database at all" * 500), "file is not a database"),
        (make_database_of_another_program, "it is an SQLite file of another program"),
    ],
    ids=["empty", "nonsense", "another program's"],
)
def test_a_database_that_can_not_be_used(tmp_path: Path, damage: object, words: str) -> None:
    assert callable(damage)
    damage(tmp_path / "messages.db")

    told = doctor("--data-dir", str(tmp_path))

    assert told.code == 1
    assert told.about("database") == [("error", words)]


def test_a_database_beside_the_wal_of_another(tmp_path: Path) -> None:
    make_database_of_another_program(tmp_path / "messages.db")
    (tmp_path / "messages.db-wal").write_bytes(b"commits of another database")

    ((level, problem),) = doctor("--data-dir", str(tmp_path)).about("database")

    assert level == "error"
    assert "messages.db-wal belongs to the database that was there before" in problem


def test_a_certificate_that_ends_tomorrow(tmp_path: Path) -> None:
    make_certificate(tmp_path)
    flags = ["--data-dir", str(tmp_path), "--tls-cert", str(tmp_path / "cert.pem")]

    assert doctor(*flags, "--tls-key", str(tmp_path / "key.pem")).about("certificate") == [
        ("warning", "it expires in 1 day")
    ]
    assert doctor(*flags).about("certificate")[0][0] == "error"


def test_a_cluster_that_signs_needs_a_master_key(folder: str) -> None:
    (port,) = free_ports(["127.0.0.1"], 1)
    told = doctor("--data-dir", folder, "--auth", "signed", "--cassandra", "127.0.0.1", "--cassandra-port", str(port))

    assert told.about("master_key")[0][0] == "error"
    assert "no node answers" in told.about("cassandra")[0][1]


@needs("redis-server")
@pytest.mark.parametrize(
    ("options", "login", "level", "words"),
    [
        ([], "", "ok", NAMES),
        (["--requirepass", PASSWORD], f":{PASSWORD}@", "ok", NAMES),
        (["--requirepass", PASSWORD], f":not-{PASSWORD}@", "error", "the user or password is wrong"),
        (["--requirepass", PASSWORD], "", "error", "it requires a password and none is given"),
        ([], f":{PASSWORD}@", "error", "a password is given but the server has none"),
        (["--replicaof", "127.0.0.1", "1"], "", "error", "it is a replica"),
        (["--cluster-enabled", "yes"], "", "error", "it runs in cluster mode"),
        (["--user", "default", "on", "nopass", "~*", "&*", "+@all", "-@scripting"], "", "error", TOO_LITTLE),
        (["--rename-command", "ZADD", ""], "", "error", FAILS),
        (["--save", "60 1"], "", "warning", 'it saves to disk (save "60 1")'),
        (["--appendonly", "yes"], "", "warning", "it writes an append-only file"),
        (["--maxmemory", "2gb", "--maxmemory-policy", "allkeys-lru"], "", "error", "maxmemory-policy is allkeys-lru"),
        (["--user", "cqs", "on", f">{PASSWORD}", *ACL_RULES.split()], f"cqs:{PASSWORD}@", "ok", NAMES),
        (
            ["--user", "cqs", "on", f">{PASSWORD}", "~*", "+@all", "resetchannels"],
            f"cqs:{PASSWORD}@",
            "warning",
            NO_PUB_SUB,
        ),
        (["--rename-command", "CONFIG", ""], "", "ok", NAMES),
        (["--rename-command", "CONFIG", "", "--appendonly", "yes"], "", "warning", "it writes an append-only file"),
        (["--maxmemory", "100mb"], "", "ok", NAMES),
        (["--rename-command", "DBSIZE", ""], "", "error", FAILS),
    ],
)
def test_redis_with_one_fault(
    folder: str, options: list[str], login: str, level: str, words: str | tuple[str, ...]
) -> None:
    """The cluster bus takes port + 10,000, so that must be free too, and none that Linux gives to clients."""
    (port,) = free_ports(["127.0.0.1"], 1, offset=10_000)
    with RedisProcess(*options, port=port):
        told = doctor("--data-dir", folder, "--redis", f"redis://{login}127.0.0.1:{port}")

    ((found, text),) = told.about("redis")
    assert found == level
    assert text.startswith(words)
    assert told.code == (level == "error")
    assert PASSWORD not in text


@needs("redis-server")
@pytest.mark.parametrize(
    ("options", "start", "to_do"),
    [
        (["--requirepass", PASSWORD], "redis://:wrong@", "correct it in redis://"),
        (["--requirepass", PASSWORD], "redis://", "write redis://:password@host"),
        ([], f"redis://:{PASSWORD}@", "set requirepass on that server"),
        (["--user", "default", "on", "nopass", "~*", "&*", "+@all", "-@scripting"], "redis://", "ACL SETUSER"),
        (["--rename-command", "ZADD", ""], "redis://", "find out why it refuses"),
    ],
)
async def test_each_refusal_of_a_real_redis_has_its_own_advice(options: list[str], start: str, to_do: str) -> None:
    (port,) = free_ports(["127.0.0.1"], 1)
    wanted = Backends(redis=(f"{start}127.0.0.1:{port}",))
    with RedisProcess(*options, port=port):
        (refused,) = await check_redis(wanted, None, SystemClock())
    (gone,) = await check_redis(wanted, None, SystemClock())

    assert refused.to_do.startswith(to_do)
    assert gone.to_do.startswith("start it")


@needs("redis-server")
def test_private_redis_is_started_and_tried(folder: str, tmp_path: Path) -> None:
    program = tmp_path / "redis-server"
    program.write_text(f'#!/bin/sh\nexec {shutil.which("redis-server")} "$@" --rename-command ZADD ""\n')
    program.chmod(0o755)

    sound = doctor("--data-dir", folder, "--redis", "spawn").about("redis")
    ((level, text),) = doctor("--data-dir", folder, "--redis", "spawn", PATH=str(tmp_path)).about("redis")

    assert sound == [("ok", shutil.which("redis-server"))]
    assert (level, text.startswith(FAILS)) == ("error", True), text


@needs("redis-server")
def test_one_redis_by_two_names(folder: str) -> None:
    (port,) = free_ports(["127.0.0.1"], 1)
    with RedisProcess(port=port):
        flags = ["--redis", f"redis://127.0.0.1:{port}", "--redis", f"redis://localhost:{port}"]
        told = doctor("--data-dir", folder, *flags)

    assert ("error", f"it is the same server as redis 127.0.0.1:{port}") in told.about("redis localhost")


@pytest.mark.parametrize(("version", "words"), [("6.0.16", "it is Redis 6.0.16"), ("6.2.0", FAILS)])
def test_server_that_only_looks_like_redis(folder: str, version: str, words: str) -> None:
    with pretended_redis(version) as address:
        ((level, text),) = doctor("--data-dir", folder, "--redis", address).about("redis")

    assert (level, text.startswith(words)) == ("error", True), text


@needs("redis-server")
@pytest.mark.parametrize(("ahead_s", "level"), [(8, "warning"), (7_200, "error")])
async def test_redis_of_another_time(ahead_s: int, level: str) -> None:
    with RedisProcess() as process:
        clock = ManualClock(SystemClock().now_ms() + ahead_s * 1_000)
        (found,) = await check_redis(Backends(redis=(process.url,)), None, clock)

        assert (found.level, found.text.startswith("its clock is")) == (level, True)
        with admin_of(process) as admin:
            assert admin.keys() == []


@needs("redis-server")
async def test_redis_memory_beyond_the_machine_is_a_warning_unless_maxmemory_bounds_it() -> None:
    with RedisProcess() as process, admin_of(process) as admin:
        wanted = Backends(redis=(process.url,), redis_memory=admin.info()["total_system_memory"])
        (unbounded,) = await check_redis(wanted, None, SystemClock())
        admin.config_set("maxmemory", 100_000_000)
        (bounded,) = await check_redis(wanted, None, SystemClock())

    assert (unbounded.level, unbounded.text.startswith("redis_memory is")) == ("warning", True)
    assert (bounded.level, "50 MB of redis_memory usable" in bounded.text) == ("ok", True)


@needs("redis-server")
@pytest.mark.parametrize("policy", ["noeviction", "volatile-lru"])
async def test_doctor_runs_every_command_of_a_starting_node_and_leaves_the_nodes_keys_alone(policy: str) -> None:
    with RedisProcess("--maxmemory", "2gb", "--maxmemory-policy", policy) as process, admin_of(process) as admin:
        wanted = Backends(redis=(process.url,))
        await check_redis(wanted, None, SystemClock())
        of_doctor = set(admin.info("commandstats"))
        assert admin.keys() == []

        connector = build_connector(wanted, None, random.Random())
        connector.installation = b"one"
        server = connector.connect(connector.parse(process.url), lambda _: True)
        await server.start()
        assert (server.is_reached, server.trouble) == (True, "")
        await server.close()
        assert set(admin.info("commandstats")) - of_doctor <= {"cmdstat_keys"}

        before = {key: admin.dump(key) for key in admin.scan_iter()}
        (found,) = await check_redis(wanted, None, SystemClock())
        assert found.level == "ok"
        assert before and {key: admin.dump(key) for key in admin.scan_iter()} == before
