"""A PostgreSQL schema with every kind of record and message, as plain SQL.

    python -m tests.compat.postgres_sample NAME

lets the working tree store the other samples in one schema, and dumps it to postgres/NAME. Run it for each new version
of the schema, and commit the result. Never record a released one again, or edit its files.
"""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.compat import record
from tests.compat.kept_sample import write_kept
from tests.compat.pool_sample import write_pool
from tests.compat.server import ACCOUNT, HERE, ROOT, Server, wait_until
from tests.compat.shard_sample import write_shards
from tests.compat.topic_sample import write_topics
from tests.compat.webhook_sample import HOST, PORT, write_webhooks
from tests.support.postgres_server import create_database, run_postgres
from tests.support.receiver import Receiver

SCHEMAS = HERE / "postgres"
RECEIVER = {"host": HOST, "port": PORT + 1}
_ARN = f"arn:aws:sqs:us-east-1:{ACCOUNT}:"


def create_settings(host: str) -> dict[str, str]:
    """Those of a server on a new database."""
    url = f"postgresql://postgres@/{create_database(host)}?host={host}"
    return {"postgres": url, "master_key": "A" * 43 + "=", "webhook_hosts": HOST}


def dump(url: str, *flags: str) -> str:
    """Without comments, and without the lines that depend on the version of pg_dump."""
    command = ["pg_dump", "--schema=cqs", "--no-owner", "--column-inserts", "--rows-per-insert=1000", *flags, url]
    text = subprocess.run(command, check=True, capture_output=True, encoding="utf-8").stdout
    return re.sub(r"(?m)^(--(?!-)|\\(un)?restrict |SET \w+_timeout ).*\n\n*", "", text)


def write_others(server: Server) -> None:
    """The records that no other sample has."""
    for name in ("dropped", "imported"):
        server.call("CreateQueue", QueueName=name)
    server.call("DeleteQueue", "dropped")
    server.call("ContinueImport", "imported", ImportId="file", NewCheckpoint="line 7", Entries=[{"MessageBody": "a"}])
    server.call("CreateQueue", QueueName="failed")
    server.call("SendMessage", "failed", MessageBody="moved")
    redrive = json.dumps({"deadLetterTargetArn": _ARN + "failed", "maxReceiveCount": 10})
    server.call("SetQueueAttributes", "imported", Attributes={"RedrivePolicy": redrive})
    server.call("StartMessageMoveTask", SourceArn=_ARN + "failed", DestinationArn=_ARN + "imported")
    wait_until(lambda: _list_move_tasks(server) == [("COMPLETED", 1)])


def check_others(server: Server) -> None:
    assert server.call("ContinueImport", "imported", ImportId="file")["Checkpoint"] == "line 7"
    assert _list_move_tasks(server) == [("COMPLETED", 1)]


def _list_move_tasks(server: Server) -> list[tuple[str, int]]:
    found = server.call("ListMessageMoveTasks", SourceArn=_ARN + "failed")["Results"]
    return [(one["Status"], one["ApproximateNumberOfMessagesMoved"]) for one in found]


def main(name: str) -> None:
    with run_postgres() as host, tempfile.TemporaryDirectory() as directory, Receiver(**RECEIVER) as receiver:
        settings, target = create_settings(host), SCHEMAS / name
        with Server(Path(directory), settings) as server:
            expected = {"pool": write_pool(server, "pool"), "shards": write_shards(server), "kept": write_kept(server)}
            expected |= {"topics": write_topics(server), "webhooks": write_webhooks(server, receiver)}
            write_others(server)
        expected |= record.write_sample(ROOT, Path(directory), settings)
        del expected["journal"]
        target.mkdir(parents=True, exist_ok=True)
        for file in ("cqs.toml", "users.toml"):
            shutil.copy(Path(directory, file), target)
        (target / "dump.sql").write_text(dump(settings["postgres"]), "utf-8")
    (target / "expected.json").write_text(json.dumps(expected, ensure_ascii=False) + "\n", "utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
