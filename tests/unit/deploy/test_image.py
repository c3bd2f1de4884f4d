"""The Docker image without an engine: the Dockerfile's commands run as ordinary processes, on loopback."""

import json
import os
import re
import shlex
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from cqs.api.errors import HostRefused
from cqs.config import load
from cqs.server.runtime.sockets import is_local, resolve_addresses
from cqs.server.runtime.wiring import build_origins
from deploy.cluster.ports import free_ports
from deploy.compose import entrypoint
from tests.integration.certificates import make_certificate, tls_flags
from tests.integration.process import ROOT, serving_by
from tests.support import wheel
from tests.support.patching import replace_in
from tests.support.waiting import wait_until

OPEN = {"CQS_HOST": "0.0.0.0,::1", "CQS_OPEN_TO_NETWORK": "true"}
ANONYMOUS, NAMED = f"/var/lib/docker/volumes/{'5e' * 32}/_data", "/var/lib/docker/volumes/shop_queues/_data"


@pytest.fixture
def interfaces(tmp_path, monkeypatch):
    """Those of a container on a bridge."""
    for name in ("lo", "eth0"):
        (tmp_path / "net" / name).mkdir(parents=True)
    monkeypatch.setattr(entrypoint, "INTERFACES", tmp_path / "net")
    monkeypatch.setattr(entrypoint, "MOUNTS", tmp_path / "no mounts")
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    return tmp_path / "net"


@pytest.fixture
def mount(interfaces, tmp_path, monkeypatch, capsys):
    """Takes the sources of the volumes at the image's path and at ElasticMQ's. Returns the data directory of a start,
    and what the start tells."""
    monkeypatch.setattr(entrypoint, "DATA_DIR", tmp_path / "own")
    monkeypatch.setattr(entrypoint, "ELASTICMQ_DATA_DIR", tmp_path / "data/cqs")
    (tmp_path / "data").mkdir()

    def start(own, other, *arguments):
        mounts = {"/": "/subvolume", tmp_path / "own": own, tmp_path / "data": other}
        rows = [
            f"2 1 8:1 {source} {place} rw master:1 - btrfs /dev/sda1 rw\n" for place, source in mounts.items() if source
        ]
        entrypoint.MOUNTS.write_text("".join(rows))
        environ = {"CQS_DATA_DIR": str(tmp_path / "own")}
        environ |= entrypoint.choose_data_dir(environ)
        entrypoint.prepare_server(list(arguments), environ)
        return Path(environ["CQS_DATA_DIR"]), capsys.readouterr().err

    return start


@pytest.mark.parametrize(
    ("arguments", "environ", "added"),
    [
        ([], {}, OPEN),
        (["--in-memory", "--port", "9400"], {}, OPEN),
        (["--postgres", "host=db password='a b'"], {}, OPEN),
        ([], {"CQS_AUTH": "signed"}, {"CQS_HOST": "0.0.0.0,::1"}),
        ([], {"CQS_HOST": "0.0.0.0"}, {}),
        (["--host", "127.0.0.1"], {}, {}),
        (["--no-open-to-network"], {}, {}),
        ([], {"CQS_OPEN_TO_NETWORK": "true"}, OPEN),
        ([], {"KUBERNETES_SERVICE_HOST": "kubernetes"}, {}),
        ([], {"CQS_AUTH": "singed"}, {}),
    ],
)
def test_only_a_server_without_a_host_listens_on_the_containers_network(interfaces, arguments, environ, added):
    assert entrypoint.prepare_server(arguments, environ) == added
    assert not added or not is_local(load({}, environ | added).config.listening)


def test_the_image_answers_localhost_on_ipv6_but_no_address_that_may_be_public(interfaces):
    listening = load({}, entrypoint.prepare_server([], {})).config.listening

    assert [address for _, address in resolve_addresses(listening, is_checked=False)] == ["0.0.0.0", "::1"]


@pytest.mark.parametrize(("host", "is_served"), [("evil.example.com:9324", False), ("sqs:9324", True)])
def test_the_image_refuses_a_get_by_dns_rebinding(interfaces, host, is_served):
    origins = build_origins(load({}, entrypoint.prepare_server([], {})).config)

    with nullcontext() if is_served else pytest.raises(HostRefused, match=host):
        origins.check({b"host": host.encode()}, b"GET")


