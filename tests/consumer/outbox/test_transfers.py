"""Transfers on PostgreSQL while application, relay, worker and server are killed at random with SIGKILL."""

import random
import time
from collections import Counter

import pytest

from cqs.client import Client
from tests.consumer.helpers import count_messages
from tests.integration.process import until
from tests.needs import needs
from tests.sdk.server_process import ServerProcess

TRANSFERS, KILLS_OF_EACH = 10_000, 5
COMMANDS = {
    "application": "bank transfer",
    "relay": "cqs work bank.jobs:app --pool unused",
    "worker": "cqs work bank.jobs:app --lease 3 --concurrency 4",
}


@pytest.fixture
def server(tmp_path, monkeypatch):
    server = ServerProcess(tmp_path / "data")
    server.start()
    monkeypatch.setenv("AWS_ENDPOINT_URL_SQS", server.url)
    yield server
    server.kill()


@pytest.mark.extended
@pytest.mark.timeout(1_200)
@needs("pg_ctlcluster")
@pytest.mark.parametrize("engine", ["postgresql"], indirect=True)
def test_each_committed_transfer_takes_effect_once_and_no_other(server, start, sql, seed, monkeypatch):
    def count(table):
        return sql(f"SELECT count(*) FROM {table}")[0]

    def await_growth(table):
        goal = min(count(table) + rng.randint(1, 30), len(committed))
        until(lambda: count(table) >= goal, 120)

    rng = random.Random(seed)
    committed = [number for number in range(TRANSFERS) if number % 10 != 3]
    monkeypatch.setenv("BANK_TRANSFERS", str(TRANSFERS))
    assert start("bank migrate").wait() == 0
    processes = {name: start(command) for name, command in COMMANDS.items()}
    kills = Counter()
    for _ in range(KILLS_OF_EACH):
        for victim in rng.sample([*COMMANDS, "server"], 4):
            await_growth("bank_transfer" if victim == "application" else "cqs_completed")
            time.sleep(rng.uniform(0, 0.2))
            if victim == "server":
                server.kill()
                server.start()
            elif victim == "application" and processes[victim].poll() == 0:
                continue
            else:
                processes[victim].kill()
                assert processes[victim].wait() == -9
                processes[victim] = start(COMMANDS[victim])
            kills[victim] += 1
    assert processes["application"].wait() == 0
    with Client(server.url) as client:
        until(lambda: not count("cqs_outbox") and count_messages(client) == (0, 0, 0), 600)
        assert count_messages(client, "jobs-dead") == (0, 0, 0)

    effects, balances = Counter(sql("SELECT text FROM bank_note")), [0] * 17
    print(f"seed {seed}, kills {dict(kills)}, repeats that did nothing: {effects.pop('repeat', 0)}")
    for number in committed:
        balances[number % 10] -= number
        balances[10 + number % 7] += number
    assert len(kills) == 4
    assert sql("SELECT id FROM bank_transfer ORDER BY id") == committed
    assert effects == Counter(map(str, committed))
    assert sql("SELECT balance FROM bank_account ORDER BY id") == balances
