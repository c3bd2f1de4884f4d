"""`cqs config`: every setting, its value and its origin."""

import asyncio
from contextlib import redirect_stdout
from io import StringIO

import click

from cqs.cli.commands.no_effect import warn_of_no_effect
from cqs.cli.commands.options import SettingsCommand, load_settings, with_settings
from cqs.config import Config, Loaded, report
from cqs.errors import CqsError
from cqs.util.clock import SystemClock
from cqs.util.interrupt import loading


@click.command(cls=SettingsCommand)
@with_settings
@click.option("-o", "--format", "form", type=click.Choice(["text", "json", "markdown"]), default="text",
              help="Output format. markdown prints the page docs/reference/configuration.md.")  # fmt: skip
def command(form: str, **given: object) -> None:
    """Show every setting, its value and where the value came from. Secrets are masked.

    The command takes the flags of `cqs serve`, so you can check a command line before you use it. It refuses the
    settings that the server would refuse at startup. With --format json, it only warns about them.

    The command does not check ports or other servers. Use `cqs doctor` for those checks.
    """
    if form == "markdown":
        warn_of_no_effect("with --format markdown, which shows the defaults", *given)
        click.echo(report.as_markdown(), nl=False)
        return
    loaded = load_settings(given)
    click.echo(report.as_json(loaded) if form == "json" else report.as_text(loaded))
    _warn(*loaded.warnings)
    try:
        _warn(*_try_start(loaded))
    except CqsError as error:
        if form != "json":  # Programs read settings that way, also where no server could start.
            raise
        _warn(f"a server would not start: {error}")


def _try_start(loaded: Loaded[Config]) -> list[str]:
    with loading():
        from cqs.cli.doctor.offline_start import try_start

    with redirect_stdout(StringIO()):  # The trial's log is no part of the output.
        return asyncio.run(try_start(loaded, SystemClock()))


def _warn(*warnings: str) -> None:
    for warning in warnings:
        click.echo(f"warning: {warning}", err=True)
