"""Transfers on PostgreSQL while application, relay, worker and server are killed at random with SIGKILL, and an
operator retries dead jobs."""

import json
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from cqs.client import CallFailed, Client
from tests.consumer.helpers import count_messages
from tests.sdk.server_process import ServerProcess
from tests.support.needs import needs
from tests.support.waiting import wait_until

TRANSFERS, ORDERS, KILLS_OF_EACH = 10_000, 500, 5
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


def retry_at_random(url, rng, retries, is_over):
    with Client(url, auto_create=False) as client:
        while not is_over.wait(rng.uniform(0, 0.2)):
            with suppress(CallFailed):  # the server is down, or a redrive has been faster
                dead = client.call("PeekMessages", QueueUrl="jobs-dead")["Messages"]
                for message in rng.sample(dead, len(dead)):
                    (way,) = rng.choices(["redrive", "resend", "copy", "edit"], [1, 8, 2, 8])
                    retry(client, message, way)
                    retries[way] += 1


def retry(client, message, way):
    if way == "redrive":
        client.call("StartMessageMoveTask", SourceArn=client.queue_arn("jobs-dead"))
        return
    members = {"MessageId": message["Address"], "DestinationQueueUrl": "jobs", "DeleteOriginal": way != "copy"}
    if way == "edit":
        number = json.loads(message["Body"])["args"]["number"]
        members |= {"MessageBody": json.dumps({"task": "book", "args": {"number": number}}), "MessageAttributes": {}}
    client.call("ResendMessage", QueueUrl="jobs-dead", **members)


@pytest.fixture
def retries(server, seed):
    """Counts what the operator does."""
    retries, is_over = Counter(), threading.Event()
    with ThreadPoolExecutor() as threads:
        operator = threads.submit(retry_at_random, server.url, random.Random(seed), retries, is_over)
        yield retries
        is_over.set()
        operator.result()


@pytest.mark.extended
@pytest.mark.timeout(1_200)
@needs("pg_ctlcluster")
@pytest.mark.parametrize("engine", ["postgresql"], indirect=True)
def test_each_committed_transfer_takes_effect_once_and_no_other(server, start, sql, seed, retries, monkeypatch):
    def count(table):
        return sql(f"SELECT count(*) FROM {table}")[0]

    def await_growth(table):
        goal = min(count(table) + rng.randint(1, 30), len(committed))
        wait_until(lambda: count(table) >= goal, 120)

    def is_done():
        """Dead jobs move between the two queues, so one look at each could miss one."""
        looks = (count_messages(client, queue) for queue in ("jobs", "jobs-dead") * 3)
        return not count("cqs_outbox") and count("cqs_completed") >= len(booked) and not any(map(any, looks))

    rng = random.Random(seed)
    committed = [number for number in range(TRANSFERS) if number % 10 != 3]
    booked = [*committed, *range(TRANSFERS, TRANSFERS + ORDERS)]
    monkeypatch.setenv("BANK_TRANSFERS", str(TRANSFERS))
    monkeypatch.setenv("BANK_ORDERS", str(ORDERS))
    assert start("bank migrate order").wait() == 0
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
        wait_until(is_done, 600)

    effects, balances = Counter(sql("SELECT text FROM bank_note")), [0] * 17
    print(f"seed {seed}, kills {dict(kills)}, retries {dict(retries)}, idle repeats {effects.pop('repeat', 0)}")
    for number in booked:
        balances[number % 10] -= number
        balances[10 + number % 7] += number
    assert len(kills) == len(retries) == 4
    assert sql("SELECT id FROM bank_transfer ORDER BY id") == committed
    assert effects == Counter(map(str, booked))
    assert sql("SELECT balance FROM bank_account ORDER BY id") == balances
