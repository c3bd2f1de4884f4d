"""`make pair` and its database."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

import psycopg
import pytest

from deploy.cluster.api_node import ROOT
from deploy.pair.postgres import ReplicatedPostgres
from tests.integration.calls import call
from tests.support.needs import needs
from tests.support.processes import descendants_of, runs
from tests.support.waiting import wait_until

pytestmark = [needs("pg_ctlcluster", "/usr/sbin/haproxy"), pytest.mark.slow]


def test_haproxy_follows_a_takeover_and_a_signal_ends_everything():
    command = [sys.executable, "-m", "deploy.pair"]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as pair:
        try:
            lines = [pair.stdout.readline().split() for _ in range(6)]
            assert [line[0] for line in lines] == ["haproxy", "server", "server", "postgres", "postgres", "ready"]
            front, processes, found = lines[0][1], descendants_of(pair.pid), []
            url = call(front, "CreateQueue", QueueName="jobs")["QueueUrl"]
            call(front, "SendMessage", QueueUrl=url, MessageBody="kept")

            os.kill(int(lines[1][3]), signal.SIGTERM)

            def receive():
                with suppress(OSError):
                    found.extend(call(front, "ReceiveMessage", QueueUrl=url).get("Messages", []))
                return found

            wait_until(lambda: not runs(int(lines[1][3])) and receive())
        finally:
            pair.terminate()
    assert (url.startswith(front), found[0]["Body"], pair.returncode) == (True, "kept", 0)
    assert not any(map(runs, processes))


@pytest.mark.extended
def test_the_database_keeps_a_commit_through_a_crash_and_two_promotions():
    with ReplicatedPostgres() as database:

        def ask(sql):
            with psycopg.connect(database.url, target_session_attrs="read-write") as connection:
                return connection.execute(sql).fetchall()

        assert ask("SELECT rolsuper, current_setting('fsync') FROM pg_roles WHERE rolname = user") == [(False, "on")]
        database.primary.ask("CREATE TABLE kept (number int); GRANT ALL ON kept TO cqs", "cqs")
        database.primary.kill()
        database.primary.start()
        for number in (1, 2):
            ask(f"INSERT INTO kept VALUES ({number}) RETURNING 1")
            database.promote()
            database.attach_standby()
        assert ask("SELECT * FROM kept") == [(1,), (2,)]
    assert not database.folder.exists()
