"""What the URL, the PG* variables and libpq's files say, against a server that asks for a password and offers TLS."""

import asyncio
import ctypes
import os
import re
import shutil
import socket
import struct
import tempfile
import traceback
from pathlib import Path
from urllib.parse import quote

import pytest
import uvloop

from cqs.errors import ConfigError, StoreUnavailable
from cqs.store.postgres import errors, url
from cqs.store.postgres.connection import Connection, connect
from deploy.cluster.ports import free_ports
from deploy.pair.postgres import Postgres
from tests.support.needs import needs
from tests.support.tls import certificate

pytestmark = needs("pg_ctlcluster")
PASSWORD = "s3cret:@/?%, é"
SO_ATTACH_FILTER = 26
HBA = """local all postgres trust
hostssl all certified 127.0.0.1/32 cert map=all
hostnossl all encrypted 127.0.0.1/32 reject
host all all 127.0.0.1/32 scram-sha-256
"""


@pytest.fixture(scope="module")
def server():
    """Its certificate, right.pem, is valid for 127.0.0.1 alone, and also lets `certified` in."""
    with tempfile.TemporaryDirectory(prefix="cqs-pg-") as name:
        folder, right = Path(name), f"{name}/right.pem"
        settings = {"fsync": "off", "ssl": "on", "ssl_cert_file": right, "ssl_key_file": right, "ssl_ca_file": right}
        server = Postgres(folder, free_ports(["127.0.0.1"], 1)[0], settings)
        server.create()
        certificate(f"{name}/right"), certificate(f"{name}/wrong")
        os.chmod(right, 0o600)
        shutil.chown(right, folder.owner())
        (folder / "data/pg_hba.conf").write_text(HBA)
        (folder / "data/pg_ident.conf").write_text("all 127.0.0.1 certified\n")
        try:
            server.start()
            users = "app", "encrypted", "certified", "app@server", "app.project"
            server.ask("".join(f"CREATE USER \"{one}\" PASSWORD '{PASSWORD}';" for one in users))
            yield server
        finally:
            server.kill()


