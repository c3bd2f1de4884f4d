"""An administrator drains nodes and changes the Redis servers of a real cluster, and finds its growing queue."""

import asyncio
import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
import pytest
from playwright.sync_api import expect

from cqs.store.cassandra import schema
from deploy.cluster.process import is_answering
from tests.console.browser.eye import DESK, PHONE, Eye
from tests.console.browser.flash import flash
from tests.console.browser.login import log_in
from tests.console.browser.world import make_queue, send
from tests.integration.redis_cluster import CONSOLE_PASSWORD, Cluster, name_of, running_cluster
from tests.support.cassandra_server import Ring, free_ports, options_of
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [needs("chromium", "java", "mvn", "redis-server"), pytest.mark.extended, pytest.mark.timeout(480)]


@pytest.fixture
def cluster(cassandra_ring: Ring, tmp_path: Path) -> Iterator[Cluster]:
    keyspace = options_of(cassandra_ring, tmp_path.name)  # It keeps the list of Redis servers, so tests share none.
    with ThreadPoolExecutor() as pool:  # this thread runs Playwright's event loop
        pool.submit(asyncio.run, schema.apply(keyspace, {})).result()
    with running_cluster(keyspace, tmp_path) as cluster:
        yield cluster


@pytest.fixture
def look_as_root(look: Callable[..., Eye]) -> Callable[..., Eye]:
    def open_eye(*arguments: object, base: str) -> Eye:
        eye = look(*arguments, base=base)
        log_in(eye.open("/login"), "root", CONSOLE_PASSWORD)
        eye.page.wait_for_url(lambda url: "/login" not in url)
        return eye

    return open_eye


def test_a_growing_queue_is_found_by_a_node_without_its_traffic(cluster: Cluster, look_as_root) -> None:
    busy, idle = (node.endpoint for node in cluster.nodes)
    sqs = boto3.Session("AKIAROOT", "secret-of-root" * 2, region_name="us-east-1").client("sqs", endpoint_url=busy)
    *others, growing = [make_queue(sqs, f"team-{number}") for number in range(30)]
    for url in others[:9]:
        send(sqs, url, ["waiting"] * 300)
    page = look_as_root(base=idle).open("/")

    for _ in range(150):
        send(sqs, growing, ["order"] * 3)
        (message,) = sqs.receive_message(QueueUrl=growing, WaitTimeSeconds=20)["Messages"]
        sqs.delete_message(QueueUrl=growing, ReceiptHandle=message["ReceiptHandle"])
        page.wait_for_timeout(1_000)
        if page.get_by_text("team-29 is growing by").count():
            break

    for name, eye in (("idle", look_as_root(DESK, base=idle)), ("busy", look_as_root(PHONE, base=busy))):
        expect(eye.open("/").locator("tbody tr").first).to_contain_text("team-29 growing by")
        expect(eye.page.get_by_text("is growing by")).to_have_count(1)
        eye.picture(f"growing-{name}")


def test_a_server_is_added_and_a_dead_one_removed(cluster: Cluster, look_as_root) -> None:
    eye, first = look_as_root(base=cluster.nodes[0].endpoint), name_of(cluster.first)
    eye.expect("422")
    page = eye.open("/nodes")
    page.get_by_role("link", name="Add a server").click()
    page.get_by_label("Address").fill(cluster.first.url)
    page.get_by_role("button", name="Add server").click()
    expect(flash(page)).to_contain_text("already")
    eye.picture("redis-refused")

    page.get_by_label("Address").fill(cluster.spare.url)
    page.get_by_role("button", name="Add server").click()
    expect(flash(page)).to_have_text(f"Redis server {cluster.spare.url} was added.")

    cluster.first.stop()
    expect(page.get_by_text(f"Redis {first}: is out")).to_be_visible()
    servers = page.get_by_role("region", name="Cache servers")
    expect(servers.get_by_role("row", name=first)).to_contain_text("Not reached by api-")
    eye.picture("redis-out")

    page.get_by_role("link", name=f"Remove {first}").click()
    page.get_by_label("to continue").fill(first)
    eye.picture("redis-remove")
    page.get_by_role("button", name="Remove server").click()
    expect(flash(page)).to_have_text(f"Redis server {first} was removed.")
    expect(servers).not_to_contain_text(first)


@pytest.fixture
def balancer(cluster: Cluster, tmp_path: Path) -> Iterator[str]:
    """The URL of an HAProxy that gives each request to the next node, whether that drains or not."""
    (port,) = free_ports(["127.0.0.1"], 1)
    lines = ["listen console", "mode http", f"bind 127.0.0.1:{port}", "balance roundrobin"]
    lines += [f"timeout {kind} 60s" for kind in ("connect", "client", "server")]
    lines += [f"server {node.name} {node.endpoint.removeprefix('http://')}" for node in cluster.nodes]
    (tmp_path / "haproxy.cfg").write_text("\n".join([*lines, ""]))
    with subprocess.Popen(["/usr/sbin/haproxy", "-db", "-f", tmp_path / "haproxy.cfg"]) as haproxy:
        try:
            wait_until(lambda: is_answering(f"http://127.0.0.1:{port}/health"))
            yield f"http://127.0.0.1:{port}"
        finally:
            haproxy.kill()


@needs("/usr/sbin/haproxy")
def test_a_drain_behind_a_balancer_acts_on_the_node_that_it_names(cluster: Cluster, balancer, look_as_root) -> None:
    session = boto3.Session("AKIAROOT", "secret-of-root" * 2, region_name="us-east-1")
    make_queue(session.client("sqs", endpoint_url=balancer), "orders")
    eye = look_as_root(base=balancer)
    page = eye.open("/nodes")
    expect(page.get_by_role("button", name="Drain")).to_have_count(2)
    page.locator("#refresh").select_option("0")

    def list_ready() -> list[bool]:
        return [is_answering(f"{node.endpoint}/ready") for node in cluster.nodes]

    for node in cluster.nodes * 2:
        page.get_by_role("button", name=f"Drain {node.name}").click()
        expect(flash(page)).to_contain_text(f"{node.name} is draining")
        assert list_ready() == [one is not node for one in cluster.nodes]
        eye.picture("drained")
        page.get_by_role("button", name=f"Put {node.name} back into service").click()
        expect(flash(page)).to_have_text(f"{node.name} is in service.")
        assert list_ready() == [True, True]

    page.locator("#refresh").select_option("1")
    page.get_by_title(f"The queues on {name_of(cluster.first)}").click()
    expect(page.locator(".chip")).to_contain_text(f"on {name_of(cluster.first)}")
    expect(page.locator("tbody")).to_contain_text("orders")
