"""The chart under the real control plane and Helm, with stand-ins for the kubelet and kube-proxy.

With `-rP`, pytest shows how long calls took after the loss of a node.
"""

import base64

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError, SSLError

from tests.hosts.setups import needs_network
from tests.kubernetes.api import is_deleted, is_ready
from tests.kubernetes.probe import is_answering
from tests.kubernetes.traffic import Traffic
from tests.support.needs import needs

pytestmark = [pytest.mark.extended, pytest.mark.timeout(900), needs_network, needs("openssl")]

needs_postgres = needs("pg_ctlcluster")
SETUPS = [
    pytest.param("pair", marks=needs_postgres),
    pytest.param("cluster", marks=needs("redis-server", "java", "mvn")),
]
RECOMMENDED = Config(connect_timeout=1, read_timeout=3, retries={"mode": "standard", "max_attempts": 10})
ONE_ATTEMPT = Config(retries={"total_max_attempts": 1})
EARLY_EVICTION = {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute", "tolerationSeconds": 1}
READY_URL = "https://127.0.0.1:9324/ready"
CHANGE = "--set=settings.connections_max=900"
BAD_CHANGE = "--set=settings.connections_max=-1"


def build_traffic(release, config=None, clients=2, service="cqs"):
    return Traffic([release.connect(config, service=service) for _ in range(clients)])


def replace_servers(release, action, *arguments):
    former = release.list_servers()
    action(*arguments)
    release.wait_for_rollout(former)
    assert [server.exit_codes for server in former] == [[0]] * len(former)


def find_active(release):
    return next(server for server in release.list_servers() if is_answering(server.host, READY_URL))


def lose_node(release, server):
    """Returns when the control plane has noticed."""
    release.kubelets.power_off(server.pod["spec"]["nodeName"])
    release.wait_until(lambda: not is_ready(release.api.get(f"{release.path}/pods/{server.pod['metadata']['name']}")))


def read_uids(release, *paths):
    return [release.api.get(f"{release.path}/{path}")["metadata"]["uid"] for path in paths]


def is_accepted(client):
    try:
        client.list_queues()
    except ClientError, SSLError:
        return False
    return True


@pytest.mark.parametrize("setup", SETUPS)
def test_clients_go_on_through_an_upgrade_a_rollback_and_the_loss_of_a_node(request, setup):
    release = request.getfixturevalue(setup)
    release.values["tolerations"] = [EARLY_EVICTION]
    release.install()

    with build_traffic(release) as traffic:
        replace_servers(release, release.upgrade, CHANGE)
        traffic.expect_progress()
        replace_servers(release, release.roll_back)
        traffic.expect_progress()
        traffic.expect_no_loss()
    assert traffic.errors == []

    # A cluster only prefers separate nodes, and an upgrade may have left both pods on one.
    release.kubelets.add_node()
    first, second = release.list_servers()
    if first.pod["spec"]["nodeName"] == second.pod["spec"]["nodeName"]:
        release.api.delete(f"{release.path}/pods/{first.pod['metadata']['name']}")
        release.wait_for_rollout([first])

    with build_traffic(release, clients=6) as stock, build_traffic(release, RECOMMENDED, clients=6) as recommended:
        active = find_active(release)
        lose_node(release, active)
        release.wait_for_rollout([active])
        for name, each in {"default": stock, "recommended": recommended}.items():
            each.expect_progress()
            each.expect_no_loss()
            print(f"{setup}, Service cqs, {name} timeouts: {each.describe()}")


@needs_postgres
def test_an_upgrade_of_a_pair_with_a_dead_node_leaves_the_living_server_up(pair):
    pair.install()
    with build_traffic(pair, RECOMMENDED, clients=6, service="cqs-servers") as headless:
        dead = find_active(pair)
        lose_node(pair, dead)
        headless.expect_progress()
        headless.expect_no_loss()
    print(f"pair, Service cqs-servers, recommended timeouts: {headless.describe()}")
    assert headless.errors == []
    [living] = pair.list_servers()
    pair.wait_until(lambda: pair.proxy.is_using(living.host) and not pair.proxy.is_using(dead.host))

    with Traffic([pair.connect(), pair.connect(RECOMMENDED, service="cqs-servers")]) as traffic:
        pair.upgrade(CHANGE)
        pair.wait_until(lambda: pair.api.list(f"{pair.path}/pods?fieldSelector=status.phase=Pending"))
        traffic.expect_progress()
        assert pair.list_servers() == [living]

        replace_servers(pair, pair.kubelets.add_node)
        traffic.expect_progress()
        traffic.expect_no_loss()
    assert traffic.errors == []


@needs_postgres
def test_an_upgrade_that_would_stop_the_last_server_of_a_stateful_set_is_refused(pair, version_0_5):
    pair.install(version_0_5)
    dead, living = pair.list_servers()
    lose_node(pair, dead)
    path = f"/apis/apps/v1/namespaces/{pair.namespace}/statefulsets/cqs"
    pair.wait_until(lambda: pair.api.get(path)["status"].get("readyReplicas") == 1)

    refused = pair.upgrade(CHANGE, check=False)

    assert "would stop cqs-1, the only ready server" in refused.stderr
    assert pair.list_servers() == [living]
    assert is_accepted(pair.connect(RECOMMENDED))


@needs_postgres
def test_a_pair_of_the_last_release_is_upgraded_and_made_a_deployment_without_an_outage(pair, last_release):
    workloads = f"/apis/apps/v1/namespaces/{pair.namespace}"
    pair.install(last_release, "--set=pair.kind=StatefulSet")
    before = read_uids(pair, "services/cqs")

    with build_traffic(pair) as traffic:
        replace_servers(pair, pair.upgrade, "--set=image.tag=today")
        traffic.expect_progress()

        former = pair.list_servers()
        pair.api.delete(f"{workloads}/statefulsets/cqs", propagationPolicy="Orphan")
        pair.wait_until(lambda: not pair.api.list(f"{workloads}/statefulsets"))
        pair.upgrade("--set=pair.kind=Deployment")
        pair.api.delete(f"{pair.path}/pods/cqs-1")
        pair.wait_until(lambda: pair.api.get(f"{workloads}/deployments/cqs")["status"].get("availableReplicas"))
        pair.api.delete(f"{pair.path}/pods/cqs-0")
        pair.wait_for_rollout(former)
        traffic.expect_progress()
        traffic.expect_no_loss()

    assert traffic.errors == []
    assert read_uids(pair, "services/cqs") == before


@needs_postgres
@needs("curl")
def test_an_upgraded_pair_keeps_its_token_and_a_mark_by_which_new_pods_refuse_a_lost_store(pair, last_release):
    def read_data(path):
        return pair.api.get(f"{pair.path}/{path}").get("data")

    def replace_pods():
        for pod in pair.list_pods():
            pair.api.delete(f"{pair.path}/pods/{pod['metadata']['name']}")

    def count_refusing():
        workers = [worker for uid, worker in list(pair.kubelets.workers.items()) if uid not in former]
        return sum(any(one.exit_codes) and "schema cqs is missing" in one.host.end_of_log() for one in workers)

    pair.install(last_release)
    with build_traffic(pair) as traffic:
        replace_servers(pair, pair.upgrade, "--set=image.tag=today")
        traffic.expect_progress()
        traffic.expect_no_loss()
    kept = mark, secret = read_data("configmaps/cqs-store"), read_data("secrets/cqs-metrics")
    assert (traffic.errors, len(mark)) == ([], 1)
    assert (pair.scrape(), pair.scrape(base64.b64decode(secret["token"]).decode())) == (401, 200)
    pair.upgrade("--set=image.tag=today")
    assert (read_data("configmaps/cqs-store"), read_data("secrets/cqs-metrics")) == kept

    for slip, words in {"setup=embedded": "has setup: pair", "fullnameOverride=other": "would rename"}.items():
        assert words in pair.upgrade(f"--set={slip}", check=False).stderr

    former = set(pair.kubelets.workers)
    pair.postgres.ask("DROP DATABASE cqs WITH (FORCE)")
    pair.postgres.ask("CREATE DATABASE cqs OWNER cqs")
    replace_pods()
    pair.wait_until(lambda: count_refusing() == 2)
    assert pair.list_servers() == []

    pair.api.patch(f"{pair.path}/configmaps/cqs-store", {"data": None})
    replace_pods()
    pair.wait_for_rollout()
    assert is_accepted(pair.connect())
    assert read_data("configmaps/cqs-store") not in (None, mark)


def test_one_server_of_0_5_keeps_its_volume_and_service_through_an_upgrade_and_back(embedded, version_0_5):
    kept = "services/cqs", "persistentvolumeclaims/data-cqs-0"
    embedded.install(version_0_5)
    before = read_uids(embedded, *kept)

    with build_traffic(embedded) as traffic:
        replace_servers(embedded, embedded.upgrade, "--set=image.tag=today")
        traffic.expect_progress()
        embedded.kubelets.source = version_0_5
        replace_servers(embedded, embedded.roll_back)
        traffic.expect_progress()
        traffic.expect_no_loss()

    assert read_uids(embedded, *kept) == before


def test_one_server_recovers_from_a_bad_upgrade_by_a_rollback_or_a_corrected_upgrade(embedded):
    embedded.install()

    def is_crashing():
        return any(
            any(each.exit_codes) and not is_deleted(each.pod) for each in list(embedded.kubelets.workers.values())
        )

    with build_traffic(embedded) as traffic:
        for recover in (embedded.roll_back, embedded.upgrade):
            embedded.upgrade(BAD_CHANGE)
            embedded.wait_until(is_crashing)
            assert embedded.list_servers() == []

            recover()
            embedded.wait_for_rollout()
            traffic.expect_progress()
        traffic.expect_no_loss()


def test_a_misspelt_setting_is_refused_before_it_stops_the_server(embedded):
    embedded.install()
    before = embedded.list_servers()

    refused = embedded.upgrade("--set=settings.log_levl=debug", check=False)

    assert refused.returncode != 0
    assert "log_levl" in refused.stderr
    assert is_accepted(embedded.connect())
    assert embedded.list_servers() == before


def test_a_renewed_secret_is_taken_up_without_a_restart(embedded):
    embedded.install()
    [server], former_key = embedded.list_servers(), embedded.key
    assert is_accepted(embedded.connect())

    embedded.renew_credentials()

    renewed, revoked = embedded.connect(ONE_ATTEMPT), embedded.connect(ONE_ATTEMPT, former_key)
    embedded.wait_until(lambda: is_accepted(renewed))
    embedded.wait_until(lambda: not is_accepted(revoked))
    assert embedded.list_servers() == [server]
    assert server.exit_codes == []
