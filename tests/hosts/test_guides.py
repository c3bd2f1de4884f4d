"""The guides of one server, the pair and the cluster, with the names, addresses, paths and users that they print."""

import json
import re
import time
import tomllib
import uuid
from urllib.parse import urlsplit

import pytest
import yaml
from botocore.exceptions import ClientError

from tests.hosts.guide import (
    Authority,
    Guide,
    Service,
    connect,
    create_users,
    install_cqs,
    parse_variables,
    run_shell,
    start_balancer,
)
from tests.hosts.network import kill
from tests.hosts.setups import needs_cluster, needs_network, needs_pair, start_cassandra, start_postgres, start_redis
from tests.support.needs import needs
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.extended, needs("openssl"), pytest.mark.timeout(900)]

FLOATING_ADDRESS = "10.0.0.4"
PAST_HAPROXY_HOLD_S = 40
"""HAProxy gives up on a server whose name it has failed to look up for 30 s."""


class Application:
    """Uses a standard and a FIFO queue. An error that outlasts boto3's retries fails the test."""

    def __init__(self, sqs):
        self.sqs = sqs
        fifo = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
        queues = sqs.create_queue(QueueName="jobs"), sqs.create_queue(QueueName="jobs.fifo", Attributes=fifo)
        self.waiting = {queue["QueueUrl"]: set() for queue in queues}

    def send(self, size=0):
        for url, bodies in self.waiting.items():
            body = uuid.uuid4().hex.ljust(size, ".")
            self.sqs.send_message(QueueUrl=url, MessageBody=body, MessageGroupId="group")
            bodies.add(body)

    def exchange(self, size=0):
        """Sends, and then receives and deletes everything that was sent so far."""
        self.send(size)
        wait_until(self._consume, 120, explain=lambda: f"undelivered: {self.waiting}"[:1_000])

    def _consume(self):
        for url, bodies in self.waiting.items():
            answer = self.sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=1)
            for message in answer.get("Messages", []):
                self.sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
                bodies.discard(message["Body"])
        return not any(self.waiting.values())


class Installation:
    """What a reader of `guide` has in the end: `servers`, `balancers`, and an `application` on the host `client`."""

    def __init__(self, network, page, first_setting, names):
        self.network, self.guide, self.authority = network, Guide(page), Authority(network.folder / "authority")
        self.client, self.hosts = network.add_host("client"), [network.add_host(name) for name in names]
        self.servers = [Service(host, "cqs.service") for host in self.hosts]
        master_key = run_shell(self.client, self.guide.find_command("openssl rand -base64")).strip()
        self.config = self.guide.find_block(first_setting).replace("MASTER_KEY_HERE", master_key)
        self.settings = tomllib.loads(self.config)
        self.url = self.settings["public_url"]
        self.certificate, self.key = self.authority.issue(urlsplit(self.url).hostname, *names)
        install_cqs(network, self.guide.find_command("/opt/cqs/bin/pip install"), self.hosts)

    def configure_servers(self):
        for host in self.hosts:
            run_shell(host, "cat > /etc/cqs.toml", typed=self.config.replace(self.hosts[0].name, host.name))
            host.write(self.settings["tls_cert"], self.certificate)
            (host.folder / "key.pem").write_text(self.key)
            run_shell(host, self.guide.find_command("install -o cqs"))

    def start_servers(self, *servers):
        for server in servers:
            server.start()
            server.wait(f"https://{server.host.name}:9324/accepting", self.authority)

    def start_balancers(self, config):
        self.balancers = []
        for number, address in enumerate(self.settings["trusted_proxies"], 1):
            host = self.network.add_host(f"balancer{number}", address)
            host.write("/etc/cqs/ca.pem", self.authority.file.read_text())
            variables = self.guide.find_block("CERTIFICATE=")
            self.balancers.append(
                start_balancer(
                    host, (self.hosts[0].folder / config).read_text(), variables, self.certificate + self.key
                )
            )
        self.network.records[urlsplit(self.url).hostname] = [FLOATING_ADDRESS]
        self._give_floating_address(self.balancers[0])

    def lose_first_balancer(self):
        kill(self.balancers[0].process)
        self.balancers[0].host.run("ip", "link", "set", "eth0", "down")
        self._give_floating_address(self.balancers[1])

    def _give_floating_address(self, balancer):
        balancer.host.run("ip", "addr", "add", f"{FLOATING_ADDRESS}/32", "dev", "eth0")
        for host in (self.client, *self.hosts):
            host.run("ip", "neighbour", "flush", "to", FLOATING_ADDRESS)
        balancer.wait(f"{self.url}/ready", self.authority)

    def probe(self, url):
        return self.client.fetch(url, 60, self.authority.file)[0]

    def run_doctor(self, host):
        report = run_shell(host, self.guide.find_command("cqs doctor --config"), user="cqs")
        print(report)
        return report

    def drain_first_server(self):
        key = parse_variables(run_shell(self.hosts[0], "cat /etc/cqs/ops.env"))
        url = self.settings["node_url"]
        command = self.guide.find_command("cqs drain --endpoint")
        run_shell(self.hosts[1], command, AWS_CA_BUNDLE=str(self.authority.file), **key)
        wait_until(lambda: self.probe(f"{url}/ready") == 503, 120)


