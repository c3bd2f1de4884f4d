"""The manual names commands, settings, metrics, log events and tests that exist, and every command."""

import re
import shlex
import tomllib
from collections.abc import Iterator

import click
import pytest
from click.testing import CliRunner

from cqs.cli import cli
from cqs.config.settings import settings
from cqs.telemetry.metrics.declarations import ALL
from tests.unit.sources import ROOT

PAGES = ("setups", "one-server", "pair", "cluster", "operations", "alerts")
TEXT = "".join((ROOT / f"docs/guides/{page}.md").read_text() for page in PAGES)
CLI_TEXT = (ROOT / "docs/reference/cli.md").read_text()
NAMES = {setting.name for setting in settings()}
COMMANDS = sorted(set(re.findall(r"(?:^ *|`)(cqs [a-z][^`\n]*)", TEXT + CLI_TEXT, re.MULTILINE)))


@pytest.mark.parametrize("command", COMMANDS)
def test_commands_have_these_flags(command: str) -> None:
    words = shlex.split(command)[1:]
    names = [word for word in words[:2] if re.fullmatch(r"[a-z]+(-[a-z]+)*", word)]
    shown = CliRunner().invoke(cli, [*names, "--help"])

    assert shown.exit_code == 0, command
    text = shown.output
    if "`cqs serve --help` lists all" in text:
        text += CliRunner().invoke(cli, ["serve", "--help"]).output
    assert [word for word in words if word.startswith("--") and word not in text] == []


def list_commands(command: click.Command, name: str) -> Iterator[tuple[str, click.Command]]:
    if not isinstance(command, click.Group):
        yield name, command
        return
    context = click.Context(command)
    for word in command.list_commands(context):
        child = command.get_command(context, word)
        assert child is not None
        yield from list_commands(child, f"{name} {word}")


def test_every_command_has_a_row_that_names_only_its_flags() -> None:
    rows = re.findall(r"^\| (`cqs [^|]+)\|(.+)", CLI_TEXT, re.MULTILINE)

    for name, command in list_commands(cli, "cqs"):
        (text,) = (text for usage, text in rows if re.search(f"`{name}[ `]", usage))
        flags = {flag for option in command.params for flag in option.opts + option.secondary_opts}
        assert set(re.findall(r"--[a-z-]+", text)) <= flags, name


def test_settings_of_the_example_exist() -> None:
    blocks = re.findall(r"```toml\n(.*?)```", TEXT, re.DOTALL)

    assert blocks
    for block in blocks:
        assert tomllib.loads(block).keys() <= NAMES


def test_metrics_exist() -> None:
    named = set(re.findall(r"`(cqs_\w+)`", TEXT))

    assert named
    assert named <= {metric.name for metric in ALL}


def test_the_tests_of_the_guarantees_exist() -> None:
    named = set(re.findall(r"`(test_\w+)`", (ROOT / "tests/README.md").read_text()))
    code = "".join(path.read_text() for path in (ROOT / "tests").rglob("*.py"))

    assert len(named) > 15
    assert named - set(re.findall(r"def (test_\w+)\(", code)) == set()


def test_events_of_the_log_are_logged() -> None:
    table = (ROOT / "docs/reference/log.md").read_text()
    named = {
        event for row in re.findall(r"^\| (`[^|]+) \|", table, re.MULTILINE) for event in re.findall(r"`(\w+)`", row)
    }
    code = "".join(path.read_text() for path in (ROOT / "cqs").rglob("*.py"))

    assert len(named) > 15
    assert [event for event in sorted(named) if f'"{event}"' not in code] == []
