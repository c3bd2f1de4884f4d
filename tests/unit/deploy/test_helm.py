"""The Helm chart, as far as it can be checked without Kubernetes."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

import cqs
from cqs.config import Config, load
from cqs.config.settings import settings
from deploy.helm.manifests import CHART, EXAMPLES, MANIFESTS, REPOSITORY, render_manifests
from spark_jobs import streaming
from tests.integration.certificates import make_certificate
from tests.sdk.toolchains import helm_folder, kubernetes_schemas_folder
from tests.support import launcher
from tests.support.needs import absent
from tests.unit.sources import ROOT

pytestmark = pytest.mark.extended

EMBEDDED, PAIR, CLUSTER = (
    yaml.safe_load((EXAMPLES / f"{name}.yaml").read_text()) for name in ("embedded", "pair", "cluster")
)
GUIDE, SIGN_IN = re.findall(r"(?ms)^```yaml\n(.*?)```", (ROOT / "docs/guides/kubernetes.md").read_text())
OPTIONS = {
    "image": {"repository": REPOSITORY, "tag": "20270101", "pullSecrets": ["pull"]},
    "settings": {"host": "::", "connections_max": 1_000_000, "console": False, "queues": ["a", "b"]},
    "config": '[[queue]]\nname = "orders"\n',
    "secret": {"name": "mine", "files": {"users_file": None, "metrics_token_file": "metrics-token"}},
    "tls": {"enabled": True, "secretName": "certificate"},
    "prometheus": {"podMonitor": True, "alerts": True, "labels": {"team": "a"}, "tlsConfig": {"serverName": "cqs"}},
    "resources": {"limits": {"memory": "4Gi"}},
    "affinity": {"nodeAffinity": {}},
    "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"operator": "Exists"}],
    "podAnnotations": {"a": "b"},
    "serviceAccountName": "queues",
    "priorityClassName": "high",
    "service": {"type": "LoadBalancer", "annotations": {"a": "b"}, "loadBalancerSourceRanges": ["10.0.0.0/8"]},
    "extraVolumes": [{"name": "more", "emptyDir": {}}],
    "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
    "env": [{"name": "TZ", "value": "UTC"}],
}
CASES = {
    "embedded": EMBEDDED,
    "pair": PAIR,
    "cluster": CLUSTER,
    "guide": yaml.safe_load(GUIDE),
    "sign-in": yaml.safe_load(SIGN_IN),
    "storage": {"storage": {"size": "1Ti", "className": "fast"}},
    "parallel": {"embedded": {"podManagementPolicy": "Parallel"}},
    "deployment": PAIR | {"pair": {"kind": "Deployment"}},
    "service accounts": {"settings": {"oidc_issuers": ["kubernetes"]}},
    "plain pair": {"setup": "pair"},
    "pair with options": PAIR | OPTIONS,
    "cluster with options": CLUSTER | OPTIONS | {"settings": CLUSTER["settings"] | OPTIONS["settings"]},
}
AUDIT = {"url": "s3://journals/shop", "secretName": "bucket"}
TOKEN = {"secret": {"files": {"metrics_token_file": "metrics-token"}}}
AUDITED = {
    f"audited {name}": TOKEN | CASES[name] | {"audit": AUDIT} for name in ("embedded", "pair with options", "cluster")
}
CASES |= AUDITED
SECRET = {
    "master-key": "A" * 43 + "=",
    "users.toml": "",
    "postgres": "postgresql://db.invalid/cqs",
    "metrics-token": "a" * 64,
    "console-client": "b" * 32,
}
TLS_FILES = {"cert.pem": "cert.pem", "key.pem": "key.pem", "tls.crt": "cert.pem", "tls.key": "key.pem"}


@pytest.fixture(scope="module")
def program():
    if shutil.which("micromamba") is None:
        absent("needs micromamba", "install it from https://mamba.readthedocs.io")
    return str(helm_folder() / "bin" / "helm")


@pytest.fixture
def helm(program, tmp_path):
    def run(*words, values):
        file = tmp_path / "values.yaml"
        file.write_text(yaml.safe_dump({"image": {"repository": REPOSITORY}} | values))
        return subprocess.run([program, *words, "--values", file], capture_output=True, text=True, timeout=60)

    return run


def render(helm, values, chart=CHART):
    done = helm("template", "shop", chart, values=values)
    assert done.returncode == 0, done.stderr
    return [part for part in yaml.safe_load_all(done.stdout) if part]


def find(parts, *kinds, name="shop"):
    (part,) = [part for part in parts if part["kind"] in kinds and part["metadata"]["name"] == name]
    return part


def show_config(parts, folder):
    """Runs `cqs config` with the variables of a server's pod, whose volumes are made below the folder."""
    pod = find(parts, "StatefulSet", "Deployment")["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    volumes = {one["name"]: one for one in pod["volumes"]}
    make_certificate(folder)
    secret = SECRET | {name: (folder / made).read_text() for name, made in TLS_FILES.items()}
    for mount in container["volumeMounts"]:
        place, volume = Path(f"{folder}{mount['mountPath']}"), volumes.get(mount["name"], {})
        place.mkdir(parents=True)
        files = secret if "secret" in volume else find(parts, "ConfigMap")["data"] if "configMap" in volume else {}
        for name, text in files.items():
            (place / name).write_text(text)
            (place / name).chmod(0o600)
    variables = {one["name"]: one.get("value", "shop-0") for one in container["env"]}
    address = "::1" if variables["CQS_HOST"] == "::" else "127.0.0.1"
    environ = {name: text for name, text in os.environ.items() if not name.startswith("CQS_")}
    for name, text in variables.items():
        environ[name] = f"{folder}{text}" if text.startswith("/") else text.replace("$(POD_IP)", address)
    command = [sys.executable, "-m", "cqs", "config"]
    return variables, launcher.run(command, env=environ, cwd=ROOT, capture_output=True, text=True, timeout=60)


def test_the_plain_manifests_are_what_the_chart_renders(program):
    assert {path.name: path.read_text() for path in MANIFESTS.iterdir()} == render_manifests(program), "make kubernetes"


@pytest.mark.parametrize("case", CASES)
def test_helm_and_cqs_accept_it(helm, case, tmp_path):
    linted = helm("lint", "--strict", CHART, values=CASES[case])
    variables, shown = show_config(render(helm, CASES[case]), tmp_path)

    assert linted.returncode == 0, linted.stdout
    if case == "service accounts":  # tests/kubernetes starts this one in a pod.
        (complaint,) = shown.stderr.splitlines()
        assert "kubernetes works only in a pod" in complaint
    else:
        assert shown.returncode == 0, shown.stderr
    assert [name for name in variables.keys() - {"CQS_CONFIG", "POD_IP", "TZ"} if name not in shown.stdout] == []


def test_the_schema_accepts_every_setting(helm):
    written = {one.name: one.kind.show(one.default) for one in settings(Config)}
    written |= {f"{one.name}_file": "/file" for one in settings(Config) if one.kind.is_secret}

    done = helm("template", "shop", CHART, values={"settings": written})

    assert "master_key is a secret" in done.stderr, "the templates run only after the schema has passed"


def test_the_server_reads_each_form_of_a_value(helm):
    written = {"log_level": ' "DEBUG"\r', "console": "No", "stop_timeout": 1.5, "queues": ["a", 20270101]}
    pod = find(render(helm, {"settings": written}), "StatefulSet")["spec"]["template"]["spec"]
    variables = {one["name"]: one["value"] for one in pod["containers"][0]["env"] if "_FILE" not in one["name"]}
    plain = {"log_level": "debug", "console": "false", "stop_timeout": "1500ms", "queues": "a,20270101"}

    assert load({}, variables).config == load(plain, variables).config


@pytest.mark.parametrize(
    ("values", "name"),
    [({}, "shop"), ({"enabled": True}, "shop-cqs"), ({"enabled": True, "fullnameOverride": "queues"}, "queues")],
)
def test_a_subchart_is_renamed_only_by_values_that_are_new(helm, tmp_path, values, name):
    parent = tmp_path / "parent"
    shutil.copytree(CHART, parent / "charts/cqs")
    needed = [{"name": "cqs", "version": cqs.__version__, "condition": "cqs.enabled"}]
    chart = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": needed}
    (parent / "Chart.yaml").write_text(yaml.safe_dump(chart))

    parts = render(helm, {"cqs": AUDITED["audited pair with options"] | values}, parent)

    assert {part["metadata"]["name"] for part in parts} == {name, f"{name}-servers", f"{name}-audit", f"{name}-store"}
    assert find(parts, "Service", name=name)["spec"]["selector"] == {"app": name}
    assert render(helm, {"cqs": {"enabled": False}}, parent) == []


def test_labels_and_the_security_context_reach_every_pod(helm):
    values = {"commonLabels": {"team": "a"}, "podLabels": {"tier": "b"}}
    values |= {"podSecurityContext": {"runAsUser": None, "fsGroup": None}}
    parts = render(helm, AUDITED["audited cluster"] | values)
    specs = [part["spec"].get("jobTemplate", part)["spec"] for part in parts if "spec" in part]
    pods = [spec["template"] for spec in specs if "template" in spec]

    assert {part["metadata"]["labels"]["team"] for part in parts} == {"a"}
    assert len(pods) == 4
    for pod in pods:
        assert pod["metadata"]["labels"].items() >= {("team", "a"), ("tier", "b")}
        assert pod["spec"]["securityContext"].keys() == {"runAsNonRoot", "seccompProfile"}


@pytest.mark.parametrize("setup", ["embedded", "pair"])
def test_options_and_rendering_without_kubernetes_change_no_immutable_field(helm, setup):
    values = OPTIONS | {"setup": setup, "commonLabels": {"team": "a"}, "podLabels": {"tier": "b"}}
    spec = find(render(helm, values), "StatefulSet")["spec"]
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}
    released = {
        "embedded": {"serviceName": "shop", "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]},
        "pair": {"serviceName": "shop-servers", "podManagementPolicy": "Parallel"},
    }

    assert spec.pop("selector") == {"matchLabels": {"app": "shop"}}
    assert {name: spec[name] for name in spec.keys() - {"replicas", "template", "minReadySeconds"}} == released[setup]


def test_extras_are_added_and_secrets_stay_renewable(helm):
    first, beside = {"name": "first", "image": "a"}, {"name": "beside", "image": "b"}
    parts = render(helm, OPTIONS | {"extraInitContainers": [first], "extraContainers": [beside]})
    pod = find(parts, "StatefulSet")["spec"]["template"]["spec"]
    mounts = pod["containers"][0]["volumeMounts"]

    assert (pod["initContainers"], pod["containers"][1:]) == ([first], [beside])
    assert OPTIONS["extraVolumes"][0] in pod["volumes"] and OPTIONS["extraVolumeMounts"][0] in mounts
    assert not any("subPath" in mount for mount in mounts)
    assert find(parts, "Service")["spec"]["type"] == "LoadBalancer"


@pytest.mark.parametrize("version", ["1.27", "1.37"])
def test_it_fits_the_schemas_of_kubernetes(helm, version, tmp_path):
    parts = [part for values in CASES.values() for part in render(helm, values) if "coreos" not in part["apiVersion"]]
    file = tmp_path / "all.yaml"
    file.write_text(yaml.safe_dump_all([*parts, parts[0] | {"spec": {"misspelt": 1}}]))
    command = [sys.executable, "-m", "kubernetes_validate", "--strict", "-k", version, file]
    environ = os.environ | {"PYTHONPATH": str(kubernetes_schemas_folder())}

    output = subprocess.run(command, env=environ, capture_output=True, text=True, timeout=100).stdout

    assert re.findall(r"(?m)^(INFO|WARN|ERROR|FATAL) ", output) == ["INFO"] * len(parts) + ["ERROR"], output


def test_values_reach_the_pod_as_they_were_written(helm):
    pod = find(render(helm, PAIR | OPTIONS), "StatefulSet")["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    variables = {one["name"]: one.get("value") for one in container["env"]}

    assert container["image"] == f"{REPOSITORY}:20270101"
    assert [variables[f"CQS_{name}"] for name in ("CONNECTIONS_MAX", "CONSOLE", "QUEUES")] == [
        "1000000",
        "false",
        "a,b",
    ]
    assert "CQS_USERS_FILE" not in variables
    assert {one["secret"]["secretName"] for one in pod["volumes"] if "secret" in one} == {"mine", "certificate"}
    for name in ("affinity", "nodeSelector", "tolerations", "serviceAccountName", "priorityClassName"):
        assert pod[name] == OPTIONS[name]


def test_the_packaged_chart_has_our_alerts_for_the_job_that_it_scrapes(program, helm, tmp_path):
    subprocess.run([program, "package", CHART, "--destination", tmp_path], check=True, timeout=60)
    parts = render(helm, PAIR | OPTIONS, tmp_path / f"cqs-{cqs.__version__}.tgz")
    monitor, labels = (
        find(parts, "PodMonitor")["spec"],
        find(parts, "StatefulSet")["spec"]["template"]["metadata"]["labels"],
    )
    alerts = (ROOT / "deploy/prometheus/alerts.yml").read_text()

    assert monitor["selector"]["matchLabels"] == labels and labels[monitor["jobLabel"]] == "shop"
    assert monitor["podMetricsEndpoints"][0]["authorization"]["credentials"] == {"name": "mine", "key": "metrics-token"}
    assert find(parts, "PrometheusRule")["spec"] == yaml.safe_load(alerts.replace('job="cqs', 'job="shop'))


@pytest.mark.parametrize("case", AUDITED)
def test_the_audit_reads_what_the_servers_upload_and_is_not_taken_for_one(helm, case):
    parts = render(helm, AUDITED[case])
    stream = find(parts, "StatefulSet", name="shop-audit")["spec"]
    (audit,) = stream["template"]["spec"]["containers"]
    (server,) = find(parts, "StatefulSet", "Deployment")["spec"]["template"]["spec"]["containers"]
    variables = {one["name"]: one.get("value") for one in server["env"]}
    options = dict(word.split("=") for word in audit["args"][3:])
    mounts = {one["name"]: one["mountPath"] for one in audit["volumeMounts"]}

    assert (variables["CQS_JOURNAL"], audit["args"][:3]) == ("full", ["audit", "stream", variables["CQS_JOURNAL_URL"]])
    assert variables["CQS_AUDIT_URL"] == f"http://shop-audit:{options['--metrics-port']}"
    assert audit["envFrom"] == server["envFrom"] == [{"secretRef": {"name": "bucket"}}]
    assert audit["image"] == f"{server['image']}-audit"
    assert Path(options["--output"]).is_relative_to(mounts[stream["volumeClaimTemplates"][0]["metadata"]["name"]])
    for part in parts:
        if selector := part.get("spec", {}).get("selector"):
            is_match = selector.get("matchLabels", selector).items() <= stream["template"]["metadata"]["labels"].items()
            assert is_match == (part["metadata"]["name"] == "shop-audit")


def test_the_audit_accepts_its_options(helm, monkeypatch):
    pod = find(render(helm, AUDITED["audited embedded"]), "StatefulSet", name="shop-audit")["spec"]["template"]["spec"]
    monkeypatch.setattr(streaming, "_run", lambda options: options.metrics_port)

    assert streaming.main(pod["containers"][0]["args"][2:]) == pod["containers"][0]["ports"][0]["containerPort"]


def test_the_audit_gets_the_metrics_token_and_no_other_secret_of_the_servers(helm):
    parts = render(helm, AUDITED["audited pair with options"])
    pod = find(parts, "StatefulSet", name="shop-audit")["spec"]["template"]["spec"]
    (endpoint,) = find(parts, "PodMonitor", name="shop-audit")["spec"]["podMetricsEndpoints"]

    assert [one["secret"]["items"] for one in pod["volumes"]] == [[{"key": "metrics-token", "path": "metrics-token"}]]
    assert {"name": "CQS_METRICS_TOKEN_FILE", "value": "/etc/cqs/metrics-token"} in pod["containers"][0]["env"]
    assert endpoint["authorization"]["credentials"] == {"name": "mine", "key": "metrics-token"}


@pytest.mark.parametrize("auth", ["open", "signed"])
def test_the_audit_needs_no_token_only_beside_open_servers(helm, auth):
    parts = render(helm, {"audit": AUDIT, "settings": {"auth": auth}} | (TOKEN if auth == "signed" else {}))
    pod = find(parts, "StatefulSet", name="shop-audit")["spec"]["template"]["spec"]

    assert ({"name": "CQS_AUTH", "value": "open"} in pod["containers"][0]["env"]) == (auth == "open")


@pytest.mark.parametrize("account", ["", "queues"])
@pytest.mark.parametrize("case", ["pair", "cluster"])
def test_the_servers_may_change_only_the_config_map_with_their_mark(helm, case, account):
    parts = render(helm, CASES[case] | {"serviceAccountName": account})
    pod = find(parts, "StatefulSet", "Deployment")["spec"]["template"]["spec"]
    (rule,) = find(parts, "Role", name="shop-store")["rules"]
    (subject,) = find(parts, "RoleBinding", name="shop-store")["subjects"]

    assert {"name": "CQS_MARK_CONFIG_MAP", "value": "shop-store"} in pod["containers"][0]["env"]
    assert "data" not in find(parts, "ConfigMap", name="shop-store")
    assert (rule["resourceNames"], rule["verbs"]) == (["shop-store"], ["get", "patch"])
    assert subject["name"] == pod["serviceAccountName"] == (account or "shop-store")


@pytest.mark.parametrize(
    "values",
    [{"settings": {"auth": "Open"}}, {"env": [{"name": "CQS_METRICS_TOKEN", "value": "mine"}]}],
    ids=["open", "variable"],
)
def test_a_monitor_needs_no_token_of_the_chart_for_a_server_that_is_open_or_has_one(helm, values):
    monitor = find(render(helm, values | {"prometheus": {"podMonitor": True}}), "PodMonitor")

    assert "authorization" not in monitor["spec"]["podMetricsEndpoints"][0]


@pytest.mark.parametrize(
    ("issuers", "is_mounted"),
    [
        ("kubernetes", True),
        (["https://ci.example.com", "kubernetes"], True),
        ("kubernetes ca=/ca.pem, https://ci.example.com", True),
        (["https://example.com/kubernetes"], False),
        ([], False),
    ],
)
def test_a_server_gets_a_token_of_kubernetes_only_to_fetch_its_keys(helm, issuers, is_mounted):
    pod = find(render(helm, {"settings": {"oidc_issuers": issuers}}), "StatefulSet")["spec"]["template"]["spec"]

    assert ("kubernetes" in [one["name"] for one in pod["containers"][0]["volumeMounts"]]) == is_mounted
    assert pod["automountServiceAccountToken"] is False


def test_an_operator_can_do_without_the_mark_and_its_role(helm):
    assert "shop-store" not in str(render(helm, PAIR | {"settings": {"mark_config_map": ""}}))


def test_values_that_an_upgrade_reuses_need_no_newer_section(helm):
    newer = (
        "audit",
        "service",
        "embedded",
        "pair",
        "podLabels",
        "commonLabels",
        "podSecurityContext",
        "securityContext",
    )

    assert render(helm, dict.fromkeys(newer)) == render(helm, {})


@pytest.mark.parametrize(
    ("values", "words"),
    [
        ({"image": {"repository": ""}}, "Set image.repository"),
        ({"image": {"repository": "registry.invalid:5000/cqs:1.2.3"}}, "image.tag"),
        ({"audit": AUDIT}, "need a metrics token"),
        ({"prometheus": {"podMonitor": True}}, "need a metrics token"),
        ({"settings": {"mark_config_map": ""}}, "needs a pair or a cluster"),
        ({"audit": {"url": "/journals"}}, "s3://BUCKET/PREFIX"),
        ({"audit": {"secretName": "bucket"}}, "need audit.url"),
        ({"audit": AUDIT, "settings": {"journal": "sampled"}}, "decides the setting journal"),
        ({"audit": AUDIT, "image": {"repository": REPOSITORY, "tag": "1@sha256:0"}}, "set audit.image"),
        ({"settings": {"log_levl": "debug"}}, "log_levl"),
        ({"settings": {"journal": False}}, "journal"),
        ({"settings": {"log_level": "loud"}}, "debug|info"),
        ({"secret": {"files": {"user_file": "users"}}}, "user_file"),
        ({"enabled": False}, "needs a parent chart"),
        ({"podLabels": {"app": "other"}}, "the label app"),
        ({"pair": {"kind": "Deployment"}}, "needs setup: pair"),
        ({"replicas": 2}, "replicas"),
        ({"setup": "three"}, "setup"),
        ({"settings": {"master_key": "x"}}, "master_key is a secret"),
        ({"settings": {"console_oidc_client_secret": "x"}}, "secret.files.console_oidc_client_secret_file"),
        ({"settings": {"redis": ["redis://:x@redis"]}}, "has a password"),
        ({"settings": {"port": 1}}, "decides the setting port"),
        ({"settings": {"users_file": "/x"}}, "in both"),
        ({"config": 'cassandra_keyspace = "other"'}, "config has the line"),
        ({"config": 'oidc_issuers = ["kubernetes"]'}, "config has the line"),
        ({"setup": "cluster"}, "needs settings.cassandra"),
        (CLUSTER | {"cluster": {}}, "cluster.repair.hosts"),
        ({"cluster": {"nodes": 2}}, "need setup: cluster"),
        ({"secret": {"files": {"postgres_file": "x"}}}, "needs setup: pair"),
        (PAIR | {"storage": {"size": "1Ti"}}, "remove storage"),
        ({"tls": {"secretName": "x"}}, "needs tls.enabled"),
        ({"prometheus": {"alerts": True}}, "needs prometheus.podMonitor"),
        (PAIR | {"prometheus": {"podMonitor": True}}, "prometheus.tlsConfig"),
    ],
)
def test_values_that_cannot_work_are_refused(helm, values, words):
    done = helm("template", "shop", CHART, values=values)

    assert done.returncode and words in done.stderr
