"""A program that follows the last release's manual keeps working: everything that is listed in interface/ exists.

The lists hold what that manual shows, or refers to: `--help`, the chart's values.yaml and the pages of metrics. To
remove an entry is a break, which needs its step in the guide to upgrading. The streaming audit's routes and metrics are
checked in tests/spark.
"""

import json
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import click
import pytest
import yaml
from click.testing import CliRunner
from prometheus_client import generate_latest

from cqs.cli import cli
from cqs.consumer.metrics import Metrics
from tests.compat.interface_lists import read_list
from tests.compat.server import ACCOUNT, ROOT, Server
from tests.integration.process import serving

RESOLVE = """
import django.conf, pkgutil, sys
django.conf.settings.configure(INSTALLED_APPS=["cqs.consumer.django"])
django.setup()
for name in sys.argv[1:]:
    pkgutil.resolve_name(name)
"""


def read_table(name: str) -> list[tuple[str, list[str]]]:
    """Reads a list whose lines are `KEY: WORD WORD ...`."""
    return [(key, words.split()) for key, _, words in (line.partition(":") for line in read_list(name))]


def run_cqs(*arguments: str, **environment: str) -> str:
    result = CliRunner().invoke(cli, arguments, env=environment)
    assert result.exit_code == 0, (result.output, result.exception)
    return result.stdout