def check_service(site, key):
    """Returns an application that has used the installation for longer than a balancer remembers a name."""
    end = time.monotonic() + PAST_HAPROXY_HOLD_S
    application = Application(connect(site.client, site.url, key, site.authority))
    application.exchange(size=2**20)
    assert all(url.startswith(f"{site.url}/") for url in application.waiting)
    assert [site.probe(site.url + path) for path in ("/metrics", "/jmx", "/ADMIN/login")] == [403, 403, 200]
    with pytest.raises(ClientError, match="AccessDenied"):
        application.sqs.create_queue(QueueName="orders")
    with pytest.raises(ClientError, match="InvalidClientTokenId"):
        connect(site.client, site.url, {}, site.authority).list_queues()
    changes = "".join(run_shell(host, "cat /var/lib/cqs/console/actions.jsonl || true") for host in site.hosts)
    assert f'"{site.client.address}"' in changes
    for host in site.hosts:
        log = host.log.read_text()
        assert all(one in log for one in (f"--endpoint-url {site.url}", f'url="{site.url}"', f"{site.url}/ADMIN"))
        assert "All is well." in site.run_doctor(host)
    command = site.guide.find_command("cqs doctor --endpoint")
    print(run_shell(site.hosts[0], command, AWS_CA_BUNDLE=str(site.authority.file), **key))
    time.sleep(max(0, end - time.monotonic()))
    application.exchange()
    return application


def start_database(network, authority):
    """Returns the primary `db1` and its synchronous replica `db2`, both with TLS."""
    hosts = network.add_host("db1"), network.add_host("db2")
    file = "/etc/postgres.pem"
    for host in hosts:
        host.write(file, "".join(authority.issue(host.name)))
        run_shell(host, f"chown postgres {file} && chmod 600 {file}")
    tls = {"ssl": "on", "ssl_cert_file": file, "ssl_key_file": file}
    primary = start_postgres(network, hosts[0], **tls)
    replica = start_postgres(network, hosts[1], primary, cluster_name="db2", **tls)
    primary.ask("ALTER SYSTEM SET synchronous_standby_names = 'db2'")
    primary.ask("SELECT pg_reload_conf()")
    wait_until(lambda: primary.ask("SELECT sync_state FROM pg_stat_replication") == "sync", 120)
    return primary, replica


@needs_network
@needs("prometheus")
def test_the_guide_of_one_server(network):
    guide, host = Guide("one-server.md"), network.add_host("queue")

    def find_step(part):
        """`Service` stands in for systemctl, and the machine has the packages."""
        return re.sub(r"(?m)^(systemctl|apt-get) .*", "true", guide.find_block(part))

    def ask_prometheus(path):
        return json.loads(host.fetch(f"http://127.0.0.1:9090/api/v1/{path}")[1])["data"]

    install_cqs(network, re.search("pip install.*", guide.find_block("useradd"))[0], [host])
    run_shell(host, "cat > /etc/cqs.toml", typed=guide.find_block("data_dir ="))
    run_shell(host, re.search(".*/etc/cqs.toml.*", guide.find_block("useradd"))[0])
    assert "signed" in run_shell(host, "cat /etc/cqs.toml"), "a second paste of step 1 must keep the settings"
    application_key = create_users(host, find_step("cqs user add"))
    server = Service(host, "/etc/systemd/system/cqs.service")
    server.start()
    print(run_shell(host, find_step("cqs doctor")))
    run_shell(host, find_step("apt-get"))
    prometheus = Service(host, "/lib/systemd/system/prometheus.service")
    prometheus.start()
    prometheus.wait("http://127.0.0.1:9090/-/ready")

    assert run_shell(host, "stat -c %a /etc/cqs/ops.env") == "600\n"
    operator_key = parse_variables(run_shell(host, "cat /etc/cqs/ops.env"))
    run_shell(host, "cqs create jobs --dead-letter jobs-dead && cqs send jobs-dead failed", **operator_key)
    assert "not authorized" in run_shell(host, "cqs pause jobs 2>&1 || true", **application_key)
    run_shell(host, "cqs pause jobs && cqs redrive jobs-dead --to jobs --wait", **operator_key)
    assert "failed" not in run_shell(host, "cqs receive jobs", **application_key)
    run_shell(host, "cqs resume jobs", **operator_key)
    assert "failed" in run_shell(host, "cqs receive jobs", **application_key)

    shipped = yaml.safe_load((host.folder / "deploy/prometheus/alerts.yml").read_text())["groups"]
    loaded = ask_prometheus("rules")["groups"]
    assert {one["name"]: len(one["rules"]) for one in loaded} == {one["name"]: len(one["rules"]) for one in shipped}
    wait_until(lambda: [one["health"] for one in ask_prometheus("targets")["activeTargets"]] == ["up"], 120)

    def paste(script):
        """Runs it as root. The next run of the timer must succeed, and nothing of the service's may be root's."""
        run_shell(host, script.replace("/backup/", "/var/lib/backup/"))
        unit = parse_variables(run_shell(host, "cat /etc/systemd/system/cqs-backup.service"))
        run_shell(host, unit["ExecStart"].replace("/backup/", "/var/lib/backup/"), unit["User"])
        assert run_shell(host, "find /var/lib/cqs /var/lib/backup/cqs ! -user cqs") == ""

    paste(find_step("cqs-backup.timer"))
    server.stop()
    paste(Guide("../reference/failures.md").find_block("rescued.db"))
    paste(guide.find_command("cqs restore /backup") + " --replace")
    paste(Guide("operations.md").find_command("cqs key reseal --config"))
    server.start()
    server.wait("http://127.0.0.1:9324/ready")
    server.stop()


