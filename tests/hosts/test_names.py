"""Servers and balancers with name servers that are slow or silent, and with hosts that move."""

import sys
import time

import pytest
from botocore.config import Config

from deploy.cluster.api_node import ROOT
from tests.hosts.network import NFT, kill
from tests.hosts.setups import CQS, HAPROXY, Cluster, Pair, Server, needs_cluster, needs_pair, start_redis
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = pytest.mark.extended
OUTAGE_S = 55
"""By default, HAProxy gives a name up after 30 s."""


def silence(network, is_silent=True):
    for server in network.name_servers:
        server.is_silent = is_silent


def connect(client, server):
    """By address, so that the client needs no DNS."""
    return client.connect(f"http://{server.host.address}:9324", config=Config(retries={"total_max_attempts": 1}))


def pass_message(sqs, queue):
    url = sqs.create_queue(QueueName=queue)["QueueUrl"]
    sqs.send_message(QueueUrl=url, MessageBody=queue)
    assert [one["Body"] for one in sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]] == [queue]


def is_any_unresolved(server):
    lines = server.host.fetch("http://127.0.0.1:9324/metrics", 30)[1].splitlines()
    (count,) = [float(line.split()[1]) for line in lines if line.startswith("cqs_unresolved_names ")]
    return count > 0


def move(network, host, address):
    host.run("sh", "-c", f"ip addr flush dev eth0 && ip addr add {address}/24 dev eth0")
    host.address, network.records[host.full_name] = address, [address]


@needs("unshare", "ip", NFT, HAPROXY)
def test_balancers_keep_every_kind_of_name_without_dns_and_follow_a_server_that_moves(network):
    """All cases at once, since each takes a minute. DNS knows `api-1` without a domain, as a container engine's does,
    and `api-2` only with it."""
    container, machine = network.add_host("api-1"), network.add_host("api-2")
    network.records["api-1"] = [container.address]
    for host in (container, machine):
        for path in ("ready", "health"):
            (host.folder / path).write_text(host.name)
        Server(host, [sys.executable, "-m", "http.server", "-d", host.folder, "9324"], {}).start()
    balancers = {}
    for kind, name in {"dns": "api-1", "search": "api-2", "file": "listed"}.items():
        for setup in ("pair", "compose"):
            host = network.add_host(f"{setup}-{kind}")
            host.write("/etc/hosts", f"{machine.address} listed\n")
            text = (ROOT / "deploy" / setup / "haproxy.cfg").read_text()
            host.write("/etc/balancer.cfg", text.replace("api-2:", "absent:").replace("api-1:", f"{name}:"))
            places = {"LISTEN": ":9324", "SERVER_A": f"{name}:9324", "SERVER_B": "absent:9324"}
            balancers[host.name] = Server(host, [HAPROXY, "-db", "-f", "/etc/balancer.cfg"], places)
            balancers[host.name].start()

    def list_failing():
        return [name for name, one in balancers.items() if one.probe() != 200]

    move(network, container, "10.0.0.200")
    network.records["api-1"] = [container.address]
    for _ in range(5):  # The checks of the old address may end after the first call to the new one.
        time.sleep(1)
        wait_until(lambda: not list_failing(), 30, list_failing)
    silence(network)
    for _ in range(OUTAGE_S):
        time.sleep(1)
        assert list_failing() == []


@needs_pair
def test_a_pair_starts_with_slow_dns_takes_over_without_any_and_follows_its_database(network):
    pair = Pair(network)
    first, second = pair.servers
    second.host.run(NFT, f"add element ip cuts peers {{ {network.name_servers[0].address} }}")
    pair.balancer.environment |= {"SERVER_A": "queue1:9324", "SERVER_B": "queue2:9324"}
    pair.start()
    pass_message(connect(pair.client, second), "slow")

    silence(network)
    wait_until(lambda: is_any_unresolved(first) and is_any_unresolved(second), 120)
    pass_message(connect(pair.client, second), "forwarded")
    first.kill()
    second.wait()
    pass_message(connect(pair.client, pair.balancer), "taken-over")
    refused = first.host.run(*CQS, "serve", env=first.environment | {"RES_OPTIONS": "timeout:1"}, check=False)
    assert "db1:5432: DNS fails" in refused.stderr
    wait_until(lambda: "name_unresolved" in second.host.log.read_text(), 120)

    silence(network, False)
    move(network, pair.database, "10.0.0.200")
    wait_until(lambda: second.probe() != 200, 120)
    second.wait()
    pass_message(connect(pair.client, pair.balancer), "moved")
    wait_until(lambda: not is_any_unresolved(second), 120)


@needs_cluster
def test_a_cluster_starts_with_slow_dns_regains_redis_without_any_and_follows_it(network):
    cluster = Cluster(network)
    cluster.servers[1].host.run(NFT, f"add element ip cuts peers {{ {network.name_servers[0].address} }}")
    cluster.start()

    def restart_redis():
        kill(cluster.redis)
        cluster.redis = start_redis(cluster.cache)
        wait_until(are_all_connected, 120)

    def are_all_connected():
        clients = cluster.cache.run("redis-cli", "client", "list").stdout
        return all(f" addr={one.host.address}:" in clients for one in cluster.servers)

    silence(network)
    wait_until(lambda: all(map(is_any_unresolved, cluster.servers)), 120)
    restart_redis()
    pass_message(connect(cluster.client, cluster.balancer), "silent")

    silence(network, False)
    move(network, cluster.cache, "10.0.0.200")
    restart_redis()
    pass_message(connect(cluster.client, cluster.balancer), "moved")
