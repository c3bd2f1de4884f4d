"""Command-line options built from the declared settings; `--help` shows them in groups."""

import os
from collections.abc import Callable, Container, Mapping
from typing import Any

import click

from cqs.config.load import Loaded, load
from cqs.config.schema import Setting, sections
from cqs.config.settings import Config, settings

_FILE_HELP = (
    "TOML file with settings, queues and topics. A CloudFormation template, elasticmq.conf or goaws.yaml works "
    "too. [default: CQS_CONFIG]"
)
_USUAL_SETTINGS = ("port", "data_dir")


class SettingsCommand(click.Command):
    """Shortens the help of a command that takes all settings to its own options and the usual settings."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        of_settings = {name for setting in settings() for name in _name_options(setting)}
        self.write_options(ctx, formatter, "Options", {one.name for one in self.get_params(ctx)} - of_settings)
        self.format_settings(ctx, formatter)

    def format_settings(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        self.write_options(ctx, formatter, "Settings (`cqs serve --help` lists all)", _USUAL_SETTINGS)

    def write_options(
        self, ctx: click.Context, formatter: click.HelpFormatter, title: str, names: Container[str | None]
    ) -> None:
        records = [one.get_help_record(ctx) for one in self.get_params(ctx) if one.name in names]
        with formatter.section(title):
            formatter.write_dl([record for record in records if record is not None])


class ServeCommand(SettingsCommand):
    """Shows all settings in a command's help, by section."""

    def format_settings(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        for section, schema in sections(Config):
            names = {name for setting in settings() if setting.section == section for name in _name_options(setting)}
            self.write_options(ctx, formatter, schema.__doc__ or section, names)


def _name_options(setting: Setting) -> list[str]:
    return [setting.name, f"{setting.name}_file"] if setting.kind.is_secret else [setting.name]


def with_settings[C: Callable[..., Any]](function: C) -> C:
    """Adds `--config` and the options of all settings; the command gets them as keyword arguments."""
    for setting in reversed(settings()):
        for option in reversed(_options(setting)):
            function = option(function)
    return click.option("--config", "config_path", metavar="FILE", help=_FILE_HELP)(function)


def with_config[C: Callable[..., Any]](function: C) -> C:
    """Adds `--config`, for a command that reads a server's settings."""
    text = "TOML file with the server's settings. [default: CQS_CONFIG]"
    return click.option("--config", "config_path", metavar="FILE", help=text)(function)


def with_data_options[C: Callable[..., Any]](function: C) -> C:
    """Adds `--data-dir`, `--config` and `--master-key-file`, for a command that opens a server's data."""
    folder = "Data directory of the server. [default: from the settings]"
    key = "File with the server's master key, if the key is not in the data directory."
    function = with_config(click.option("--master-key-file", metavar="FILE", help=key)(function))
    return click.option("--data-dir", metavar="FOLDER", help=folder)(function)


def load_settings(given: Mapping[str, object], environ: Mapping[str, str] = os.environ) -> Loaded[Config]:
    """Returns the settings from the options added by `with_settings`, the environment and the file. Raises
    ConfigError."""
    flags = {
        name: ",".join(value) if isinstance(value, tuple) else value for name, value in given.items() if value != ()
    }
    path = flags.pop("config_path", None)
    return load(flags, environ, str(path) if path else None)


def _options[C: Callable[..., Any]](setting: Setting) -> list[Callable[[C], C]]:
    shown = setting.kind.show(setting.default)
    text = f"{setting.help} [default: {shown}]" if shown else setting.help
    if setting.kind.is_switch:
        declaration = f"{setting.flag}/--no-{setting.flag.removeprefix('--')}"
        return [click.option(declaration, setting.name, default=None, help=text)]
    metavar = setting.kind.name if "|" in setting.kind.name else setting.kind.name.upper()
    options = [click.option(setting.flag, setting.name, metavar=metavar, multiple=setting.kind.is_list, help=text)]
    if setting.kind.is_secret:
        help_text = f"File that contains {setting.name}."
        options.append(click.option(f"{setting.flag}-file", f"{setting.name}_file", metavar="FILE", help=help_text))
    return options
