"""The two files for HAProxy, with the real one. No client here retries."""

import http.client
import json
import os
import re
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from urllib.parse import urlencode, urlsplit

import pytest

from deploy.cluster.ports import free_ports
from deploy.pair.pair import Pair
from tests.integration.calls import call
from tests.integration.forwarding import post, read
from tests.integration.process import ROOT, serving, until_waiting
from tests.support.needs import needs
from tests.support.processes import is_stopped
from tests.support.tls import certificate
from tests.support.waiting import wait_until

pytestmark = [needs("/usr/sbin/haproxy"), pytest.mark.slow]
extended = pytest.mark.extended
FILES = ["pair", pytest.param("compose", marks=extended)]
TLS = [pytest.param(False, id="plain"), pytest.param(True, id="tls", marks=extended)]


@contextmanager
def balancing(name, server, folder, is_secure=False, second=None, **variables):
    """Yields a function that connects to HAProxy. One server stands for all that the file names, but for `second`."""
    (port,), address = free_ports(["127.0.0.1"], 1), urlsplit(server.endpoint).netloc
    text = (ROOT / "deploy" / name / "haproxy.cfg").read_text().replace("bind :9324", f"bind 127.0.0.1:{port}")
    text = text.replace("api-2:9324", urlsplit((second or server).endpoint).netloc)
    (folder / "haproxy.cfg").write_text(re.sub(r"api-\d:9324", address, text))
    variables |= {"LISTEN": f"127.0.0.1:{port}", "SERVER_A": address, "SERVER_B": address}
    if is_secure:
        trusting, variables["CERTIFICATE"] = certificate(f"{folder}/front").client, f"{folder}/front.pem"

    def connect():
        if is_secure:
            return closing(http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=trusting))
        return closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60))

    def is_listening():
        assert haproxy.poll() is None
        with suppress(ConnectionRefusedError), connect() as connection:
            connection.connect()
            return True

    command = ["/usr/sbin/haproxy", "-db", "-f", folder / "haproxy.cfg"]
    with subprocess.Popen(command, env=os.environ | variables) as haproxy:
        try:
            wait_until(is_listening)
            yield connect
        finally:
            haproxy.kill()


def get_status(connect, path):
    with connect() as connection:
        connection.request("GET", path)
        with connection.getresponse() as response:
            return response.status


@pytest.mark.parametrize("is_secure", TLS)
@pytest.mark.parametrize("name", FILES)
def test_an_abandoned_long_poll_ends_and_takes_no_message(name, is_secure, tmp_path):
    with serving("--in-memory") as server, balancing(name, server, tmp_path, is_secure) as connect:
        url = server.call("CreateQueue", QueueName="jobs")["QueueUrl"]
        with connect() as leaving:
            post(leaving, "ReceiveMessage", QueueUrl=url, WaitTimeSeconds=20, VisibilityTimeout=600)
            until_waiting(server.endpoint)
        # Not until_waiting, which would outlast the poll.
        wait_until(lambda: "cqs_waiting_receives 0.0" in server.get("/metrics")[1], within_s=15)
        server.call("SendMessage", QueueUrl=url, MessageBody="a")

        (message,) = server.call("ReceiveMessage", QueueUrl=url, AttributeNames=["All"])["Messages"]
        assert message["Attributes"]["ApproximateReceiveCount"] == "1"


@extended
@pytest.mark.parametrize("is_secure", TLS)
@pytest.mark.parametrize("name", FILES)
def test_clients_read_no_metrics_and_do_not_choose_the_forwarded_scheme_or_host(name, is_secure, tmp_path):
    with serving("--in-memory") as server, balancing(name, server, tmp_path, is_secure) as connect:
        for path in ("/metrics", "/jmx", "/jmx?qry=*:*"):
            assert (server.get(path)[0], get_status(connect, path)) == (200, 403)
        for path in ("//metrics", "/%6detrics", "/./metrics", "/ADMIN/../metrics", "http://127.0.0.1/metrics"):
            assert get_status(connect, path) != 200, path

        with connect() as client:
            told = {"X-Forwarded-Proto": "http" if is_secure else "https", "X-Forwarded-Host": "other.example"}
            client.request("GET", "/?Action=CreateQueue&QueueName=jobs", headers=told)
            answer = client.getresponse().read().decode()
        assert f"<QueueUrl>{'https' if is_secure else 'http'}://127.0.0.1:{client.port}/" in answer


@extended
@pytest.mark.parametrize(
    ("authority", "name", "status"), [("own", "127.0.0.1", 200), ("other", "127.0.0.1", 503), ("own", "other", 503)]
)
def test_a_server_with_tls_must_have_the_authority_and_the_name(authority, name, status, tmp_path):
    certificate(f"{tmp_path}/own"), certificate(f"{tmp_path}/other")
    given = {"SERVER_CA": f"{tmp_path}/{authority}.pem", "SERVER_NAME": name}
    with (
        serving("--in-memory", "--tls-cert", f"{tmp_path}/own.pem", "--tls-key", f"{tmp_path}/own.pem") as server,
        balancing("pair", server, tmp_path, **given) as connect,
    ):
        try:
            assert get_status(connect, "/health") == status
        except ConnectionError:  # It was cut, since the first check has failed meanwhile.
            assert status != 200


