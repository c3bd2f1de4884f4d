"""deploy/systemd and deploy/kubernetes, as far as they can be checked without either: settings exist and are
consistent, and probed endpoints exist."""

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

import cqs
from cqs.config import Config, load
from cqs.server.runtime.open_files import FILES_RESERVED
from cqs.util.private_file import is_mode_private
from deploy.helm.manifests import CHART
from deploy.helm.schema import SCHEMA, render_schema
from tests.support.needs import needs
from tests.unit.sources import ROOT

KUBERNETES = ROOT / "deploy" / "kubernetes"
UNIT = ROOT / "deploy" / "systemd" / "cqs.service"
FILES = sorted(set(KUBERNETES.glob("*.yaml")) - {KUBERNETES / "repair.yaml"})
KEY = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
GIVEN = {"fieldRef": "cqs-1"}
"""What stands for a value that Kubernetes fills in."""


def parts(path: Path) -> dict[str, Any]:
    """Of each kind the last."""
    return {part["kind"]: part for part in yaml.safe_load_all(path.read_text())}


def pod_of(path: Path) -> dict[str, Any]:
    told = parts(path)
    pod: dict[str, Any] = (told.get("StatefulSet") or told["Deployment"])["spec"]["template"]
    return pod


def container_of(path: Path) -> dict[str, Any]:
    (container,) = pod_of(path)["spec"]["containers"]
    return dict(container)


def environment_of(path: Path) -> dict[str, str]:
    return {
        one["name"]: one["value"] if "value" in one else next(GIVEN[kind] for kind in one["valueFrom"])
        for one in container_of(path)["env"]
    }


def config_of(path: Path) -> Config:
    """The files with secrets are read at the start, and are not here."""
    told = environment_of(path)
    del told["CQS_MASTER_KEY_FILE"]
    if address := told.pop("POD_IP", ""):
        told["CQS_NODE_URL"] = told["CQS_NODE_URL"].replace("$(POD_IP)", address)
    if told.pop("CQS_POSTGRES_FILE", ""):
        told["CQS_POSTGRES"] = "postgresql://db/cqs"
    return load({}, told | {"CQS_MASTER_KEY": KEY}).config


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_settings_exist_and_clients_are_asked_who_they_are(path: Path) -> None:
    config = config_of(path)

    assert config.security.auth == "signed"
    assert config.listening.host == "0.0.0.0"
    assert bool(config.backends.cassandra) is bool(config.backends.redis) is (path.stem == "cluster")
    assert bool(config.backends.postgres) is (path.stem == "pair")


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_port_probes_and_labels_know_each_other(path: Path) -> None:
    container, service = container_of(path), parts(path)["Service"]["spec"]
    (port,) = container["ports"]
    probes = {name: one["httpGet"] for name, one in container.items() if name.endswith("Probe")}

    assert port["containerPort"] == config_of(path).listening.port
    assert service["ports"][0]["targetPort"] == port["name"]
    assert service["selector"].items() <= pod_of(path)["metadata"]["labels"].items()
    assert {one["port"] for one in probes.values()} == {port["name"]}
    assert {one.get("scheme") for one in probes.values()} == {"HTTPS" if config_of(path).listening.tls_cert else None}
    assert {name: one["path"] for name, one in probes.items()} == {
        "startupProbe": "/health", "livenessProbe": "/health",
        "readinessProbe": "/accepting" if path.stem == "pair" else "/ready",
    }  # fmt: skip


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_a_busy_server_is_not_killed(path: Path) -> None:
    """By default a probe fails after one second."""
    probes = [one for name, one in container_of(path).items() if name.endswith("Probe")]

    assert min(one["timeoutSeconds"] for one in probes) > 1


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_the_pod_runs_as_the_user_of_the_image(path: Path) -> None:
    user = re.search(r"useradd .*--uid (\d+)", (ROOT / "deploy" / "compose" / "Dockerfile").read_text())

    assert user and pod_of(path)["spec"]["securityContext"]["runAsUser"] == int(user[1])


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_there_is_time_for_an_orderly_end(path: Path) -> None:
    spec, container = pod_of(path)["spec"], container_of(path)
    before_s = float(container.get("lifecycle", {}).get("preStop", {}).get("exec", {}).get("command", ["", "0"])[1])
    stop_s = config_of(path).bounds.stop_timeout_ms / 1_000

    assert spec["terminationGracePeriodSeconds"] > before_s + stop_s


