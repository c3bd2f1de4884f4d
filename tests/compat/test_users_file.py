"""The users file across an upgrade, and beside a release that remembers nothing of it."""

import json
import os
import signal

import msgspec
import pytest

from cqs.auth.encryption import Cipher
from cqs.model.identity import Declarations, Presence, Role
from cqs.store.cassandra.identity import REALM, CassandraIdentities
from tests.compat.server import HERE, LAST_RELEASE, Rejected, Server, create_keyspace, export, wait_until
from tests.support.needs import needs
from tests.support.processes import children_of
from tests.support.redis_server import RedisProcess
from tests.unit.store.cassandra.user_edits import Table

RELEASE = "f086ad4"


def write_file(path, secret):
    """The entry is an administrator's, which is the only kind with full access that all releases read alike."""
    path.write_text(
        f'[[user]]\nname = "shop"\nrole = "administrator"\nkeys = [{{ id = "AKIASHOP", secret = "{secret}" }}]\n'
    )
    path.chmod(0o600)
    return {"users_file": path, "auth": "signed"}


def accepts(server, secret):
    try:
        server.call("ListQueues", key=("AKIASHOP", secret))
    except Rejected:
        return False
    return True


def test_what_the_file_last_said_stays_readable():
    said = msgspec.json.decode((HERE / "declarations" / "1.json").read_bytes(), type=Declarations)

    shop, key = said.users["shop"], said.keys["AKIASHOP"]
    assert (shop.account, shop.role, shop.presence) == ("111122223333", Role.OPERATOR, Presence.LISTED)
    assert shop.password_hash.startswith("$argon2id$") and shop.file_ms
    assert (said.users["gone"].presence, bool(said.users["gone"].created_ms)) == (Presence.DISABLED, True)
    assert (key.user, Cipher([bytes(range(32))]).decrypt(key.sealed, "AKIASHOP")) == ("shop", b"first secret")


def test_declared_full_access_stays_readable():
    said = msgspec.json.decode((HERE / "declarations" / "2.json").read_bytes(), type=Declarations)

    assert (said.users["ops"].role, said.users["ops"].is_full_access) == (Role.OPERATOR, True)


async def test_declarations_in_rows_override_those_in_the_cell():
    """Cassandra's rows after a file has become too large for the cell. It edited user1, and added user2."""
    table = Table()
    for kind, name, *cells in map(json.loads, (HERE / "declarations/rows-1.jsonl").read_text().splitlines()):
        table.rows[REALM, kind, name] = cells

    said = (await CassandraIdentities(table).identities()).declarations

    roles = {name: one.role for name, one in said.users.items()}
    assert roles == {"user0": Role.OPERATOR, "user1": Role.READ_ONLY, "user2": Role.OPERATOR}
    assert Cipher([bytes(range(32))]).decrypt(said.keys["KEY2"].sealed, "KEY2") == b"secret"


@pytest.mark.extended
def test_upgrade_applies_an_ignored_secret_and_keeps_a_changed_role_and_the_release_still_opens_the_data(tmp_path):
    (tmp_path / "source").mkdir()
    settings = write_file(tmp_path / "users.toml", "first")
    old, new = Server(tmp_path, settings, export(RELEASE, tmp_path / "source")), Server(tmp_path, settings)
    with old:
        pass
    old.run("user", "role", "shop", "read_only")
    write_file(tmp_path / "users.toml", "second")
    with old:
        assert accepts(old, "first")
        told = new.run("doctor")
    assert "key AKIASHOP: new secret" in told and "has the role read_only" in told and "All is well" not in told

    for server in (new, old, new):
        with server:
            assert (accepts(server, "first"), accepts(server, "second")) == (False, True)
        assert "read_only" in server.run("user", "list")


@pytest.mark.extended
@needs("java", "mvn", "redis-server")
def test_rolling_change_reaches_all_nodes_and_no_older_file_undoes_it(tmp_path, cassandra_ring):
    (tmp_path / "source").mkdir()
    source, file = export(LAST_RELEASE, tmp_path / "source"), tmp_path / "a.toml"
    with RedisProcess() as cache:
        common = create_keyspace(cassandra_ring, source, tmp_path) | {"redis": cache.url}
        old = Server(tmp_path / "old", common | write_file(tmp_path / "old.toml", "first"), source)
        a = Server(tmp_path / "a", common | write_file(file, "first") | {"workers": 2})
        b = Server(tmp_path / "b", common | write_file(tmp_path / "b.toml", "first"))
        with old, a:
            write_file(file, "second")
            os.kill(a._node.pid, signal.SIGHUP)
            wait_until(lambda: a.log.read_text().count("users_file_reloaded") >= 2 and accepts(old, "second"))
            with b:
                assert "changed by a newer users file" in b.log.read_text()
                assert "changed by a newer users file" in b.run("doctor")
                wait_until(lambda: all(accepts(one, "second") and not accepts(one, "first") for one in (a, b, old)))
            assert a.log.read_text().count("key AKIASHOP: new secret") == 1

            file.write_text("[[user")
            for worker in children_of(a._node.pid):
                os.kill(worker, signal.SIGKILL)
            wait_until(lambda: a.log.read_text().count("users_file_not_reloaded") == 2)
            assert accepts(a, "second")

            b.run("key", "disable", "AKIASHOP")
            wait_until(lambda: not any(accepts(one, "second") for one in (a, old)))
            assert "SetKeyEnabled" in (tmp_path / "b" / "data" / "console" / "actions.jsonl").read_text()


@pytest.mark.extended
def test_upgrade_from_0_9_disables_what_had_left_the_file(tmp_path):
    (tmp_path / "source").mkdir()
    file, app = tmp_path / "users.toml", '[[user]]\nname = "app"\nkeys = [{ id = "AKIAAPP", secret = "s" }]\n'
    settings = write_file(file, "leaked")
    old, new = Server(tmp_path, settings, export("0a6593e3", tmp_path / "source")), Server(tmp_path, settings)
    for text in (file.read_text() + app, app):
        file.write_text(text)
        with old:
            assert accepts(old, "leaked")
    with pytest.raises(AssertionError, match="does not say what the user may do"), new:
        pass

    file.write_text(app + 'role = "operator"\nfull_access = true')
    with new:
        new.call("CreateQueue", key=("AKIAAPP", "s"), QueueName="orders")
        assert not accepts(new, "leaked")