@needs_pair
def test_the_guide_of_the_pair(network):
    site = Installation(network, "pair.md", "postgres =", ["queue1", "queue2"])
    guide, (first, second) = site.guide, site.servers
    database_authority = Authority(network.folder / "database-authority")
    primary, replica = start_database(network, database_authority)
    password = run_shell(first.host, guide.find_command("openssl rand -hex")).strip()
    statements = guide.find_block("CREATE ROLE").replace("PASSWORD_HERE", password)
    run_shell(network.hosts["db1"], f"psql -v ON_ERROR_STOP=1 -h {primary.folder}", "postgres", statements)
    site.config = site.config.replace("PASSWORD_HERE", password)
    site.configure_servers()
    for host in site.hosts:
        host.write("/etc/cqs/db-ca.pem", database_authority.file.read_text())
    key = create_users(first.host, guide.find_block("cqs user add"))
    site.start_servers(first, second)
    site.start_balancers("deploy/pair/haproxy.cfg")
    application = check_service(site, key)
    assert "queue1:9324 is active; standing by: queue2:9324" in site.run_doctor(first.host)

    application.send()
    site.drain_first_server()
    application.exchange()

    application.send()
    kill(second.process)
    application.exchange()

    site.lose_first_balancer()
    application.exchange()

    # The restore must bring back the messages that were deleted after the dump.
    backup = guide.find_block("umask")
    application.send()
    dumped = {url: set(bodies) for url, bodies in application.waiting.items()}
    run_shell(first.host, backup, PGPASSWORD=password)
    application.exchange()
    first.stop()
    restore = guide.find_block("pg_restore") + guide.find_command("cqs key reseal")
    run_shell(first.host, re.sub(r"\(umask .*", restore, backup), PGPASSWORD=password)
    site.start_servers(first, second)
    wait_until(lambda: site.probe(f"{site.url}/ready") == 200, 120)
    application.waiting = dumped
    application.exchange()

    application.send()
    network.cut(network.hosts["db1"])
    primary.kill()
    assert replica.ask("SELECT pg_promote()") == "t"
    application.exchange()


@needs_cluster
def test_the_guide_of_the_cluster(network):
    site = Installation(network, "cluster.md", "cassandra =", ["api-1", "api-2"])
    guide, (first, second) = site.guide, site.servers
    databases = [network.add_host(name) for name in site.settings["cassandra"]]
    caches = [network.add_host(urlsplit(url).hostname) for url in site.settings["redis"]]
    ring = start_cassandra(network, *databases, has_jmx=True)
    for host in caches:
        start_redis(host)
    site.configure_servers()
    key = create_users(first.host, guide.find_block("cqs schema apply"))
    site.start_servers(first, second)
    site.start_balancers("deploy/compose/haproxy.cfg")
    application = check_service(site, key)

    application.send()
    for host, node in zip(databases, ring.nodes, strict=True):
        with host.entered():
            node.run_nodetool(*guide.find_block("nodetool repair").split()[1:])
    site.drain_first_server()
    first.stop()
    application.exchange()
    site.start_servers(first)

    application.send()
    kill(second.process)
    site.lose_first_balancer()
    application.exchange()

    application.send()
    network.cut(databases[0])
    application.exchange()