@pytest.mark.parametrize(
    ("own", "other", "used", "chosen", "is_warned"),
    [
        (ANONYMOUS, NAMED, [], "data/cqs", False),
        ("", NAMED, [], "data/cqs", False),
        (ANONYMOUS, NAMED, ["data/cqs"], "data/cqs", False),
        (NAMED, NAMED, ["data/cqs"], "data/cqs", False),
        (NAMED, NAMED, [], "own", False),
        (NAMED, "", [], "own", False),
        (NAMED, NAMED, ["own", "data/cqs"], "own", False),
        (ANONYMOUS, NAMED, ["own"], "own", True),
        (ANONYMOUS, ANONYMOUS, [], "own", True),
        (ANONYMOUS, "", [], "own", True),
    ],
)
def test_messages_outlive_the_container_or_the_start_says_so(mount, tmp_path, own, other, used, chosen, is_warned):
    for name in used:
        (tmp_path / name).mkdir(parents=True, exist_ok=True)
        (tmp_path / name / "messages.db").touch()

    folder, told = mount(own, other)

    assert (folder, "data_not_kept" in told) == (tmp_path / chosen, is_warned)


def test_a_volume_of_elasticmq_that_can_not_be_written_is_named_at_the_start(mount, tmp_path, monkeypatch):
    replace_in(monkeypatch, entrypoint, "os.access", lambda *_: False)

    folder, told = mount(ANONYMOUS, NAMED)

    assert folder == tmp_path / "own"
    assert f"To use the one at {tmp_path / 'data'}, let user" in json.loads(told)["hint"]
    assert mount(ANONYMOUS, NAMED, "--in-memory")[1] == ""


def test_a_data_directory_that_is_named_stays(mount):
    mount(ANONYMOUS, NAMED)

    assert entrypoint.choose_data_dir({"CQS_DATA_DIR": "/srv/cqs"}) == {}


def test_the_host_of_a_file_counts(interfaces, tmp_path):
    (tmp_path / "cqs.toml").write_text('host = "127.0.0.1"')

    assert entrypoint.prepare_server(["--config", str(tmp_path / "cqs.toml")], {}) == {}


def test_the_hosts_network_is_not_opened(interfaces):
    (interfaces / "eth0" / "device").mkdir()

    assert entrypoint.prepare_server([], {}) == {}