def test_clients_of_a_pair_reach_both_pods_which_reach_each_other_by_address_and_tls() -> None:
    path = KUBERNETES / "pair.yaml"
    front, names, *_, servers = yaml.safe_load_all(path.read_text())
    variables, spec = [one["name"] for one in container_of(path)["env"]], servers["spec"]

    assert front["spec"]["selector"] == spec["template"]["metadata"]["labels"]
    assert "publishNotReadyAddresses" not in front["spec"]
    assert (spec["serviceName"], names["spec"]["clusterIP"]) == (names["metadata"]["name"], "None")
    assert variables.index("POD_IP") < variables.index("CQS_NODE_URL"), "only earlier variables are expanded"
    assert config_of(path).clustering.node_url == f"https://{GIVEN['fieldRef']}:9324"
    assert config_of(path).listening.tls_cert


def test_two_servers_never_share_the_data() -> None:
    told = parts(KUBERNETES / "embedded.yaml")["StatefulSet"]["spec"]

    assert told["replicas"] == 1
    assert told["volumeClaimTemplates"][0]["spec"]["accessModes"] == ["ReadWriteOnce"]


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_data_and_secrets_lie_where_they_are_looked_for(path: Path) -> None:
    image = dict(re.findall(r"(CQS_\w+)=(\S+)", (ROOT / "deploy" / "compose" / "Dockerfile").read_text()))
    places = {mount["name"]: mount["mountPath"] for mount in container_of(path)["volumeMounts"]}
    (secret,) = [one["secret"] for one in pod_of(path)["spec"]["volumes"] if "secret" in one]
    told = environment_of(path)

    assert places["data"] == image["CQS_DATA_DIR"]
    assert {Path(told[name]).parent for name in told if name.endswith("_FILE")} == {Path(places["secrets"])}
    file, folder = (os.stat_result((mode, 1, 1, 1, 0, 0, 0, 0, 0, 0)) for mode in (secret["defaultMode"], 0o755))
    assert is_mode_private(file, folder)
    assert pod_of(path)["spec"]["securityContext"]["fsGroup"] == pod_of(path)["spec"]["securityContext"]["runAsUser"]


def test_the_unit_and_the_guide_agree_where_the_data_lie(tmp_path: Path) -> None:
    """In the file of settings, which the other commands read too: they do not see the environment of the unit."""
    text = UNIT.read_text()
    (line,) = re.findall(r"data_dir = .*", (ROOT / "docs/guides/one-server.md").read_text())
    file = tmp_path / "cqs.toml"
    file.write_text(line)
    config = load({}, {}, str(file)).config

    assert "CQS_" not in text
    assert "--config /etc/cqs.toml\n" in text
    assert f"StateDirectory={Path(config.storage.data_dir).name}\n" in text
    files = re.search(r"^LimitNOFILE=(\d+)$", text, re.MULTILINE)
    assert files and int(files[1]) >= 2 * config.bounds.connections_max + FILES_RESERVED
    timeout = re.search(r"^TimeoutStopSec=(\d+)$", text, re.MULTILINE)
    assert timeout and int(timeout[1]) * 1_000 > config.bounds.stop_timeout_ms


def test_systemd_never_gives_up_restarting() -> None:
    before, service = UNIT.read_text().split("[Service]")

    assert "Restart=always\n" in service
    assert "StartLimitIntervalSec=0\n" in before


@pytest.mark.extended
@needs("systemd-analyze", "/usr/sbin/haproxy")
def test_systemd_understands_the_units(tmp_path: Path) -> None:
    for unit in (*UNIT.parent.glob("*.service"), *UNIT.parent.glob("*.timer")):
        text = unit.read_text().replace("/opt/cqs/bin/cqs", str(Path(sys.executable).with_name("cqs")))
        (tmp_path / unit.name).write_text(text)
    done = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", *tmp_path.iterdir()], capture_output=True, text=True, timeout=120
    )

    assert (done.returncode, done.stderr) == (0, "")


def test_the_schema_of_the_chart_has_the_present_settings() -> None:
    assert SCHEMA.read_text() == render_schema(), "run make docs"


def test_the_chart_has_the_version_of_the_package() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())

    assert chart["version"] == chart["appVersion"] == cqs.__version__


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_no_stranger_can_supply_the_image(path: Path) -> None:
    assert container_of(path)["image"] == f"registry.invalid/cqs:{cqs.__version__}", "run make kubernetes"