def run_python(*arguments: str) -> str:
    done = subprocess.run([sys.executable, *arguments], cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with Server(tmp_path_factory.mktemp("interface"), {"in_memory": "true"}) as server:
        server.call("CreateQueue", QueueName="orders")
        yield server


def test_commands_and_their_flags() -> None:
    for line, flags in read_table("commands"):
        context = cli.make_context("cqs", [], resilient_parsing=True)
        for name in line.split()[1:]:
            assert isinstance(context.command, click.Group), line
            command = context.command.get_command(context, name)
            assert command is not None, line
            context = click.Context(command, context)
        known = {flag for option in context.command.get_params(context) for flag in option.opts + option.secondary_opts}
        assert set(flags) - known == set(), line


def test_settings_in_the_environment_and_in_the_file_and_their_defaults(tmp_path: Path) -> None:
    def show(**environment: str) -> Any:
        return json.loads(run_cqs("config", "--format", "json", **environment))

    samples = {"master_key": "A" * 43 + "=", "redis": "redis://127.0.0.1:6379", "cassandra_password": "secret"}
    samples["postgres"] = "postgresql://cqs@127.0.0.1/cqs"
    rows = [(*line.split(), "")[:3] for line in read_list("settings")]
    values = {name: samples.get(name, default) for name, _, default in rows}
    config = tmp_path / "cqs.toml"
    config.write_text("".join(f'{name} = "{value}"\n' for name, value in values.items()))

    defaults, from_file = show(), show(CQS_CONFIG=str(config))
    from_environment = show(**{variable: values[name] for name, variable, _ in rows})

    for name, variable, default in rows:
        assert defaults[name]["value"] == default, name
        assert from_file[name]["origin"] == f"file {config}", name
        assert from_environment[name]["origin"] == f"environment {variable}"
    for name, secret in samples.items():
        (tmp_path / name).write_text(secret)
        variable = f"CQS_{name.upper()}_FILE"
        assert variable in show(**{variable: str(tmp_path / name)})[name]["origin"]


def test_routes(server: Server) -> None:
    def exists(route: str) -> bool:
        method, path = route.format(account=ACCOUNT, queue="orders").split()
        if path in ("/", f"/{ACCOUNT}/orders"):
            query, form = "Action=GetQueueUrl&QueueName=orders", {"Content-Type": "application/x-www-form-urlencoded"}
            target, body = (path, query) if method == "POST" else (f"{path}?{query}", "")
            return server.request(method, target, body, form).status == 200
        status = server.request(method, path).status
        return status == 200 or (path == "/ADMIN" and 300 <= status < 400)

    assert not exists("GET /unknown")
    assert [route for route in read_list("routes") if not exists(route)] == []


@pytest.mark.slow
def test_routes_of_a_server_for_tests() -> None:
    answers = {}
    with serving("--testing") as server:
        for route in read_list("testing_routes"):
            method, path = route.split()
            with urlopen(Request(server.endpoint + path, method=method), timeout=60) as response:
                answers[route] = json.load(response).get("status")

    assert set(answers.values()) == {"ok"}, answers


def test_actions(server: Server) -> None:
    """Each action is called without its members, and must not be rejected as an unknown one."""

    def exists(action: str, protocol: str) -> bool:
        if protocol == "json":
            headers = {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}
            response = server.request("POST", "/", '{"Draining": false}', headers)
        else:
            version = {"sns": "&Version=2010-03-31", "sts": "&Version=2011-06-15"}.get(protocol, "")
            response = server.request("GET", f"/?Action={action}{version}")
        is_unknown = re.search("InvalidAction|UnknownOperation", response.text) is not None
        return response.status == 200 or (response.status < 500 and not is_unknown)

    assert not any(exists("Unknown", protocol) for protocol in ("json", "query", "sns", "sts"))
    actions = [(action, protocol) for action, protocols in read_table("actions") for protocol in protocols]
    assert [each for each in actions if not exists(*each)] == []


def test_metrics_and_their_types(server: Server) -> None:
    """A server exports only the metrics of its own backends; `cqs metrics` lists those of all. A worker has some
    only with an outbox, so this looks for those in the source."""
    pages = server.request("GET", "/metrics").text + generate_latest(Metrics().registry).decode()
    exported = re.findall(r"^# TYPE (.*)", pages, re.MULTILINE)
    declared = [" ".join(line.split()[:2]) for line in run_cqs("metrics").splitlines()]
    outbox = "".join(path.read_text() for path in (ROOT / "cqs" / "consumer" / "outbox").rglob("*.py"))
    declared += [f"{name} gauge" for name in re.findall(r'Gauge\(\s*"(\w+)"', outbox)]

    assert set(read_list("metrics")) - {*exported, *declared} == set()


def test_log_events() -> None:
    """Most of these events need a fault to occur, so this looks for their names in the source."""
    source = "".join(path.read_text() for package in ("cqs", "admin") for path in (ROOT / package).rglob("*.py"))

    assert [event for event in read_list("log_events") if f'"{event}"' not in source] == []


def list_paths(values: dict[str, Any], prefix: str = "") -> Iterator[str]:
    for name, value in values.items():
        yield prefix + name
        if isinstance(value, dict):
            yield from list_paths(value, f"{prefix}{name}.")


def test_chart_values() -> None:
    values = yaml.safe_load((ROOT / "deploy/helm/cqs/values.yaml").read_text())

    assert set(read_list("chart_values")) - set(list_paths(values)) == set()


def test_make_targets() -> None:
    targets = re.findall(r"^([\w-]+):(?!=)", (ROOT / "Makefile").read_text(), re.MULTILINE)

    assert set(read_list("make_targets")) - set(targets) == set()


@pytest.mark.parametrize("package", ["cqs", pytest.param("spark_jobs", marks=pytest.mark.slow)])
def test_imports(package: str) -> None:
    """In a new interpreter, where no earlier import hides a missing one."""
    names = [name for name in read_list("imports") if name.startswith(f"{package}.")]

    assert names
    run_python("-c", RESOLVE, *names)


def test_classes_functions_and_their_arguments() -> None:
    """Anything may be added, except a required argument. In a new interpreter, because it imports Django."""
    lines = run_python("-m", "tests.compat.signatures").splitlines()
    today = {name: words.split() for name, _, words in (line.partition(":") for line in lines)}

    for name, released in read_table("signatures"):
        assert [word for word in released if word not in today[name] and not word.startswith("!")] == [], name
        assert [word for word in today[name] if word not in released and word.startswith("!")] == [], name


def test_entry_points() -> None:
    """Some start a JVM or a benchmark whatever their arguments, so this looks for the code that `python -m` runs."""

    def is_runnable(module: str) -> bool:
        spec = find_spec(module)
        if spec is not None and spec.submodule_search_locations is not None:
            spec = find_spec(f"{module}.__main__")
        return spec is not None and 'if __name__ == "__main__":' in Path(str(spec.origin)).read_text()

    assert [module for module in read_list("entry_points") if not is_runnable(module)] == []
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert project["scripts"]["cqs"] == "cqs.__main__:main"
    assert project["entry-points"]["pytest11"]["cqs.testing.plugin"] == "cqs.testing.plugin"


@pytest.mark.slow
@pytest.mark.parametrize(("module", "flags"), read_table("spark_flags"))
def test_flags_of_the_spark_jobs(module: str, flags: list[str]) -> None:
    assert set(flags) - set(re.findall(r"--[\w-]+", run_python("-m", *module.split(), "--help"))) == set()