@pytest.mark.parametrize(("role", "is_healthy"), [("standby", True), ("active", False), (None, False)])
def test_of_servers_that_are_not_ready_only_a_standby_is_healthy(interfaces, role, is_healthy):
    class NotReady(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(503)
            self.end_headers()
            self.wfile.write(json.dumps({"role": role} if role else {}).encode())

    with HTTPServer(("127.0.0.1", 0), NotReady) as server, ThreadPoolExecutor() as threads:
        entrypoint.prepare_server(["--port", str(server.server_port)], {})
        server.timeout = 10
        threads.submit(server.handle_request)
        with nullcontext() if is_healthy else pytest.raises(SystemExit, match="503"):
            entrypoint.check_health()


def test_a_file_at_elasticmqs_path_is_read_unless_another_is_named(interfaces, tmp_path, monkeypatch):
    monkeypatch.setattr(entrypoint, "ELASTICMQ_FILE", file := tmp_path / "elasticmq.conf")
    assert entrypoint.find_mounted_file({}) == {}
    file.write_text('rest-sqs { bind-port = 9400, bind-hostname = "0.0.0.0" }')
    environ = entrypoint.find_mounted_file({})

    assert entrypoint.prepare_server([], environ) == OPEN
    assert (tmp_path / "cqs-endpoint").read_text().endswith(":9400")
    assert entrypoint.find_mounted_file({"CQS_CONFIG": "/etc/cqs.toml"}) == {}


def test_elasticmqs_command_starts_the_server():
    assert entrypoint.translate_arguments(["-Dconfig.file=/a.conf"]) == ["serve", "--config", "/a.conf"]
    assert entrypoint.translate_arguments(["--version"]) == ["--version"]


@pytest.mark.parametrize(
    ("project", "versions", "chosen"),
    [
        (ROOT.joinpath("pyproject.toml").read_text(), ["0.9.0"], ""),
        (None, ["0.9.0"], "cqs_server-0.9.0-py3-none-any.whl"),
        ('[project]\nname = "shop"', ["0.9.0", "0.10.0"], "cqs_server-0.10.0-py3-none-any.whl"),
        ('[project]\nname = "shop"', [], None),
    ],
    ids=["clone", "wheel", "project with wheels", "project"],
)
def test_the_image_installs_a_clone_or_else_the_newest_wheel(tmp_path, project, versions, chosen):
    (line,) = re.findall(r"(?ms)^RUN (if .*?) > /package$", (ROOT / "deploy/compose/Dockerfile").read_text())
    if project:
        (tmp_path / "pyproject.toml").write_text(project)
    for name in ("shop-1.0", *(f"cqs_server-{version}" for version in versions)):
        (tmp_path / f"{name}-py3-none-any.whl").touch()

    done = subprocess.run(["sh", "-c", line.replace("/source", str(tmp_path))], capture_output=True, text=True)

    if chosen is None:
        assert (done.returncode, "Put the wheel of CQS" in done.stderr) == (1, True)
    else:
        assert (done.returncode, done.stdout) == (0, f"{tmp_path / chosen}\n")


def test_the_last_stage_installs_curl_while_it_is_root():
    stage = (ROOT / "deploy" / "compose" / "Dockerfile").read_text().rpartition("\nFROM ")[2]

    assert re.search(r"(?m)^RUN apt-get update && apt-get install -y .*\bcurl\b", stage.partition("\nUSER ")[0])


@pytest.mark.slow
def test_the_image_serves_is_healthy_stops_and_keeps_its_data(tmp_path):
    text = (ROOT / "deploy" / "compose" / "Dockerfile").read_text().replace(" /source/", f" {ROOT}/")
    text = re.sub(r"/opt/cqs|/var/lib/cqs", lambda found: f"{tmp_path}{found[0]}", text)
    steps = dict(re.findall(r"(?m)^([A-Z]+) (.*)", text))
    wheel.install(wheel.build(ROOT, "wheel", tmp_path), tmp_path / "opt" / "cqs")
    subprocess.run(shlex.split(re.search(r"RUN (install .*)", text)[1]), check=True)
    env = dict(word.split("=") for word in os.path.expandvars(steps["ENV"]).split())
    env |= {"TMPDIR": str(tmp_path), "CQS_HOST": "127.0.0.1"}
    (port,) = free_ports(["127.0.0.1"], 1)
    words = [*json.loads(steps["ENTRYPOINT"]), *json.loads(steps["CMD"]), "--port", str(port)]

    def check_health():
        check = json.loads(steps["HEALTHCHECK"].partition(" CMD ")[2])
        return subprocess.run(check, cwd=tmp_path, env=env, capture_output=True).returncode

    assert (steps["VOLUME"], check_health()) == (env["CQS_DATA_DIR"], 1)
    with serving_by(words, tmp_path, env) as server:
        wait_until(lambda: check_health() == 0)  # As in the start period: the first answer waits for imports.
        assert (check_health(), server.lines[-1]["access"]) == (0, "this machine or container only")
        mapped = {"Host": "localhost:4566", "Content-Type": "application/x-www-form-urlencoded"}
        with urlopen(Request(server.endpoint, b"Action=CreateQueue&QueueName=orders", mapped)) as answer:
            assert b"http://localhost:4566/000000000000/orders" in answer.read()
        assert server.stop(signal.Signals[steps["STOPSIGNAL"]])[0] == 0
    assert check_health() == 1

    make_certificate(tmp_path)
    with serving_by([*words, *tls_flags(tmp_path)], tmp_path, env) as server:
        wait_until(lambda: check_health() == 0)
        assert (check_health(), server.lines[-1]["queues"]) == (0, 1)