@pytest.fixture(autouse=True)
def environ(monkeypatch, tmp_path):
    """Sets variables for the driver too, which reads some itself."""
    for name in [name for name in os.environ if name.startswith("PG")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    return lambda **values: [monkeypatch.setenv(name, str(value)) for name, value in values.items()]


def locate(server, query="", user="app", password=PASSWORD, host="127.0.0.1", database="postgres"):
    query = query.format(server.folder)
    return f"postgresql://{user}:{quote(password, safe='')}@{host}:{server.port}/{database}?{query}"


async def ask(address, sql="SELECT current_user, ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()", **source):
    connection = Connection(url.parse(address, "cqs", os.environ, **source))
    try:
        return tuple((await connection.query(sql))[0])
    finally:
        await connection.close()


async def refuse(address):
    with pytest.raises((StoreUnavailable, ConfigError)) as refusal:
        await ask(address)
    assert "s3cret" not in "".join(traceback.format_exception(refusal.value))
    assert "\n" not in str(refusal.value)
    return str(refusal.value)


@pytest.mark.parametrize(
    ("query", "is_encrypted"),
    [
        ("", True),
        ("sslmode=disable", False),
        ("sslmode=allow", False),
        ("sslmode=require", True),
        ("sslmode=require&sslnegotiation=postgres&ssl_min_protocol_version=TLSv1.3&krbsrvname=postgres", True),
        ("sslmode=verify-full&sslrootcert={}/right.pem", True),
    ],
)
async def test_the_mode_decides_on_encryption(server, query, is_encrypted):
    assert await ask(locate(server, query)) == ("app", is_encrypted)


async def test_only_verify_full_checks_the_name(server):
    assert await ask(locate(server, "sslmode=verify-ca&sslrootcert={}/right.pem", host="localhost")) == ("app", True)
    told = await refuse(locate(server, "sslmode=verify-full&sslrootcert={}/right.pem", host="localhost"))
    assert "not valid for 'localhost'. Check sslmode and sslrootcert." in told


async def test_a_client_certificate_stands_in_for_the_password(server):
    query = "sslmode=require&sslcert={0}/right.pem&sslkey={0}/right.pem"

    assert await ask(locate(server, query, user="certified", password="")) == ("certified", True)


@pytest.mark.parametrize(
    ("parts", "text"),
    [
        ({"query": "sslmode=verify-full&sslrootcert={}/wrong.pem"}, "its certificate is not trusted"),
        ({"query": "sslmode=require&sslrootcert={}/wrong.pem"}, "its certificate is not trusted"),
        ({"query": "sslrootcert=system"}, "its certificate is not trusted"),
        ({"query": "sslmode=verify-full"}, "root certificate file"),
        ({"query": "sslmode=verify-full&sslrootcert={}/missing.pem"}, "sslrootcert"),
        ({"query": "sslmode=require&sslcert={}/missing.pem"}, "sslcert"),
        ({"query": "sslmode=verify-full&sslrootcert={}/log"}, "sslrootcert"),
        ({"query": "sslmode=disable", "user": "encrypted"}, "let it in (pg_hba.conf, sslmode)"),
        ({"password": "s3cret, but wrong"}, "Correct the user or the password"),
        ({"password": ""}, "password"),
        ({"database": "absent", "query": "sslmode=disable"}, "Create the database"),
    ],
)
async def test_a_refusal_says_what_to_correct(server, parts, text):
    assert text in await refuse(locate(server, **parts))


async def test_the_variables_supply_what_the_url_lacks(server, environ):
    environ(PGHOST="127.0.0.1", PGPORT=server.port, PGUSER="app", PGPASSWORD=PASSWORD, PGDATABASE="template1")
    environ(PGSSLMODE="disable", PGAPPNAME="named", PGOPTIONS="-c work_mem=9MB")
    facts = "SELECT current_database(), current_setting('application_name'), current_setting('work_mem')"

    assert await ask("postgresql://") == ("app", False)
    assert await ask("postgresql://", facts) == ("template1", "named", "9MB")
    assert await ask("postgresql://encrypted@127.0.0.1?sslmode=require") == ("encrypted", True)
    environ(PGSSLMODE="verify-full", PGSSLROOTCERT=server.folder / "wrong.pem")
    assert "not trusted" in await refuse("postgresql://")


@pytest.mark.parametrize("named_by", ["default", "variable", "url"])
async def test_the_password_file_has_a_line_for_each_host(server, environ, tmp_path, named_by):
    path = tmp_path / (".pgpass" if named_by == "default" else "passwords")
    path.write_text(f"/nowhere:*:*:*:another\nlocalhost:*:*:*:another\n127.0.0.1:{server.port}:*:app:{PASSWORD}\n")
    path.chmod(0o600)
    if named_by == "variable":
        environ(PGPASSFILE=path)
    query = f"passfile={path}" if named_by == "url" else ""

    assert await ask(locate(server, query, password="", host="%2Fnowhere:1,127.0.0.1")) == ("app", True)


async def test_a_service_file_may_name_the_host(server, environ, tmp_path):
    environ(PGHOST=tmp_path, PGSSLMODE="require")  # The service comes first.
    path = tmp_path / "services"
    path.write_text(f"[queue]\nhost=127.0.0.1\nport={server.port}\nuser=app\ndbname=postgres\nsslmode=disable\n")
    environ(PGSERVICEFILE=path, PGPASSWORD=PASSWORD)

    assert await ask("postgresql://?service=queue") == ("app", False)
    assert "lacks the service" in await refuse("postgresql://?service=other")
    environ(PGSERVICE="queue")
    assert await ask("postgresql://") == ("app", False)
    assert await ask("postgresql://?sslmode=require") == ("app", True)
    path.write_text(f"password={PASSWORD}")
    assert "can't be read" in await refuse("postgresql://")


async def open_one(address):
    database = url.parse(address, "cqs", os.environ)
    return (await connect(database, database.hosts[0]))[0]


def read_options(link):
    names = socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT, socket.TCP_USER_TIMEOUT
    is_on = link.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    return [is_on, *(link.getsockopt(socket.IPPROTO_TCP, name) for name in names)]


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("sslmode=disable", [1, 10, 5, 3, 25_000]),
        ("sslmode=require", [1, 10, 5, 3, 25_000]),
        ("keepalives=1&keepalives_idle=30&keepalives_interval=7&keepalives_count=2", [1, 30, 7, 2, 44_000]),
        ("keepalives_idle=32767&keepalives_interval=32767&keepalives_count=127", [1, 32767, 32767, 127, 2**31 - 1]),
        ("tcp_user_timeout=0", [1, 10, 5, 3, None]),
        ("keepalives_idle=0", [1, None, 5, 3, None]),
        ("keepalives=0&tcp_user_timeout=9000", [0, None, None, None, 9_000]),
    ],
)
def test_keepalives_are_set_on_the_socket(server, run, query, expected):
    async def read():
        driver = await open_one(locate(server, query))
        try:
            return read_options(driver.socket)
        finally:
            await driver.close()

    with socket.socket() as fresh:
        of_system = read_options(fresh)
    assert run(read()) == [other if one is None else one for one, other in zip(expected, of_system, strict=True)]


