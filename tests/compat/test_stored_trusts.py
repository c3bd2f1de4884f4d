"""Users with trusts, which raise the store to version 9: their sample opens, also after a backup and a restore.

`python -m tests.compat.test_stored_trusts NAME` records a sample.
"""

import json
import sys

import pytest

from tests.compat.other_code import run
from tests.compat.postgres_sample import create_settings
from tests.compat.server import HERE, LAST_RELEASE, ROOT, Server, copy_sample, export, record_sample
from tests.support.needs import needs
from tests.support.postgres_server import run_postgres

SAMPLES = HERE / "trusts"
ISSUER = "https://id.example.org"


def write_sample(server):
    server.run("user", "add", "shop", "--send=orders", "--issuer=kubernetes", "--audience=cqs", "--subject=shop:*")
    server.run("user", "trust", "shop", "--issuer", ISSUER, "--audience=ci", "--subject=grün", "--subject=gone")
    server.run("user", "untrust", "shop", "--issuer", ISSUER, "--subject=gone")
    return {}


@pytest.mark.slow
@pytest.mark.parametrize("sample", sorted(SAMPLES.glob("*")), ids=lambda path: path.name)
def test_stored_trusts_outlast_a_backup_and_a_restore(sample, tmp_path):
    copy_sample(sample, tmp_path)
    server = Server(tmp_path, {})
    server.run("backup", str(tmp_path / "backup.db"))
    for path in (tmp_path / "data").glob("messages.db*"):
        path.unlink()
    server.run("restore", str(tmp_path / "backup.db"))

    shown = json.loads(server.run("user", "show", "shop", "-o", "json"))
    assert shown["trusts"] == [
        {"issuer": ISSUER, "audience": "ci", "subjects": ["grün"]},
        {"issuer": "kubernetes", "audience": "cqs", "subjects": ["shop:*"]},
    ]
    assert shown["variables"]["AWS_ROLE_ARN"] == shown["role_arn"] == "arn:aws:iam::000000000000:role/shop"


@pytest.mark.extended
def test_the_last_release_refuses_the_data(tmp_path, tmp_path_factory):
    release = export(LAST_RELEASE, tmp_path_factory.mktemp("release"))
    write_sample(Server(tmp_path, {}))

    assert "has schema version 9" in run(release, tmp_path, {}, "-m", "cqs", "user", "list")


@pytest.mark.extended
@needs("pg_ctlcluster")
def test_in_postgres_a_trust_waits_for_the_last_release_to_stop(tmp_path, tmp_path_factory):
    release = export(LAST_RELEASE, tmp_path_factory.mktemp("release"))
    trust = "user", "trust", "shop", "--issuer=kubernetes", "--audience=cqs", "--subject=shop"
    with run_postgres() as host:
        settings = create_settings(host)
        new = Server(tmp_path, settings)
        with Server(tmp_path, settings | {"node_name": "old"}, release):
            new.run("user", "add", "shop", "--role=operator")
            assert "newer version of CQS on these nodes: old." in run(ROOT, tmp_path, settings, "-m", "cqs", *trust)
        new.run(*trust)

        assert "AWS_ROLE_ARN" in new.run("user", "show", "shop")
        assert "has version 9" in run(release, tmp_path, settings, "-m", "cqs", "serve")


if __name__ == "__main__":
    record_sample(SAMPLES / sys.argv[1], write_sample)