def send(connect, style, name, body="a"):
    members = {"QueueUrl": f"http://127.0.0.1/000000000000/{name}", "MessageBody": body}
    members |= {"MessageGroupId": "g", "MessageDeduplicationId": os.urandom(8).hex()} if ".fifo" in name else {}
    with connect() as client:
        if style.startswith("json"):
            headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": "AmazonSQS.SendMessage"}
            client.request("POST", "/", json.dumps(members, sort_keys=style == "json, sorted"), headers)
        else:
            path = urlsplit(members.pop("QueueUrl")).path if style == "path" else "/"
            headers = {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8"}
            client.request("POST", path, urlencode({"Action": "SendMessage"} | members), headers)
        with client.getresponse() as response:
            assert response.status == 200, response.read()


@extended
def test_sends_to_a_fifo_queue_prefer_one_node_while_it_serves_and_others_are_spread(tmp_path):
    """The two servers share nothing, so each has the messages that were sent through it."""
    names = [f"jobs-{number}.fifo" for number in range(12)]
    with (
        serving("--in-memory") as first,
        serving("--in-memory") as second,
        balancing("compose", first, tmp_path, second=second) as connect,
    ):

        def count(name, servers=(first, second)):
            return tuple(count_messages(one.endpoint, f"{one.endpoint}/000000000000/{name}") for one in servers)

        for name in (*names, "standard"):
            for server in (first, second):
                server.call("CreateQueue", QueueName=name, Attributes={"FifoQueue": "true"} if name in names else {})
            for style in ("json", "query", "path"):
                send(connect, style, name)
                send(connect, style, name, "a" * 1_000_000)
            send(connect, "json, sorted", name)
        assert {count(name) for name in names} == {(7, 0), (0, 7)}
        assert min(count("standard")) > 0

        name = next(name for name in names if count(name) == (7, 0))

        def is_sent_through(server):
            before = count(name, [server])
            send(connect, "json", name)
            return count(name, [server]) != before

        first.call("DrainNode")
        wait_until(lambda: is_sent_through(second))
        first.call("DrainNode", Draining=False)
        wait_until(lambda: is_sent_through(first))

        (before,) = count(name, [second])
        first.stop(signal.SIGKILL)
        send(connect, "json", name)
        send(connect, "query", name, "a" * 1_000_000)
        send(connect, "json, sorted", name, "a" * 1_000_000)
        assert count(name, [second]) == (before + 3,)


@pytest.fixture
def pair():
    with Pair() as started:
        yield started


def count_messages(endpoint, url):
    found = call(endpoint, "GetQueueAttributes", QueueUrl=url, AttributeNames=["ApproximateNumberOfMessages"])
    return int(found["Attributes"]["ApproximateNumberOfMessages"])


@extended
@needs("pg_ctlcluster")
def test_a_call_that_a_dead_server_refuses_is_held_by_the_other(pair):
    front = pair.balancer.endpoint
    url = call(front, "CreateQueue", QueueName="jobs")["QueueUrl"]

    pair.servers[0].kill()
    with ThreadPoolExecutor(10) as threads:
        list(threads.map(lambda body: call(front, "SendMessage", QueueUrl=url, MessageBody=body), "0123456789"))

    assert count_messages(front, url) == 10


@extended
@needs("pg_ctlcluster")
def test_a_hung_server_costs_one_attempt_which_is_not_repeated(pair):
    front, (first, second) = pair.balancer.endpoint, pair.servers
    url = call(front, "CreateQueue", QueueName="jobs")["QueueUrl"]

    first.pause()
    wait_until(lambda: is_stopped(first.pid))
    with pytest.raises(OSError, match=r"502|closed|reset") as cut:
        call(front, "SendMessage", QueueUrl=url, MessageBody="in doubt")
    with suppress(AttributeError):
        cut.value.close()
    call(front, "SendMessage", QueueUrl=url, MessageBody="second attempt")

    assert (second.is_ready(), count_messages(front, url)) == (True, 1)


@extended
@needs("pg_ctlcluster")
def test_a_call_is_not_cut_on_a_server_that_ceases_to_be_ready(pair):
    """The long poll is with the active server when the database stops, for longer than HAProxy needs to see that."""
    front, first = pair.balancer.endpoint, pair.servers[0]
    url = call(front, "CreateQueue", QueueName="jobs")["QueueUrl"]
    with closing(http.client.HTTPConnection(urlsplit(front).netloc, timeout=60)) as polling:
        post(polling, "ReceiveMessage", QueueUrl=url, WaitTimeSeconds=20)
        until_waiting(first.endpoint)

        pair.database.primary.stop()
        wait_until(lambda: "active/a is DOWN" in pair.balancer.end_of_log())
        pair.database.primary.start()

        assert read(polling) == (200, {})