async def test_a_unix_socket_needs_no_keepalives(server):
    assert await ask(f"host={server.folder} port={server.port} user=postgres keepalives_idle=5") == ("postgres", False)


@pytest.mark.parametrize("is_acknowledged", [True, False])
async def test_a_read_without_a_deadline_ends_when_its_host_falls_silent(server, is_acknowledged):
    driver = await open_one(locate(server, "keepalives_idle=1&keepalives_interval=1&keepalives_count=1"))
    sql = f"SELECT pg_sleep(600), {is_acknowledged}"
    running = f"SELECT count(*) FROM pg_stat_activity WHERE query = '{sql}'"
    reading = asyncio.create_task(driver.execute(sql))
    while is_acknowledged and await ask(locate(server), running) == (0,):
        pass
    drop_all = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))  # BPF: return 0
    driver.socket.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(drop_all)))

    done, _ = await asyncio.wait([reading], timeout=20)

    driver.terminate()
    assert done and isinstance(reading.exception(), errors.DRIVER_ERRORS)


PROVIDERS = {
    "RDS": "host=127.0.0.1 port={port} sslmode=verify-full sslrootcert={pem} dbname=postgres user=app password='{raw}'",
    "Cloud SQL": "sslmode=verify-ca sslrootcert={pem} sslcert={pem} sslkey={pem} hostaddr=127.0.0.1 port={port} "
    "user=certified dbname=postgres",
    "Azure": "host=127.0.0.1 port={port} dbname=postgres user=app@server password='{raw}' sslmode=require",
    "Azure's URL": "postgres://app@server:{quoted}@127.0.0.1:{port}/postgres?sslmode=require",
    "Supabase": "postgresql://app.project:{quoted}@127.0.0.1:{port}/postgres",
}


@pytest.mark.parametrize("provider", PROVIDERS)
async def test_what_a_provider_hands_out_connects(server, provider):
    parts = {"port": server.port, "pem": server.folder / "right.pem", "raw": PASSWORD}

    assert (await ask(PROVIDERS[provider].format(quoted=quote(PASSWORD, safe=""), **parts)))[1]


async def test_the_replacement_for_neons_channel_binding_checks_the_authority_and_the_name(server, environ):
    told = await refuse(locate(server, "sslmode=require&channel_binding=require"))
    (replacement,) = re.findall(r"replace sslmode=require with (\S+)", told)

    assert "not trusted" in await refuse(locate(server, replacement))
    environ(SSL_CERT_FILE=server.folder / "right.pem")
    assert await ask(locate(server, replacement)) == ("app", True)
    assert "not valid for 'localhost'" in await refuse(locate(server, replacement, host="localhost"))
    version = "SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid()"
    assert await ask(locate(server, f"{replacement}&ssl_max_protocol_version=TLSv1.2"), version) == ("TLSv1.2",)


@pytest.mark.parametrize("source", ["file", "command", "pgpass"])
async def test_each_new_connection_has_the_current_password(server, tmp_path, source):
    path, start = (tmp_path / ".pgpass", "*:*:*:*:") if source == "pgpass" else (tmp_path / "password", "")
    given = {"file": {"password_file": "~/password"}, "command": {"password_command": f"cat {path}"}}.get(source, {})
    server.ask(f"CREATE USER by_{source} PASSWORD 'first'")
    path.touch(0o600)
    path.write_text(f"{start}first\n")
    database = url.parse(locate(server, "sslmode=disable", f"by_{source}", ""), "cqs", os.environ, **given)

    async def reach():
        await (await connect(database, database.hosts[0]))[0].close()

    await reach()
    server.ask(f"ALTER USER by_{source} PASSWORD 'second'")
    with pytest.raises(StoreUnavailable, match="password authentication failed"):
        await reach()
    path.write_text(f"{start}second\n")
    await reach()


async def test_the_command_is_told_each_host_and_has_a_time_of_its_own(server, environ, tmp_path):
    environ(PGUSER="app", PGPORT=server.port)
    command = f"echo $PGUSER $PGHOST $PGPORT >> ~/runs; test $PGPORT = 1 || sleep 2.2; echo '{PASSWORD}'"
    address = f"host={tmp_path},127.0.0.1 port=1, dbname=postgres connect_timeout=2"

    assert await ask(address, password_command=command) == ("app", True)
    assert (tmp_path / "runs").read_text().splitlines() == [f"app {tmp_path} 1", f"app 127.0.0.1 {server.port}"]
