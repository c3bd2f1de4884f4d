"""A node on a real Cassandra starts with a users file that is larger than any request may be."""

import json

import pytest

from tests.compat.server import ROOT, Rejected, Server, create_keyspace
from tests.support.needs import needs
from tests.support.redis_server import RedisProcess

pytestmark = [pytest.mark.extended, needs("java", "mvn", "redis-server")]


def declare(number):
    statement = {"Sid": f"S{number}".ljust(9_500, "x"), "Effect": "Allow", "Action": "sqs:ListQueues", "Resource": "*"}
    policy = json.dumps({"Statement": [statement]})
    return f'[[user]]\nname = "u{number}"\npolicy = {policy!r}\nkeys = [{{ id = "KEY{number}", secret = "secret" }}]\n'


@pytest.mark.parametrize("count", [300, 1_200])
def test_a_node_starts_with_many_long_policies_and_again_with_one_more(count, tmp_path, cassandra_ring):
    file = tmp_path / "users.toml"
    file.write_text("".join(map(declare, range(count))))
    file.chmod(0o600)
    with RedisProcess() as cache:
        settings = {"redis": cache.url, "users_file": file, "auth": "signed"}
        server = Server(tmp_path, create_keyspace(cassandra_ring, ROOT, tmp_path) | settings)
        with server:
            for number in range(count - 1, 0, -50):
                server.call("ListQueues", key=(f"KEY{number}", "secret"))
        server.run("key", "delete", "KEY7", "--yes")
        file.write_text(file.read_text() + declare(count))

        with server:
            server.call("ListQueues", key=(f"KEY{count}", "secret"))
            with pytest.raises(Rejected, match="InvalidClientTokenId"):
                server.call("ListQueues", key=("KEY7", "secret"))
